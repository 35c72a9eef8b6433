"""Whom a rule of another service selects, in terms that belong to neither service.

Unlike our rules, conditions can be nested and negated freely. Each says what its service does with a missing attribute,
because that is where the services differ from us most often.
"""

import math
from dataclasses import dataclass, replace
from typing import Final

from onevalue.common.text.wording import first_few
from onevalue.flags.audiences.buckets import USER
from onevalue.flags.audiences.comparisons import (
    AFFIXES_MAX,
    COMPARISONS,
    AtLeast,
    Below,
    Not,
    VersionAtLeast,
    VersionBelow,
    version_of,
)
from onevalue.flags.audiences.conditions import is_attribute
from onevalue.flags.flagd.rules import WHOLE_MAX, shown
from onevalue.flags.imports.notes import Kind, Note
from onevalue.flags.shapes import PERCENT_BY, RULES

USERS: Final = "users"
IN: Final = "in"
NOT_IN: Final = Not.operator
NAMES_SHOWN_MAX: Final = 3

_RESERVED_ATTRIBUTES = {USERS, "segments", RULES, "percent", PERCENT_BY, USER}
_BOOLEANS = {"true", "True", "false", "False"}
_OPPOSITES = {IN: NOT_IN, AtLeast.operator: Below.operator, VersionAtLeast.operator: VersionBelow.operator}
_OPPOSITES |= {second: first for first, second in _OPPOSITES.items()}

type Condition = Comparison | Share | InSegments | AllOf | AnyOf | Approximation


@dataclass(frozen=True, slots=True)
class Attribute:
    """An attribute of a check, or USERS for its user.

    Attributes:
        may_be_list: whether a check can pass several values, so that it can be in two disjoint lists at once.
        owner: an attribute that a check has whenever it has this one.
    """

    name: str
    may_be_list: bool = False
    owner: str = ""


@dataclass(frozen=True, slots=True)
class Comparison:
    """One of our comparisons, or IN for a list of names.

    Attributes:
        names: the operand of a list or an affix.
        bound: the operand of a comparison of numbers or versions.
        is_negated: only for an operator that has no opposite, so no rule can express the comparison.
    """

    attribute: Attribute
    operator: str
    names: tuple[str, ...] = ()
    bound: float | str = 0
    is_negated: bool = False
    matches_missing: bool = False
    note: Note | None = None

    def describe(self) -> str:
        words = IN if self.operator == IN else COMPARISONS[self.operator].words
        operand = first_few([*map(shown, self.names)], NAMES_SHOWN_MAX) or self.bound
        return f"{shown(self.attribute.name)} {'not ' if self.is_negated else ''}{words} {operand}"


@dataclass(frozen=True, slots=True)
class Share:
    """A percentage of the values of the attribute `by`. The flag or the segment that it is in seeds the hash."""

    percent: float
    by: str = USERS
    matches_missing: bool = False
    note: Note | None = None


@dataclass(frozen=True, slots=True, eq=False)
class Segment:
    name: str
    members: Condition


@dataclass(frozen=True, slots=True)
class InSegments:
    """Everyone in any of the segments; if negated, everyone in none."""

    segments: tuple[Segment, ...]
    is_negated: bool = False
    note: Note | None = None


@dataclass(frozen=True, slots=True)
class AllOf:
    parts: tuple[Condition, ...]


@dataclass(frozen=True, slots=True)
class AnyOf:
    parts: tuple[Condition, ...]


@dataclass(frozen=True, slots=True)
class Approximation:
    """A condition that we cannot express. It includes everyone in `narrow`, and nobody outside `wide`."""

    description: str
    narrow: Condition
    wide: Condition


EVERYONE: Final = AllOf(())
NOBODY: Final = AnyOf(())


def all_of(*conditions: Condition) -> Condition:
    parts: list[Condition] = []
    for condition in conditions:
        parts += condition.parts if isinstance(condition, AllOf) else [condition]
    return parts[0] if len(parts) == 1 else AllOf(tuple(parts))


def any_of(*conditions: Condition) -> Condition:
    return conditions[0] if len(conditions) == 1 else AnyOf(conditions)


def inexpressible(description: str) -> Approximation:
    return Approximation(description, narrow=NOBODY, wide=EVERYONE)


def is_present(attribute: Attribute) -> Comparison:
    return Comparison(attribute, NOT_IN)


