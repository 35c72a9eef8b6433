"""Expand a condition into alternatives, each of which requires all of its terms (disjunctive normal form).

What no rule can express is approximated from one side. A narrow expansion matches only users who meet the condition, so
it may admit them. A wide one matches all who do, so it may keep them out.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any, Final, NamedTuple

from onevalue.flags.audiences.comparisons import AtLeast, Below, VersionAtLeast, VersionBelow, version_of
from onevalue.flags.audiences.rules import RULES_MAX
from onevalue.flags.flagd.rules import PERCENT, shown
from onevalue.flags.imports.conditions import (
    IN,
    NOT_IN,
    USERS,
    AllOf,
    AnyOf,
    Approximation,
    Comparison,
    Condition,
    InSegments,
    Segment,
    Share,
    all_of,
    any_of,
    inexpressible,
    negation,
)

COPIED_NAMES_MAX: Final = 1000  # A segment with a longer list is never copied into a rule.

_RANGES = ((AtLeast.operator, Below.operator), (VersionAtLeast.operator, VersionBelow.operator))

type Term = Comparison | Share | InSegments
type Alternative = tuple[Term, ...]


class Loss(NamedTuple):
    """Why rules differ from their condition.

    Attributes:
        subject: what they cannot express, or an attribute if they differ only for the checks that lack it.
    """

    subject: str
    is_missing_attribute: bool = False

    def __str__(self) -> str:
        if self.is_missing_attribute:
            return f"each check must pass {'a user' if self.subject == USERS else shown(self.subject)}"
        return f"OneValue cannot express {self.subject}"


class Expansion:
    """The alternatives of one condition.

    Args:
        can_name: whether a term may refer to a segment. Otherwise its members are copied into the alternatives.

    Attributes:
        alternatives: each has at most one term for segments, and none for a negated comparison.
        copied: the names of the segments that were copied.
    """

    def __init__(
        self, condition: Condition, *, is_wide: bool, can_name: Callable[[Segment], bool], has_shares: bool = True
    ) -> None:
        self._is_wide = is_wide
        self._can_name = can_name
        self._has_shares = has_shares
        self.losses: list[Loss] = []
        self.copied: list[str] = []
        expanded = self._expand(condition, is_copy=False)
        self.alternatives = self._union(map(self._with_one_segment, expanded))

    def _expand(self, condition: Condition, *, is_copy: bool) -> list[Alternative]:
        match condition:
            case AnyOf(parts):
                return self._union(self._expand(part, is_copy=is_copy) for part in parts)
            case AllOf(parts):
                return self._product(self._expand(part, is_copy=is_copy) for part in parts)
            case Approximation(description, narrow, wide):
                self.losses.append(Loss(description))
                return self._expand(wide if self._is_wide else narrow, is_copy=is_copy)
            case InSegments():
                return self._expand_segments(condition, is_copy=is_copy)
            case Share():
                return self._expand_share(condition, is_copy=is_copy)
            case Comparison():
                return self._expand_comparison(condition, is_copy=is_copy)

    def _omit(self, description: str) -> list[Alternative]:
        return self._expand(inexpressible(description), is_copy=False)

    def _expand_comparison(self, comparison: Comparison, *, is_copy: bool) -> list[Alternative]:
        if comparison.is_negated:
            return self._omit(comparison.describe())
        if is_copy and len(comparison.names) > COPIED_NAMES_MAX:
            return self._omit(f"a negated, nested or second segment of over {COPIED_NAMES_MAX} names")
        return _merged((comparison,))

    def _expand_share(self, share: Share, *, is_copy: bool) -> list[Alternative]:
        if share.percent <= 0:
            return []
        if share.percent >= PERCENT:
            return [()]
        if is_copy:  # a copy would have another seed
            return self._omit("a percentage in a negated, nested or second segment")
        return [(share,)] if self._has_shares else self._omit("a percentage that selects a variant")

    def _expand_segments(self, condition: InSegments, *, is_copy: bool) -> list[Alternative]:
        if condition.is_negated or is_copy:
            return self._copy(condition)
        named = tuple(filter(self._can_name, condition.segments))
        others = tuple(segment for segment in condition.segments if segment not in named)
        by_name: list[Alternative] = [(replace(condition, segments=named),)] if named else []
        return self._union([by_name, self._copy(InSegments(others))])

    def _copy(self, condition: InSegments) -> list[Alternative]:
        members = any_of(*(segment.members for segment in condition.segments))
        alternatives = self._expand(negation(members) if condition.is_negated else members, is_copy=True)
        if any(alternatives):
            self.copied += [segment.name for segment in condition.segments]
        return alternatives

    def _with_one_segment(self, alternative: Alternative) -> list[Alternative]:
        """A rule's `segments` means any of them. So if several are required, only the first stays a segment."""
        extra = [term for term in alternative if isinstance(term, InSegments)][1:]
        if not extra:
            return [alternative]
        kept = tuple(term for term in alternative if term not in extra)
        return self._product([[kept], *map(self._copy, extra)])

    def _union(self, parts: Iterable[list[Alternative]]) -> list[Alternative]:
        alternatives = list(dict.fromkeys(alternative for part in parts for alternative in part))
        if () in alternatives:
            return [()]
        if len(alternatives) > RULES_MAX:
            return self._omit(f"more than {RULES_MAX} alternatives") or alternatives[:RULES_MAX]
        return alternatives

    def _product(self, parts: Iterable[list[Alternative]]) -> list[Alternative]:
        alternatives: list[Alternative] = [()]
        for part in parts:
            pairs = (_merged(first + second) for first in alternatives for second in part)
            combined = self._union(pairs)
            if not combined:
                return []
            if combined != [()]:  # if a wide product has grown too large, this part is dropped
                alternatives = combined
        return alternatives


