"""The `flags` events of POST /v1/flags. client/node/src/protocol.ts describes their fields.

All streams with one selector share the work of comparing and encoding.
"""

import json
import zlib
from base64 import b64encode
from functools import cached_property
from typing import Final, NamedTuple
from urllib.parse import unquote
from weakref import WeakKeyDictionary

from onevalue.client.streams.held_state import Held, foreign_state, supersedes
from onevalue.client.streams.replica import place_of
from onevalue.common.protocol.fitness import STANDBY_HEADER
from onevalue.document.values import object_text
from onevalue.features.nodejs_stream.cursors import (
    NewWrites,
    held_of,
    new_writes,
    overridden_switches,
    state_field,
    writes_field,
)
from onevalue.features.nodejs_stream.entries import Changes, Entries, rules_text
from onevalue.flags.export.exported_flag import ascii_json
from onevalue.store.crdt.cursor import Cursor, unseen_writes
from onevalue.store.crdt.stamp_table import StampTable
from onevalue.store.crdt.stamps import Timer
from onevalue.store.rollout_stage import Place
from onevalue.store.state import context_of
from onevalue.web.requests import header
from onevalue.web.responses import ProblemError
from onevalue.web.server.request import LimitedRequest
from onevalue.web.watch.cursor_events import CURSOR_SIZE_MAX, CursorEvents, Cursors
from onevalue.web.watch.event_stream import named_event
from onevalue.web.watch.state_events import Snapshot, StateTopic

_IGNORED: Final = b'{"written":[],"resumed":[],"stage":"keep","cursor":null,"reaches_all":false}'
"""The field `behind` for a program that takes nothing from the node's state."""

_NO_STAGE: Final = Changes({"stage": b"{}"}, {})

DEFLATED_SIZE_MIN = 64 * 1024
"""From this size on, an event's `flags` or `shared` is compressed. Their JSON is very repetitive."""


class _Variant(NamedTuple):
    """What an event depends on besides its two versions.

    Attributes:
        behind: the JSON of that field.
        writes: likewise.
        may_deflate: whether the program can read `deflated_flags` and `deflated_shared`.
    """

    behind: bytes
    writes: bytes
    is_in_stage: bool
    may_deflate: bool


class Version:
    """A selector's flags in one state. A stream keeps the last one that it sent, so this does not keep the state."""

    def __init__(self, snapshot: Snapshot, selector: str, cluster_name: str) -> None:
        state = snapshot.state
        self.entries = Entries(state.value, selector)
        self.cursor = snapshot.cursor
        self.stamps = context_of(state).stamps
        self._selector = selector
        self._staged_value = state.newest
        self._state_field = state_field(state, cluster_name)
        self._facts = {
            "tag": _json(state.tag),
            "time": _json(state.time),
            "is_written": _json(state.count > 0),
            "metadata": _json(self.entries.metadata),
            "oversized": b"[]",  # 0.15's provider requires this field
            "overridden": _json(overridden_switches(state, self.cursor)),
        }
        self._events: WeakKeyDictionary[Version, dict[_Variant, bytes]] = WeakKeyDictionary()

    @cached_property
    def _stage(self) -> Changes:
        return Entries(self._staged_value, self._selector).stage_above(self.entries)

    def event_since(self, sent: Version, variant: _Variant) -> bytes:
        events = self._events.setdefault(sent, {})
        if variant not in events:
            events[variant] = self.encode(sent, variant)
        return events[variant]

    def encode(self, sent: Version | None, variant: _Variant) -> bytes:
        stage = self._stage if variant.is_in_stage else _NO_STAGE
        changes = self.entries.changes_since(None if sent is None else sent.entries)
        fields = changes.fields | stage.fields
        rules = changes.rules | stage.rules
        if sent is None:
            cursor = self.cursor.fields
        else:
            rules = sent.entries.lacking(rules)
            cursor = sent.cursor.changes_to(self.cursor)
        fields["cursor"] = _json({**cursor, "state": self._state_field})
        fields["shared"] = rules_text(rules)
        fields["behind"] = variant.behind
        fields["writes"] = variant.writes
        for name in ("flags", "shared"):
            if variant.may_deflate and len(fields[name]) >= DEFLATED_SIZE_MIN:
                fields[f"deflated_{name}"] = b'"%b"' % b64encode(zlib.compress(fields.pop(name), zlib.Z_BEST_SPEED))
        return named_event("flags", object_text(fields | self._facts))


class Feed:
    """The newest `Version` of one selector."""

    def __init__(self, selector: str, cluster_name: str) -> None:
        self.cluster_name = cluster_name
        self._selector = selector
        self._newest: Version | None = None

    def at(self, snapshot: Snapshot) -> Version:
        if self._newest is None or self._newest.cursor is not snapshot.cursor:  # each snapshot has a cursor of its own
            self._newest = Version(snapshot, self._selector, self.cluster_name)
        return self._newest


