"""Find mistakes in the rules of feature flags: JsonLogic with the operators that flagd adds.

A rule such as `{"if": [{"==": [{"var": "plan"}, "pro"]}, "on", "off"]}` gives the name of a variant. The format:
https://flagd.dev/reference/flag-definitions/#targeting-rules
"""

import re
from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from typing import TypeGuard

from onevalue.common.escaping import ellipsized
from onevalue.document.values import Value, canonical

SHOWN_LENGTH_MAX = 40
"""Characters that a message shows of a name or a value."""

WEIGHTS_MAX = 2**31 - 1
"""Largest sum of the weights in `fractional`."""

PERCENT = 100
"""The sum of weights that people have in mind who write a share such as 10."""

_MANY = 1 << 20
_TESTS = {
    **dict.fromkeys(("==", "===", "!=", "!==", "in", "all", "none", "some", "starts_with", "ends_with"), (2, 2)),
    **dict.fromkeys(("<", "<=", ">", ">="), (2, 3)),
    **dict.fromkeys(("!", "!!"), (0, 1)),
    "sem_ver": (3, 3),
}
"""Operators that give true or false, each with the least and the largest number of its arguments."""

OPERATORS: Mapping[str, tuple[int, int]] = {
    **_TESTS,
    **dict.fromkeys(("if", "?:", "and", "or", "+", "*", "-", "fractional", "log"), (1, _MANY)),
    **dict.fromkeys(("missing", "min", "max", "merge", "cat"), (0, _MANY)),
    "var": (0, 2),
    **dict.fromkeys(("/", "%", "map", "filter", "missing_some"), (2, 2)),
    "substr": (2, 3),
    "reduce": (3, 3),
}
"""All operators, likewise."""

_NOT_TRUE = {"false", "0", "0.0", "[]", ""}
"""Outcomes that JsonLogic does not take as true."""

_COMPARISONS = ("=", "!=", "<", "<=", ">", ">=", "~", "^")
_VERSION = re.compile(r"[vV]?[0-9]+(\.[0-9]+){0,2}([-+][0-9A-Za-z.+-]+)?")


class Rules:
    """Judges the rules of a document.

    Args:
        shared: the rules in `$evaluators`, which others name by `{"$ref": NAME}`.
    """

    def __init__(self, shared: Mapping[str, Value]) -> None:
        self._shared = shared
        self._judged: dict[str, tuple[str, frozenset[str]]] = {}  # fault and outcomes: many flags may name a long rule

    def fault(self, rule: Value) -> str:
        """Return the first mistake in a rule; "" if there is none."""
        if isinstance(rule, list):
            return next((found for each in rule if isinstance(each, dict | list) and (found := self.fault(each))), "")
        if not isinstance(rule, dict) or not rule:
            return ""
        if len(rule) > 1:
            return f"a rule has one operator, and here are {' and '.join([*map(shown, rule)][:3])}"
        [(name, given)] = rule.items()
        return self._shared_rule(given)[0] if name == "$ref" else self._fault_of(name, _arguments(given))

    def _fault_of(self, name: str, arguments: list[Value]) -> str:
        if name not in OPERATORS:
            return f"there is no operator {shown(name)}{_hint(name)}"
        least, most = OPERATORS[name]
        if not least <= len(arguments) <= most:
            wanted = f"{least} or more" if most == _MANY else str(least) if least == most else f"{least} to {most}"
            return f"{name} takes a list of {wanted}, not of {len(arguments)}"
        return _fault_of_arguments(name, arguments) or self.fault(arguments)

    def outcomes(self, rule: Value) -> frozenset[str]:
        """Return the names of variants that a rule without mistakes may give, as far as they stand in it."""
        match rule:
            case None:  # then the default variant counts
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
            case "var":  # a fact about the user, or this default
                outcomes = self._all(found[1:])
            case "if" | "?:":
                outcomes = self._all([*found[1::2], *(found[-1:] if len(found) % 2 else ())])
            case "or":  # gives the first that is true
                outcomes = (self._all(found[:-1]) - _NOT_TRUE) | self._all(found[-1:])
            case "and":  # gives the first that is false
                outcomes = (self._all(found[:-1]) & _NOT_TRUE) | self._all(found[-1:])
            case "fractional":
                outcomes = self._all([each[0] for each in _shares(found) if isinstance(each, list) and each])
            case _:
                outcomes = frozenset(("true", "false") if name in _TESTS else ())
        return outcomes

    def _all(self, rules: Sequence[Value]) -> frozenset[str]:
        return frozenset[str]().union(*map(self.outcomes, rules))

    def _shared_rule(self, name: Value) -> tuple[str, frozenset[str]]:
        if not isinstance(name, str) or name not in self._shared:
            return f"there is no rule {shown(name)} in $evaluators", frozenset()
        if name not in self._judged:
            alone, rule = Rules({}), self._shared[name]  # a shared rule cannot name another
            fault = alone.fault(rule)
            self._judged[name] = fault, frozenset() if fault else alone.outcomes(rule)
        return self._judged[name]