def may_overlap(first: Condition, second: Condition) -> bool:
    """Return False only if nobody can meet both conditions."""
    return bool(Expansion(all_of(first, second), is_wide=True, can_name=lambda _: True).alternatives)


def _merged(terms: Alternative) -> list[Alternative]:
    """Return the alternative with the fewest terms that require the same, or nothing if nobody can meet them."""
    by_attribute: dict[str, list[Comparison]] = {}
    others: list[Term] = []
    for term in terms:
        if isinstance(term, Comparison):
            by_attribute.setdefault(term.attribute.name, []).append(term)
        elif term not in others:
            others.append(term)
    merged: list[Term] = []
    for comparisons in by_attribute.values():
        matches_missing = all(comparison.matches_missing for comparison in comparisons)
        needed = _needed(comparisons)
        if needed is None and not matches_missing:
            return []
        if needed is None:
            needed = [Comparison(comparisons[0].attribute, IN)]
        elif not needed and not matches_missing:
            needed = [Comparison(comparisons[0].attribute, NOT_IN)]
        merged += [_with_missing(comparison, matches_missing) for comparison in needed]
    return [(*merged, *others)]


def _with_missing(comparison: Comparison, matches_missing: bool) -> Comparison:
    if comparison.matches_missing == matches_missing:
        return comparison
    return replace(comparison, matches_missing=matches_missing)


def _needed(comparisons: list[Comparison]) -> list[Comparison] | None:
    """Merge the comparisons of one attribute, given that it is present. Return None if no value meets them all."""
    by_operator: dict[str, list[Comparison]] = {}
    for comparison in dict.fromkeys(comparisons):
        by_operator.setdefault(comparison.operator, []).append(comparison)
    needed = _needed_lists(by_operator.pop(IN, []), by_operator.pop(NOT_IN, []))
    if needed is None:
        return None
    for minimum_operator, maximum_operator in _RANGES:
        minimum = max(by_operator.pop(minimum_operator, []), key=_bound_of, default=None)
        maximum = min(by_operator.pop(maximum_operator, []), key=_bound_of, default=None)
        if minimum and maximum and _bound_of(minimum) >= _bound_of(maximum):
            return None
        needed += filter(None, [minimum, maximum])
    return needed + [affix for affixes in by_operator.values() for affix in affixes]


def _needed_lists(lists: list[Comparison], exclusions: list[Comparison]) -> list[Comparison] | None:
    excluded = dict.fromkeys(name for exclusion in exclusions for name in exclusion.names)
    remaining = [replace(exclusions[0], names=tuple(excluded))] if excluded else []
    if not lists:
        return remaining
    if excluded:
        lists = [replace(each, names=tuple(name for name in each.names if name not in excluded)) for each in lists]
    shortest = min(lists, key=lambda each: len(each.names))
    if not shortest.names:
        return None
    if shortest.attribute.may_be_list:  # ["a", "b"] is in both ["a"] and ["b"]
        others = [each for each in lists if each is not shortest and not set(shortest.names) <= set(each.names)]
        return [shortest, *others, *remaining]
    if len(lists) == 1:
        return lists
    common = set(shortest.names).intersection(*(each.names for each in lists))
    return [replace(shortest, names=tuple(name for name in shortest.names if name in common))] if common else None


def _bound_of(comparison: Comparison) -> Any:
    return version_of(comparison.bound) if isinstance(comparison.bound, str) else comparison.bound
