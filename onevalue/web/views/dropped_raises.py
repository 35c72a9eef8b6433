"""Serialize the scheduled raises that nodes have dropped."""

from onevalue.document.paths import Path, path_text
from onevalue.store.state import State
from onevalue.writing.dropped_raises import dropped_within


def serialize_dropped_raises(state: State, path: Path = ()) -> list[dict[str, object]]:
    return [
        {"path": path_text(step.flag), "names": [*step.flag], "time": step.time, "at": step.at}
        for step in dropped_within(state, path)
    ]
