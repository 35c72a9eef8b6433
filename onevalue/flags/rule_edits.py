"""Turn `--where plan=pro` into the conditions of a rule, and plan the merge patch that edits one rule."""

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from onevalue.common.errors import InputError
from onevalue.document.paths import Path, find, path_text, replacing_patch
from onevalue.document.values import Value
from onevalue.flags.audiences.comparisons import COMPARISONS, Not, version_of
from onevalue.flags.audiences.conditions import NameList, Percent, PercentBy
from onevalue.flags.audiences.numbers import is_decimal, names_version
from onevalue.flags.audiences.rules import Rule
from onevalue.flags.audiences.spellings import names_of
from onevalue.flags.controls import Entry, written_audience
from onevalue.flags.export.exported_document import export
from onevalue.flags.flagd.rules import shown
from onevalue.flags.lint.names import entry_mistake
from onevalue.flags.shapes import ENABLED_FOR, PERCENT_BY, RULES, is_audience_flag, is_segment, rule_around, rules_in

_NAME = re.compile(r"[\w-]{1,64}")
_WHERE = re.compile(r"([^=!<>~]+)([=!<>~]+)(.+)", re.DOTALL)
_CONDITION_START = re.compile(r"[A-Za-z_][\w.]* ?(!?=|>=?|<=?)[^=]")  # but `YWNtZQ==` is a name
_CONTAINS = re.compile(r"\*[^*]+\*")
_BOUNDS = {">=": "at_least", "<": "below"}
_OTHER_SCALE = {
    "at_least": "version_at_least",
    "below": "version_below",
    "version_at_least": "at_least",
    "version_below": "below",
}
_LISTED = ""  # the operator of `plan=pro`
_FORMS = (
    "plan=pro,team  plan!=free  seats>=50  seats<100  app_version>=2.10.0  email=*@shop.example  email=*+test*"
    "  locale=de-*"
)


@dataclass(frozen=True, slots=True)
class RuleEdit:
    """The edit of one rule. A segment's rules count as those of `enabled_for`.

    Attributes:
        patch: a merge patch of the rule. None removes it.
        takes_percent: whether the percentage beside the rules moves into this new rule, so that nobody gains the flag.
    """

    name: str
    patch: dict[str, Value] | None
    field: str = ENABLED_FOR
    takes_percent: bool = False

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
        raise InputError(f"{_no_such_rule(edit.field, edit.name, rules)}. A new rule needs a condition")
    if not _NAME.fullmatch(edit.name):
        raise InputError("a rule's name has up to 64 letters, digits, _ and -, such as pro_germany")
    if not isinstance(audience, dict | None) or (not rules and find(audience, (RULES,), None)):
        raise InputError(f"a rule would replace what {edit.field} has now. `onevalue edit` changes it")


def _no_such_rule(field: str, name: str, rules: Collection[str]) -> str:
    known = f". Its rules are {', '.join(map(shown, sorted(rules)))}" if rules else ""
    return f"{field} has no rule {shown(name)}{known}"


def with_moved_percent(flag: Value, edit: RuleEdit) -> RuleEdit:
    """Give a new rule the flag's own percentage, which selects the same users there. Raise InputError if it cannot."""
    audience = written_audience(flag, ENABLED_FOR)
    if not audience.percent:
        raise InputError("there is no percentage of all users to restrict. To restrict a rule, add a condition to it")
    existing = audience.rules.get(edit.name)
    is_left_over = existing is not None and type(existing.share) is Percent and existing.share.is_nobody  # by --for
    if existing is not None and not is_left_over:
        raise InputError(f"the rule {shown(edit.name)} exists already. Choose another name")
    if edit.field != ENABLED_FOR or not edit.patch or edit.patch.keys() & {"percent", PERCENT_BY}:
        raise InputError("a restriction keeps the percentage and its users, so it takes only conditions")
    return RuleEdit(edit.name, {**edit.patch, "percent": find(flag, (ENABLED_FOR, "percent"))})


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
    typed: str = ""

    def as_several(self) -> list[str]:
        """Return the conditions that `plan=pro,country=DE` was meant to be. Empty if all its names look like names."""
        if self.operator not in {_LISTED, Not.operator}:
            return []
        first, *others = map(str, self.operands)
        texts = [f"{self.attribute}{'!=' if self.operator else '='}{first}"]
        for name in others:
            if _CONDITION_START.match(name):
                texts.append(name)
            else:
                texts[-1] += f",{name}"
        return texts if len(texts) > 1 else []


