"""Validate the targeting rules of feature flags: JsonLogic, plus flagd's operators.

A rule such as `{"if": [{"==": [{"var": "plan"}, "pro"]}, "on", "off"]}` evaluates to the name of a variant. See
https://flagd.dev/reference/flag-definitions/#targeting-rules
"""

import json
import re
from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from typing import TypeGuard

from onevalue.common.scheduling.work_budget import check_budget
from onevalue.common.text.escaping import ellipsized
from onevalue.document.values import Value, canonical
from onevalue.flags.flagd.rule_cost import CONTEXT, NO_CONTEXT, Estimator
from onevalue.flags.flagd.shared_rules import SharedRule

SHOWN_LENGTH_MAX = 40
NAME_SHOWN_MAX = 240

WEIGHTS_MAX = 2**31 - 1  # maximum sum of the weights in `fractional`
PERCENT = 100  # the sum of weights that users assume when they write a weight such as 10 to mean 10 %
WHOLE_MAX = 2.0**53  # above this, floats cannot represent every integer
_MANY = 1 << 20
_TESTS = {
    **dict.fromkeys(("==", "===", "!=", "!==", "in", "all", "none", "some", "starts_with", "ends_with"), (2, 2)),
    **dict.fromkeys(("<", "<=", ">", ">="), (2, 3)),
    **dict.fromkeys(("!", "!!"), (0, 1)),
    "sem_ver": (3, 3),
}
"""Boolean operators, with their minimum and maximum number of arguments."""

OPERATORS: Mapping[str, tuple[int, int]] = {
    **_TESTS,
    **dict.fromkeys(("if", "?:", "and", "or", "+", "*", "-", "fractional", "log"), (1, _MANY)),
    **dict.fromkeys(("missing", "min", "max", "merge", "cat"), (0, _MANY)),
    "var": (0, 2),
    **dict.fromkeys(("/", "%", "map", "filter", "missing_some"), (2, 2)),
    "substr": (2, 3),
    "reduce": (3, 3),
}
"""All operators, with their minimum and maximum number of arguments."""

_FALSY = {"false", "0", "0.0", "[]", ""}

_COMPARISONS = ("=", "!=", "<", "<=", ">", ">=", "~", "^")
_VERSION = re.compile(r"[vV]?[0-9]+(\.[0-9]+){0,2}([-+][0-9A-Za-z.+-]+)?")


