"""Parse what the web UI's forms send."""

import re
from collections.abc import Mapping
from secrets import token_hex
from typing import Any

from onevalue.common.errors import InputError
from onevalue.document.values import VALUE_SIZE_MAX, parse_value
from onevalue.flags.generated_names import SUFFIX_LENGTH, SUFFIX_PATTERN

_CONDITION = {"attribute": str, "operator": str, "values": [str]}
_RULE = {
    **dict.fromkeys(("name", "suffix", "field", "seen", "percent", "percent_by"), str),
    "conditions": [_CONDITION],
    "restricts": bool,
    "takes_alternative": bool,
}
_SPLIT_OPTIONS = {"by": str, "type": str, "values": [{"name": str, "text": str}]}
_FORM = {
    **dict.fromkeys(("description", "owner", "percent", "weights", "seen", "time", "moves"), str),
    **dict.fromkeys(("value", "flag", "name", "suffix"), str),
    "entries": [str],
    "rule": _RULE,
    "options": _SPLIT_OPTIONS,
    "seen_options": _SPLIT_OPTIONS,
}


def parse_form(text: str) -> dict[str, Any]:
    """Return the fields of a form, all of which are optional. Raise InputError if one is unknown or of another type."""
    form = parse_value(text.encode(), VALUE_SIZE_MAX)
    if not (isinstance(form, dict) and _has_shape(form, _FORM)):
        raise InputError("text must be a JSON object with the fields of the form")
    return form


def suffix_of(form: Mapping[str, Any]) -> str:
    """The browser draws the suffix when it opens a form, so that all previews of that form agree, on any node."""
    suffix: str = form.get("suffix") or token_hex(SUFFIX_LENGTH // 2)
    if not re.fullmatch(SUFFIX_PATTERN, suffix):
        raise InputError(f"suffix must be {SUFFIX_LENGTH} hexadecimal digits")
    return suffix


def _has_shape(item: Any, shape: Any) -> bool:
    if isinstance(shape, list):
        return isinstance(item, list) and all(_has_shape(element, shape[0]) for element in item)
    if isinstance(shape, dict):
        return isinstance(item, dict) and all(name in shape and _has_shape(item[name], shape[name]) for name in item)
    return isinstance(item, shape)
