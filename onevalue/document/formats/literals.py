"""Rules that YAML and TOML share: which unquoted literals have an exact JSON form.

A number is refused if storing it would drop digits, because it is then often a version or a commit hash.
"""

import re
from decimal import Decimal
from math import isfinite

from onevalue.common.text.escaping import ellipsized, escape_controls
from onevalue.document.values import NAME_SHOWN_MAX, VALUE_DEPTH_MAX, VALUE_MAX, VALUE_MIN

EMPTY = "the file is empty"
TOO_DEEP = f"the value is nested more than {VALUE_DEPTH_MAX} levels deep"

_LENGTH_MAX = 100  # `int` refuses very long input
_DROPS_DIGITS = re.compile(
    r"""[-+]?0[0-9].*          # 007
      | [^.]*\.[0-9]+0         # 1.10
      | [0-9]+[eE][0-9]+       # 8316e20
    """,
    re.VERBOSE,
)


class InexactError(Exception):
    """A literal has no exact JSON form. The message says what to write instead.

    Attributes:
        number: its value if it was meant as a number; None if even that is unclear.
    """

    def __init__(self, what: str, number: float | None = None) -> None:
        super().__init__(what)
        self.number = number


class Ambiguous(str):
    """A placeholder for an unquoted literal whose meaning depends on the type of its key, such as `off` or `0.10`.

    Attributes:
        number: its value as a number; None for a boolean of YAML 1.1.
    """

    __slots__ = ("advice", "at", "number")
    at: int
    advice: str
    number: float | None

    @classmethod
    def of(cls, word: str, at: int, advice: str, number: float | None = None) -> Ambiguous:
        found = cls(word)
        found.at = at
        found.advice = advice
        found.number = number
        return found


def needs_quotes(word: str, why: str, number: float | None = None) -> InexactError:
    """Return the error for a literal that can only be stored as a string."""
    return InexactError(f'{shown(word)} {why}. For a string, write "{shown(word)}"', number)


def integer_of(word: str) -> int:
    """Parse a decimal integer, or one with a prefix such as 0x. Raise InexactError unless it fits in 64 bits."""
    if re.match("[-+]?0[0-9]", word):
        raise needs_quotes(word, "has a leading zero, which a number would lose")
    if len(word) <= _LENGTH_MAX:
        number = int(word, 0)
        if VALUE_MIN <= number <= VALUE_MAX:
            return number
    raise needs_quotes(word, "does not fit in a 64-bit integer")


def float_of(word: str) -> float:
    """Parse a float. Raise InexactError if it is not finite, or if JSON would have other digits."""
    number = float(word)
    if not isfinite(number) or (number == 0 and re.match("[-+0._]*[1-9]", word)):
        raise needs_quotes(word, "is not in the range of JSON numbers")
    is_rounded = number and Decimal(word) != Decimal(repr(number))
    if is_rounded or _DROPS_DIGITS.fullmatch(word.replace("_", "")):
        why = f"would be stored as {number!r}. For that number, write {number!r}"
        raise needs_quotes(word, why, None if is_rounded else number)
    return number


def shown(word: str) -> str:
    return escape_controls(ellipsized(word, NAME_SHOWN_MAX))