class Rules:
    """Validates the rules of one document. `shared` is its `$evaluators`, referenced as `{"$ref": NAME}`.

    Attributes:
        evaluation: bounds the work of evaluating a valid rule for a user.
        loading: bounds the work that a valid rule needs without any user.
    """

    def __init__(self, shared: dict[str, Value]) -> None:
        self.shared = shared
        self.evaluation = Estimator(shared, CONTEXT)
        self.loading = Estimator(shared, NO_CONTEXT)
        self._nesting: dict[str, int] = {}  # of each shared rule
        self._portable: dict[str, tuple[Value, int]] = {}  # each shared rule for providers, and its size
        self._by_name: dict[str, SharedRule] = {}
        self._cache: dict[tuple[str, bool], tuple[str, frozenset[str]]] = {}  # error and outcomes of each shared rule

    def fault(self, rule: Value, *, fatal: bool = False) -> str:
        """Return the first error in a rule, or "". With `fatal`, ignore wrong arguments, which evaluators tolerate."""
        check_budget()
        if isinstance(rule, list):
            faults = (self.fault(item, fatal=fatal) for item in rule if isinstance(item, dict | list))
            return next(filter(None, faults), "")
        if not isinstance(rule, dict) or not rule:
            return ""
        if len(rule) > 1:
            return f"a rule must have one operator, but this has {' and '.join([*map(shown, rule)][:3])}"
        [(name, given)] = rule.items()
        if name == "$ref":
            return self._shared_rule(given, fatal=fatal)[0]
        if name not in OPERATORS:
            return f"unknown operator {shown(name)}{_hint(name)}"
        own_fault = "" if fatal else _fault_of_arguments(name, _arguments(given))
        return own_fault or self.fault(given, fatal=fatal)

    def outcomes(self, rule: Value) -> frozenset[str]:
        """Return the variant names that a valid rule can evaluate to. Only names written as literals are found."""
        match rule:
            case None:  # the default variant applies
                return frozenset()
            case str():
                return frozenset((rule,))
            case dict() if rule:
                return self._outcomes_of(*next(iter(rule.items())))
        return frozenset((canonical(rule).decode(),))

    def _outcomes_of(self, name: str, given: Value) -> frozenset[str]:
        found = _arguments(given)
        match name:
            case "$ref":
                outcomes = self._shared_rule(given)[1]
            case "var":  # a context attribute, or this default
                outcomes = self._all(found[1:])
            case "if" | "?:":
                outcomes = self._all([*found[1::2], *(found[-1:] if len(found) % 2 else ())])
            case "or":  # returns the first truthy argument
                outcomes = (self._all(found[:-1]) - _FALSY) | self._all(found[-1:])
            case "and":  # returns the first falsy argument
                outcomes = (self._all(found[:-1]) & _FALSY) | self._all(found[-1:])
            case "fractional":
                outcomes = self._all([bucket[0] for bucket in _buckets(found) if isinstance(bucket, list) and bucket])
            case _:
                outcomes = frozenset(("true", "false") if name in _TESTS else ())
        return outcomes

    def portable(self, rule: Value, *, inlines: bool = True) -> Value:
        """Rewrite a valid rule so that all providers evaluate it alike.

        `$ref` is inlined, because Python's provider rejects the document if a shared rule needs an escape. A weight
        such as 10.0 becomes 10. A missing attribute is neither before nor after a string: Python would compare "null".

        Args:
            inlines: if False, each `$ref` stays, with the id of its `SharedRule` in place of the name.
        """
        match rule:
            case {"$ref": str(name)}:
                return self._portable_shared(name)[0] if inlines else {"$ref": self._named(name).id}
            case dict():
                found: Value = {name: self.portable(arguments, inlines=inlines) for name, arguments in rule.items()}
                present: list[Value] = [{"!==": [attribute, None]} for attribute in _compared_with_string(rule)]
                return {"and": [*present, found]} if present else found
            case list():
                return [self.portable(item, inlines=inlines) for item in rule]
            case float() if rule.is_integer() and abs(rule) < WHOLE_MAX:
                return int(rule)
        return rule

    def used_by(self, rule: Value) -> list[SharedRule]:
        """Return the shared rules to which a valid rule refers."""
        name = rule.get("$ref") if isinstance(rule, dict) else None
        if isinstance(name, str):
            return [self._named(name)]
        if not self.shared or not isinstance(rule, dict | list):
            return []
        operands = rule.values() if isinstance(rule, dict) else rule
        return [used for operand in operands for used in self.used_by(operand)]

    def _named(self, name: str) -> SharedRule:
        if name not in self._by_name:
            self._by_name[name] = SharedRule(self._portable_shared(name)[0])
        return self._by_name[name]

    def repeated_size(self, rule: Value) -> int:
        """Return the number of bytes that `portable` inlines in a valid rule."""
        name = rule.get("$ref") if isinstance(rule, dict) else None
        if isinstance(name, str):
            return self._portable_shared(name)[1]
        if not self.shared or not isinstance(rule, dict | list):
            return 0
        return sum(map(self.repeated_size, rule.values() if isinstance(rule, dict) else rule))

    def nesting(self, rule: Value) -> int:
        """Return an upper bound on the levels of arrays and objects in the `portable` form of a valid rule."""
        if isinstance(rule, list):
            return 1 + max(map(self.nesting, rule), default=0)
        if not isinstance(rule, dict):
            return 0
        name = rule.get("$ref")
        if isinstance(name, str):
            if name not in self._nesting:
                self._nesting[name] = self.nesting(self.shared[name])
            return self._nesting[name]
        own_levels = 3 if _compared_with_string(rule) else 1
        return own_levels + max(map(self.nesting, rule.values()), default=0)

    def _portable_shared(self, name: str) -> tuple[Value, int]:
        if name not in self._portable:
            rule = self.portable(self.shared[name])
            self._portable[name] = rule, len(json.dumps(rule))
        return self._portable[name]

    def _all(self, rules: Sequence[Value]) -> frozenset[str]:
        return frozenset[str]().union(*map(self.outcomes, rules))

    def _shared_rule(self, name: Value, *, fatal: bool = False) -> tuple[str, frozenset[str]]:
        if not isinstance(name, str) or name not in self.shared:
            return f"rule {shown(name)} is not defined in $evaluators", frozenset()
        if (name, fatal) not in self._cache:
            alone = Rules({})  # shared rules cannot reference each other
            rule = self.shared[name]
            fault = alone.fault(rule, fatal=fatal)
            outcomes = frozenset[str]() if fault or fatal else alone.outcomes(rule)
            self._cache[name, fatal] = (fault, outcomes)
        return self._cache[name, fatal]


def may_read_time(rule: Value) -> bool:
    """Return False only if a portable rule cannot read `$flagd.timestamp`. A computed name could be that one."""
    if isinstance(rule, list):
        return any(map(may_read_time, rule))
    if not isinstance(rule, dict):
        return False
    for name in _arguments(rule.get("var"))[:1]:
        if isinstance(name, dict | list) or ("$flagd" in str(name) and name != "$flagd.flagKey"):
            return True
    return any(map(may_read_time, rule.values()))


