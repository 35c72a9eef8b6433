"""Translate Unleash's constraints into conditions.

`userId` is our user, and each other field of the context is an attribute. NOT_IN and an inverted constraint match a
context that lacks the field. Unleash's SDKs turn a whole flag off if they cannot read one of its constraints.
"""

import json
import re
from dataclasses import replace
from typing import Final

from onevalue.flags.audiences.comparisons import Contains, EndsWith, StartsWith, version_of
from onevalue.flags.flagd.rules import shown
from onevalue.flags.imports.conditions import (
    EVERYONE,
    NOBODY,
    USERS,
    Approximation,
    Attribute,
    Comparison,
    Condition,
    compared_with_number,
    compared_with_version,
    inexpressible,
    is_usable_attribute,
    listed,
    negation,
    with_affix,
)
from onevalue.flags.imports.fields import Record, is_set, items, required, text
from onevalue.flags.imports.imported_flags import InexpressibleError
from onevalue.flags.imports.notes import Kind, Note

_SUPPLIED_BY_UNLEASH: Final = {"appName", "environment", "sessionId", "remoteAddress"}
_AFFIXES = {
    "STR_STARTS_WITH": StartsWith.operator,
    "STR_ENDS_WITH": EndsWith.operator,
    "STR_CONTAINS": Contains.operator,
}
_SIGNS = {"LT": "<", "LTE": "<=", "EQ": "==", "GTE": ">=", "GT": ">"}
_NUMBER = re.compile(r"-?(0|[1-9][0-9]{0,14})(\.[0-9]+)?")
_FULL_VERSION = re.compile(r"[0-9]+\.[0-9]+\.[0-9]+.*")
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)", re.ASCII)


def attribute_of(field: str) -> Attribute | None:
    """Return None if our rules cannot name the field. Nothing passes `currentTime` to us."""
    if field == "userId":
        return Attribute(USERS)
    return Attribute(field) if field != "currentTime" and is_usable_attribute([field]) else None


def supply_notes(fields: list[str]) -> list[Note]:
    supplied = [field for field in fields if field in _SUPPLIED_BY_UNLEASH]
    return [Note(Kind.HINT, f"pass {field}, which Unleash's SDKs or proxy may add by themselves") for field in supplied]


def check_quotable(*texts: str) -> None:
    """Unleash's engine pastes these between quotes, and then cannot read its own rule."""
    for given in texts:
        if '"' in given or given.endswith("\\"):
            raise InexpressibleError(f"Unleash's SDKs may not read {shown(given)}")


def with_values(field: str, values: list[str]) -> Condition:
    attribute = attribute_of(field)
    return inexpressible(f"the context field {shown(field)}") if attribute is None else listed(attribute, values)


def condition_of(constraint: Record) -> Condition:
    field = required(constraint, "contextName", str)
    operator = required(constraint, "operator", str)
    values = items(constraint, "values", str)
    value = text(constraint, "value")
    check_quotable(field, *(each.replace('"', "") for each in (value, *values)))  # it escapes quotes in values
    if operator.startswith("SEMVER_") and value.startswith("v"):  # even if it is inverted
        return NOBODY
    if not _is_well_formed(operator, value, values):
        raise InexpressibleError(f"Unleash's SDKs may not read the constraint {shown(field)} {shown(operator)}")
    attribute = attribute_of(field)
    condition = None if attribute is None else _compared(attribute, operator, value, values)
    if condition is None:
        condition = inexpressible(f"{shown(field)} {operator} {shown(value or [*values])}")
    elif operator in _AFFIXES and is_set(constraint, "caseInsensitive"):
        condition = _ignoring_case(field, condition, values)
    return negation(condition) if is_set(constraint, "inverted") else condition


def _is_well_formed(operator: str, value: str, values: list[str]) -> bool:
    match operator.split("_"):
        case ["IN"] | ["NOT", "IN"]:
            return True
        case ["STR", *_]:
            return operator in _AFFIXES and bool(values)
        case ["NUM", sign]:
            return sign in _SIGNS and bool(_NUMBER.fullmatch(value))
        case ["SEMVER", sign]:
            return sign in _SIGNS and bool(_FULL_VERSION.fullmatch(value) and version_of(value))
        case ["DATE", "BEFORE" | "AFTER"]:
            return bool(_TIME.fullmatch(value))
    return operator in {"REGEX", "IN_CIDR"} and bool(value if operator == "REGEX" else values)


def _compared(attribute: Attribute, operator: str, value: str, values: list[str]) -> Condition | None:
    match operator.split("_"):
        case ["IN"]:
            return listed(attribute, values)
        case ["NOT", "IN"]:
            return negation(listed(attribute, values))
        case ["STR", *_]:
            return with_affix(attribute, _AFFIXES[operator], values)
        case ["NUM", sign] if attribute.name != USERS:  # our user is a string, and "1.5" is no number to us
            note = Note(Kind.HINT, f'pass {shown(attribute.name)} as a number. Strings such as "1.5" do not match')
            return compared_with_number(attribute, _SIGNS[sign], json.loads(value), note)
        case ["SEMVER", sign]:
            return compared_with_version(attribute, _SIGNS[sign], value)
    return None


def _ignoring_case(field: str, condition: Condition, values: list[str]) -> Condition:
    if all(value.isascii() and value.lower() == value.upper() for value in values):
        return condition
    if isinstance(condition, Comparison):  # lower case is the likeliest in an email address
        condition = replace(condition, names=tuple(dict.fromkeys(value.lower() for value in values)))
    return Approximation(f"a comparison of {shown(field)} that ignores case", narrow=condition, wide=EVERYONE)