def negation(condition: Condition, *, needs_attribute: bool = False) -> Condition:
    """Return everyone else. With `needs_attribute`, that omits the checks that lack a compared attribute."""

    def negated(part: Condition) -> Condition:
        return negation(part, needs_attribute=needs_attribute)

    match condition:
        case AllOf(parts):
            return any_of(*map(negated, parts))
        case AnyOf(parts):
            return all_of(*map(negated, parts))
        case Approximation(description, narrow, wide):
            return Approximation(description, narrow=negated(wide), wide=negated(narrow))
        case InSegments():
            return replace(condition, is_negated=not condition.is_negated)
        case Share():
            return inexpressible(f"the users outside {condition.percent:g}%")
        case Comparison():
            return _opposite(condition, matches_missing=not (needs_attribute or condition.matches_missing))


def _opposite(comparison: Comparison, *, matches_missing: bool) -> Comparison:
    if operator := _OPPOSITES.get(comparison.operator):
        return replace(comparison, operator=operator, matches_missing=matches_missing)
    return replace(comparison, is_negated=not comparison.is_negated, matches_missing=matches_missing)


def is_usable_attribute(steps: list[str]) -> bool:
    """Return whether a rule can name the attribute at this path, such as ["org", "plan"]."""
    if steps[0] in _RESERVED_ATTRIBUTES or any("." in step for step in steps):
        return False
    return is_attribute(".".join(steps))


def listed(attribute: Attribute, names: list[str]) -> Condition:
    """The attribute is one of these strings."""
    note = None
    if not _BOOLEANS.isdisjoint(names):
        note = Note(Kind.HINT, f"{shown(attribute.name)} is read as a boolean, so true and True are the same")
    condition = Comparison(attribute, IN, tuple(dict.fromkeys(filter(None, names))), note=note)
    if "" in names:  # we take an empty string for a missing attribute
        return Approximation(f"an empty {shown(attribute.name)}", narrow=condition, wide=EVERYONE)
    return condition


def with_affix(attribute: Attribute, operator: str, affixes: list[str]) -> Condition:
    if "" in affixes:
        return inexpressible(f"{shown(attribute.name)} {COMPARISONS[operator].words} an empty string")
    batches = [affixes[start : start + AFFIXES_MAX] for start in range(0, len(affixes), AFFIXES_MAX)]
    return any_of(*(Comparison(attribute, operator, tuple(batch)) for batch in batches))


def compared_with_number(attribute: Attribute, sign: str, number: float, note: Note | None = None) -> Condition:
    """`sign` is one of <, <=, ==, >= and >."""
    if abs(number) >= WHOLE_MAX:
        return inexpressible(f"{shown(attribute.name)} {sign} {number}")
    above = math.nextafter(number, math.inf)  # "at most 5" is not "below 6", which would admit 5.5
    minimum = Comparison(attribute, AtLeast.operator, bound=above if sign == ">" else number, note=note)
    maximum = Comparison(attribute, Below.operator, bound=number if sign == "<" else above, note=note)
    if sign == "==":
        return all_of(minimum, maximum)
    return minimum if sign.startswith(">") else maximum


def compared_with_version(attribute: Attribute, sign: str, text: str) -> Condition:
    """`sign` is as for numbers. No rule can name a prerelease, so only < and >= are exact."""
    name = shown(attribute.name)
    version = version_of(text)
    if version is None or not version[-1]:
        return inexpressible(f"{name} {sign} {shown(text)}")
    major, minor, patch, _ = version
    given = f"{major}.{minor}.{patch}"
    following = f"{major}.{minor}.{patch + 1}"
    note = Note(Kind.HINT, f"pass {name} as a full version such as 2.10.0. OneValue also compares 2.10 and v2.10.0")
    from_given = Comparison(attribute, VersionAtLeast.operator, bound=given, note=note)
    from_following = replace(from_given, bound=following)
    is_given = Comparison(attribute, IN, (given,))

    def others(condition: Condition) -> Condition:
        return negation(condition, needs_attribute=True)

    if sign == "==":
        description = f"other spellings of {name} {given}, such as {given}+build"
        return Approximation(description, narrow=is_given, wide=all_of(from_given, others(from_following)))
    minimum: Condition = from_given
    if sign in {">", "<="}:
        description = f"{name} between {given} and {following}, such as {following}-rc.1"
        minimum = Approximation(description, narrow=from_following, wide=all_of(from_given, others(is_given)))
    return minimum if sign.startswith(">") else others(minimum)
