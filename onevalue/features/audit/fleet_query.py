"""Query the audit logs of all hosts, and merge their responses into one page."""

import sqlite3
from collections.abc import Iterable, Sequence
from functools import partial
from typing import NamedTuple

from twisted.internet.defer import Deferred, DeferredList, DeferredSemaphore, TimeoutError  # noqa: A004  # Twisted's own

from onevalue.common.errors import JournalError
from onevalue.common.membership.members import HAS_LEFT, HTTP_TAG, Member, Status
from onevalue.common.monitoring.log_text import reason
from onevalue.common.security.tokens import Right
from onevalue.features.audit.changes import change_of
from onevalue.features.audit.coverage import Gap, KnownWrite, Reason, gaps_of, known_writes, last_write, unlogged
from onevalue.features.audit.local_log import LocalLog, Search
from onevalue.features.audit.messages import PATH, decode_page, decode_query, encode_page, encode_query
from onevalue.features.audit.records import POSITIONS_PER_S, Entry, Event, Page, Query
from onevalue.node.assembly import Parts
from onevalue.node.runtime import Runtime
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.journal.records import Action
from onevalue.store.journal.sqlite.rows import from_blob

CALLS_MAX = 64
"""The most hosts that one audit calls at a time. The others wait."""

CALL_TIME_MAX_S = 2.0  # A slower node is reported in `gaps`.

AUDIT_TIME_MAX_S = 6.0  # after this time an audit calls no further hosts, so that it ends before its client gives up


class Audit(NamedTuple):
    """A page of the cluster's audit trail.

    Attributes:
        logs: an id of the log of each such host that responded. Positions are comparable only within one log.
        last_write: if there are gaps, the newest stamp of the queried subtree. A strict cluster has no stamps.
    """

    entries: list[Entry]
    more: bool
    gaps: list[Gap]
    newest: dict[str, int]
    logs: dict[str, str]
    last_write: Stamp | None


class FleetQuery:
    """Answers queries from the logs of all hosts, and the calls of other nodes from this node's log."""

    def __init__(self, log: LocalLog, runtime: Runtime, parts: Parts) -> None:
        self._log = log
        self._runtime = runtime
        self._parts = parts

    async def receive(self, body: bytes) -> bytes:
        """Answer another node's query. Raise JournalError if the log is unreadable."""
        query = decode_query(body)
        name = self._parts.store.host
        tokens = self._runtime.access.tokens
        if tokens is not None and not self._runtime.envelope.requires_encryption:
            # Anyone can make an unsigned call, so it gets only what an anonymous client gets.
            if not tokens.permits(None, Right.READ):
                return encode_page(name, None)
            query = query._replace(actions=False)
        return encode_page(name, await self._read(query))

    async def _read(self, query: Query) -> Page:
        result: Page | Search = Search(query)
        while isinstance(result, Search):
            result = await self._parts.journal.read(partial(self._log.read, result.query, result.found))
        return result

    async def audit(self, query: Query) -> Audit:
        """Return the first page of entries that match a query. A host that does not respond becomes a gap."""
        parts = self._parts
        reactor = self._runtime.reactor
        name = parts.store.host
        state = parts.store.current
        history = []
        merged = _Merge(query)
        silent = self._missing_hosts()
        try:
            history = await parts.journal.read(_history)
            merged.add(name, await self._read(query))
        except JournalError as error:
            silent.append(Gap(name, Reason.UNREACHABLE, error=str(error)))
        known = known_writes(state.context, history, self._runtime.wall_clock())
        actions = _known_actions(query, self._runtime.access.history)
        body = encode_query(query, self._runtime.new_id())
        deadline = reactor.seconds() + AUDIT_TIME_MAX_S

        async def call(member: Member) -> None:
            page = await self._call(member, body, min(CALL_TIME_MAX_S, deadline - reactor.seconds()))
            if isinstance(page, Gap):
                silent.append(page)
            else:
                merged.add(member.name, page)

        slots = DeferredSemaphore(CALLS_MAX)
        calls = [
            slots.run(lambda member: Deferred.fromCoroutine(call(member)), callee) for callee in self._callees(query)
        ]
        await DeferredList(calls, fireOnOneErrback=True, consumeErrors=True)
        if query.after is None:  # an export cannot place them in their host's log, so it gets only the gap
            lost = (_entry_of(write.host, actions[write]) for write in unlogged(actions, merged.pages))
            merged.add_entries([entry for entry in lost if query.before is None or entry.order < query.before])
        gaps = gaps_of(query, merged.pages, silent, [*known, *actions])
        logs = {host: page.runs[0].writer for host, page in merged.pages.items() if page.runs}
        stamp = last_write(state.view, query.path) if gaps and state.context is not None else None
        return Audit(merged.entries, merged.more, gaps, merged.newest, logs, stamp)

    def _callees(self, query: Query) -> Sequence[Member]:
        """Return the other nodes to call. All may have entries, as actions and strict writes leave no other trace."""
        present = [
            member for member in self._parts.membership.members() if member.is_present and HTTP_TAG in member.tags
        ]
        wanted = [member for member in present if query.after is not None and member.name == query.after[0]]
        return [member for member in wanted or present if member.name != self._parts.store.host]

    def _missing_hosts(self) -> list[Gap]:
        """Return a gap for each host that is expected, but not present."""
        membership = self._parts.membership
        reasons = {name: Reason.LEFT if why == HAS_LEFT else Reason.DOWN for name, why in membership.absent().items()}
        reasons |= {member.name: Reason.DOWN for member in membership.lost()}
        for member in membership.members():
            if member.is_present:
                reasons.pop(member.name, None)
            elif HTTP_TAG in member.tags:
                reasons[member.name] = Reason.LEFT if member.status is Status.LEFT else Reason.DOWN
        return [Gap(name, why) for name, why in reasons.items()]

    async def _call(self, member: Member, body: bytes, time_max_s: float) -> Page | Gap:
        name = member.name
        contact = self._parts.replicator.contact_of(member.name)
        if contact is None:
            return Gap(name, Reason.UNREACHABLE, error="it cannot be called")
        if time_max_s <= 0:
            return Gap(name, Reason.UNREACHABLE, error="timed out")
        try:
            # Not on a persistent connection: an audit must not leave one open to each host of a large fleet.
            calling = self._runtime.call_member(contact, body, once=True, path=PATH)
            page = decode_page(name, await calling.addTimeout(time_max_s, self._runtime.reactor))
            return page or Gap(name, Reason.NO_KEY)
        except TimeoutError:
            return Gap(name, Reason.UNREACHABLE, error="timed out")
        except Exception as error:  # noqa: BLE001  # whatever one host does, the others' entries are still wanted
            return Gap(name, Reason.UNREACHABLE, error=reason(error))


