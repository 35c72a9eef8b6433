"""Find the spellings that release 0.15 cannot evaluate.

Its nodes and Python programs find each of them invalid. So a child is false there, a variant is the program's default,
and a rule with `contains` matches nobody, or keeps out everyone.
"""

from collections.abc import Iterator

from onevalue.document.paths import ABSENT, Path, find
from onevalue.document.values import Value
from onevalue.flags.audiences.comparisons import Contains
from onevalue.flags.audiences.rules import are_comparisons
from onevalue.flags.audiences.splits import fields_of
from onevalue.flags.review.affected_keys import changed_objects
from onevalue.flags.shapes import (
    BY,
    DISABLED_FOR,
    ENABLED_FOR,
    PINNED,
    SPLIT,
    VALUES,
    WITHOUT,
    is_audience_flag,
    pins_in,
    rules_in,
)

FIRST_RELEASE = (0, 16)  # that evaluates them

_WORDS = {
    WITHOUT: "a parent",
    BY: "a split by an attribute",
    PINNED: "a pinned variant",
    VALUES: "a split with values",
    Contains.operator: "the comparison `contains`",
}


def introduced_spellings(old: Value, new: Value) -> Iterator[tuple[Path, str]]:
    """Yield each flag or segment that starts to use such a spelling, and that spelling, such as "$without"."""
    for path, before, after in changed_objects(old, new):
        if spellings := _spellings_in(after, path):
            for spelling in sorted(spellings - _spellings_in(before, path)):
                yield path, spelling


def spelling_in_words(spelling: str) -> str:
    """Name a spelling for someone who may have used a form or an option, and has never seen it."""
    return _WORDS[spelling]


def _spellings_in(item: Value, path: Path) -> set[str]:
    found: set[str] = set()
    audiences: list[Value] = []
    if is_audience_flag(item):
        split = item.get(SPLIT)
        if isinstance(split, dict):
            found.update(fields_of(split).options)
        if find(item, (DISABLED_FOR, WITHOUT)) is not ABSENT:  # even without a name
            found.add(WITHOUT)
        audiences = [item[ENABLED_FOR], item.get(DISABLED_FOR), *pins_in(split).values()]
    elif path[-2:-1] == ("segments",):
        audiences = [item]
    if any(map(_uses_contains, audiences)):
        found.add(Contains.operator)
    return found


def _uses_contains(audience: Value) -> bool:
    rules = [rule for rule in rules_in(audience).values() if isinstance(rule, dict)]
    operands = [given for rule in rules for given in rule.values() if isinstance(given, dict)]
    return any(Contains.operator in given and are_comparisons(given) for given in operands)
