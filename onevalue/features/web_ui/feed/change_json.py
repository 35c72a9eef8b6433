"""Serialize a change for the web UI: the keys that differ, and the progress of a rollout."""

from collections.abc import Iterable, Iterator, Mapping

from onevalue.document.diffs import Difference, differences, first_difference, json_excerpt, within_lists, writer_at
from onevalue.document.paths import Path, find, path_text
from onevalue.document.values import canonical
from onevalue.flags.shapes import BROWSER_FLAGS, DISABLED_FOR, ENABLED_FOR, segment_around
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.state import State
from onevalue.store.transition import Transition

DIFFERENCES_LISTED_MAX = 5  # the number of differences shown per state; the rest are only counted
DIFFERENCE_SIZE_MAX = 80  # maximum bytes of JSON shown for each changed key


def serialize_change(transition: Transition, others: Mapping[Path, Stamp] | None = None) -> dict[str, object]:
    """Serialize the keys that a write changed, and its rollout step. With no previous state, the whole value is new.

    If the state is a merge, `others` says which other write changed each key.
    """
    before = transition.old
    found = transition.newest_differences
    if before is None:
        return _serialize_differences(found)
    if step := transition.step:  # later stages and the promotion do not change the newest value, but should name keys
        return {
            **_serialize_differences(found or differences(before.value, transition.new.newest), others),
            "rollout": step,
        }
    fields = _serialize_differences(_by_name(found), others) if found else _serialize_timers(transition)
    return fields | _serialize_ttl(transition)


def _serialize_ttl(transition: Transition) -> dict[str, object]:
    """Return the duration of a temporary write as `ttl`, and {} for another write."""
    for change in transition.timers:
        if change.new is not None and change.new.generation == transition.new.generation:
            return {"ttl": change.new.for_s}
    return {}


def _by_name(keys: Iterable[Difference]) -> Iterator[Difference]:
    """Spell the change of an array of names like that of `{"ann": true}`, which has words. Its positions have none."""
    for key in keys:
        path, old, new = key
        if _holds_names(path) and _are_strings(old) and _are_strings(new) and set(old) != set(new):
            yield from differences(dict.fromkeys(old, True), dict.fromkeys(new, True), path)
        else:
            yield key


def _holds_names(path: Path) -> bool:
    if path[-1:] == (BROWSER_FLAGS,) or path[-2:-1] in {(ENABLED_FOR,), (DISABLED_FOR,)}:
        return True
    return segment_around(path) == path[:-1] and path[-1] == "users"


def _are_strings(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(item, str) for item in value)


def _serialize_timers(transition: Transition) -> dict[str, object]:
    timers = transition.timers
    fields = []
    for change in timers[:DIFFERENCES_LISTED_MAX]:
        path, old, new, *_ = change
        if old is not None and new is not None:
            note = "override extended" if new.until >= old.until else "override shortened"
        elif new is not None:
            note = "override"
        else:
            note = "one of its overrides ended" if change.stays_overridden else "override ended, value kept"
        value = find(transition.new.value, path)
        fields.append({**_serialize_difference(Difference(path, value, value)), "note": note})
    return {"differences": fields, "differences_count": len(timers)}


def serialize_stage(state: State, *, whole: bool) -> dict[str, object]:
    """Return the current rollout under the key "rollout", or {} if there is none. `whole` adds the new value."""
    if state.stage is None:
        return {}
    fields = {"on": list(state.stage.on), **_serialize_differences(state.pending), **state.stage.identity()}
    return {"rollout": {**fields, "text": canonical(state.newest).decode()} if whole else fields}


def _serialize_differences(keys: Iterable[Difference], others: Mapping[Path, Stamp] | None = None) -> dict[str, object]:
    found = [*within_lists(keys)]
    fields = [_serialize_difference(difference, others) for difference in found[:DIFFERENCES_LISTED_MAX]]
    return {"differences": fields, "differences_count": len(found)}


def _serialize_difference(difference: Difference, others: Mapping[Path, Stamp] | None = None) -> dict[str, object]:
    """Serialize a changed key: its path, and excerpts of the old and new value around the first differing byte."""
    encoded = {side: canonical(value) for side, value in difference.sides.items()}
    start = max(0, first_difference(encoded.get("old", b""), encoded.get("new", b"")) - DIFFERENCE_SIZE_MAX // 2)
    excerpts = {side: json_excerpt(text, start, DIFFERENCE_SIZE_MAX) for side, text in encoded.items()}
    stamp = writer_at(difference.path, others or {})
    fields: dict[str, object] = {"path": path_text(difference.path), **excerpts}
    if stamp:
        fields["by"] = stamp.author or stamp.host
    return fields