def shown(name: Value) -> str:
    """Return a name without quotes, and what is none as JSON, cut to SHOWN_LENGTH_MAX."""
    return ellipsized(name, SHOWN_LENGTH_MAX) if isinstance(name, str) and name.isprintable() and name else _json(name)


def _json(value: Value) -> str:
    return ellipsized(canonical(value).decode(), SHOWN_LENGTH_MAX)


def _arguments(given: Value) -> list[Value]:
    return given if isinstance(given, list) else [given]


def _hint(name: str) -> str:
    close = get_close_matches(name[:SHOWN_LENGTH_MAX].lower(), OPERATORS, 1)
    return f". Is it {close[0]}?" if close else ""


def _fault_of_arguments(name: str, found: Sequence[Value]) -> str:
    """Return what is wrong in arguments that the operator itself reads. It would give null, and log nothing."""
    match name, [*found]:
        case "fractional", _:
            return _fault_of_shares(found)
        case "starts_with" | "ends_with", texts:
            wrong = [each for each in texts if not isinstance(each, str | dict)]
            return f"{name} compares texts, and {_json(wrong[0])} is none" if wrong else ""
        case "sem_ver", [one, how, other]:
            if how not in _COMPARISONS:
                return f"sem_ver compares by {' '.join(_COMPARISONS)}, not by {_json(how)}"
            strange = [each for each in (one, other) if not isinstance(each, dict) and not _is_version(each)]
            return f"{_json(strange[0])} is no version such as 1.2.3" if strange else ""
        case "var", [str(fact), *_] if fact.startswith("$flagd.") and fact[7:] not in ("timestamp", "flagKey"):
            return f"there is no {shown(fact)}, only $flagd.timestamp and $flagd.flagKey"
    return ""


def _is_version(value: Value) -> bool:
    return isinstance(value, str) and _VERSION.fullmatch(value) is not None


def _shares(found: Sequence[Value]) -> Sequence[Value]:
    """Return the shares in the arguments of `fractional`. Before them may stand by what it deals."""
    return found if isinstance(found[0], list) else found[1:]


def _fault_of_shares(found: Sequence[Value]) -> str:
    by, shares, total = found[0], _shares(found), 0
    if not isinstance(by, list | dict):
        return f'fractional deals by {_json(by)}, the same for all users. A fact about a user is {{"var": "email"}}'
    for share in shares:
        match share:
            case [_]:
                total += 1
            case [_, dict()]:
                return ""  # the sum depends on the user, or on the time
            case [_, weight] if _is_whole(weight) and weight >= 0:
                total += int(weight)
            case [_, weight]:
                return f"the weight {_json(weight)} must be a whole number from 0 on, such as 10"
            case _:
                return f'fractional takes shares such as ["on", 10], and {_json(share)} is none'
    if len(shares) == 1 and 1 < total < PERCENT:
        return f'all users get the only share of fractional. Add one for the others, such as ["off", {PERCENT - total}]'
    return "" if 0 < total <= WEIGHTS_MAX else f"the weights in fractional add up to {total}"


def _is_whole(value: Value) -> TypeGuard[int | float]:
    return not isinstance(value, bool) and (isinstance(value, int) or (isinstance(value, float) and value.is_integer()))
