"""Parse what the page's forms send."""

import re
from collections.abc import Container
from itertools import count
from typing import Any

from onevalue.common.errors import InputError
from onevalue.document.values import VALUE_SIZE_MAX, parse_value

SUGGESTED_NAME_LENGTH_MAX = 40

_CONDITION = {"attribute": str, "operator": str, "values": [str]}
_RULE = {
    **dict.fromkeys(("name", "field", "seen", "percent", "percent_by"), str),
    "conditions": [_CONDITION],
    "restricts": bool,
    "takes_alternative": bool,
}
_FORM = {
    **dict.fromkeys(("description", "owner", "percent", "weights", "value", "flag", "name"), str),
    "entries": [str],
    "rule": _RULE,
}


def parse_form(text: str) -> dict[str, Any]:
    """Return the fields of a form, all of which are optional. Raise InputError if one is unknown or of another type."""
    form = parse_value(text.encode(), VALUE_SIZE_MAX)
    if not (isinstance(form, dict) and _has_shape(form, _FORM)):
        raise InputError("text must be a JSON object with the fields of the form")
    return form


def _has_shape(item: Any, shape: Any) -> bool:
    if isinstance(shape, list):
        return isinstance(item, list) and all(_has_shape(element, shape[0]) for element in item)
    if isinstance(shape, dict):
        return isinstance(item, dict) and all(name in shape and _has_shape(item[name], shape[name]) for name in item)
    return isinstance(item, shape)


def as_name(phrase: str) -> str:
    return "_".join(re.findall(r"\w+", phrase.lower()))[:SUGGESTED_NAME_LENGTH_MAX] or "unnamed"


def unused_name(phrase: str, taken: Container[str]) -> str:
    """Return a name such as `pro_de` or `pro_de_2` for what the user has not named."""
    stem = as_name(phrase)
    if stem not in taken:
        return stem
    return next(name for number in count(2) if (name := f"{stem}_{number}") not in taken)
