"""A company's document, close to the size limit: described flags of twenty teams, and a segment of UUIDs."""

import random
from uuid import UUID

TEAMS = ("shop", *(f"team{number}" for number in range(1, 20)))

_rng = random.Random(4000)
*CUSTOMERS, OUTSIDER = (str(UUID(int=_rng.getrandbits(128), version=4)) for _ in range(4001))
"""The users of the segment `customers`, and one user who is not in it."""


def described_flags(count):
    """Return `count` flags with a percentage, by team."""
    teams = {team: {} for team in TEAMS}
    for number in range(count):
        team = TEAMS[number % len(TEAMS)]
        teams[team][f"feature_{number}"] = {
            "description": f"Serve variant {number} of the redesigned order page, instead of the one from last year",
            "owner": f"{team}@example.com",
            "enabled": True,
            "enabled_for": {"percent": 1 + number % 99},
        }
    return teams


def company():
    """Return 4,000 flags, the segment, and the flag `shop.loyalty` for that segment."""
    document = described_flags(4000)
    document["segments"] = {"customers": {"users": dict.fromkeys(CUSTOMERS, True)}}
    document["shop"]["loyalty"] = {"enabled": True, "enabled_for": {"segments": {"customers": True}}}
    return document


def yaml_of(document):
    """Return block-style YAML. The document has only objects, booleans, integers, and strings that need no quotes."""
    return "".join(_yaml_lines(document, ""))


def _yaml_lines(fields, indent):
    for name, item in fields.items():
        if isinstance(item, dict):
            yield f"{indent}{name}:\n"
            yield from _yaml_lines(item, indent + "  ")
        elif isinstance(item, bool):
            yield f"{indent}{name}: {str(item).lower()}\n"
        else:
            yield f"{indent}{name}: {item}\n"