def shown_name(name: str) -> str:
    """Format the name or path of a flag. Long names often differ only at the end, so only absurd ones are cut."""
    if name and name.isprintable():
        return ellipsized(name, NAME_SHOWN_MAX)
    return _json(name)


def shown(name: Value) -> str:
    """Format a name without quotes, or any other value as JSON, truncated to SHOWN_LENGTH_MAX."""
    check_budget()
    if isinstance(name, str) and name and name.isprintable():
        return ellipsized(name, SHOWN_LENGTH_MAX)
    return _json(name)


def _json(value: Value) -> str:
    return ellipsized(canonical(value).decode(), SHOWN_LENGTH_MAX)


def _arguments(given: Value) -> list[Value]:
    return given if isinstance(given, list) else [given]


def _compared_with_string(rule: Mapping[str, Value]) -> list[Value]:
    """Return the attributes that a rule such as `{">": [{"var": "signed_up"}, "2026-01-01"]}` orders as strings."""
    operands: list[Value] = []
    for name in ("<", "<=", ">", ">="):
        if name in rule:
            operands += _arguments(rule[name])
    if not any(isinstance(operand, str) for operand in operands):
        return []
    return [operand for operand in operands if _is_attribute_without_default(operand)]


def _is_attribute_without_default(operand: Value) -> bool:
    if not isinstance(operand, dict) or "var" not in operand:
        return False
    return [*map(type, _arguments(operand["var"]))] == [str]


def _hint(name: str) -> str:
    close = get_close_matches(name[:SHOWN_LENGTH_MAX].lower(), OPERATORS, 1)
    return f" (did you mean {close[0]}?)" if close else ""


def _fault_of_arguments(name: str, found: Sequence[Value]) -> str:  # noqa: PLR0911  # one for each operator
    """Return an error message if flagd would silently evaluate this operator and its arguments to null, else ""."""
    least, most = OPERATORS[name]
    if not least <= len(found) <= most:
        wanted = f"{least} to {most}"
        if most == _MANY:
            wanted = f"{least} or more"
        elif least == most:
            wanted = str(least)
        return f"{name} takes {wanted} arguments, not {len(found)}"
    match name, [*found]:
        case "fractional", _:
            return _fault_of_buckets(found)
        case "starts_with" | "ends_with", operands:
            wrong = [operand for operand in operands if not isinstance(operand, str | dict)]
            return f"{name} compares strings, not {_json(wrong[0])}" if wrong else ""
        case "sem_ver", [one, how, other]:
            if how not in _COMPARISONS:
                return f"sem_ver needs one of {' '.join(_COMPARISONS)}, not {_json(how)}"
            invalid = [side for side in (one, other) if not isinstance(side, dict) and not _is_version(side)]
            return f"{_json(invalid[0])} is not a version such as 1.2.3" if invalid else ""
        case "var", [str(attribute), *_] if re.match(r"\$flagd\.(?!(timestamp|flagKey)$)", attribute):
            return f"{shown(attribute)} does not exist; use $flagd.timestamp or $flagd.flagKey"
    return ""


def _is_version(value: Value) -> bool:
    return isinstance(value, str) and _VERSION.fullmatch(value) is not None


def _buckets(found: Sequence[Value]) -> Sequence[Value]:
    """Return the buckets among the arguments of `fractional`, skipping the optional bucketing expression."""
    return found if isinstance(found[0], list) else found[1:]


def _fault_of_buckets(found: Sequence[Value]) -> str:
    by = found[0]
    buckets = _buckets(found)
    total = 0
    if not isinstance(by, list | dict):
        return f'fractional buckets by the constant {_json(by)}. Use a context attribute such as {{"var": "email"}}'
    for bucket in buckets:
        match bucket:
            case [_]:
                total += 1
            case [_, dict()]:
                return ""  # the total is only known at evaluation time
            case [_, weight] if _is_whole(weight) and weight >= 0:
                total += int(weight)
            case [_, weight]:
                return f"the weight {_json(weight)} must be a non-negative integer, such as 10"
            case _:
                return f'fractional takes buckets such as ["on", 10], not {_json(bucket)}'
    if len(buckets) == 1 and 1 < total < PERCENT:
        return (
            f'fractional has one bucket, so all users get it. Add one for the rest, such as ["off", {PERCENT - total}]'
        )
    return "" if 0 < total <= WEIGHTS_MAX else f"the weights in fractional add up to {total}"


def _is_whole(value: Value) -> TypeGuard[int | float]:
    if isinstance(value, float):
        return value.is_integer()
    return isinstance(value, int) and not isinstance(value, bool)
