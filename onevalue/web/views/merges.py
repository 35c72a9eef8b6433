"""Tell clients what a merge has done: who changed which part, and which changes were lost."""

import json
from collections.abc import Mapping

from onevalue.document.paths import Path, path_text
from onevalue.store.crdt.attribution import overruled
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.state import State


def serialize_changes(changes: Mapping[Path, Stamp]) -> list[dict[str, object]]:
    """Return who has changed which part, as `/v1/history` shows it."""
    return [{"path": path_text(path), **serialize_stamp(stamp)} for path, stamp in sorted(changes.items())]


def serialize_conflicts(state: State, *, as_texts: bool = False) -> list[dict[str, object]]:
    """Return the changes that were lost against others of the same moment, the newest first.

    `value` is missing if the part was removed or the value is too long, and `stands` if the part is gone. With
    `as_texts` both are JSON texts: a browser would round large integers.
    """

    def told(text: bytes | None) -> object:
        return None if text is None else text.decode() if as_texts else json.loads(text)

    return [
        {
            "path": path_text(each.lost.path),
            "names": list(each.lost.path),
            "removed": each.lost.text == b"",
            **({"value": told(each.lost.text)} if each.lost.text else {}),
            **serialize_stamp(each.lost.stamp),
            **({"stands": told(each.stands)} if each.stands else {}),
            "by": serialize_stamp(each.by),
            **({"for_s": each.lost.for_s} if each.lost.for_s else {}),
            "restore": [
                {"names": list(path), **({"value": told(text)} if text else {})} for path, text in each.repair.items()
            ],
        }
        for each in overruled(state)
    ]


def serialize_stamp(stamp: Stamp) -> dict[str, object]:
    """Return who made a change, and when."""
    return {"author": stamp.author, "origin": stamp.host, "time": stamp.time, "generation": stamp.generation}
