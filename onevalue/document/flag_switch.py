"""Force a flagd flag to one value for all users.

Replacing the flag with a plain `false` does not work: programs that read the value file reject the whole file if any
flag is a plain value.
"""

from collections.abc import Mapping

from onevalue.document.flag_documents import faults_of_variants
from onevalue.document.values import Value

NEW = "new"
"""Name of the variant that is added when none has the requested value."""


def switch(flag: Mapping[str, Value], value: Value) -> dict[str, Value]:
    """Return the fields to change so that a flag always evaluates to `value`, which must not be null.

    A field whose new value is None is removed.
    """
    fields: dict[str, Value] = {}
    given = flag.get("variants")
    variants = given if isinstance(given, dict) else {}
    variant = _variant_with(variants, value)
    if variant is None:
        variant, more = NEW, {**variants, NEW: value}
        has_one_type = not any(faults_of_variants(more))
        fields["variants"] = more if has_one_type else {NEW: value}
    if flag.get("state") != "ENABLED":
        fields["state"] = "ENABLED"
    fields["defaultVariant"] = variant
    if flag.get("targeting"):  # targeting overrides the default
        fields["targeting"] = None
    return fields


def switched(flag: Mapping[str, Value], value: Value) -> dict[str, Value]:
    """Return the whole flag definition, changed so that it always evaluates to `value`."""
    return {name: field for name, field in {**flag, **switch(flag, value)}.items() if field is not None}


def _variant_with(variants: Mapping[str, Value], value: Value) -> str | None:
    """Return the name of the variant that has the given value, or else is named after it; None if none matches."""
    named = [name for name in variants if name]  # "" cannot be a default variant
    is_boolean = isinstance(value, bool)
    for name in named:
        if variants[name] == value and isinstance(variants[name], bool) == is_boolean:  # 1 is not true
            return name
    return value if isinstance(value, str) and value in named else None
