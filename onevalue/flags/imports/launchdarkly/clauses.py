"""Translate LaunchDarkly's clauses and segments into conditions.

The key of a user context is our user, and its other attributes are ours. A context of another kind is a nested
attribute, such as `org.key`. A clause never matches if its attribute is missing, even if it is negated.
"""

import re
from dataclasses import replace
from typing import Any, Final

from onevalue.flags.audiences.comparisons import Contains, EndsWith, StartsWith
from onevalue.flags.audiences.spellings import attribute_text
from onevalue.flags.flagd.rules import PERCENT, shown
from onevalue.flags.imports.conditions import (
    EVERYONE,
    IN,
    NOBODY,
    USERS,
    Attribute,
    Comparison,
    Condition,
    InSegments,
    Segment,
    Share,
    all_of,
    any_of,
    compared_with_number,
    compared_with_version,
    inexpressible,
    is_present,
    is_usable_attribute,
    listed,
    negation,
    with_affix,
)
from onevalue.flags.imports.fields import Record, is_set, items, naming, optional, records, required, text
from onevalue.flags.imports.imported_flags import InexpressibleError
from onevalue.flags.imports.notes import Kind, Note, launch_note
from onevalue.flags.schedules.times import parsed_time

USER_KIND: Final = "user"
WEIGHT_TOTAL: Final = 100_000
NESTING_MAX: Final = 20  # of segments within segments

_AFFIXES = {"startsWith": StartsWith.operator, "endsWith": EndsWith.operator, "contains": Contains.operator}
_NUMBER_SIGNS = {"lessThan": "<", "lessThanOrEqual": "<=", "greaterThan": ">", "greaterThanOrEqual": ">="}
_TIME_SIGNS = {"before": "<", "after": ">"}
_VERSION_SIGNS = {"semVerLessThan": "<", "semVerEqual": "==", "semVerGreaterThan": ">"}
_RFC_3339 = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,3})?(Z|[+-]\d\d:\d\d)", re.ASCII)
_KIND = re.compile(r"[A-Za-z0-9_.-]*")
_BAD_REFERENCE = re.compile(r"//|/$|~(?![01])")


class Clauses:
    """The clauses of one environment.

    Args:
        kinds: the kinds of context that it uses.
    """

    def __init__(self, segments: Record, kinds: set[str]) -> None:
        self._records = segments
        self._kinds = kinds - {USER_KIND}
        self._segments: dict[str, Segment] = {}
        self._entered: list[str] = []

    def attribute(self, kind: str, reference: str) -> Attribute | None:
        """Return None if our rules cannot name it. `kind` is "" in data from before there were kinds."""
        steps = _steps_of(kind, reference)
        is_key = steps == ["key"]
        if kind in {"", USER_KIND}:
            if is_key:
                return Attribute(USERS)
            if steps[0] in self._kinds:  # a check cannot pass both `org` and `org.key`
                return None
            owner = USERS
        else:
            steps = [kind, *steps]
            owner = f"{kind}.key"
        if not (_KIND.fullmatch(kind) and is_usable_attribute(steps)):
            return None
        return Attribute(".".join(steps), may_be_list=not is_key, owner="" if is_key else owner)

    def with_keys(self, kind: str, keys: list[str]) -> Condition:
        attribute = self.attribute(kind, "key")
        if attribute is None:
            return inexpressible(f"the kind of context {shown(kind)}")
        return listed(attribute, [key for key in keys if key])

    def of_rule(self, rule: Record) -> Condition:
        return all_of(*map(self._of_clause, records(rule, "clauses")))

    def _of_clause(self, clause: Record) -> Condition:
        operator = required(clause, "op", str)
        values: list[Any] = required(clause, "values", list)
        is_negated = is_set(clause, "negate")
        if operator == "segmentMatch":
            segments = [self._segment(key) for key in items(clause, "values", str)]
            return InSegments(tuple(filter(None, segments)), is_negated)
        kind = text(clause, "contextKind")
        reference = text(clause, "attribute")
        steps = _steps_of(kind, reference)
        if steps == ["kind"]:
            condition = self._with_kind(operator, values)
            return negation(condition) if is_negated else condition
        attribute = self.attribute(kind, reference)
        if attribute is None:
            return inexpressible(f"the attribute {shown(reference)}")
        if steps == ["anonymous"]:
            return _of_anonymous(attribute, operator, values, is_negated)
        condition = _compared(attribute, operator, values)
        if not is_negated:
            return condition
        opposite = negation(condition, needs_attribute=True)
        return opposite if values else is_present(attribute)

    def _with_kind(self, operator: str, kinds: list[Any]) -> Condition:
        keys = [self.attribute(kind, "key") if kind and isinstance(kind, str) else None for kind in kinds]
        if operator != "in" or None in keys:
            return inexpressible(f"kind {operator} {shown(kinds)}")
        return any_of(*(is_present(key) for key in keys if key))

    def _segment(self, key: str) -> Segment | None:
        """Return None for a segment that does not exist, and so has no members."""
        if key in self._entered or len(self._entered) > NESTING_MAX:
            raise InexpressibleError(f"the segment {shown(key)} contains itself, or is nested too deeply")
        if key not in self._segments:
            record = optional(self._records, key, dict)
            if record is None or is_set(record, "deleted"):
                return None
            self._entered.append(key)
            try:
                with naming("segment", key):
                    self._segments[key] = Segment(key, self._members(key, record))
            finally:
                self._entered.pop()
        return self._segments[key]

    def _members(self, key: str, segment: Record) -> Condition:
        if is_set(segment, "unbounded"):
            return inexpressible(f"the big segment {shown(key)}, whose members are not in the file")
        rules = [all_of(self.of_rule(rule), self._share(key, rule)) for rule in records(segment, "rules")]
        by_rule = all_of(any_of(*rules), negation(self._targets(segment, "excluded")))
        return any_of(self._targets(segment, "included"), by_rule)

    def _targets(self, segment: Record, field: str) -> Condition:
        targets = records(segment, f"{field}Contexts")
        others = [self.with_keys(text(target, "contextKind"), items(target, "values", str)) for target in targets]
        return any_of(self.with_keys(USER_KIND, items(segment, field, str)), *others)

    def _share(self, key: str, rule: Record) -> Condition:
        weight = optional(rule, "weight", int)
        if weight is None or weight >= WEIGHT_TOTAL:
            return EVERYONE
        if weight <= 0:
            return NOBODY
        reference = text(rule, "bucketBy") or "key"
        attribute = self.attribute(text(rule, "rolloutContextKind"), reference)
        if attribute is None:
            return inexpressible(f"a percentage by {shown(reference)}")
        percent = percent_of(weight)
        note = launch_note(f"the segment {shown(key)}", percent, attribute.name)
        return Share(percent, attribute.name, matches_missing=True, note=note)  # without it, the bucket is 0


