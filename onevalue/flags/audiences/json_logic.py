"""JsonLogic that tests an attribute of the context, with the same result in every provider.

JsonLogic leaves type coercion unspecified, and the evaluators differ:

- Go's `cat` fails for a boolean or a list, and its `in` compares a number with each string as a number, or else as 0.
- Java's `cat` writes 12345678 as "1.2345678E7".
- Python's `===` and `in` take true for 1, and false for 0.

So each type is compared with literals of its own type. The name "7" matches the string "7" and the number 7.
"""

import math
import re
from collections.abc import Collection, Iterator
from enum import Enum, auto

from onevalue.document.values import Value

_ELEMENT: Value = {"var": ""}  # inside `some`
_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,19}")  # 20 digits hold any 64-bit id


class Form(Enum):
    """How an audience is written as JsonLogic."""

    FULL = auto()
    SHORT = auto()  # for a flag that has no room for FULL. Providers need agree only for string attributes
    SHARED = auto()  # like FULL, but it refers to segments instead of repeating them. Only our provider reads that


def any_element_listed(attribute: str, names: Collection[str]) -> Value:
    """Return a rule that is true if an attribute is among `names`, or is a list with such an element."""
    elements: Value = {"merge": [{"var": attribute}, []]}  # with one argument, Java would flatten nested lists too
    return {"some": [elements, any_of([*_element_tests(names)])]}


def any_of(tests: list[Value]) -> Value:
    return tests[0] if len(tests) == 1 else {"or": tests}


def text_listed(attribute: str, names: Collection[str]) -> Value:
    """Return a shorter rule, which is portable only if the attribute is a string."""
    return {"in": [as_text(attribute), [*sorted(names)]]}


def as_text(attribute: str) -> Value:
    return {"cat": [{"var": [attribute, ""]}]}


def is_present(attribute: str) -> Value:
    """Return a rule that is false if an attribute is missing, null or an empty string."""
    return {"and": [_is_not(attribute, None), _is_not(attribute, "")]}


def is_text(attribute: str) -> Value:
    return {"and": [_is_string(attribute), _is_not(attribute, "")]}


def is_id(attribute: str) -> Value:
    """Return a rule that is true for a number, or a string that is not empty."""
    return {"if": [_is_string(attribute), _is_not(attribute, ""), _is_number(attribute)]}


def is_numeric(attribute: str) -> Value:
    """Return a rule that is true for a number, or a string of digits.

    Unguarded, a missing attribute is below 100 in three providers, and "abc" is an error in Node.js. JsonLogic has no
    patterns, but only for digits is "0.0.X+b" a later version than "0.0.X-0".
    """
    release: Value = {"cat": ["0.0.", {"var": attribute}, "+b"]}
    prerelease: Value = {"cat": ["0.0.", {"var": attribute}, "-0"]}
    # flagd's schema allows a computed version only inside a list. Otherwise providers would warn at each update.
    is_digits: Value = {"!!": [{"sem_ver": [release, ">", prerelease]}]}
    return {"if": [_is_string(attribute), is_digits, _is_number(attribute)]}


def is_version(attribute: str) -> Value:
    return {"and": [_is_string(attribute), {"sem_ver": [{"var": attribute}, ">=", "0.0.0-0"]}]}


def _is_string(attribute: str) -> Value:
    return {"starts_with": [{"var": attribute}, ""]}


def _is_number(attribute: str) -> Value:
    """Return a rule for an attribute that is not a string. Each test keeps the later ones from failing."""
    found: Value = {"var": attribute}
    is_comparable_in_go: Value = {"===": [found, found]}  # unlike a list or an object
    is_no_list: Value = {"in": [found, {"merge": [found, []]}]}
    is_no_boolean: Value = {"or": [{"in": [found, [0, 1]]}, {"and": [{"!==": [found, True]}, {"!==": [found, False]}]}]}
    prints_as_number: Value = {"in": [{"substr": [{"cat": [found]}, 0, 1]}, "-0123456789"]}
    return {"and": [_is_not(attribute, None), is_comparable_in_go, is_no_list, is_no_boolean, prints_as_number]}


def _is_not(attribute: str, literal: Value) -> Value:
    return {"!==": [{"var": attribute}, literal]}


def numbers_among(names: Collection[str]) -> set[float]:
    """Return the numbers that are written as one of `names`: 7 for "7" and 2.5 for "2.5", but none for "007"."""
    numbers: set[float] = set()
    for name in names:
        if _INTEGER.fullmatch(name):
            numbers.add(int(name))
            continue
        number = _parse_number(name)
        if number and f"{number:.15g}" == name:
            numbers.add(number)
    return numbers


def _element_tests(names: Collection[str]) -> Iterator[Value]:
    numbers = numbers_among(names)
    lookalikes = {0, *map(_parse_number, names)} - numbers  # Go would find 7 in ["007"], and 0 in ["ann"]
    is_listed_string = _is_among([*sorted(names)])
    if lookalikes:
        yield {"and": [is_listed_string, {"!": [_is_among([*sorted(lookalikes)])]}]}
    else:
        yield is_listed_string
    if unambiguous := numbers - {0, 1}:
        yield _is_among([*sorted(unambiguous)])
    for number, boolean, name in ((0, False, "false"), (1, True, "true")):
        is_number: Value = {"and": [{"===": [_ELEMENT, number]}, {"===": [{"cat": [_ELEMENT]}, str(number)]}]}
        if number in numbers:
            yield is_number
        if name in names:
            yield {"and": [{"===": [_ELEMENT, boolean]}, {"!": [is_number]}]}


def _is_among(literals: list[Value]) -> Value:
    return {"in": [_ELEMENT, literals]}


def _parse_number(name: str) -> float:
    """Return the finite number that a name spells in any way, or else 0."""
    try:
        number = float(name)
    except ValueError:
        return 0
    return number if math.isfinite(number) else 0
