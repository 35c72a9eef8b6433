"""Read the past writes of some flags.

The audit trail reaches far back, but each node logs only the writes that it accepted. The node that accepted a kill may
be down, so the history of the command's node fills the trail's gaps.
"""

import time
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from math import inf
from urllib.parse import urlencode

from onevalue.cli.audit.from_history import entries_from_history
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.responses import Document, document_of
from onevalue.common.caching import cached_property
from onevalue.common.errors import ClientError, RemoteProtocolError
from onevalue.document.paths import ABSENT, Path, path_of, path_text, with_keys
from onevalue.document.values import Value
from onevalue.features.audit.records import LIMIT_MAX, Event, Query
from onevalue.store.crdt.registers import is_within
from onevalue.store.state import generation_of
from onevalue.store.writing.kinds import EXPIRY_MESSAGE

LOOKUPS_MAX = 50  # The most keys to query one by one. Each query reaches all hosts.
LOOKUP_TIME_MAX_S = 10  # After this time, or LOOKUPS_MAX keys, `apply` uses the node's history for the remaining keys.

_NOT_WRITES = (Event.ACTION, Event.DISMISS, Event.LOST, Event.UNKNOWN)
_SAME_WRITE_S = 0.001  # the entries of a write have one time, apart from rounding


class UnreadableHistoryError(Exception):
    """The audit trail may lack some writes, and the request for the history has failed."""


@dataclass(frozen=True, slots=True)
class PastWrite:
    """The audit entries of one write to one flag."""

    entries: Sequence[Document]

    @property
    def author(self) -> str:
        return str(self.entries[0]["author"] or self.entries[0]["host"])

    @property
    def time(self) -> float:
        return float(self.entries[0]["time"])

    @property
    def message(self) -> str:
        return str(self.entries[0]["message"])

    @property
    def keys(self) -> list[Path]:
        return [path_of(entry["key"]) for entry in self.entries]

    @property
    def is_stage(self) -> bool:
        return all(entry["event"] == Event.STAGE for entry in self.entries)

    @property
    def is_rollback(self) -> bool:
        """Whether it only ended a rollout. A kill ends one too, but also names the flag's switch."""
        return all(entry["event"] == Event.ROLLBACK for entry in self.entries)

    @property
    def is_expiry(self) -> bool:
        return self.message.startswith(EXPIRY_MESSAGE)  # the history has no events

    @property
    def is_creation(self) -> bool:
        return all("old" not in entry or entry["key"] == "." for entry in self.entries)

    def before(self, document: Value) -> Value:
        """Give its keys their old values. If it ended a rollout, those are the values that the canaries had."""
        entries = sorted(self.entries, key=lambda entry: entry["event"] == Event.ROLLBACK)
        return with_keys(document, [(path_of(entry["key"]), entry.get("old", ABSENT)) for entry in entries])

    def after(self, document: Value) -> Value:
        return with_keys(document, [(path_of(entry["key"]), entry.get("new", ABSENT)) for entry in self.entries])


class PastWrites:
    """The writes of the flags below `at`, as far as the cluster can tell.

    A method raises UnreadableHistoryError if it needs the history, and cannot read it.
    """

    def __init__(self, nodes: Nodes, flags: Collection[Path], at: Path) -> None:
        self._nodes = nodes
        self._flags = flags
        self._lookups_left = LOOKUPS_MAX
        self._deadline = time.monotonic() + LOOKUP_TIME_MAX_S
        self._page_of_all = self._audit(path=path_text(at)) if len(flags) > 1 else None

    def of(self, flag: Path) -> Iterator[PastWrite]:
        """Yield a flag's writes, newest first."""
        entries = sorted(self._entries_of(flag), key=_write_order, reverse=True)
        for _, same_write in groupby(entries, _write_order):
            yield PastWrite([*same_write])

    def is_only_of(self, write: PastWrite, flag: Path) -> bool:
        """Return whether a write has left all keys outside a flag alone."""
        tag = write.entries[0]["tag"]
        time_s = write.time
        page = self._audit(since=f"{time_s - _SAME_WRITE_S:.6f}", until=f"{time_s + _SAME_WRITE_S:.6f}")
        entries = _with_tag(page["entries"], tag) if page else []
        whole = PastWrite(entries or _with_tag(self._history, tag))
        return all(is_within(key, [flag]) for key in whole.keys)

    def _entries_of(self, flag: Path) -> list[Document]:
        page = self._page_of_all
        if page is None or page["next"] is not None:
            page = self._audit(path=path_text(flag))
        if page is None:
            return self._history_by_flag.get(flag, [])
        query = Query(flag)
        logged = [entry for entry in page["entries"] if entry["event"] not in _NOT_WRITES and query.selects(entry)]
        excerpted = {entry["tag"] for entry in logged if "old_size" in entry or "new_size" in entry}
        entries = [entry for entry in logged if entry["tag"] not in excerpted]
        if not (excerpted or page["gaps"]):
            return entries
        tags = {entry["tag"] for entry in entries}
        for entry in self._history_by_flag.get(flag, ()):
            is_missing = entry["tag"] not in tags and _is_in_gap(entry, page["gaps"])
            if is_missing or entry["tag"] in excerpted:
                entries.append(entry)
        return entries

    def _audit(self, **filters: str) -> Document | None:
        """Return the newest entries; None if the query fails, or too many were needed."""
        if not self._lookups_left or time.monotonic() > self._deadline:
            return None
        self._lookups_left -= 1
        try:
            return document_of(self._nodes.read(f"/v1/audit?{urlencode({**filters, 'limit': LIMIT_MAX})}"))
        except (ClientError, RemoteProtocolError):
            return None

    @property
    def _history(self) -> list[Document]:
        if self._fetched_history is None:
            raise UnreadableHistoryError
        return self._fetched_history

    @cached_property
    def _fetched_history(self) -> list[Document] | None:
        """A failure is cached too. The file may also have a kill switch, which must not wait once for each flag."""
        try:
            return [*entries_from_history(self._nodes, None, Query())]
        except (ClientError, RemoteProtocolError):
            return None

    @cached_property
    def _history_by_flag(self) -> dict[Path, list[Document]]:
        by_flag: dict[Path, list[Document]] = {}
        for entry in self._history:
            key = path_of(entry["key"])
            for end in range(len(key) + 1):
                if key[:end] in self._flags:
                    by_flag.setdefault(key[:end], []).append(entry)
        return by_flag


def _write_order(entry: Document) -> tuple[int, float]:
    """Unlike the clocks of different nodes, generations follow causality."""
    return generation_of(entry["tag"]), entry["time"]


def _with_tag(entries: Sequence[Document], tag: str) -> list[Document]:
    return [entry for entry in entries if entry["tag"] == tag]


def _is_in_gap(entry: Document, gaps: Sequence[Document]) -> bool:
    return any(gap["host"] == entry["host"] and entry["time"] <= (gap["until"] or inf) + _SAME_WRITE_S for gap in gaps)
