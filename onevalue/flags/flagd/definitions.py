"""Recognize, validate and normalize one flag in flagd's format: https://flagd.dev/reference/flag-definitions."""

from collections.abc import Iterator, Mapping
from itertools import islice

from onevalue.document.values import Value
from onevalue.flags.flagd.parser_limits import is_long_key
from onevalue.flags.flagd.rules import Rules, shown
from onevalue.flags.shapes import STATES

_KINDS = {bool: "a boolean", int: "a number", float: "a number", str: "a string", dict: "an object", list: "an object"}


def labels(metadata: Value) -> dict[str, Value]:
    """Return the scalar fields of metadata. Python's provider rejects a document that has others."""
    found = metadata.items() if isinstance(metadata, dict) else ()
    scalars = {name: value for name, value in found if isinstance(value, str | int | float)}
    return {name: value for name, value in scalars.items() if name and not is_long_key(name)}


def definition_of(flag: Mapping[str, Value], rules: Rules, *, inlines: bool = True) -> dict[str, Value]:
    """Return a valid flag in the form that all providers accept. They reject unknown fields."""
    found = {"state": flag["state"], "variants": flag["variants"], "defaultVariant": default_variant(flag)}
    targeting = rules.portable(flag.get("targeting"), inlines=inlines)
    optional = {"targeting": targeting, "metadata": labels(flag.get("metadata"))}
    return found | {name: value for name, value in optional.items() if value}


def default_variant(flag: Mapping[str, Value]) -> str | None:
    return _name(_default_of(flag)) or None


def _default_of(flag: Mapping[str, Value]) -> Value:
    return flag.get("defaultVariant", flag.get("default_variant"))  # Python's provider has this alias


def faults_of(flag: Mapping[str, Value], rules: Rules) -> Iterator[str]:
    if flag.get("state") not in STATES:
        yield "state must be ENABLED or DISABLED"
    variants = flag.get("variants")
    if not isinstance(variants, dict) or not variants:
        yield 'variants must be an object such as {"on": true, "off": false}'
        return
    yield from faults_of_variants(variants)
    default = _default_of(flag)
    targeting = flag.get("targeting")
    if default not in (None, "") and _name(default) not in variants:
        yield f"defaultVariant is {shown(default)}, but {_names(variants)}"
    if targeting and not isinstance(targeting, dict):
        yield "targeting must be an object"
    elif rules.fault(targeting, fatal=True):
        yield f"targeting: {rules.fault(targeting)}"


def missing_variant(flag: Mapping[str, Value], rules: Rules) -> str:
    """Return an error if the rule of a valid flag can select a variant that does not exist, else ""."""
    variants = flag["variants"]
    targeting = flag.get("targeting")
    if not targeting or not isinstance(variants, dict) or rules.fault(targeting):
        return ""
    missing = min(rules.outcomes(targeting) - variants.keys(), default=None)
    if missing is None:
        return ""
    return f"targeting returns {shown(missing)}, but {_names(variants)}"


def faults_of_variants(variants: Mapping[str, Value]) -> Iterator[str]:
    kinds = {_KINDS.get(type(value), "null"): name for name, value in variants.items()}
    if "null" in kinds:
        yield f"variant {shown(kinds['null'])} must not be null"
    elif len(kinds) > 1:
        (kind, name), (other_kind, other), *_ = kinds.items()
        yield f"variants must all have the same type, but {shown(name)} is {kind} and {shown(other)} is {other_kind}"


def _name(variant: Value) -> str | None:
    """Return the name under which flagd looks up a variant."""
    if isinstance(variant, bool):
        return str(variant).lower()
    return variant if isinstance(variant, str) else None


def _names(variants: Mapping[str, Value]) -> str:
    names = [shown(name) for name in islice(variants, 4)]
    return f"the variants are {', '.join(names)}{', ...' if len(variants) > len(names) else ''}"
