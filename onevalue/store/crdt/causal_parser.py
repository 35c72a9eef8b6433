"""Parse and validate the JSON of a causal context, which comes from a peer or from the disk."""

from typing import Any

from onevalue.common.errors import RemoteProtocolError
from onevalue.document.paths import Path
from onevalue.document.values import VALUE_DEPTH_MAX, is_integer
from onevalue.store.crdt.causal import CausalContext
from onevalue.store.crdt.registers import TWO_LEVELS, patch_from_json
from onevalue.store.crdt.stamps import Conflict, Override, Stamp, Temporary, Timer

TAG_LENGTH_MAX = 36
"""Maximum length of a state's tag, in characters."""

GENERATION_MAX = 2**63 - 1

_MALFORMED = TypeError, ValueError, AttributeError, RemoteProtocolError


def context_from_json(obj: object) -> CausalContext:
    """Parse the result of `CausalContext.to_json`. Raise RemoteProtocolError if it is malformed."""
    if not isinstance(obj, dict):
        raise RemoteProtocolError("a causal context must be a JSON object")
    try:
        losses = {_tag(tag): dismissed is True for tag, dismissed in obj.get("possible_losses", {}).items()}
        return _context(obj).bounded().with_possible_losses(losses)
    except _MALFORMED as error:
        raise RemoteProtocolError(f"malformed causal context: {error}") from None


def stamps_from_json(obj: object) -> dict[Path, Stamp]:
    """Parse the result of `stamps_to_json`. Raise RemoteProtocolError if it is malformed."""
    try:
        return _stamps(obj, VALUE_DEPTH_MAX)
    except _MALFORMED as error:
        raise RemoteProtocolError(f"malformed stamps: {error}") from None


def paths_from_json(obj: Any) -> tuple[Path, ...]:
    """Parse a list of paths. Raise RemoteProtocolError if it is malformed."""
    try:
        return tuple(_path(path, VALUE_DEPTH_MAX) for path in obj)
    except _MALFORMED as error:
        raise RemoteProtocolError(f"malformed paths: {error}") from None


def timer_from_json(obj: Any) -> Timer:
    """Parse a list of values in the order of `Timer`'s fields. Raise RemoteProtocolError if they are malformed."""
    try:
        generation, writer, until, for_s = obj
        return Timer(_count(generation), _string(writer), seconds_from_json(until), seconds_from_json(for_s))
    except _MALFORMED as error:
        raise RemoteProtocolError(f"malformed timer: {error}") from None


def seconds_from_json(obj: object) -> float:
    """Parse a time or a duration. Raise RemoteProtocolError if it is malformed."""
    if isinstance(obj, bool) or not isinstance(obj, int | float) or not 0 <= obj < 2**53:
        raise RemoteProtocolError("a time must be a number of seconds")
    return float(obj)


def _context(obj: dict[str, Any]) -> CausalContext:
    is_deep = obj.get("deep") is True
    depth = VALUE_DEPTH_MAX if is_deep else TWO_LEVELS
    deep, two_level = (obj, {}) if is_deep else ({}, obj)  # each kind ignores the fields of the other
    return CausalContext(
        versions={_string(writer): _count(last) for writer, last in obj.get("seen", {}).items()},
        versions_floor=_count(obj.get("forgotten", 0)),
        stamps=_stamps(obj.get("parts", ()), depth),
        stamps_floor=_count(obj.get("older", 0)),
        conflicts=frozenset(_conflict(depth, *each) for each in obj.get("lost", ())),
        cluster=seconds_from_json(two_level.get("cluster", 0.0)),
        temporary=frozenset(_temporary(*each) for each in two_level.get("temporary", ())),
        is_deep=is_deep,
        inherited=_stamps(deep.get("inherited", ()), TWO_LEVELS),
        overrides=frozenset(
            Override(path, text, _stamp(*stamp), seconds_from_json(until), seconds_from_json(for_s))
            for stamp, until, for_s, patch in deep.get("overrides", ())
            for path, text in patch_from_json(patch).items()
        ),
        hidden=patch_from_json(deep.get("hidden", {})),
        latest=_stamp(*deep["latest"]) if "latest" in deep else None,
    )


def _stamps(obj: Any, depth: int) -> dict[Path, Stamp]:
    return {_path(path, depth): _stamp(*stamp) for *stamp, paths in obj for path in paths}


def _stamp(time: object, generation: object, writer: object, author: object = "") -> Stamp:
    return Stamp(seconds_from_json(time), _count(generation), _string(writer), _string(author))


def _conflict(depth: int, path: object, text: object, stamp: Any, for_s: object = 0.0) -> Conflict:
    value = None if text is None else _string(text).encode()
    return Conflict(_path(path, depth), value, _stamp(*stamp), seconds_from_json(for_s))


def _temporary(
    path: object, before: object, until: object, for_s: object, generation: object, writer: object
) -> Temporary:
    times = seconds_from_json(until), seconds_from_json(for_s)
    return Temporary(_path(path, TWO_LEVELS), _string(before).encode(), *times, _count(generation), _string(writer))


def _path(obj: object, depth: int) -> Path:
    if not isinstance(obj, list) or len(obj) > depth:
        raise ValueError(f"a path must be a list of at most {depth} names")
    return tuple(map(_string, obj))


def _string(obj: object) -> str:
    if not isinstance(obj, str):
        raise TypeError("a name must be a string")
    obj.encode()  # raises for half a surrogate pair
    return obj


def _tag(obj: object) -> str:
    if len(text := _string(obj)) > TAG_LENGTH_MAX:
        raise ValueError(f"a tag has at most {TAG_LENGTH_MAX} characters")
    return text


def _count(obj: object) -> int:
    if not is_integer(obj) or not 0 <= obj <= GENERATION_MAX:
        raise ValueError("a generation must be an integer")
    return obj