class FlagEvents(CursorEvents):
    """The topic of one stream. Reading `event` counts as sending it.

    Args:
        is_rebuilt: whether the voters of a strict cluster have nothing as new as the program's state.

    Raises:
        ProblemError: 503 if this node would have to hold too many large cursors.
    """

    def __init__(
        self, cursors: Cursors, states: StateTopic, feed: Feed, request: LimitedRequest, *, is_rebuilt: bool
    ) -> None:
        text = request.content.read()
        cache = request.getHeader(b"OneValue-Cache")
        is_outdated = cache == b"outdated"
        # 0.15's provider would keep all values of an outdated file, and not only its kills.
        may_merge = not is_outdated or request.getHeader(b"OneValue-Keeps-Kills") == b"1"
        super().__init__(cursors, states, cursors.admit(text, states) if may_merge else None)
        self.place = _place_of_standby(request)
        self._feed = feed
        self._held = _held_in(text, is_cached=cache is not None, is_outdated=is_outdated or is_rebuilt)
        self._held_tag = request.getHeader(b"OneValue-Held")
        self._may_deflate = request.getHeader(b"OneValue-Deflate") == b"1"
        self._last: Version | None = None

    @property
    def event(self) -> bytes:
        snapshot = self._states.snapshot
        stage = snapshot.state.stage
        is_in_stage = stage is not None and stage.includes(self.place)
        sent = self._last
        self._last = self._feed.at(snapshot)
        writes = self._writes(snapshot, self._last, sent)  # first, because `_behind` advances the program's cursor
        behind = self._behind(snapshot, is_in_stage=is_in_stage)
        variant = _Variant(behind, writes, is_in_stage=is_in_stage, may_deflate=self._may_deflate)
        if sent is None:  # this event is large, and the snapshot limits how many it remembers
            return snapshot.derived(_first_event, self._last, variant)
        return self._last.event_since(sent, variant)

    def _writes(self, snapshot: Snapshot, version: Version, sent: Version | None) -> bytes:
        """Return the field `writes`. With that, a program can merge two streams itself."""
        if sent is not None and sent.cursor.is_comparable(snapshot.cursor):
            return snapshot.derived(_writes_since_version, version, sent)
        if (cursor := self._comparable_cursor(snapshot)) is not None:
            return snapshot.derived(_writes_since, version, cursor)
        return b"null"

    def _behind(self, snapshot: Snapshot, *, is_in_stage: bool) -> bytes:
        """Return the field `behind`, and advance the program's cursor. Once it is null, it stays so."""
        if self._held is None or self._replaces(snapshot, self._held):
            self._held = None
            self._program = None
            return b"null"
        cursor = self._comparable_cursor(snapshot)
        if cursor is None:
            return _IGNORED
        writes = snapshot.derived(_new_writes, cursor, self._expired(snapshot))
        self._program = self._cursors.lease(writes.cursor)
        self._reached_all = self._cursors.reaches_all()
        fields = {
            "written": writes.written,
            "resumed": writes.resumed,
            "stage": _stage_choice(writes, snapshot.cursor, is_in_stage=is_in_stage),
            "cursor": snapshot.cursor.changes_to(writes.cursor),
            "reaches_all": self._reached_all,
        }
        return _json(fields)

    def _replaces(self, snapshot: Snapshot, held: Held) -> bool:
        """Return whether the program takes all flags of this state."""
        member = held_of(state_field(snapshot.state, self._feed.cluster_name))
        assert member is not None
        is_unrelated = self._program is not None and self._program.cursor.is_unrelated(snapshot.cursor)
        if foreign_state(held, member, is_unrelated=is_unrelated):
            return True
        if (cursor := self._comparable_cursor(snapshot)) is not None:
            return cursor.is_covered_by(snapshot.cursor)
        if self._held_tag == snapshot.state.tag.encode() or not held.reading.state.count:
            return True
        return supersedes(member.reading, held.reading, is_rebuilt=held.is_outdated)


def _stage_choice(writes: NewWrites, member: Cursor, *, is_in_stage: bool) -> str:
    """Say what a program that is ahead does about rollouts: take the node's stage, keep its own, or read none."""
    ours = writes.cursor.rollout
    if writes.takes_rollout or (is_in_stage and ours is not None and ours == member.rollout):
        return "take"
    return "drop" if ours is None else "keep"


def _place_of_standby(request: LimitedRequest) -> Place:
    """A standby repeats the `place` event of the program's own node. Other streams get their place later."""
    text = header(request, STANDBY_HEADER)
    if not text:
        return Place("")
    try:
        return place_of(json.loads(unquote(text)))
    except ValueError, RecursionError:
        raise ProblemError(400, f"{STANDBY_HEADER} must be the data of a `place` event, percent-encoded") from None


def _held_in(text: bytes, *, is_cached: bool, is_outdated: bool) -> Held | None:
    if len(text) > CURSOR_SIZE_MAX:
        return None
    try:
        return held_of(json.loads(text)["state"], is_cached=is_cached, is_outdated=is_outdated)
    except ValueError, LookupError, TypeError, OverflowError, RecursionError:
        return None


def _first_event(_snapshot: Snapshot, version: Version, variant: _Variant) -> bytes:
    return version.encode(None, variant)


def _writes_since_version(snapshot: Snapshot, version: Version, sent: Version) -> bytes:
    return _writes_since(snapshot, version, sent.cursor, sent.stamps)


def _writes_since(snapshot: Snapshot, version: Version, cursor: Cursor, stamps: StampTable | None = None) -> bytes:
    if cursor == snapshot.cursor:
        return b"[]"
    writes = unseen_writes(cursor, snapshot.state, stamps)
    return _json(writes_field(snapshot.state, writes, version.entries.may_depend_on))


def _new_writes(snapshot: Snapshot, cursor: Cursor, expired: frozenset[Timer]) -> NewWrites:
    return new_writes(cursor, snapshot.state, expired)


def _json(value: object) -> bytes:
    return ascii_json(value).encode()
