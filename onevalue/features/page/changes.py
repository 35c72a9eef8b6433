"""Serialize a change for the page: the keys that differ, and the progress of a rollout."""

from collections.abc import Mapping

from onevalue.document.diffs import first_difference, json_excerpt, writer_at
from onevalue.document.paths import ABSENT, Path, differences, find, path_text
from onevalue.document.values import Value, canonical
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.reports import step_between
from onevalue.store.state import State
from onevalue.store.timer_changes import timer_changes

DIFFERENCES_LISTED_MAX = 5  # the number of differences shown per state; the rest are only counted
DIFFERENCE_SIZE_MAX = 80  # maximum bytes of JSON shown for each changed key


def serialize_change(
    before: State | None, state: State, others: Mapping[Path, Stamp] | None = None
) -> dict[str, object]:
    """Serialize the keys that a write changed, and its rollout step. With no previous state, the whole value is new.

    If the state is a merge, `others` says which other write changed each key.
    """
    if before is None:
        return _serialize_differences([((), {"new": state.newest})])
    found, step = [*differences(before.newest, state.newest)], step_between(before, state)
    if step:  # later stages and the promotion do not change the newest value, but should name their keys too
        return {**_serialize_differences(found or [*differences(before.value, state.newest)], others), "rollout": step}
    return _serialize_differences(found, others) if found else _serialize_timers(before, state)


def _serialize_timers(before: State, state: State) -> dict[str, object]:
    timers, fields = timer_changes(before, state), []
    for path, old, new, _ in timers[:DIFFERENCES_LISTED_MAX]:
        if old is not None and new is not None:
            note = "override extended" if new.until >= old.until else "override shortened"
        else:
            note = "override ended, value kept" if new is None else "override"
        sides = {} if (value := find(state.value, path)) is ABSENT else {"old": value, "new": value}
        fields.append({**_serialize_difference(path, sides), "note": note})
    return {"differences": fields, "differences_count": len(timers)}


def serialize_stage(state: State, *, whole: bool) -> dict[str, object]:
    """Return the current rollout under the key "rollout", or {} if there is none. `whole` adds the new value."""
    if state.stage is None:
        return {}
    fields = {"on": list(state.stage.on), **_serialize_differences([*differences(state.value, state.newest)])}
    fields |= state.stage.identity()
    return {"rollout": {**fields, "text": canonical(state.newest).decode()} if whole else fields}


def _serialize_differences(
    found: list[tuple[Path, dict[str, Value]]], others: Mapping[Path, Stamp] | None = None
) -> dict[str, object]:
    def by(path: Path) -> dict[str, object]:
        stamp = writer_at(path, others or {})
        return {} if stamp is None else {"by": stamp.author or stamp.host}

    fields = [{**_serialize_difference(path, sides), **by(path)} for path, sides in found[:DIFFERENCES_LISTED_MAX]]
    return {"differences": fields, "differences_count": len(found)}


def _serialize_difference(path: Path, sides: Mapping[str, Value]) -> dict[str, object]:
    """Serialize a changed key: its path, and excerpts of the old and new value around the first differing byte."""
    encoded = {side: canonical(value) for side, value in sides.items()}
    start = max(0, first_difference(encoded.get("old", b""), encoded.get("new", b"")) - DIFFERENCE_SIZE_MAX // 2)
    excerpts = {side: json_excerpt(text, start, DIFFERENCE_SIZE_MAX) for side, text in encoded.items()}
    return {"path": path_text(path), **excerpts}
