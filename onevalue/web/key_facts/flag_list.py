"""List what `onevalue flag` shows about each flag, but cannot take from the document."""

from collections.abc import Callable
from functools import cache, partial
from math import inf
from typing import NamedTuple

from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime

from onevalue.common.scheduling.scheduler import TimeSlices
from onevalue.document.paths import ABSENT, Path
from onevalue.document.values import Value
from onevalue.flags.export.exported_document import export
from onevalue.flags.lint.near_misses import near_misses
from onevalue.flags.listing import listed_flags
from onevalue.flags.shapes import Kind, kind_of
from onevalue.store.crdt.registers import value_at
from onevalue.store.journal.journal import Journal
from onevalue.store.state import State
from onevalue.store.store import Store
from onevalue.web.key_facts.key_facts import KeyFacts, labels_of_group, labels_of_key
from onevalue.web.key_facts.last_writes import RETRY_AFTER_S, LastWrites
from onevalue.web.key_facts.schema_annotations import Annotations
from onevalue.writing.writer import Writer


class _Group(NamedTuple):
    schema: Annotations
    owner: str
    is_almost_flag: bool


class FlagList:
    def __init__(self, *, clock: IReactorTime, store: Store, writer: Writer, journal: Journal) -> None:
        self._clock = clock
        self._store = store
        self._writer = writer
        self._last_writes = LastWrites(clock, journal)
        self._lock = DeferredLock()
        self._read_state: State | None = None  # the state up to which the history was read
        self._retry_s = inf  # when to read it again, if that has failed

    async def rows(self, key: Path, more_fields: Callable[[State, Path], dict[str, object]]) -> list[dict[str, object]]:
        """Return a row for a key, and for each flag below it."""
        async with self._lock:
            state = await self._catch_up()
        facts = KeyFacts(state, export(state.value), self._last_writes)
        schema = self._writer.schema
        annotations = Annotations({} if schema is None else schema.documents)
        group_at = cache(partial(_group_at, state.value, annotations))
        slices = TimeSlices(self._clock)
        rows = []
        for path in _listed_paths(state, key):
            rows.append(_row(path, value_at(state.value, path), group_at(path[:-1]), facts) | more_fields(state, path))
            await slices.pause_if_due()
        return rows

    async def _catch_up(self) -> State:
        state = self._store.current
        if state is not self._read_state or self._clock.seconds() >= self._retry_s:
            is_complete = await self._last_writes.update(state)
            self._read_state = state
            self._retry_s = inf if is_complete else self._clock.seconds() + RETRY_AFTER_S
        return state


def _listed_paths(state: State, key: Path) -> list[Path]:
    """The command also lists the flags that a rollout has created at its node."""
    documents = [state.value] if state.stage is None else [state.value, state.newest]
    paths = {flag.path for document in documents for flag in listed_flags(export(document), key)}
    value = value_at(state.newest, key)
    if key and value is not ABSENT and kind_of(value, key) is not Kind.GROUP:  # such as a setting
        paths.add(key)
    return sorted(paths)


def _group_at(document: Value, schema: Annotations, path: Path) -> _Group:
    owner = labels_of_group(schema, "").get("owner", "")
    for name in path:
        schema = schema.of(name)
        owner = labels_of_group(schema, owner).get("owner", "")
    content = value_at(document, path)
    return _Group(schema, owner, is_almost_flag=isinstance(content, dict) and any(near_misses(content, path)))


def _row(path: Path, value: Value, group: _Group, facts: KeyFacts) -> dict[str, object]:
    row: dict[str, object] = {"names": path}
    if owner := labels_of_key(path, value, group.schema.of(path[-1]), group.owner).get("owner"):
        row["owner"] = owner
    last = facts.last_write(path, value)
    if last is not None:
        row["by"] = last._asdict()
    removable_at = facts.removable_at(path, value, last)
    if removable_at is not None and not group.is_almost_flag:
        row["removable_at"] = removable_at
    return row
