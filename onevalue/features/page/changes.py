"""What the live page shows of a change: the parts that differ, and how far a rollout is."""

from collections.abc import Mapping

from onevalue.document.paths import Path, differences, path_text
from onevalue.document.values import Value, canonical
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.reports import step_between
from onevalue.store.state import State

DIFFERENCES_LISTED_MAX = 5
"""Differences that the page shows of each state; it counts the others."""

DIFFERENCE_SIZE_MAX = 80
"""Bytes of JSON that the page shows of each part that differs."""


def serialize_change(
    before: State | None, state: State, others: Mapping[Path, Stamp] | None = None
) -> dict[str, object]:
    """Return what a write changed, and what it did to a rollout. Without the state before, that is the whole value.

    `others` says who has changed some parts, if that was not the author of the state.
    """
    if before is None:
        return _serialize_differences([((), {"new": state.newest})])
    told = _serialize_differences([*differences(before.newest, state.newest)], others)
    step = step_between(before, state)
    return {**told, "rollout": step} if step else told


def serialize_stage(state: State, *, whole: bool) -> dict[str, object]:
    """Return the rollout that is under way, by the name "rollout"; nothing without one. `whole` adds the new value."""
    if state.stage is None:
        return {}
    told = {"on": list(state.stage.on), **_serialize_differences([*differences(state.value, state.newest)])}
    told |= state.stage.identity()
    return {"rollout": {**told, "text": canonical(state.newest).decode()} if whole else told}


def _serialize_differences(
    found: list[tuple[Path, dict[str, Value]]], others: Mapping[Path, Stamp] | None = None
) -> dict[str, object]:
    def by(path: Path) -> dict[str, object]:
        stamps = [stamp for part, stamp in (others or {}).items() if path[: len(part)] == part]
        return {"by": stamps[-1].author or stamps[-1].host} if stamps else {}

    told = [{**_told(path, sides), **by(path)} for path, sides in found[:DIFFERENCES_LISTED_MAX]]
    return {"differences": told, "differences_count": len(found)}


def _told(path: Path, sides: Mapping[str, Value]) -> dict[str, object]:
    """Return the path, and of long texts a piece around the first byte that differs."""
    texts = {side: canonical(value) for side, value in sides.items()}
    both = enumerate(zip(*texts.values(), strict=False)) if len(texts) > 1 else ()
    start = max(0, next((at for at, (one, other) in both if one != other), 0) - DIFFERENCE_SIZE_MAX // 2)
    return {"path": path_text(path), **{side: _piece(text, start) for side, text in texts.items()}}


def _piece(text: bytes, start: int) -> str:
    if len(text) <= DIFFERENCE_SIZE_MAX:
        return text.decode()
    end = start + DIFFERENCE_SIZE_MAX
    return ("…" if start else "") + text[start:end].decode(errors="ignore") + ("…" if end < len(text) else "")
