"""Interpret literals from other languages and locales, such as `False`, `on`, `1,5` and `.5`, to suggest valid JSON."""

import json
import re
from typing import Final

SPELLINGS: Final = {
    "true": "true",
    "false": "false",
    **dict.fromkeys(("null", "none", "nil", "undefined", "nan"), "null"),
}
"""Maps other languages' spellings of JSON literals, in lowercase, to the literals. As strings, all would be truthy."""

SWITCHES: Final = {
    **dict.fromkeys(("yes", "y", "t", "on", "enabled", "enable"), "true"),
    **dict.fromkeys(("no", "n", "f", "off", "disabled", "disable"), "false"),
}
"""Words for true and false that could also be meant as strings."""

_WORDS = ("true", "false", "null")
_NUMBER = re.compile(r"([+-]?)([0-9_]*)(?:([.,])([0-9_]*))?([eE][+-]?[0-9]+)?(%?)")
_THOUSANDS = re.compile(r"(-?[0-9]{1,3}(?:([.,])[0-9]{3})+)(?!\2)[.,]([0-9]+)")
_OTHER_BASE = re.compile(r"0[xX][0-9a-fA-F]{1,15}|0[oO][0-7]{1,20}|0[bB][01]{1,60}")
_SIGNS = str.maketrans(
    "\u2212\u2013\u2010\u2011\uff10\uff11\uff12\uff13\uff14\uff15\uff16\uff17\uff18\uff19", "----0123456789"
)
"""Typographic minus signs and full-width digits."""

_DECIMAL = re.compile(r"-?(?:0|[1-9][0-9]*)\.[0-9]+")
_THOUSAND = 3
_DIGITS_MAX = 18  # that always fit in 64 bits


def meanings(word: str) -> tuple[str, ...]:
    """Return the JSON values that an unquoted word may stand for, likeliest first. A string, if plausible, comes last.

    `False` only means `false`, since the string would be truthy. `on` may mean `true` or the string.
    """
    lower, text = word.lower(), json.dumps(word, ensure_ascii=False)
    if lower in SPELLINGS:
        return (SPELLINGS[lower],)
    typos = (each for each in _WORDS if sorted(each) == sorted(lower) or each[:-1] == lower)  # flase, fals
    likely = SWITCHES.get(lower) or next(typos, None)
    return _numbers(word.translate(_SIGNS), text) if likely is None else (likely, text)


def _numbers(word: str, text: str) -> tuple[str, ...]:
    """Return the numbers that a word may stand for, followed by the word as a string if that is plausible too."""
    if _OTHER_BASE.fullmatch(word):
        return str(int(word, 0)), text
    if found := _THOUSANDS.fullmatch(word):  # 1.000,5 or 1,000.5
        number = f"{re.sub('[^0-9-]', '', found[1])}.{found[3]}"
        return (as_written(number) or number,)
    found = _NUMBER.fullmatch(word)
    if found is None or not any(map(str.isdigit, word)):
        return (text,)
    sign, digits, point, fraction, exponent, percent = (part or "" for part in found.groups())
    whole, decimals = digits.replace("_", "").lstrip("0") or "0", fraction.replace("_", "")
    number = f"{sign.strip('+')}{whole}{'.' if decimals else ''}{decimals}{exponent}"
    number = as_written(number) or number  # never suggest what would be rejected
    if point == "," and len(decimals) == _THOUSAND:
        return f"{sign.strip('+')}{whole}{decimals}", number
    if len(whole) > _DIGITS_MAX:  # most programs would lose digits
        return (text,)
    is_code = sign == "+" or percent or (len(digits) > 1 and digits.startswith("0"))  # a phone number or postal code
    return (number, text) if is_code else (number,)


def as_written(number: str) -> str | None:
    """Return the stored form of a decimal number if storing it loses digits (`1.1` for `1.10`), otherwise None."""
    if not _DECIMAL.fullmatch(number):
        return None
    written = json.dumps(float(number))
    return None if _digits(written) == _digits(number) else written


def _digits(number: str) -> str:
    return re.split("[eE]", number)[0].replace(".", "").lstrip("-0")
