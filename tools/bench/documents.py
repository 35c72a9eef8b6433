"""The documents that the benchmarks store: feature flags in flagd's format, and a key `counter` to write to."""

import json


def flag_document(count: int, *, rule_every: int = 3) -> bytes:
    """Return `count` boolean flags, of which every `rule_every`-th has a targeting rule. 60 flags take 8 KB."""
    flags = {}
    for number in range(count):
        flag: dict[str, object] = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off"}
        if number % rule_every == 0:
            flag["targeting"] = _rule(number // rule_every)
        flags[f"checkout.new-payment-options.v{number:03}"] = flag
    return json.dumps({"counter": 0, "flags": flags}, separators=(",", ":")).encode()


def _rule(number: int) -> object:
    """Alternate between a segment, an email domain and a percentage rollout."""
    percent = 1 + number % 99
    return (
        {"if": [{"in": [{"var": "plan"}, ["team", f"plan-{number}"]]}, "on", "off"]},
        {"if": [{"ends_with": [{"var": "email"}, f"@{number}.example"]}, "on", "off"]},
        {"fractional": [["on", percent], ["off", 100 - percent]]},
    )[number % 3]


def describe(document: bytes) -> str:
    """Name a flag document in a table."""
    return f"{len(json.loads(document)['flags'])} flags ({len(document) / 1000:.0f} KB)"


SMALL = flag_document(60)
LARGE = flag_document(400)
ALL_RULES = flag_document(60, rule_every=1)