def parse_where(text: str) -> Where:
    return _parse_where(text)._replace(typed=text)


def _parse_where(text: str) -> Where:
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
    if sign == "=" and all(_CONTAINS.fullmatch(name) for name in names):
        return Where(attribute, "contains", [name[1:-1] for name in names])
    if any(entry_mistake(attribute, name) for name in names):
        raise InputError(f"{text!r} would be taken literally. The forms are: {_FORMS}")
    return Where(attribute, _LISTED if sign == "=" else "not", [*names])


def _bound(attribute: str, operator: str, text: str) -> Where:
    if not is_decimal(text):
        if version_of(text) is None:
            raise InputError(f"{text!r} is neither a number nor a version such as 2.10.0")
        return Where(attribute, f"version_{operator}", [text.lstrip("vV")])
    if "." not in text:
        return Where(attribute, operator, [int(text)])
    if text.endswith("0") or names_version(attribute):
        number = f" For the number, write {float(text):g}" if text.endswith("0") else ""
        raise InputError(f"{text} could be a number or a version. For the version, write {text}.0 instead.{number}")
    return Where(attribute, operator, [float(text)])


def conditions_patch(rule: Value, wheres: Sequence[Where]) -> dict[str, Value]:
    """Return the merge patch that sets these conditions, and keeps those of other attributes and operators."""
    by_attribute: dict[str, dict[str, list[Value]]] = {}
    for attribute, operator, operands, _ in wheres:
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
            # `app>=3.0.0` corrects `app>=3`. No version is a number, so the two together would match nobody.
            corrected = [operator for operator in old if _OTHER_SCALE.get(operator) in given]
            patch[attribute] = dict.fromkeys(corrected) | given
        else:
            patch[attribute] = replacing_patch(old, given)
    return patch


def exclusions_patch(flag: Value, name: str, entries: Iterable[Entry]) -> dict[str, Value]:
    """Return the merge patch that takes these values out of a rule, and lets nobody in. Raise InputError otherwise."""
    rules = written_audience(flag, ENABLED_FOR).rules
    if name not in rules:
        raise InputError(_no_such_rule(ENABLED_FOR, name, rules))
    rule = rules[name]
    if not (rule.conditions or isinstance(rule.share, PercentBy)):  # a first condition would make it valid
        raise InputError(f"the rule {shown(name)} has no condition, so it matches nobody already")
    by_attribute: dict[str, set[str]] = {}
    for attribute, value in entries:
        by_attribute.setdefault(attribute, set()).add(value)
    return {attribute: _excluding(rule, attribute, values) for attribute, values in by_attribute.items()}


def _excluding(rule: Rule, attribute: str, values: set[str]) -> Value:
    conditions = [condition for condition in rule.conditions if condition.key == attribute]
    for condition in conditions:
        if isinstance(condition, NameList) and not condition.unreadable:
            return _without_names(condition, values)
        if condition.problems:
            raise InputError(f"the rule {shown(rule.name)} matches nobody already: {condition.problems[0]}")
    if attribute in {"segments", "percent", PERCENT_BY}:
        raise InputError(f"a rule cannot exclude {attribute}. To keep a segment out, exclude it from the whole flag")
    earlier = names_of(attribute, find(rule.given, (attribute, Not.operator), None)).listed
    return {Not.operator: _one_or_all([*sorted(earlier | values)])}


def _without_names(condition: NameList, names: set[str]) -> Value:
    if isinstance(condition.given, dict):
        return dict.fromkeys(sorted(names))
    if condition.given is None:  # in a patch, null would remove the condition
        return []
    if names.isdisjoint(condition.names):
        return condition.given
    given = condition.given if isinstance(condition.given, list) else [condition.given]
    return [item for item in given if names.isdisjoint(names_of(condition.key, item).listed)]


def _one_or_all(operands: list[Value]) -> Value:
    return operands[0] if len(operands) == 1 else operands