class _Merge:
    """Merges pages as they arrive, and keeps only the entries that fit in the result. `pages` omits the entries."""

    def __init__(self, query: Query) -> None:
        self.entries: list[Entry] = []
        self.more = False
        self.pages: dict[str, Page] = {}
        self.newest: dict[str, int] = {}
        self._query = query

    def add(self, host: str, page: Page) -> None:
        self.add_entries(page.entries, more=page.more)
        self.pages[host] = page._replace(entries=[])
        self.newest |= {name: max(last, self.newest.get(name, 0)) for name, last in page.newest.items()}

    def add_entries(self, added: Sequence[Entry], *, more: bool = False) -> None:
        """Add entries. One that a copied data directory has duplicated is kept once."""
        # Beyond the end of an incomplete page, that host's entries are unknown, so the result must end there.
        ends = [entries[-1] for entries, is_cut in ((self.entries, self.more), (added, more)) if is_cut]
        entries = self._sorted({entry.id: entry for entry in (*added, *self.entries)}.values())
        ids = [entry.id for entry in entries]
        count = min([self._query.limit, *(ids.index(entry.id) + 1 for entry in ends)])
        self.entries = entries[:count]
        self.more = bool(ends) or count < len(entries)

    def _sorted(self, entries: Iterable[Entry]) -> list[Entry]:
        if self._query.after is not None:
            return sorted(entries, key=lambda entry: entry.position)
        return sorted(entries, key=lambda entry: entry.order, reverse=True)


def _known_actions(query: Query, history: Iterable[tuple[str, Action]]) -> dict[KnownWrite, Action]:
    """Return the replicated token changes that a query selects. They stand in for entries that a host has lost."""
    if not query.actions or query.path or query.event not in {"", Event.ACTION}:
        return {}
    return {
        KnownWrite(host, "", -1, action.time): action
        for host, action in history
        if query.since <= action.time < query.until
        and (not query.author or f"{action.author}@".startswith(f"{query.author}@"))
    }


def _entry_of(host: str, action: Action) -> Entry:
    change = change_of(action)
    position = int(action.time * POSITIONS_PER_S)
    return Entry(round(action.time, 6), host, position, *change[:4], action.author, action.message, "", change.details)


def _history(connection: sqlite3.Connection) -> list[KnownWrite]:
    """Return the writes in this node's history whose origin is known."""
    rows = connection.execute("SELECT origin, generation, time FROM history WHERE length(origin) AND generation")
    return [KnownWrite(from_blob(origin), "", generation, time or None) for origin, generation, time in rows]
