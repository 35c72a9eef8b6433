"""Validate feature flag definitions in flagd's format (docs/feature-flags.md).

For example, given

    {"flags": {"sale": {"state": "enabled", "variants": {"on": true, "off": false}, "defaultVariant": "on"}}}

`flag_warnings` returns `programs cannot use flag sale: state must be ENABLED or DISABLED`.
"""

from collections.abc import Container, Iterator, Mapping
from difflib import get_close_matches
from itertools import islice
from typing import TypeGuard

from onevalue.document.flag_rules import SHOWN_LENGTH_MAX, Rules, shown
from onevalue.document.values import Value

WARNINGS_MAX = 10

FLAG_FIELDS: Mapping[str, tuple[type, ...]] = {
    "state": (str,),
    "variants": (dict,),
    "defaultVariant": (str, bool),
    "targeting": (dict,),
    "metadata": (dict,),
}
"""The fields of a flag, and their types. Other fields are ignored."""

CHARACTERS_DIFFERENT_MAX = 3
"""A name and its misspelling differ by at most this many distinct characters."""

PATH_DEPTH_MAX = 8
"""Maximum number of names in a path that is served as a flag. Each level repeats its content in a bulk response."""

PATH_LENGTH_MAX = 200
"""Maximum number of characters in such a path."""

_FIELDS_ELSEWHERE = ("enabled", "variations")  # of flags in other products' formats
_STATES = ("ENABLED", "DISABLED")
_KINDS = {bool: "a boolean", int: "a number", float: "a number", str: "a string", dict: "an object", list: "an object"}


def flag_warnings(value: Value, *, expected: bool = False, names: Container[str] | None = None) -> list[str]:
    """Return a warning for each error in the document's flag definitions, up to WARNINGS_MAX.

    Args:
        value: the document. If it has no flags in flagd's format, there are no warnings.
        expected: whether to validate every object in `flags` as a flagd flag, even if no object resembles a flag.
        names: the flags to check; None for all.
    """
    found = list(islice(_warnings(value, names, expected=expected), WARNINGS_MAX + 1))
    return found if len(found) <= WARNINGS_MAX else [*found[:WARNINGS_MAX], "the flags have further errors"]


def flags_by_name(flags: Value) -> Mapping[str, Value] | None:
    """Return a document's flags by name. Return None unless `flags` is an object, or a list of flags with a `key`."""
    if isinstance(flags, list):
        named = {each["key"]: each for each in flags if isinstance(each, dict) and isinstance(each.get("key"), str)}
        return named if len(named) == len(flags) else None  # type: ignore[return-value]  # mypy cannot narrow this
    return flags if isinstance(flags, dict) else None


def is_group(item: Value) -> bool:
    """Return whether an entry of `flags` is a group of flags, rather than an attempt to define one."""
    if not isinstance(item, dict) or not item:
        return False
    return not any(name in item for name in (*FLAG_FIELDS, *_FIELDS_ELSEWHERE)) and not _misspelt(item)


def flags_by_path(value: dict[str, Value]) -> dict[str, Value]:
    """Return a document's nested keys by their dotted paths, such as `shop.checkout`, unless a flag has that name.

    If the document has `flags`, only the groups inside it count: the other keys are not meant for OFREP's clients.
    """
    flags = flags_by_name(value["flags"]) or {} if "flags" in value else value
    found: dict[str, Value] = {}
    for name, item in flags.items():
        if flags is value or is_group(item):
            found |= {path: each for path, each in _nested(name, item, 1) if path not in flags}
    return found


def _nested(path: str, item: Value, depth: int) -> Iterator[tuple[str, Value]]:
    if isinstance(item, dict) and not is_whole_flag(item) and depth < PATH_DEPTH_MAX:
        for name, each in item.items():
            if len(path) + len(name) < PATH_LENGTH_MAX:
                yield f"{path}.{name}", each
                yield from _nested(f"{path}.{name}", each, depth + 1)


