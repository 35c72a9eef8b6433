"""Send a tab only the rows that have changed, and a long list in batches.

The log orders the rows by their last change. A tab presents a cursor, and gets the rows after it. A first load is the
same request without a cursor, so no tab has state on the node.
"""

from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from onevalue.common.scheduling.scheduler import TimeSlices
from onevalue.document.paths import Path, path_text
from onevalue.features.web_ui.rows.flag_rows import Row
from onevalue.features.web_ui.rows.key_rows import Rows, Source

BATCH_LENGTH_MAX = 500  # Rows in one response. The web UI requests the rest.
FIRST_BATCH_LENGTH_MAX = 100  # enough to fill a screen
REMOVED_MAX = 10_000  # removed rows that are remembered. A tab that has missed more loads all rows again


class _Entry(NamedTuple):
    revision: int
    source: Source | None  # None for a removed row


class Batch(NamedTuple):
    cursor: str
    is_first: bool  # whether the web UI must forget the rows that it has
    has_more: bool
    groups: list[Row]
    removed: list[str]


class RowUpdates:
    """The rows of the newest state.

    Args:
        run: distinguishes this log's cursors from those of other nodes and earlier runs.
    """

    def __init__(self, run: str, rows: Rows) -> None:
        self._run = run
        self._rows = rows
        self._revision = 0
        self._oldest_cursor = 0
        self._entries: dict[Path, _Entry] = {}
        self._removed: set[Path] = set()

    async def load(self, slices: TimeSlices) -> None:
        """List the first rows. Call this once, before any other method."""
        for source in self._rows.sources():
            self._append(source.path, source)
            await slices.pause_if_due()

    def is_worth_updating(self, rows: Rows) -> bool:
        """Return False if so many keys have changed that a new log is cheaper, although each tab then loads it."""
        return rows.count_changed_flags(self._rows) <= max(BATCH_LENGTH_MAX, len(self._entries) // 4)

    def update(self, rows: Rows) -> None:
        scope = rows.changes_since(self._rows)
        sources = {source.path: source for source in rows.sources(scope)}
        for path, source in sources.items():
            old = self._entries.get(path)
            if old is None or old.source is None or old.source.fingerprint != source.fingerprint:
                self._append(path, source)
                self._removed.discard(path)
        for path, *_ in self._rows.sources(scope):
            if path not in sources:
                self._append(path, None)
                self._removed.add(path)
        self._rows = rows
        if len(self._removed) > REMOVED_MAX:
            self._begin_again()

    def _begin_again(self) -> None:
        self._oldest_cursor = self._revision
        self._entries = {}
        self._removed = set()
        for source in self._rows.sources():
            self._append(source.path, source)

    def _append(self, path: Path, source: Source | None) -> None:
        self._revision += 1
        self._entries.pop(path, None)
        self._entries[path] = _Entry(self._revision, source)

    async def batch(self, slices: TimeSlices, cursor: str, first: Path = ()) -> Batch:
        """Return the changes after a cursor. With an unknown one, begin again, and include the rows around `first`."""
        since = self._revision_of(cursor)
        newer = ((path, entry) for path, entry in self._entries.items() if entry.revision > (since or 0))
        length_max = FIRST_BATCH_LENGTH_MAX if since is None else BATCH_LENGTH_MAX
        entries = dict(islice(newer, length_max))
        revision = self._revision
        if next(newer, None) is not None:
            revision = max(entry.revision for entry in entries.values())
        if since is None:
            entries.update(self._urgent_entries(first))
        sources = [entry.source for entry in entries.values() if entry.source is not None]
        has_more = revision < self._revision
        return Batch(
            cursor=f"{self._run}:{revision}",
            is_first=since is None,
            has_more=has_more,
            groups=await _groups(self._rows, sources, slices),
            removed=[path_text(path) for path, entry in entries.items() if entry.source is None],
        )

    def _urgent_entries(self, first: Path) -> Iterator[tuple[Path, _Entry]]:
        """The web UI shows overrides above the list, in words that their rows supply."""
        linked = (path for path in self._entries if _are_related(path, first)) if first else ()
        overridden = filter(self._rows.is_overridden, self._entries)
        for paths in (linked, overridden):
            yield from ((path, self._entries[path]) for path in islice(paths, FIRST_BATCH_LENGTH_MAX))

    def _revision_of(self, cursor: str) -> int | None:
        run, _, digits = cursor.rpartition(":")
        if run != self._run or not (digits.isascii() and digits.isdigit() and len(digits) < len(str(2**63))):
            return None
        revision = int(digits)
        return revision if self._oldest_cursor < revision <= self._revision else None


def _are_related(one: Path, other: Path) -> bool:
    return one[: len(other)] == other[: len(one)]


async def _groups(rows: Rows, sources: list[Source], slices: TimeSlices) -> list[Row]:
    """Make the rows of one state. If the log is updated during a pause, a later batch has the changed rows again."""
    groups: dict[Path, list[Row]] = {}
    abouts: dict[Path, dict[str, str]] = {}
    for source in sources:
        groups.setdefault(source.path[:-1], []).append(rows.row(source))
        abouts[source.path[:-1]] = source.group.about
        await slices.pause_if_due()
    return [{"path": path_text(path), **abouts[path], "rows": members} for path, members in groups.items()]
