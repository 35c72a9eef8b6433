"""The limits that keep one flag in flagd's format from harming programs that do not even use it.

A flag beyond them is invalid, unless it is turned off: a program's default may be true, so it is then served as a
constant. No limit depends on the position of the switch.
"""

import re
from collections.abc import Mapping
from typing import Any

from onevalue.document.values import Value
from onevalue.flags.flagd.definitions import default_variant
from onevalue.flags.flagd.parser_limits import FIELD_NESTING_MAX, TOO_DEEP, why_unreadable
from onevalue.flags.flagd.rule_cost import LOOPS, RESULT_SIZE_MAX, STEPS_MAX
from onevalue.flags.flagd.rules import Rules

RULE_NESTING_MAX = FIELD_NESTING_MAX - 2
"""Leaves room for the `{"if": [true, "off", RULES]}` that turns a flag off.

A deeper rule makes its flag invalid. Shared rules count, and comparing with a string by `<` or `>` adds two levels.
"""

TOO_COSTLY = (
    f"targeting may take over {STEPS_MAX} steps, or build a result of over {RESULT_SIZE_MAX >> 20} MiB."
    " Use fewer or shorter loops, and do not repeat the accumulator of `reduce`"
)

_SHORT_LENGTH_MAX = 1000
_MAY_REPEAT = re.compile(rf"'({'|'.join(LOOPS)}|\$ref)':")


def unwrapped_rules(flag: Mapping[str, Any]) -> tuple[Any, bool]:
    """Return the rules of a flag in flagd's format, and whether they are wrapped to turn it off."""
    match flag.get("targeting"), flag.get("variants"):
        case {"if": [True, str(name), dict(rules)]}, dict(variants) if variants.get(name) is False:
            return rules, True
    return flag.get("targeting"), False


def exceeded_limit(flag: Mapping[str, Value], rules: Rules) -> str:
    """Return which limit an otherwise valid flag exceeds, or ""."""
    if why := why_unreadable(flag["variants"], FIELD_NESTING_MAX):
        return f"variants {why}"
    rule, _ = unwrapped_rules(flag)
    if not rule or _is_plainly_cheap(rule):
        return ""
    if rules.nesting(rule) > RULE_NESTING_MAX:
        return f"targeting {TOO_DEEP}"
    return TOO_COSTLY if rules.evaluation.steps(rule) > STEPS_MAX else ""


def evaluation_steps(rule: Value, rules: Rules) -> int:
    """Return a bound on the work of evaluating a rule for a user; 0 if that is small."""
    if not rule or _is_plainly_cheap(rule):
        return 0
    return rules.evaluation.steps(rule)


def loading_steps(rule: Value, rules: Rules) -> int:
    """Return a bound on the work of evaluating the constant parts of a rule, as providers do; 0 if small."""
    if not rule or _is_plainly_cheap(rule):
        return 0
    return rules.loading.steps(rule)


def _is_plainly_cheap(rule: Value) -> bool:
    """Return whether a rule is short and shallow, and runs each operator once. Most are, and need no analysis."""
    text = repr(rule)
    if len(text) > _SHORT_LENGTH_MAX or _MAY_REPEAT.search(text):
        return False
    # `Rules.portable` can add two levels for each operator.
    return 3 * text.count("{") + text.count("[") <= RULE_NESTING_MAX


def constant_when_off(flag: Mapping[str, Any]) -> dict[str, Value] | None:
    """Return the definition, without rules, of an otherwise valid flag that is turned off. None if it is on."""
    rules, is_wrapped = unwrapped_rules(flag)
    variant = flag["targeting"]["if"][1] if is_wrapped else default_variant(flag)
    is_false = (is_wrapped or not rules) and flag["variants"].get(variant) is False
    if flag["state"] != "DISABLED" and not is_false:
        return None
    return {"state": flag["state"], "variants": flag["variants"], "defaultVariant": variant}
