"""Know with which selectors the cluster serves flagd's document, so that any node can refuse a write that overfills it.

A node records the hour whenever it serves a selector. That of a flags file is "". Sync messages carry the latest hour
of each selector, so anti-entropy spreads them, and each node keeps them in its journal.

The hour of "" travels in place of a feature's digest, and not with the other selectors.
"""

import re
from collections.abc import Callable, Mapping
from typing import Final

from onevalue.document.values import canonical
from onevalue.flags.export.selectors import selects_all
from onevalue.replication import Replicator
from onevalue.replication.sync_messages import SELECTORS_SIZE_MAX, SyncMessage
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.records import Row

REMEMBERED_HOURS: Final = 24
"""Writes must fit a selector's document for this long after any node has served it."""

SELECTORS_MAX: Final = 256
"""Beyond this number or SELECTORS_SIZE_MAX, the least recent are forgotten. `status` still reports their flags."""

_WHOLE: Final = "unselected"  # the name of the digest and of the journal's feature for the selector ""
_OTHERS: Final = "flagd_selectors"
_HOUR_S: Final = 3600


class FlagdSelectors:
    """The last hour in which any node served each selector, counted from 1970."""

    def __init__(self, wall_clock: Callable[[], float], journal: Journal, replicator: Replicator) -> None:
        self._wall_clock = wall_clock
        self._journal = journal
        self._replicator = replicator
        self._hours: dict[str, int] = {}
        for row in journal.contents.rows:
            if row.feature in {_WHOLE, _OTHERS}:
                self._hours["" if row.feature == _WHOLE else row.key] = _parse(row.text)
        self._keep(self._hours)
        replicator.sync_messages.connect(self._receive)

    def recent(self) -> list[str]:
        """Return the selectors that may be in use."""
        since = self._current_hour() - REMEMBERED_HOURS
        return sorted(selector for selector, hour in self._hours.items() if hour >= since)

    def record(self, selector: str) -> None:
        """Note that this node is serving a selector."""
        self._advance({"" if selects_all(selector) else selector: self._current_hour()})

    def _receive(self, message: SyncMessage) -> None:
        self._advance({**message.selectors, "": _parse(message.digests.get(_WHOLE, ""))})

    def _advance(self, hours: Mapping[str, int]) -> None:
        if newer := {selector: hour for selector, hour in hours.items() if hour > self._hours.get(selector, 0)}:
            self._keep({**self._hours, **self._plausible(newer)})

    def _keep(self, hours: Mapping[str, int]) -> None:
        before = self._hours
        self._hours = self._bounded(self._plausible(hours))
        changed = {selector for selector, _ in before.items() ^ self._hours.items()}
        if changed:
            self._journal.save_rows([*map(self._row, sorted(changed))])
        self._replicator.selectors = {selector: hour for selector, hour in self._hours.items() if selector}
        if "" in self._hours:
            self._replicator.digests[_WHOLE] = str(self._hours[""])

    def _plausible(self, hours: Mapping[str, int]) -> dict[str, int]:
        """Omit an hour that is far ahead: a wrong clock would keep its selector for years."""
        latest = self._current_hour() + REMEMBERED_HOURS
        return {selector: hour for selector, hour in hours.items() if 0 < hour <= latest}

    def _bounded(self, hours: dict[str, int]) -> dict[str, int]:
        kept = {"": hours.pop("")} if "" in hours else {}  # even if it is old, so that all digests agree
        since = self._current_hour() - REMEMBERED_HOURS
        size = 0
        for selector in sorted(hours, key=lambda selector: (-hours[selector], len(selector), selector))[:SELECTORS_MAX]:
            added_size = len(canonical({selector: hours[selector]}))
            if hours[selector] >= since and size + added_size <= SELECTORS_SIZE_MAX:
                kept[selector] = hours[selector]
                size += added_size
        return kept

    def _row(self, selector: str) -> Row:
        text = str(self._hours.get(selector, ""))
        return Row(_OTHERS, selector, text) if selector else Row(_WHOLE, "hour", text)

    def _current_hour(self) -> int:
        return int(self._wall_clock() // _HOUR_S)


def _parse(text: str) -> int:
    """Return 0 for a malformed hour."""
    return int(text) if re.fullmatch(r"[0-9]{1,9}", text) else 0
