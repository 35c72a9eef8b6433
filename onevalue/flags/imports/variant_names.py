"""Give the variants of another service names that a `split` accepts, and check their values."""

import re
from collections.abc import Sequence

from onevalue.document.values import Value
from onevalue.flags.audiences.splits import OFF, split_problem
from onevalue.flags.shapes import BY, PINNED, VALUES

READABLE_LENGTH_MAX = 40  # a longer string is a text, and not a name


def variant_names(wishes: Sequence[Value]) -> list[str]:
    """Return a distinct name for each string or number, as close to it as possible. Others are numbered."""
    names: list[str] = []
    for number, wish in enumerate(wishes, 1):
        name = _readable(wish)
        while not name or name in (*names, OFF, BY, PINNED, VALUES):
            name = f"{name or 'variation'}_{number}"
        names.append(name)
    return names


def _readable(wish: Value) -> str:
    if isinstance(wish, int | float):
        wish = str(wish).replace("-", "minus_", 1) if wish < 0 else str(wish)
    if not isinstance(wish, str) or len(wish) > READABLE_LENGTH_MAX:
        return ""
    return re.sub(r"[^A-Za-z0-9_.-]+", "_", wish).lstrip("_.-").rstrip("_")


def values_problem(values: Sequence[Value]) -> str:
    """Return why no split can have variants with these values, or ""."""
    by_name = {str(number): value for number, value in enumerate(values)}
    split: dict[str, Value] = {**dict.fromkeys(by_name, 1), VALUES: {**by_name, OFF: next(iter(values), None)}}
    return split_problem(split)
