"""The documents that the benchmarks store: feature flags in flagd's format, and a key `counter` to write to."""

import json
from collections.abc import Iterator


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

TEAM_COUNT = 20


def described_flags(count: int, group_count: int = TEAM_COUNT) -> Iterator[tuple[str, str, dict[str, object]]]:
    """Yield the group, name and fields of flags with a percentage, an owner and a description. Each takes 188 bytes."""
    for number in range(count):
        flag = {
            "enabled": True,
            "enabled_for": {"percent": 100 if number < TEAM_COUNT else 1 + number % 99},
            "owner": f"team{number % TEAM_COUNT:02}@example.com",
            "description": f"Shows the redesigned step {number:04} of the checkout to returning customers",
        }
        yield f"team{number % group_count:02}", f"checkout_step_{number:04}", flag
