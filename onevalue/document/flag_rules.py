"""Validate the targeting rules of feature flags: JsonLogic, plus flagd's operators.

A rule such as `{"if": [{"==": [{"var": "plan"}, "pro"]}, "on", "off"]}` evaluates to the name of a variant. See
https://flagd.dev/reference/flag-definitions/#targeting-rules
"""

import re
from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from typing import TypeGuard

from onevalue.common.escaping import ellipsized
from onevalue.document.values import Value, canonical

SHOWN_LENGTH_MAX = 40

WEIGHTS_MAX = 2**31 - 1
"""Maximum sum of the weights in `fractional`."""

PERCENT = 100
"""The sum of weights that users assume when they write a weight such as 10 to mean 10 %."""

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
    """Validates the targeting rules of one flag document.

    Args:
        shared: the rules in `$evaluators`, which other rules reference as `{"$ref": NAME}`.
    """

    def __init__(self, shared: Mapping[str, Value]) -> None:
        self._shared = shared
        self._cache: dict[str, tuple[str, frozenset[str]]] = {}  # error and outcomes of each shared rule

    def fault(self, rule: Value) -> str:
        """Return the first error in a rule, or ""."""
        if isinstance(rule, list):
            return next((found for each in rule if isinstance(each, dict | list) and (found := self.fault(each))), "")
        if not isinstance(rule, dict) or not rule:
            return ""
        if len(rule) > 1:
            return f"a rule must have one operator, but this has {' and '.join([*map(shown, rule)][:3])}"
        [(name, given)] = rule.items()
        return self._shared_rule(given)[0] if name == "$ref" else self._fault_of(name, _arguments(given))

    def _fault_of(self, name: str, arguments: list[Value]) -> str:
        if name not in OPERATORS:
            return f"unknown operator {shown(name)}{_hint(name)}"
        least, most = OPERATORS[name]
        if not least <= len(arguments) <= most:
            wanted = f"{least} or more" if most == _MANY else str(least) if least == most else f"{least} to {most}"
            return f"{name} takes {wanted} arguments, not {len(arguments)}"
        return _fault_of_arguments(name, arguments) or self.fault(arguments)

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
                outcomes = self._all([each[0] for each in _buckets(found) if isinstance(each, list) and each])
            case _:
                outcomes = frozenset(("true", "false") if name in _TESTS else ())
        return outcomes

    def _all(self, rules: Sequence[Value]) -> frozenset[str]:
        return frozenset[str]().union(*map(self.outcomes, rules))

    def _shared_rule(self, name: Value) -> tuple[str, frozenset[str]]:
        if not isinstance(name, str) or name not in self._shared:
            return f"rule {shown(name)} is not defined in $evaluators", frozenset()
        if name not in self._cache:
            alone, rule = Rules({}), self._shared[name]  # shared rules cannot reference each other
            fault = alone.fault(rule)
            self._cache[name] = fault, frozenset() if fault else alone.outcomes(rule)
        return self._cache[name]


def shown(name: Value) -> str:
    return ellipsized(name, SHOWN_LENGTH_MAX) if isinstance(name, str) and name.isprintable() and name else _json(name)


def _json(value: Value) -> str:
    return ellipsized(canonical(value).decode(), SHOWN_LENGTH_MAX)


def _arguments(given: Value) -> list[Value]:
    return given if isinstance(given, list) else [given]


def _hint(name: str) -> str:
    close = get_close_matches(name[:SHOWN_LENGTH_MAX].lower(), OPERATORS, 1)
    return f". Did you mean {close[0]}?" if close else ""


def _fault_of_arguments(name: str, found: Sequence[Value]) -> str:
    """Return an error message if flagd would silently evaluate this operator and its arguments to null, else ""."""
    match name, [*found]:
        case "fractional", _:
            return _fault_of_buckets(found)
        case "starts_with" | "ends_with", operands:
            wrong = [each for each in operands if not isinstance(each, str | dict)]
            return f"{name} compares strings, not {_json(wrong[0])}" if wrong else ""
        case "sem_ver", [one, how, other]:
            if how not in _COMPARISONS:
                return f"sem_ver needs one of {' '.join(_COMPARISONS)}, not {_json(how)}"
            invalid = [each for each in (one, other) if not isinstance(each, dict) and not _is_version(each)]
            return f"{_json(invalid[0])} is not a version such as 1.2.3" if invalid else ""
        case "var", [str(attribute), *_] if attribute.startswith("$flagd.") and attribute[7:] not in (
            "timestamp",
            "flagKey",
        ):
            return f"{shown(attribute)} does not exist; use $flagd.timestamp or $flagd.flagKey"
    return ""


def _is_version(value: Value) -> bool:
    return isinstance(value, str) and _VERSION.fullmatch(value) is not None


def _buckets(found: Sequence[Value]) -> Sequence[Value]:
    """Return the buckets among the arguments of `fractional`, skipping the optional bucketing expression."""
    return found if isinstance(found[0], list) else found[1:]


def _fault_of_buckets(found: Sequence[Value]) -> str:
    by, buckets, total = found[0], _buckets(found), 0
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
    return not isinstance(value, bool) and (isinstance(value, int) or (isinstance(value, float) and value.is_integer()))
