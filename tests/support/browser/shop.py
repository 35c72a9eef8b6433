"""The value and the schema that most tests of the web UI start with."""

from typing import Any

ON_OFF = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
RULES = {**ON_OFF, "defaultVariant": "off", "targeting": {"fractional": [["on", 25], ["off", 75]]}}
SHOP: dict[str, Any] = {
    "pay": {"refunds": True, "retries": 3},
    "shop": {
        "banner": "Sale",
        "checkout": True,
        "currencies": ["EUR"],
        "flags": {
            "menu": RULES,
            "one_click": {**ON_OFF, "metadata": {"description": "Saved cards", "owner": "growth"}},
        },
        "rps": 800,
        "theme": "winter",
    },
}
SCHEMA = {
    "properties": {
        "pay": {"x-owner": "billing"},
        "shop": {
            "x-owner": "storefront",
            "properties": {
                "checkout": {"type": "boolean", "description": "Customers can place orders"},
                "rps": {"type": "integer", "maximum": 5000},
                "theme": {"enum": ["winter", "summer"]},
            },
        },
    }
}