def percent_of(weight: int) -> float:
    percent = weight * PERCENT / WEIGHT_TOTAL
    return int(percent) if percent.is_integer() else percent


def _steps_of(kind: str, reference: str) -> list[str]:
    """A reference such as /address/city is a path, but only if its clause has a kind."""
    is_path = bool(kind) and reference.startswith("/")
    if not reference or (is_path and _BAD_REFERENCE.search(reference)):
        raise InexpressibleError(f"the attribute {shown(reference)} is malformed, so LaunchDarkly cannot evaluate it")
    if not is_path:
        return [reference]
    return [step.replace("~1", "/").replace("~0", "~") for step in reference[1:].split("/")]


def _of_anonymous(attribute: Attribute, operator: str, values: list[Any], is_negated: bool) -> Condition:
    """A context that does not say whether it is anonymous is not."""
    if operator != "in" or len(values) != 1 or not isinstance(values[0], bool):
        return inexpressible(f"anonymous {operator} {shown(values)}")
    is_anonymous = Comparison(replace(attribute, may_be_list=False), IN, ("true",))
    if values[0] != is_negated:
        return is_anonymous
    return all_of(is_present(Attribute(attribute.owner)), negation(is_anonymous))


def _compared(attribute: Attribute, operator: str, values: list[Any]) -> Condition:
    """Any one of the values suffices."""
    types = {float if type(value) is int else type(value) for value in values}
    is_key = not attribute.may_be_list  # always a string, which LaunchDarkly never compares with a number
    if operator == "in" and (types <= {str} or (not is_key and types in ({bool}, {float}))):
        return _listed_values(attribute, values)
    if operator in _AFFIXES and types <= {str}:
        return with_affix(attribute, _AFFIXES[operator], values)
    if operator in _NUMBER_SIGNS and not is_key and types <= {float}:
        return any_of(*(compared_with_number(attribute, _NUMBER_SIGNS[operator], value) for value in values))
    if operator in _VERSION_SIGNS and types <= {str} and not any(value.startswith(("v", "V")) for value in values):
        return any_of(*(compared_with_version(attribute, _VERSION_SIGNS[operator], value) for value in values))
    if operator in _TIME_SIGNS and not is_key:
        return any_of(*(_compared_with_time(attribute, operator, value) for value in values))
    return inexpressible(f"{shown(attribute.name)} {shown(operator)} {shown(values)}")


def _listed_values(attribute: Attribute, values: list[Any]) -> Condition:
    """The values have one type. Our lists would not tell the number 5 from the string "5"."""
    if all(isinstance(value, str) for value in values):
        return listed(attribute, values)
    if isinstance(values[0], bool):
        return Comparison(attribute, IN, tuple(dict.fromkeys(str(value).lower() for value in values)))
    names = [attribute_text(value) for value in values]
    if [float(name) for name in names] != values:
        return inexpressible(f"{shown(attribute.name)} with more than 15 digits")
    return listed(attribute, names)


def _compared_with_time(attribute: Attribute, operator: str, value: Any) -> Condition:
    if isinstance(value, str) and _RFC_3339.fullmatch(value) and (moment := parsed_time(value)):
        value = round(moment.timestamp() * 1000)
    if type(value) not in {int, float}:
        return inexpressible(f"{shown(attribute.name)} {operator} {shown(value)}")
    note = Note(Kind.HINT, f"pass {shown(attribute.name)} as milliseconds since 1970, and not as a date")
    return compared_with_number(attribute, _TIME_SIGNS[operator], value, note)
