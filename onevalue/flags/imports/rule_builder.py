"""Build our rules for a condition of another service, and say how they differ from it.

A rule that admits users fails for a missing attribute, and a rule that keeps users out matches. Both are safe, but
inexact wherever the source does the opposite. A list outside `rules` never matches a missing attribute, and neither
does a list in a segment. So a list is written in one of those places where that makes a rule exact.
"""

import json
import re
import zlib
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any, Final, NamedTuple

from onevalue.document.values import Value
from onevalue.flags.audiences.buckets import USER
from onevalue.flags.audiences.rules import CONDITIONS_MAX, RULES_MAX
from onevalue.flags.flagd.rules import PERCENT, shown
from onevalue.flags.imports.alternatives import Alternative, Expansion, Loss, Term
from onevalue.flags.imports.conditions import (
    IN,
    NOT_IN,
    USERS,
    Comparison,
    Condition,
    InSegments,
    Segment,
    Share,
    all_of,
    any_of,
)
from onevalue.flags.imports.notes import Kind, Note
from onevalue.flags.shapes import PERCENT_BY, RULES

NO_NAME: Final = "(none)"  # a list cannot be empty, so this stands in it where only the attribute's presence matters
SEGMENT_STEM_LENGTH_MAX: Final = 40

type Entries = dict[str, Any]


class Place(Enum):
    ENABLED_FOR = auto()
    DISABLED_FOR = auto()
    PIN = auto()
    SEGMENT = auto()


class Rule(NamedTuple):
    """`is_plain` says that its one entry belongs directly in the audience, and not in `rules`."""

    terms: Alternative
    entries: Entries
    is_plain: bool


@dataclass(slots=True)
class BuiltRules:
    """The rules for one condition. Any one of them suffices.

    Attributes:
        segments: the entries of those that the rules name.
        copied: the segments whose members the rules repeat.
    """

    rules: list[Rule] = field(default_factory=list)
    losses: list[Loss] = field(default_factory=list)
    notes: list[Note] = field(default_factory=list)
    segments: dict[str, Value] = field(default_factory=dict)
    copied: list[str] = field(default_factory=list)

    @property
    def is_everyone(self) -> bool:
        return any(not rule.terms for rule in self.rules)

    @property
    def condition(self) -> Condition:
        """What is left of the condition, which these rules express exactly."""
        return any_of(*(all_of(*rule.terms) for rule in self.rules))

    @property
    def cost(self) -> tuple[int, int, int]:
        """The lower, the closer the rules are to their source."""
        missing_count = sum(loss.is_missing_attribute for loss in self.losses)
        return len(self.losses) - missing_count, missing_count, len(self.copied)


class _BuiltSegment(NamedTuple):
    entries: Entries
    built: BuiltRules
    losses_when_kept_out: list[Loss]


class RuleBuilder:
    """Builds the rules of all flags of one import, and each of their segments only once."""

    def __init__(self) -> None:
        self._segments: dict[Segment, _BuiltSegment] = {}

    def build(self, condition: Condition, place: Place) -> BuiltRules:
        expansion = Expansion(
            condition,
            is_wide=place is Place.DISABLED_FOR,
            can_name=lambda segment: self._can_name(segment, place),
            has_shares=place is not Place.PIN,
        )
        built = BuiltRules(losses=expansion.losses, copied=expansion.copied)
        for alternative in expansion.alternatives:
            self._add_rule(built, alternative, place)
        built.losses = list(dict.fromkeys(built.losses))
        return built

    def _can_name(self, segment: Segment, place: Place) -> bool:
        """A segment that lacks some of its members would fail to keep those out."""
        if place is Place.DISABLED_FOR:
            return all(loss.is_missing_attribute for loss in self._segment(segment).built.losses)
        return place is not Place.SEGMENT

    def _segment(self, segment: Segment) -> _BuiltSegment:
        if segment not in self._segments:
            built = self.build(segment.members, Place.SEGMENT)
            losses = [loss for rule in built.rules if not rule.is_plain for loss in _wrongly_matched(rule.terms)]
            self._segments[segment] = _BuiltSegment(entries_of([("rule", built)]), built, losses)
        return self._segments[segment]

    def _add_rule(self, built: BuiltRules, alternative: Alternative, place: Place) -> None:
        keeps_out = place is Place.DISABLED_FOR
        if not keeps_out and (absent := _required_absence(alternative)):
            # No rule admits such checks. A segment then lacks members, also where it keeps users out.
            if place is Place.SEGMENT:
                built.losses.append(Loss(f"a segment of the checks without {shown(absent)}"))
            else:
                built.losses.append(Loss(absent, is_missing_attribute=True))
            return
        terms, obstacles = _fitting(_with_list_as_segment(alternative, place))
        built.losses += map(Loss, obstacles)
        if obstacles and not keeps_out:  # the rest of the rule would be wider
            return
        is_plain = _is_plain(terms)
        if not keeps_out:
            built.losses += _wrongly_missed(terms)
        elif not is_plain:
            built.losses += _wrongly_matched(terms)
        for term in terms:
            if term.note:
                built.notes.append(term.note)
            if isinstance(term, InSegments):
                self._use_segments(built, term, keeps_out=keeps_out)
        built.rules.append(Rule(terms, _rule_entries(terms), is_plain))

    def _use_segments(self, built: BuiltRules, term: InSegments, *, keeps_out: bool) -> None:
        for segment in term.segments:
            used = self._segment(segment)
            built.segments[segment.name] = used.entries
            built.losses += used.losses_when_kept_out if keeps_out else used.built.losses
            built.notes += [*used.built.notes, *map(copy_note, used.built.copied)]


