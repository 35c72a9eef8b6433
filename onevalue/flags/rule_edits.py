"""Turn `--where plan=pro` into the conditions of a rule, and plan the merge patch that edits one rule."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from onevalue.common.errors import InputError
from onevalue.document.paths import Path, find, path_text, replacing_patch
from onevalue.document.values import Value
from onevalue.flags.audiences.comparisons import COMPARISONS, version_of
from onevalue.flags.export import export
from onevalue.flags.flagd.rules import shown
from onevalue.flags.shapes import ENABLED_FOR, PERCENT_BY, RULES, is_audience_flag, is_segment, rule_around, rules_in
from onevalue.flags.slips.names import entry_mistake

_NAME = re.compile(r"[\w-]{1,64}")
_WHERE = re.compile(r"([^=!<>~]+)([=!<>~]+)(.+)", re.DOTALL)
_NUMBER = re.compile(r"-?(0|[1-9][0-9]{0,14})(\.[0-9]{1,15})?")
_BOUNDS = {">=": "at_least", "<": "below"}
_LISTED = ""  # the operator of `plan=pro`
_FORMS = "plan=pro,team  plan!=free  seats>=50  seats<100  app_version>=2.10.0  email=*@shop.example  locale=de-*"


@dataclass(frozen=True, slots=True)
class RuleEdit:
    """`patch` is a merge patch of the rule, and None removes it. A segment's rules count as those of `enabled_for`."""

    name: str
    patch: dict[str, Value] | None
    field: str = ENABLED_FOR

    @property
    def path(self) -> Path:
        """Within the flag."""
        return (self.field, RULES, self.name)


def check_rule_edit(flag: Value, edit: RuleEdit) -> None:
    """Raise InputError unless a flag can take an edit. What the rule then says is checked afterwards."""
    audience = find(flag, (edit.field,), None)
    rules = rules_in(audience)
    if edit.name in rules:
        return
    if edit.patch is None or edit.patch.keys() <= {"percent"}:
        known = f"Its rules are {', '.join(map(shown, sorted(rules)))}. " if rules else ""
        raise InputError(f"{edit.field} has no rule {shown(edit.name)}. {known}A new rule needs a condition")
    if not _NAME.fullmatch(edit.name):
        raise InputError("a rule's name has up to 64 letters, digits, _ and -, such as pro_germany")
    if not isinstance(audience, dict | None) or (not rules and find(audience, (RULES,), None)):
        raise InputError(f"a rule would replace what {edit.field} has now. `onevalue edit` changes it")


def require_existing_rules(document: Value, keys: Iterable[Path]) -> None:
    """Raise InputError if setting these keys would create a part of a rule, such as one that someone has removed."""
    for rule in filter(None, map(rule_around, keys)):
        if find(document, rule, None) is None and _is_audience(document, rule[:-2]):
            raise InputError(
                f"there is no rule {path_text(rule)}, and a part of one would match more users."
                ' Write the whole rule, as in {"plan": "pro", "percent": 10}'
            )


def _is_audience(document: Value, path: Path) -> bool:
    if path[-1] == ENABLED_FOR or is_audience_flag(find(document, path[:-1])):
        return True
    return is_segment(document, path, export(document).listed_segments)


class Where(NamedTuple):
    """One `--where`. `operator` is that of a comparison, or empty for a list of names."""

    attribute: str
    operator: str
    operands: list[Value]


def parse_where(text: str) -> Where:
    found = _WHERE.fullmatch(text.strip())
    if found is None or not text.isprintable():
        raise InputError(f"{text!r} is not a condition. Quote < and > in a shell. The forms are: {_FORMS}")
    attribute, sign, operand = (part.strip() for part in found.groups())
    if attribute == "percent":
        raise InputError("a rule's percentage follows the flag, as in: onevalue flag .shop.nav 10% --rule NAME")
    if sign in _BOUNDS:
        return _bound(attribute, _BOUNDS[sign], operand)
    if sign not in {"=", "!="}:
        raise InputError(f"a condition has no operator {sign}. The forms are: {_FORMS}")
    names = [name.strip() for name in operand.split(",")]
    if sign == "=" and all(name.rfind("*") == 0 for name in names):
        return Where(attribute, "ends_with", [name[1:] for name in names])
    if sign == "=" and all(name.endswith("*") and name.count("*") == 1 for name in names):
        return Where(attribute, "starts_with", [name[:-1] for name in names])
    if any(entry_mistake(attribute, name) for name in names):
        raise InputError(f"{text!r} would be taken literally. The forms are: {_FORMS}")
    return Where(attribute, _LISTED if sign == "=" else "not", [*names])


def _bound(attribute: str, operator: str, text: str) -> Where:
    if not _NUMBER.fullmatch(text):
        if version_of(text) is None:
            raise InputError(f"{text!r} is neither a number nor a version such as 2.10.0")
        return Where(attribute, f"version_{operator}", [text.lstrip("vV")])
    if "." not in text:
        return Where(attribute, operator, [int(text)])
    if text.endswith("0") or "version" in attribute.lower():
        number = f" For the number, write {float(text):g}" if text.endswith("0") else ""
        raise InputError(f"{text} could be a number or a version. For the version, write {text}.0 instead.{number}")
    return Where(attribute, operator, [float(text)])


def conditions_patch(rule: Value, wheres: Sequence[Where]) -> dict[str, Value]:
    """Return the merge patch that sets these conditions, and keeps those of other attributes and operators."""
    by_attribute: dict[str, dict[str, list[Value]]] = {}
    for attribute, operator, operands in wheres:
        by_attribute.setdefault(attribute, {}).setdefault(operator, []).extend(operands)
    patch: dict[str, Value] = {}
    for attribute, by_operator in by_attribute.items():
        given: Any = {operator: _one_or_all(operands) for operator, operands in by_operator.items()}
        old = find(rule, (attribute,), None)
        if given.keys() == {_LISTED}:
            patch[attribute] = given[_LISTED]
        elif _LISTED in given or attribute == PERCENT_BY:
            raise InputError(f"{shown(attribute)} cannot be both listed and compared in one rule")
        elif isinstance(old, dict) and old.keys() <= COMPARISONS.keys():
            patch[attribute] = given
        else:
            patch[attribute] = replacing_patch(old, given)
    return patch


def _one_or_all(operands: list[Value]) -> Value:
    return operands[0] if len(operands) == 1 else operands
