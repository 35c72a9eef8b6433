"""Serialize the results of merges: who changed which key, and which changes were overwritten."""

import json
from collections.abc import Mapping

from onevalue.document.paths import Path, path_text
from onevalue.store.crdt.conflict_reports import conflict_reports
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.state import State


def serialize_changes(changes: Mapping[Path, Stamp]) -> list[dict[str, object]]:
    return [{"path": path_text(path), **serialize_stamp(stamp)} for path, stamp in sorted(changes.items())]


def serialize_conflicts(state: State, *, as_strings: bool = False) -> list[dict[str, object]]:
    """Return the changes that concurrent writes overwrote or hide, newest first.

    `value` is omitted if the change was a deletion or the value was not kept, and `stands` (the current value) is
    omitted if the key no longer exists. With `as_strings` both are JSON-encoded strings, because a browser would round
    large integers.
    """

    def decoded(text: bytes | None) -> object:
        if text is None:
            return None
        return text.decode() if as_strings else json.loads(text)

    return [
        {
            "path": path_text(each.lost.path),
            "names": list(each.lost.path),
            "removed": each.lost.text == b"",
            **({"value": decoded(each.lost.text)} if each.lost.text else {}),
            **serialize_stamp(each.lost.stamp),
            **({"stands": decoded(each.current)} if each.current else {}),
            "by": serialize_stamp(each.by),
            **({"for_s": each.lost.for_s} if each.lost.for_s else {}),
            **({"hidden_until": each.hidden_until} if each.hidden_until else {}),
            "id": each.id,
            "diff": each.diff,
            "command": each.command,
            "restore": [
                {"names": list(path), **({"value": decoded(text)} if text else {})}
                for path, text in each.repair.items()
            ],
        }
        for each in conflict_reports(state)
    ]


def serialize_stamp(stamp: Stamp) -> dict[str, object]:
    return {"author": stamp.author, "origin": stamp.host, "time": stamp.wall_time, "generation": stamp.generation}