def copy_note(segment: str) -> Note:
    text = f"a rule repeats the members of the segment {shown(segment)}, so it will not follow their changes"
    return Note(Kind.HINT, text)


def entries_of(named_rules: list[tuple[str, BuiltRules]]) -> Entries:
    """Return the audience that has all these rules, given that it `has_room` for them."""
    if any(built.is_everyone for _, built in named_rules):
        return {"percent": PERCENT}
    entries: Entries = {}
    rules: Entries = {}
    for name, built in named_rules:
        for number, rule in enumerate((rule for rule in built.rules if not rule.is_plain), 1):
            rules[as_key(name if number == 1 else f"{name} {number}")] = rule.entries
        for rule in built.rules:
            if rule.is_plain:
                _add_plain_entry(entries, rule.entries)
    if rules:
        entries[RULES] = rules
    return entries or {"percent": 0}


def _add_plain_entry(entries: Entries, entry: Entries) -> None:
    [(key, given)] = entry.items()
    if key == "percent":
        entries[key] = max(entries.get(key, 0), given)
    else:
        entries[key] = list(dict.fromkeys([*entries.get(key, ()), *given]))


def has_room(audience: list[BuiltRules]) -> bool:
    return sum(not rule.is_plain for built in audience for rule in built.rules) <= RULES_MAX


def as_key(name: str) -> str:
    return re.sub(r"\W+", "_", name)


def checksum_of(content: object) -> str:
    """Return a suffix that keeps generated names apart, and is the same in every import."""
    return f"{zlib.crc32(json.dumps(content).encode()):08x}"


def _is_plain(terms: Alternative) -> bool:
    match terms:
        case [Comparison(operator=operator, matches_missing=False)]:
            return operator == IN
        case [Share(by=by, matches_missing=False)]:
            return by == USERS
        case [InSegments()]:
            return True
    return False


def _wrongly_missed(terms: Alternative) -> list[Loss]:
    """Return the attributes that a rule needs in order to admit a user, although its source does not."""
    comparisons = [term for term in terms if isinstance(term, Comparison)]
    present = {term.attribute.owner for term in comparisons if not term.matches_missing}
    names = [term.attribute.name for term in comparisons if term.matches_missing]
    # That a percentage needs a user is a part of its selecting other users.
    names += [term.by for term in terms if isinstance(term, Share) and term.matches_missing and term.by != USERS]
    return [Loss(name, is_missing_attribute=True) for name in names if name not in present]


def _wrongly_matched(terms: Alternative) -> list[Loss]:
    """Return the attributes without which a rule keeps a user out, although its source does not."""
    names = [term.attribute.name for term in terms if isinstance(term, Comparison) and not term.matches_missing]
    return [Loss(name, is_missing_attribute=True) for name in dict.fromkeys(names)]


def _with_list_as_segment(terms: Alternative, place: Place) -> Alternative:
    """Move a list into a segment of its own, if the rule is not exact otherwise."""
    if place is Place.SEGMENT or len(terms) == 1 or any(isinstance(term, InSegments) for term in terms):
        return terms
    comparisons = [term for term in terms if isinstance(term, Comparison)]
    for term in comparisons:
        if term.operator != IN or term.matches_missing:
            continue
        others = tuple(other for other in terms if other is not term)
        shares_attribute = any(other is not term and other.attribute == term.attribute for other in comparisons)
        if shares_attribute or (place is Place.DISABLED_FOR and not _wrongly_matched(others)):
            stem = as_key(f"{term.attribute.name} {term.names[0]}")[:SEGMENT_STEM_LENGTH_MAX]
            segment = Segment(f"{stem}_{checksum_of([term.attribute.name, term.names])}", term)
            return (InSegments((segment,)), *others)
    return terms


def _required_absence(terms: Alternative) -> str:
    """Return an attribute that a check must lack, or ""."""
    lists = [term for term in terms if isinstance(term, Comparison) and term.operator == IN]
    return next((term.attribute.name for term in lists if not term.names), "")


def _fitting(terms: Alternative) -> tuple[Alternative, list[str]]:
    """Return the terms that fit into one rule, and a description of the others."""
    kept: list[Term] = []
    obstacles = []
    for term in terms:
        if isinstance(term, Comparison) and any(_collides(term, other) for other in kept):
            obstacles.append(f"several conditions on {shown(term.attribute.name)} in this rule")
        elif len(kept) == CONDITIONS_MAX:
            obstacles.append(f"more than {CONDITIONS_MAX} conditions in a rule")
        else:
            kept.append(term)
    return tuple(kept), obstacles


def _collides(comparison: Comparison, other: Term) -> bool:
    """An attribute has either one list, or one operand for each comparison."""
    if not isinstance(other, Comparison) or other.attribute.name != comparison.attribute.name:
        return False
    return other.operator == comparison.operator or IN in {other.operator, comparison.operator}


def _rule_entries(terms: Alternative) -> Entries:
    entries: Entries = {}
    for term in terms:
        match term:
            case InSegments():
                entries["segments"] = [segment.name for segment in term.segments]
            case Share():
                entries["percent"] = term.percent
                if term.by != USERS:
                    entries[PERCENT_BY] = term.by
                elif len(terms) == 1 and term.matches_missing:  # as a rule, so that it keeps out a check without a user
                    entries[PERCENT_BY] = USER
            case Comparison() if term.operator == IN:
                entries[term.attribute.name] = list(term.names or [NO_NAME])
            case Comparison():
                names = list(term.names or [NO_NAME])
                has_names = term.names or term.operator == NOT_IN
                entries.setdefault(term.attribute.name, {})[term.operator] = names if has_names else term.bound
    return entries
