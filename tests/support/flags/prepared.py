"""Flags as OFREP prepares them, without a node, and flags that are costly."""

from onevalue.features.flagd_and_ofrep.evaluation import Flag
from onevalue.flags.export.exported_document import export

ACCUMULATOR = {"var": "accumulator"}
DOUBLING = {"reduce": [[1] * 32, {"merge": [ACCUMULATOR, ACCUMULATOR]}, [1]]}
"""Builds a list of four billion elements. Node.js's provider would do that while it loads the rule."""

_PAIRS = {"reduce": [[1] * 50, [ACCUMULATOR, ACCUMULATOR], 1]}
ENDLESS_COMPARISON = {"in": [_PAIRS, [_PAIRS]]}
"""Python would compare 2**50 elements in one operation."""


def slow_rule(length=34):
    """Return a rule that loops over constants. By default it is valid, but close to the bound."""
    rule = 1
    for _ in range(3):
        rule = {"all": [[1] * length, rule]}
    return rule


def segment_users(flag_count, segment_size):
    """Return a team's keys: one segment of about so many bytes, and flags that each repeat it in the export."""
    flag = {"enabled": True, "enabled_for": {"segments": {"s": True}}}
    users = {"ann": True, "x" * segment_size: True}
    return {"segments": {"s": {"users": users}}, **{f"f{number}": flag for number in range(flag_count)}}


def flags_of(value):
    exported = export(value)
    return {name: Flag(flag, exported.metadata) for name, flag in exported.public.items()}
