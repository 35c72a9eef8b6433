"""Switch a flag in flagd's format so that all programs get one value, whoever their users are.

A plain `false` in place of the flag does not do that: programs that read the value file refuse a file with a plain
value among its flags.
"""

from collections.abc import Mapping

from onevalue.document.flag_documents import faults_of_variants
from onevalue.document.values import Value

NEW = "new"
"""Name of the variant that is added for a value which no variant has."""


def switch(flag: Mapping[str, Value], value: Value) -> dict[str, Value]:
    """Return the members of a flag that must be set to give everybody this value, which is not null.

    None in place of a member removes it.
    """
    members: dict[str, Value] = {}
    given = flag.get("variants")
    variants = given if isinstance(given, dict) else {}
    variant = _variant_with(variants, value)
    if variant is None:
        variant, more = NEW, {**variants, NEW: value}
        has_one_type = not any(faults_of_variants(more))
        members["variants"] = more if has_one_type else {NEW: value}
    if flag.get("state") != "ENABLED":
        members["state"] = "ENABLED"
    members["defaultVariant"] = variant
    if flag.get("targeting"):  # rules come before the default
        members["targeting"] = None
    return members


def switched(flag: Mapping[str, Value], value: Value) -> dict[str, Value]:
    """Return the whole flag after `switch`."""
    return {name: part for name, part in {**flag, **switch(flag, value)}.items() if part is not None}


def _variant_with(variants: Mapping[str, Value], value: Value) -> str | None:
    """Return the variant that has this value or, if none has it, this name. None if there is none."""
    named = [name for name in variants if name]  # "" as the default means that there is none
    is_boolean = isinstance(value, bool)
    for name in named:
        if variants[name] == value and isinstance(variants[name], bool) == is_boolean:  # 1 is not true
            return name
    return value if isinstance(value, str) and value in named else None
