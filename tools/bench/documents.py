"""The documents that the benchmarks store: feature flags in flagd's format, and a key `counter` to write to."""

import json
from collections.abc import Iterator
from typing import Any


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
FIRST_FLAG = "checkout_step_0000"  # it is on for everyone, so programs see each change of `enabled`
STAFF = {"users": [], "email": [f"employee.number{number:03}@company.example" for number in range(200)]}
RULE = {"plan": ["pro", "team"], "country": "DE", "app_version": {"version_at_least": "2.10.0"}, "percent": 10}
CUSTOMER = {"email": "ann@customer.example", "plan": "pro", "country": "DE", "app_version": "2.11.0"}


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


def targeted_flags(count: int) -> dict[str, dict[str, Any]]:
    """Return described flags by name. A fifth of them have a rule, and a tenth use the segment `staff`."""
    flags = {}
    flag: dict[str, Any]
    for number, (_, name, flag) in enumerate(described_flags(count)):
        flag["description"] = f"Shows the new step {number:04} of the checkout"
        position = number // TEAM_COUNT
        if position % 5 == 1:
            flag["enabled_for"] = {"rules": {"germany": RULE}}
        elif position % 10 == 2:
            flag["enabled_for"]["segments"] = ["staff"]
        flags[name] = flag
    return flags
