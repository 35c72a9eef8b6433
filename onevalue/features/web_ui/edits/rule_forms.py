"""Translate between a rule and its form, which has an attribute, an operator and values for each condition.

The operator is that of a comparison, or empty for a list of names. All values are strings, as people type them.
"""

from collections.abc import Mapping
from typing import Any

from onevalue.common.errors import InputError
from onevalue.document.paths import replacing_patch
from onevalue.document.values import Value, canonical
from onevalue.features.web_ui.edits.forms import suffix_of
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.comparisons import COMPARISONS, Comparison, NumberBound, version_of
from onevalue.flags.audiences.conditions import Condition, NameList, PercentBy
from onevalue.flags.audiences.numbers import exact_number
from onevalue.flags.audiences.rules import Rule
from onevalue.flags.audiences.spellings import attribute_text
from onevalue.flags.controls import percentage, written_audience
from onevalue.flags.flagd.rules import shown
from onevalue.flags.generated_names import is_generated_rule_name, rule_name
from onevalue.flags.lint.names import entry_mistake
from onevalue.flags.rule_edits import RuleEdit, Where, conditions_patch
from onevalue.flags.shapes import DISABLED_FOR, ENABLED_FOR, PERCENT_BY

Form = Mapping[str, Any]


def forms_of(audience: Audience) -> list[Form]:
    return [_form_of(rule) for rule in audience.rules.values()]


def _form_of(rule: Rule) -> Form:
    """`seen` is the rule's JSON. An edit sends it back, and is refused if the rule has changed."""
    form: dict[str, Any] = {
        "name": rule.name,
        "seen": canonical(rule.given).decode(),
        "conditions": [*map(_fields_of, rule.conditions)],
    }
    if is_generated_rule_name(rule.name):
        form["is_name_generated"] = True
    if rule.share is not None:
        form["percent"] = f"{rule.share.percent:g}%"
    if isinstance(rule.share, PercentBy):
        form[PERCENT_BY] = rule.share.key
    if rule.is_void:
        form["problems"] = rule.problems
    return form


def _fields_of(condition: Condition) -> Form:
    if isinstance(condition, NameList):
        return {"attribute": condition.key, "operator": "", "values": sorted(condition.names)}
    assert isinstance(condition, Comparison)
    operands = condition.given if isinstance(condition.given, list) else [condition.given]
    return {"attribute": condition.key, "operator": condition.operator, "values": [*map(attribute_text, operands)]}


def rule_removal(flag: Value, form: Form) -> RuleEdit:
    return RuleEdit(_rule_as_seen(flag, form).name, None, _field_of(form))


def rule_edit(flag: Value, form: Form) -> RuleEdit:
    """Return the edit that adds a rule, or changes the one that was `seen`. It names only the entries that differ."""
    field = _field_of(form)
    if not (form.get("conditions") or form.get(PERCENT_BY)):
        raise InputError("a rule needs a condition, or a percentage that is chosen by an attribute")
    if "seen" in form:
        old = _rule_as_seen(flag, form)
        return RuleEdit(old.name, _patch(old.given, _form_of(old), form), field)
    rules = written_audience(flag, field).rules
    patch = _patch({}, {}, form)
    name = form.get("name") or rule_name(_gist(form), suffix_of(form))
    if name in rules:
        raise InputError(f"the rule {shown(name)} exists already. Choose another name")
    return RuleEdit(name, patch, field, takes_percent=form.get("restricts", False))


def _field_of(form: Form) -> str:
    field: str = form.get("field", ENABLED_FOR)
    if field not in {ENABLED_FOR, DISABLED_FOR}:
        raise InputError(f"a rule belongs to {ENABLED_FOR} or {DISABLED_FOR}")
    return field


def _rule_as_seen(flag: Value, form: Form) -> Rule:
    name = form.get("name", "")
    rule = written_audience(flag, _field_of(form)).rules.get(name)
    if rule is None:
        raise InputError(f"the rule {shown(name)} was removed or has expired in the meantime")
    if canonical(rule.given).decode() != form.get("seen"):
        raise InputError(f"the rule {shown(name)} was changed in the meantime. Cancel, and look at it again")
    return rule


def _gist(form: Form) -> str:
    """Return a few words about a valid rule. They omit its numbers, which people change most often."""
    names = []
    compared = []
    for condition in form.get("conditions", []):
        operator = condition.get("operator", "")
        if operator in {"", "not"}:
            names += [operator, condition["values"][0]]
        else:
            compared.append(condition.get("attribute", ""))
    return " ".join(names or compared) or f"by {form[PERCENT_BY]}"


def _patch(rule: Any, old: Form, new: Form) -> dict[str, Value]:
    before = _by_attribute(old)
    after = _by_attribute(new)
    patch: dict[str, Value] = dict.fromkeys(before.keys() - after.keys())
    for attribute, by_operator in after.items():
        if by_operator != before.get(attribute):
            wheres = [_where(attribute, operator, values) for operator, values in by_operator.items()]
            stored = rule[attribute] if attribute in before else None
            patch[attribute] = replacing_patch(stored, conditions_patch({}, wheres)[attribute])
    if new.get("percent") != old.get("percent"):
        patch["percent"] = percentage(new["percent"]) if "percent" in new else None
    if new.get(PERCENT_BY) != old.get(PERCENT_BY):
        patch[PERCENT_BY] = new.get(PERCENT_BY)
    return patch


def _by_attribute(form: Form) -> dict[str, dict[str, list[str]]]:
    found: dict[str, dict[str, list[str]]] = {}
    for condition in form.get("conditions", []):
        attribute = condition.get("attribute", "")
        operator = condition.get("operator", "")
        if operator in found.setdefault(attribute, {}):
            raise InputError(f"{shown(attribute)} appears twice. List its values in one condition, with commas")
        found[attribute][operator] = condition.get("values", [])
    return found


def _where(attribute: str, operator: str, values: list[str]) -> Where:
    if attribute in {"percent", PERCENT_BY}:
        raise InputError(f"{attribute} is not an attribute. The percentage has its own field")
    if not values or operator not in {"", *COMPARISONS}:
        raise InputError(f"the condition on {shown(attribute)} needs an operator and a value")
    text = ", ".join(values)
    if operator and issubclass(COMPARISONS[operator], NumberBound):
        return Where(attribute, operator, [_number(text)])
    if operator.startswith("version_") and version_of(text) is None:
        raise InputError(f"“{shown(text)}” is not one version of up to three numbers, such as 2.10 or 2.10.3")
    for value in values:
        is_mistake = (
            "*" in value if operator in {"starts_with", "ends_with", "contains"} else entry_mistake(attribute, value)
        )
        if is_mistake:
            raise InputError(
                f"“{shown(attribute)}” and “{shown(value)}” would be taken literally. Check their spelling."
                " Instead of signs such as * or >, choose an operator such as “ends with”"
            )
    where = Where(attribute, operator, [*values])
    if conditions := where.as_several():
        raise InputError(
            f"“{shown(conditions[1])}” would be a value of “{shown(attribute)}”. Add it as another condition"
        )
    return where


def _number(text: str) -> Value:
    """Refuse 2.10, which is probably a version, and would be less than 2.9."""
    number = exact_number(text)
    if number is not None:
        return number
    raise InputError(f"“{shown(text)}” is not a plain number such as 50 or 2.5. Versions have their own operators")
