"""The cursor of a program that holds flags, and what that program may take from a node that lacks some of its writes.

The Python client orders states itself when their version vectors cannot be compared. Here the node does that for the
program, with the same code, so the cursor has one more field, `state`.
"""

from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

from onevalue.client.responses import Reading
from onevalue.client.streams.held_state import Held
from onevalue.common.types import Generation
from onevalue.document.paths import Path
from onevalue.document.switches import is_off, is_position
from onevalue.document.values import Value
from onevalue.store.crdt.cursor import Cursor, unseen_writes, update_for
from onevalue.store.crdt.registers import EMPTY_OBJECT, OBJECT, register_text
from onevalue.store.crdt.stamps import Stamp, Timer
from onevalue.store.rollout_stage import STAGE_PATH
from onevalue.store.state import State, context_of


def state_field(state: State, cluster_name: str) -> Value:
    return [state.generation, state.time, context_of(state).founded, cluster_name]


def held_of(field: object, *, is_cached: bool = False, is_outdated: bool = False) -> Held | None:
    """Parse a `state_field` as a state without a value. Return None if it is unreadable."""
    match field:
        case [int(generation), int(time) | float(time), int(founded) | float(founded), str(cluster_name)]:
            state = State(Generation(generation), None, time=time)
            reading = Reading(state, "", {"founded": float(founded)})  # JavaScript writes 5.0 as 5
            return Held(reading, cluster_name=cluster_name, is_cached=is_cached, is_outdated=is_outdated)
    return None


class NewWrites(NamedTuple):
    """What a node has that a program lacks.

    Attributes:
        written: the keys that were set or removed.
        resumed: the switches that the end of an override turns on. That is not a write: beneath the override, the
            program may have a newer one that turned the switch off. Only 0.15's provider reads this.
        cursor: the program's cursor afterwards.
    """

    written: list[Path]
    resumed: list[Path]
    takes_rollout: bool
    cursor: Cursor


def new_writes(cursor: Cursor, state: State, expired: Collection[Timer]) -> NewWrites:
    update = update_for(cursor, state, unseen_writes(cursor, state), expired)
    written = {*update.removed, *(path for path, text in update.written.items() if text != EMPTY_OBJECT)}
    before = _overridden(cursor)
    after = _overridden(update.cursor)
    written.update(path for path, _ in after - before)
    ended = {path for path, _ in before - after} - written
    resumed = {path for path in ended if _may_be_on(path, register_text(state.value, path))}
    return NewWrites(sorted(written | (ended - resumed)), sorted(resumed), update.takes_rollout, update.cursor)


def writes_field(state: State, writes: Mapping[Path, Stamp], may_concern: Callable[[Path], bool]) -> list[Value]:
    """Return the field `writes`, with one item for all keys of a write. The cursor has the overrides."""
    keys: dict[Stamp, list[Value]] = {}
    for path, stamp in writes.items():
        text = register_text(state.view.permanent, path)
        is_needed = not text or may_concern(path)  # after a removal, only the program may still have the flag
        if is_needed and text != OBJECT and path != STAGE_PATH:
            keys.setdefault(stamp, []).append([*path])
    items: list[Value] = [{**_write_fields(stamp), "keys": paths} for stamp, paths in keys.items()]
    if STAGE_PATH in writes:
        items.append({**_write_fields(writes[STAGE_PATH]), "keys": [], "is_stage": True})
    return items


def _write_fields(stamp: Stamp) -> dict[str, Value]:
    return {"dot": [*stamp.dot], "time": stamp.wall_time}


def overridden_switches(state: State, cursor: Cursor) -> list[tuple[Path, bool]]:
    """Return each switch that has an override, and whether it is on beneath that."""
    hidden = {path: register_text(state.view.permanent, path) for path, _ in _overridden(cursor)}
    switches = [path for path, text in hidden.items() if not text or is_position(text) or _is_variant(path)]
    return [(path, _may_be_on(path, hidden[path])) for path in sorted(switches)]


def _is_variant(path: Path) -> bool:
    return path[-1:] == ("defaultVariant",)


def _overridden(cursor: Cursor) -> set[tuple[Path, Timer]]:
    return {(override.path, override.timer) for override in cursor.context.overrides if override.text != EMPTY_OBJECT}


def _may_be_on(path: Path, text: bytes) -> bool:
    """A missing key counts, because the program then uses its default."""
    if _is_variant(path):
        return text != b'"off"'
    return not text or (is_position(text) and not is_off(text))