def _warnings(value: Value, names: Container[str] | None, *, expected: bool) -> Iterator[str]:
    if not isinstance(value, dict):
        return
    yield from _misplaced(value)
    nested = {path: each for path, each in flags_by_path(value).items() if is_whole_flag(each)}
    if "flags" not in value:
        yield from _faults_by_name(nested, names, Rules({}))
        return
    flags, shared = flags_by_name(value["flags"]), value.get("$evaluators", {})
    every = value["flags"] if isinstance(value["flags"], list) else [*(flags or {}).values()]
    has_flags = bool(nested) or any(map(is_flag, every))
    if not expected and not has_flags:
        return
    if flags is None:
        yield "programs cannot use any flag: `flags` must be an object, or a list of flags, each with its own `key`"
    elif not isinstance(shared, dict):
        yield "programs cannot use any flag: `$evaluators` must be an object"
    else:
        wrong = _faults_of_metadata(value.get("metadata")) if has_flags else ()  # otherwise it may be unrelated
        yield from (f"programs cannot use the flags' metadata: {fault}" for fault in wrong)
        yield from _faults_by_name({**flags, **nested}, names, Rules(shared))


def _faults_by_name(flags: Mapping[str, Value], names: Container[str] | None, rules: Rules) -> Iterator[str]:
    for name, flag in flags.items():
        if isinstance(flag, dict) and (names is None or name in names) and not is_group(flag):
            yield from (f"programs cannot use flag {shown(name)}: {fault}" for fault in mistakes_of(flag, rules))


def is_flag(item: Value) -> TypeGuard[dict[str, Value]]:
    """Return whether a value looks like a flagd flag. A `state` field alone is too common to be enough."""
    if not isinstance(item, dict):
        return False
    state = item.get("state")
    has_state = state in _STATES or ("variants" in item and isinstance(state, str) and state.upper() in _STATES)
    return has_state or "defaultVariant" in item


def _misplaced(value: dict[str, Value]) -> Iterator[str]:
    form = '{"flags": {"sale": ...}}'
    if is_whole_flag(value):
        yield f"programs cannot use the flag because it has no name: use {form}"
    if any(isinstance(item, dict) and item.keys() >= {"variations", "defaultRule"} for item in value.values()):
        yield f"programs cannot use flags in GO Feature Flag's format: use flagd's, as in {form}"
    inner = value.get("flags")
    twice = inner.get("flags") if isinstance(inner, dict) else None
    others = [item for name, item in value.items() if name != "flags" and name.lower() in ("flag", "flags")]
    for parent in (value, twice, *others):
        for name, item in parent.items() if isinstance(parent, dict) else ():
            if is_whole_flag(item):
                yield f"programs cannot use flag {shown(name)}: flags must be inside `flags`, as in {form}"


def is_whole_flag(item: Value) -> bool:
    """Return whether a value is certainly meant as a flagd flag, wherever it is in the document."""
    return isinstance(item, dict) and isinstance(item.get("variants"), dict) and is_flag(item)


def labels(metadata: Value) -> dict[str, Value]:
    """Return the scalar fields of metadata. Python's provider rejects a document that has others."""
    found = metadata.items() if isinstance(metadata, dict) else ()
    return {name: each for name, each in found if name and isinstance(each, str | int | float)}


def definition_of(flag: Mapping[str, Value], rules: Rules) -> dict[str, Value]:
    """Return a valid flag in the form that all providers accept. They reject unknown fields."""
    found = {"state": flag["state"], "variants": flag["variants"], "defaultVariant": _name(_default_of(flag)) or None}
    optional = {"targeting": rules.portable(flag.get("targeting")), "metadata": labels(flag.get("metadata"))}
    return found | {name: each for name, each in optional.items() if each}


def _default_of(flag: Mapping[str, Value]) -> Value:
    return flag.get("defaultVariant", flag.get("default_variant"))  # Python's provider has this alias


