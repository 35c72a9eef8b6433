"""Find stale switches: keys that were changed from true to false days ago, and never changed back.

The causal context says who last changed each key, and when. The previous value and the reason come from the history, so
a node reports only switches whose write it saw itself.
"""

import sqlite3
from collections.abc import Callable, Collection, Mapping
from math import inf
from typing import NamedTuple

from onevalue.document.paths import Path, find, leaves
from onevalue.document.values import Value
from onevalue.flags.shapes import is_browser_entry
from onevalue.store.crdt.registers import is_within, register_of, value_at
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.journal.sqlite_rows import from_blob, has_table, skipping_damage
from onevalue.store.journal.stored_history import HistoryValues
from onevalue.store.stage import plain
from onevalue.store.state import State, context_of

STALE_AGE_MIN_S = 3 * 86400.0  # a switch that has been off this long may have been forgotten
STALE_AGE_MAX_S = 30 * 86400.0  # a switch that has been off this long is assumed to be off on purpose


class SwitchOff(NamedTuple):
    """The keys that one write changed from true to false, and why."""

    paths: frozenset[Path] = frozenset()
    message: str = ""


def stale_switches_in(state: State, now: float) -> dict[Stamp, list[Path]]:
    """Return the keys that have been false for STALE_AGE_MIN_S to STALE_AGE_MAX_S, by the write that last set them.

    Two kinds of key are excluded: keys with an override, which expires anyway, and keys that a rollout is turning on.
    """
    context = context_of(state)
    found: dict[Stamp, list[Path]] = {}
    overridden = {override.path for override in context.overrides}

    def is_in_period(stamp: Stamp) -> bool:
        return STALE_AGE_MIN_S <= now - stamp.wall_time < STALE_AGE_MAX_S

    written = {path for path, stamp in context.stamps.items() if is_in_period(stamp)}
    outermost = (path for path in written if not (path and is_within(path[:-1], written)))
    for root in outermost:
        for path, value in leaves(value_at(state.newest, root), root):
            if value is False and not is_within(path, overridden) and not is_browser_entry(path):
                stamp = context.stamps.nearest(register_of(state.value, path))
                if is_in_period(stamp):
                    found.setdefault(stamp, []).append(path)
    return found


def switch_offs(connection: sqlite3.Connection, wanted: Mapping[Stamp, Collection[Path]]) -> dict[Stamp, SwitchOff]:
    """Return the keys that each write changed from true to false, if the history has the states before and after."""
    generations = ", ".join(str(stamp.generation) for stamp in wanted)
    query = f"SELECT origin, generation, time, id, tag FROM history WHERE generation IN ({generations})"  # noqa: S608  # integers
    found = {(from_blob(origin), generation): row for origin, generation, *row in connection.execute(query)}
    message_of = _messages(connection)
    result = dict.fromkeys(wanted, SwitchOff())
    values = HistoryValues(connection)
    for stamp, paths in sorted(wanted.items(), key=lambda item: -item[0].generation):
        time, number, tag = found.get((stamp.host, stamp.generation), (inf, 0, ""))
        if time <= stamp.wall_time:  # release 0.2 stamped an expiry, with an earlier time
            before = _value_before(connection, values, number)
            off = frozenset(path for path in paths if find(before, path) is True)
            result[stamp] = SwitchOff(off, message_of(stamp.generation, tag) if off else "")
    return result


def _value_before(connection: sqlite3.Connection, values: HistoryValues, number: int) -> Value:
    """Return the value just before the history entry with this id; None if it is damaged or missing."""
    for (earlier,) in connection.execute("SELECT id FROM history WHERE id < ? ORDER BY id DESC LIMIT 1", (number,)):
        with skipping_damage(connection):
            return plain(values.at(earlier))
    return None


def _messages(connection: sqlite3.Connection) -> Callable[[int, str], str]:
    if not has_table(connection, "credits"):
        return lambda _, __: ""

    def message_of(generation: int, tag: str) -> str:
        query = "SELECT message FROM credits WHERE generation = ? AND tag = ?"
        return "".join(from_blob(message) for (message,) in connection.execute(query, (generation, tag)))

    return message_of
