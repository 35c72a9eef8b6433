"""Translate between a flag's split and its forms: the variants with `by` and their values, and the pins.

Each edit is the `split` of an `Edit`. It names only what the user has changed, so that a colleague's change stays.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from onevalue.common.errors import InputError, RemoteProtocolError
from onevalue.document.paths import find, patched
from onevalue.document.values import VALUE_SIZE_MAX, Value, canonical, is_same, parse_value
from onevalue.flags import controls
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.conditions import is_attribute
from onevalue.flags.audiences.splits import OFF, Split, fields_of, split_problem
from onevalue.flags.controls import Entry
from onevalue.flags.edits import audience_patch
from onevalue.flags.flagd.rules import shown
from onevalue.flags.shapes import BY, ENABLED_FOR, PINNED, VALUES, pins_in

Form = Mapping[str, Any]

_TYPE_NAMES: dict[type, str] = {str: "string", int: "number", float: "number", dict: "object"}
_EXAMPLES = {"number": "a number, such as 2.5", "object": 'a JSON object, such as {"rps": 10}'}


def split_fields(split: Split) -> dict[str, object]:
    """Return what a row says about a split. `off_value` is JSON, whose type the code snippets need."""
    variants = [
        {"name": name, "weight": str(split.weights[name]), "share": f"{percent:.3g}%"}
        for name, percent in split.percents.items()
    ]
    options: dict[str, object] = {"by": split.options.get(BY) or "", "type": "", "values": []}
    fields: dict[str, object] = {"split": variants, "split_options": options, "pins": _pins_of(split)}
    if split.has_values:
        options["type"] = _TYPE_NAMES[type(split.values[OFF])]
        options["values"] = [{"name": name, "text": _as_typed(value)} for name, value in split.values.items()]
        fields["off_value"] = canonical(split.values[OFF]).decode()
    return fields


def _as_typed(value: Value) -> str:
    return value if isinstance(value, str) else canonical(value).decode()


def _pins_of(split: Split) -> list[dict[str, object]]:
    return [
        {
            "variant": variant,
            "lists": [*pin.written_names().items()],
            "rules": [rule.describe() for rule in pin.rules.values()],
        }
        for variant, pin in split.pins.items()
    ]


def variants_edit(stored: Value, form: Form) -> dict[str, Value]:
    """Apply the form for variants to the stored split. A variant's pin and its value go with it."""
    is_shown = isinstance(stored, dict) and not split_problem(stored)  # the form does not show an invalid split
    old_weights, old_options = fields_of(stored if isinstance(stored, dict) and is_shown else {})
    weights = controls.weights(form.get("weights", ""))
    if is_shown and "seen" in form:
        weights = _rebased_weights(old_weights, form["seen"], weights)
    if not weights:
        return {}
    fields = weights | _edited_options(old_options, [*weights, OFF], form)
    pins = pins_in(old_options)
    if pins.keys() - weights.keys():
        fields[PINNED] = {variant: pin for variant, pin in pins.items() if variant in weights} or None
    return fields


def _rebased_weights(stored: dict[str, Value], seen_text: str, edited: dict[str, Value]) -> dict[str, Value]:
    seen = {}
    for item in seen_text.split(","):
        name, _, weight = item.partition("=")
        seen[name] = weight
    weights = {name: weight for name, weight in stored.items() if name in edited or name not in seen}
    weights |= {name: typed for name, typed in edited.items() if seen.get(name) not in {str(typed), f"{typed}.0"}}
    if problem := split_problem(weights):
        raise InputError(f"the variants were changed in the meantime, and together with your change, {problem}")
    return weights


def _edited_options(stored: dict[str, Value], variants: list[str], form: Form) -> dict[str, Value]:
    seen = form.get("seen_options", {})
    edited = form.get("options", seen)
    options: dict[str, Value] = {}
    if (by := edited.get("by", "")) != seen.get("by", ""):
        if by and (not is_attribute(by) or by.endswith("%") or by in {"user", "users"}):
            raise InputError(f"“{shown(by)}” is not an attribute such as org. To choose by user, leave the field empty")
        options[BY] = by or None
    if edited.get("type"):
        values = _edited_values(stored.get(VALUES), variants, seen, edited)
        if not is_same(values, stored.get(VALUES)):
            options[VALUES] = values
    elif seen.get("type"):
        options[VALUES] = None
    return options


def _edited_values(stored: Value, variants: list[str], seen: Form, edited: Form) -> dict[str, Value]:
    type_name = edited["type"]
    values = dict(stored) if type_name == seen.get("type") and isinstance(stored, dict) else {}
    for field in edited.get("values", []):
        name = field.get("name", "")
        if name in variants and not (name in values and field in seen.get("values", [])):
            values[name] = _parsed(name, field.get("text", ""), type_name)
    return values


def _parsed(variant: str, text: str, type_name: str) -> Value:
    if type_name not in _EXAMPLES:
        return text
    value: Value = None
    with suppress(RemoteProtocolError):
        value = parse_value(text.encode(), VALUE_SIZE_MAX)
    if _TYPE_NAMES.get(type(value)) != type_name:
        raise InputError(f"the value for {shown(variant)} must be {_EXAMPLES[type_name]}")
    if not is_same(patched({}, value), value):
        raise InputError(f"the value for {shown(variant)} has a null. To store null, use Edit JSON")
    return value


def pin_edit(stored: Value, variant: str, entries: Mapping[Entry, bool]) -> dict[str, Value]:
    """Add (True) or remove names in the pin of one variant. Its rules stay."""
    if not isinstance(stored, dict) or variant not in fields_of(stored).weights:
        raise InputError(f"the variant {shown(variant)} was removed in the meantime")
    pins = dict(pins_in(stored))
    as_flag: Value = {ENABLED_FOR: pins.pop(variant, None) or {}}
    _require_unpinned({entry for entry, is_added in entries.items() if is_added}, pins)
    pin = find(patched(as_flag, audience_patch(as_flag, None, entries)), (ENABLED_FOR,))
    if remaining := {key: given for key, given in pin.items() if given != {}}:
        pins[variant] = remaining
    return {PINNED: pins or None}


def _require_unpinned(added: set[Entry], other_pins: Mapping[str, Value]) -> None:
    """Of two pins, the first by name would apply, which may not be the new one."""
    for variant, pin in other_pins.items():
        for key, names in Audience(pin, "", {}).written_names().items():
            if both := [name for name in names if (key, name) in added]:
                raise InputError(f"{shown(both[0])} is pinned to {shown(variant)}. Remove that pin first")
