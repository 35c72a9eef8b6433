"""Four hundred flags of three teams, and the story of one of them, for `make pictures`."""

from itertools import islice, product
from typing import Any

OWNERS = {"payments": ("billing", "risk"), "search": ("relevance", "indexing"), "shop": ("storefront", "growth")}
SUBJECTS = ("account", "basket", "coupon", "delivery", "gift", "invoice", "loyalty", "order", "price", "review", "tax")
FEATURES = (
    *("alerts", "banner", "chart", "export", "filters", "history", "hints"),
    *("import", "preview", "redesign", "sharing", "summary", "wizard"),
)
AUDIENCES = ({"percent": 100}, {"percent": 25, "users": ["acme"]}, {"segments": ["staff"]}, {"percent": 100}, {})
NEW_MENU = {
    "enabled": True,
    "enabled_for": {"segments": {"staff": True}},
    "description": "The new menu",
    "owner": "ann",
}
APPS = {
    "android": {"os": "android", "app_version": {"version_at_least": "5.1"}, "percent": 10},
    "ios": {"os": "ios", "app_version": {"version_at_least": "2.10"}},
}
UPLOADS = {
    "upload_mb": 25,
    "big_uploads": {"enabled": True, "enabled_for": {"users": ["acme"]}},
    "exceptions": {"upload_mb": {"big_uploads": 500}},
}
FLAG_PATCHES = (
    (".shop.scanner", {"enabled": True, "enabled_for": {"rules": APPS}}, "ann", "Needs the new camera API", None),
    (".shop", UPLOADS, "sam", "Their catalogue has videos", None),
    (".shop.new_menu", NEW_MENU, "ann", "", None),
    (".shop.new_menu.enabled_for.percent", 10, "ann", "Staff found no problems", None),
    (".shop.new_menu.enabled_for.users.acme", True, "sam", "Renewal talks", 14 * 86400),
    (".shop.new_menu.disabled_for.users.globex", True, "sam", "Their training videos show the old menu", None),
    (".shop.new_menu.enabled", False, "tom", "INC-7: the menu hides the basket", None),
    (".shop.new_menu.description", "The new menu, with search built in", "ann", "Fix a description", None),
)
"""Writes: each has a path, a merge patch, an author, a message and a duration in seconds."""


def flags_of_three_teams() -> dict[str, Any]:
    """Return 400 flags of all kinds, and two segments."""
    document: dict[str, Any] = {team: {} for team in OWNERS}
    names = [f"{subject}_{feature}" for subject in SUBJECTS for feature in FEATURES]
    for number, (name, team) in enumerate(islice(product(names, OWNERS), 397)):
        flag = {"enabled": number % 7 != 3, "enabled_for": AUDIENCES[number % len(AUDIENCES)]}
        flag["description"] = f"Show the {name.replace('_', ' ')} to customers"
        flag["owner"] = OWNERS[team][number % 2]
        document[team][name] = flag if number % 11 else number % 2 == 0
    document["payments"]["almost"] = {"enabled": True, "description": "Kill switch"}
    document["search"]["ranking"] = {
        "state": "ENABLED",
        "variants": {"classic": "bm25", "learned": "ltr-2026-11", "hybrid": "hybrid-3"},
        "defaultVariant": "classic",
        "targeting": {"fractional": [["classic", 70], ["learned", 20], ["hybrid", 10]]},
    }
    document["segments"] = {"staff": {"users": ["ann", "bob", "tom"]}, "beta": {"plan": ["beta"]}}
    return document
