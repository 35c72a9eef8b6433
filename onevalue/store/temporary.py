"""Changes for a while: what the past of a state remembers of them, and the value without them.

A part goes back only as long as the past credits it to that change. So whoever changes it before, keeps what he wants.
"""

from collections.abc import Collection, Iterable, Mapping

from onevalue.common.errors import TooLargeError
from onevalue.store.causal import (
    BEFORE_SIZE_MAX,
    DEPTH_MAX,
    TEMPORARY_MAX,
    TEMPORARY_SIZE_MAX,
    TICK_S,
    CausalContext,
    Conflict,
    Stamp,
    Temporary,
)
from onevalue.store.json_parts import PartError, Path, part_of, with_json
from onevalue.store.json_values import Value, canonical
from onevalue.store.stage import STAGE_PATH

OBJECT = b"{...}"
"""In place of the JSON of an object whose members are parts of their own."""


_UNITS = ((86400, "d"), (3600, "h"), (60, "min"))


def note(for_s: float) -> str:
    """Return what the message of a change for a while says at its end: `(for 1 h)`."""
    length, unit = next((each for each in _UNITS if for_s % each[0] == 0), (1, "s"))
    return f"(for {for_s / length:g} {unit})"


def begun(
    before: Mapping[Path, bytes], known: Iterable[Temporary], stamp: Stamp, time: float, for_s: float
) -> frozenset[Temporary]:
    """Return what a past remembers of a new change for a while.

    Args:
        before: the JSON of the parts that it changes, before it.
        known: the older changes for a while. If one is changed again, it still goes back to what was before both.
        stamp: that of the change.
        time: when it was made.
        for_s: seconds after which it goes back.
    """
    first = {each.path: each.before for each in known}
    until = time + for_s
    return frozenset(
        Temporary(path, first.get(path, text), until, for_s, stamp.generation, stamp.writer)
        for path, text in before.items()
        if path != STAGE_PATH
    )


def still_there(temporary: frozenset[Temporary], stamps: Mapping[Path, Stamp]) -> frozenset[Temporary]:
    """Return those that nobody has changed since."""
    return temporary and frozenset(
        each for each in temporary if (stamp := stamps.get(each.path)) is not None and each.is_of(stamp)
    )


def demand_room(temporary: frozenset[Temporary], written: Iterable[Path] = ()) -> None:
    """Raise TooLargeError if the TTLs after a write exceed a limit, or if one of its `written` keys was pruned."""
    if len(temporary) > TEMPORARY_MAX:
        raise TooLargeError(f"at most {TEMPORARY_MAX} parts can go back by themselves: write it for good")
    if any(len(each.before) > BEFORE_SIZE_MAX for each in temporary):
        raise TooLargeError(f"a part of over {BEFORE_SIZE_MAX} bytes cannot go back by itself: write it for good")
    is_pruned = not set(written) <= {STAGE_PATH, *(each.path for each in temporary)}
    if is_pruned or len(canonical(CausalContext(temporary=temporary).to_json())) > TEMPORARY_SIZE_MAX:
        limit = f"the names and previous values of all keys with a TTL may take {TEMPORARY_SIZE_MAX} bytes"
        raise TooLargeError(f"cannot use a TTL: {limit}. Use shorter names, or write without a TTL")


def way_back(
    context: CausalContext, temporary: Collection[Temporary], generation: int, writer: str, author: str
) -> Stamp:
    """Return the mark of a write that takes these changes back, all of one write.

    It is only just later than that write. So whoever changes a part at the moment when it goes back, wins.
    """
    time = max(context.stamp(each.path).time for each in temporary)
    return Stamp(time + TICK_S / 2, generation, writer, author)


def without(value: Value, temporary: Iterable[Temporary], lost: Iterable[Conflict] = ()) -> Value:
    """Return the value without these changes.

    A change that has lost against one of them comes back: it would have stood without it. What others have put into an
    object meanwhile stays.
    """
    newest = {each.path: each.text for each in sorted(lost, key=lambda each: each.stamp.key) if each.text is not None}
    return restored(value, {each.path: newest.get(each.path, each.before) for each in temporary})


def restored(value: Value, before: Mapping[Path, bytes]) -> Value:
    """Return the value with the earlier JSON of these registers. An object stays while it holds other keys."""
    gone = sorted((path for path, text in before.items() if not text), key=len, reverse=True)
    back = sorted((path for path, text in before.items() if text), key=len)
    for path in (*gone, *back):  # the members of an object go before it, and come back after it
        text = b"{}" if before[path] == OBJECT else before[path]
        has_place = not path or _members(value, path[:-1]) is not None  # else somebody has removed its object
        if has_place and not (len(path) < DEPTH_MAX and _members(value, path)):
            value = with_json(value, path, text)
    return value


def _members(value: Value, path: Path) -> Mapping[str, Value] | None:
    """Return the members of the object at `path`; None if there is no object."""
    try:
        part = part_of(value, path)
    except PartError:
        return None
    return part if isinstance(part, dict) else None
