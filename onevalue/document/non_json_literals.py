"""What people write for JSON by the habits of other languages: `False`, `on`, `1,5`, `.5`. One list for all readers."""

import json
import re
from typing import Final

SPELLINGS: Final = {
    "true": "true",
    "false": "false",
    **dict.fromkeys(("null", "none", "nil", "undefined", "nan"), "null"),
}
"""The words of JSON, by what other languages write for them, in small letters. As texts they would count as true."""

SWITCHES: Final = {
    **dict.fromkeys(("yes", "y", "t", "on", "enabled", "enable"), "true"),
    **dict.fromkeys(("no", "n", "f", "off", "disabled", "disable"), "false"),
}
"""Words for true and false that may also be meant as texts."""

_WORDS = ("true", "false", "null")
_NUMBER = re.compile(r"([+-]?)([0-9_]*)(?:([.,])([0-9_]*))?([eE][+-]?[0-9]+)?(%?)")
_THOUSANDS = re.compile(r"(-?[0-9]{1,3}(?:([.,])[0-9]{3})+)(?!\2)[.,]([0-9]+)")
_OTHER_BASE = re.compile(r"0[xX][0-9a-fA-F]{1,15}|0[oO][0-7]{1,20}|0[bB][01]{1,60}")
_SIGNS = str.maketrans(
    "\u2212\u2013\u2010\u2011\uff10\uff11\uff12\uff13\uff14\uff15\uff16\uff17\uff18\uff19", "----0123456789"
)
"""The minus of web pages and word processors, and the digits of Chinese and Japanese keyboards."""

_DECIMAL = re.compile(r"-?(?:0|[1-9][0-9]*)\.[0-9]+")
_THOUSAND = 3
_DIGITS_MAX = 18  # of each number of 64 bits


def meanings(word: str) -> tuple[str, ...]:
    """Return what a word that is no JSON may mean, as JSON, the likeliest first. If it may be a text, that stands last.

    So `False` is `false` and never a text, which would be true in most programs. `on` may be `true`, or the text.
    """
    small, text = word.lower(), json.dumps(word, ensure_ascii=False)
    if small in SPELLINGS:
        return (SPELLINGS[small],)
    slips = (each for each in _WORDS if sorted(each) == sorted(small) or each[:-1] == small)  # flase, fals
    likely = SWITCHES.get(small) or next(slips, None)
    return _numbers(word.translate(_SIGNS), text) if likely is None else (likely, text)


def _numbers(word: str, text: str) -> tuple[str, ...]:
    """Return the numbers that a word may mean, and the text if it may be one."""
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
    number = as_written(number) or number  # else the command would refuse what it has advised
    if point == "," and len(decimals) == _THOUSAND:
        return f"{sign.strip('+')}{whole}{decimals}", number
    if len(whole) > _DIGITS_MAX:  # as a number it would lose digits in most programs
        return (text,)
    is_code = sign == "+" or percent or (len(digits) > 1 and digits.startswith("0"))  # a phone number, a postal code
    return (number, text) if is_code else (number,)


def as_written(number: str) -> str | None:
    """Return how a node would write a number with a point, if digits get lost: `1.1` for `1.10`. Else None."""
    if not _DECIMAL.fullmatch(number):
        return None
    written = json.dumps(float(number))
    return None if _digits(written) == _digits(number) else written


def _digits(number: str) -> str:
    return re.split("[eE]", number)[0].replace(".", "").lstrip("-0")