def faults_of(flag: Mapping[str, Value], rules: Rules) -> Iterator[str]:
    """Yield the errors for which a flag is left out."""
    if flag.get("state") not in _STATES:
        yield "state must be ENABLED or DISABLED"
    variants = flag.get("variants")
    if not isinstance(variants, dict) or not variants:
        yield 'variants must be an object such as {"on": true, "off": false}'
        return
    yield from faults_of_variants(variants)
    default, targeting = _default_of(flag), flag.get("targeting")
    if default not in (None, "") and _name(default) not in variants:
        yield f"defaultVariant is {shown(default)}, but {_names(variants)}"
    if targeting and not isinstance(targeting, dict):
        yield "targeting must be an object"
    elif fault := rules.fault(targeting):
        yield f"targeting: {fault}"


def mistakes_of(flag: Mapping[str, Value], rules: Rules) -> Iterator[str]:
    misspelt = _misspelt(flag)
    yield from (f"{name} is missing; is {shown(wrong)} a misspelling?" for name, wrong in misspelt.items())
    if flag.get("state") not in _STATES and "state" not in misspelt:
        yield "state must be ENABLED or DISABLED"
    variants = flag.get("variants")
    if not isinstance(variants, dict) or not variants:
        if "variants" not in misspelt:
            yield 'variants must be an object such as {"on": true, "off": false}'
        return
    yield from faults_of_variants(variants)
    default, targeting = flag.get("defaultVariant"), flag.get("targeting")
    if default not in (None, "") and _name(default) not in variants:
        yield f"defaultVariant is {shown(default)}, but {_names(variants)}"
    if targeting and not isinstance(targeting, dict):
        yield "targeting must be an object"
    elif targeting:
        fault = rules.fault(targeting)
        missing = None if fault else min(rules.outcomes(targeting) - variants.keys(), default=None)
        if fault or missing is not None:
            yield f"targeting: {fault}" if fault else f"targeting returns {shown(missing)}, but {_names(variants)}"
    yield from _faults_of_metadata(flag.get("metadata"))


def faults_of_variants(variants: Mapping[str, Value]) -> Iterator[str]:
    kinds = {_KINDS.get(type(each), "null"): name for name, each in variants.items()}
    if "null" in kinds:
        yield f"variant {shown(kinds['null'])} must not be null"
    elif len(kinds) > 1:
        (kind, name), (other_kind, other), *_ = kinds.items()
        yield f"variants must all have the same type, but {shown(name)} is {kind} and {shown(other)} is {other_kind}"


def _faults_of_metadata(metadata: Value) -> Iterator[str]:
    if isinstance(metadata, dict):
        wrong = [name for name, each in metadata.items() if not isinstance(each, str | int | float)]
        yield from (f"metadata.{shown(name)} must be a string, a number or a boolean" for name in wrong)
    elif metadata is not None:
        yield "metadata must be an object"


def _misspelt(flag: Mapping[str, Value]) -> dict[str, str]:
    others = [name for name in flag if name not in FLAG_FIELDS]
    lacking = [name for name in FLAG_FIELDS if name not in flag] if others else []
    found: dict[str, str] = {}
    for wrong in others:
        for name in lacking:
            few_letters_differ = (
                len(set(wrong.lower()) ^ set(name.lower())) <= CHARACTERS_DIFFERENT_MAX
            )  # cheap prefilter
            if few_letters_differ and isinstance(flag[wrong], FLAG_FIELDS[name]) and _is_close(wrong, name):
                found.setdefault(name, wrong)
    return found


def _is_close(wrong: str, name: str) -> bool:
    return bool(get_close_matches(wrong[:SHOWN_LENGTH_MAX].lower(), [name.lower()], 1, 0.8))


def _name(variant: Value) -> str | None:
    """Return the name under which flagd looks up a variant."""
    if isinstance(variant, bool):
        return str(variant).lower()
    return variant if isinstance(variant, str) else None


def _names(variants: Mapping[str, Value]) -> str:
    names = [shown(name) for name in islice(variants, 4)]
    return f"the variants are {', '.join(names)}{', ...' if len(variants) > len(names) else ''}"
