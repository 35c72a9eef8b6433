"""GET /v1/history: the states that this node has accepted."""

import json
from collections.abc import Generator, Iterable, Iterator, Sequence
from functools import partial

from klein import Klein
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IConsumer, IPushProducer
from twisted.web.iweb import IRequest
from zope.interface import implementer

from onevalue.common.errors import JournalError
from onevalue.common.types import GENERATION_MAX
from onevalue.store.journal.history.queries import HistoryRow, PatchedHistory, SizeLimit, read_patched_history
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.records import HISTORY_MAX_LIMIT, HISTORY_READ_SIZE_MAX, HistoryEntry
from onevalue.web.openapi.builders import ref, response
from onevalue.web.requests import integer, text
from onevalue.web.responses import JSON, ProblemError, state_text
from onevalue.web.router import Level, operation
from onevalue.web.views.merges import serialize_changes

HISTORY_LIMIT_DEFAULT = 100  # the number of entries returned by default

HISTORY_RESPONSE_SIZE_MAX = HISTORY_READ_SIZE_MAX
"""The size limit of a response's entries. Older entries that do not fit are omitted, and `truncated` is set.

This limit must not exceed the amount that the journal reads at once. An entry is at least as long in the response as in
the journal, so whenever the journal stops reading early, the response is marked as truncated too.
"""

HISTORY_RESPONSES_MAX = 3
"""The limit on concurrent history responses, each of which may hold megabytes; further requests get 503."""

PIECE_SIZE = 64 * 1024
"""Bytes of a response encoded at a time. Twisted's transports pause a producer at this many unsent bytes."""


class HistoryRoutes:
    """GET /v1/history: the states that this node has accepted, newest first, as far back as its journal goes.

    A response may be megabytes long, so it is encoded in chunks, no faster than the client reads.
    """

    app = Klein()

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._responses = 0

    @app.route("/v1/history", methods=["GET"])
    @operation(
        Level.READ,
        "readHistory",
        "List the states that this node has accepted, newest first",
        description=(
            "Each node has its own history, which has gaps. But every acknowledged write is in the history of the"
            " node that accepted it, and rejected writes never appear."
        ),
        success=response("the newest states", ref("History")),
        failures=(503,),
        parameters=("limit", "max_generation", "patches"),
    )
    async def history(self, request: IRequest) -> bytes:
        limit = integer(request.args, "limit", 1, HISTORY_MAX_LIMIT) or HISTORY_LIMIT_DEFAULT
        max_generation = integer(request.args, "max_generation", 0, GENERATION_MAX)
        patches = text(request.args, "patches")
        if patches not in {None, "yes"}:
            raise ProblemError(400, "patches must be yes, or omitted")
        if self._responses >= HISTORY_RESPONSES_MAX:
            raise ProblemError(503, "too many concurrent history requests; retry", {"Retry-After": "1"})
        self._responses += 1
        try:
            parts = await self._read(limit, max_generation, wants_patches=patches is not None)
            request.setHeader(b"Content-Type", JSON)
            if request.method != b"HEAD":
                await _ChunkProducer(IConsumer(request), _pieces(parts)).done
        except JournalError as error:
            raise ProblemError(503, str(error)) from None
        finally:
            self._responses -= 1
        return b""

    async def _read(self, limit: int, max_generation: int | None, *, wants_patches: bool) -> Iterator[bytes]:
        journal = self._journal
        if not wants_patches:
            return _whole_parts(await journal.history(limit, max_generation), journal.history_max)
        bound = GENERATION_MAX if max_generation is None else max_generation
        reading = partial(read_patched_history, limit=min(limit, journal.history_max), max_generation=bound)
        return _patched_parts(await journal.read_pages(reading), journal.history_max)


@implementer(IPushProducer)
class _ChunkProducer:
    """Writes chunks to a request with backpressure. `done` fires after the last chunk.

    If the client disconnects, Klein cancels the handler, and with it `done`.
    """

    def __init__(self, consumer: IConsumer, pieces: Iterator[bytes]) -> None:
        self.done: Deferred[None] = Deferred()
        self._consumer = consumer
        self._pieces = pieces
        self._reads = True
        consumer.registerProducer(self, streaming=True)
        self._write()

    def resumeProducing(self) -> None:
        self._reads = True
        self._write()

    def pauseProducing(self) -> None:
        self._reads = False

    def stopProducing(self) -> None:
        self._reads = False

    def _write(self) -> None:
        while self._reads:
            piece = next(self._pieces, None)
            if piece is None:
                self._reads = False
                self._consumer.unregisterProducer()
                self.done.callback(None)
            else:
                self._consumer.write(piece)


def _pieces(parts: Iterable[bytes]) -> Iterator[bytes]:
    """Join the parts of a response into chunks of about PIECE_SIZE."""
    piece = bytearray()
    for part in parts:
        piece += part
        if len(piece) >= PIECE_SIZE:
            yield bytes(piece)
            piece.clear()
    if piece:
        yield bytes(piece)


def _whole_parts(entries: Sequence[HistoryEntry], history_max: int) -> Iterator[bytes]:
    yield b'{"history": ['
    is_cut = yield from _fitting((entry.state.generation, _whole_text(entry)) for entry in entries)
    yield _end(history_max, is_truncated=is_cut)


def _patched_parts(history: PatchedHistory, history_max: int) -> Iterator[bytes]:
    newest = b"" if history.newest is None else _whole_text(history.newest)
    yield b'{"history": [%b], "earlier": [' % newest
    texts = ((row.header.state.generation, _patch_text(row, patch)) for row, patch in history.earlier)
    is_cut = yield from _fitting(texts)
    yield _end(history_max, is_truncated=is_cut or history.is_truncated)


def _fitting(entries: Iterable[tuple[int, bytes]]) -> Generator[bytes, None, bool]:
    """Yield the JSON of the entries that fit, given each with its generation. Return whether any were left out."""
    size_limit = SizeLimit(HISTORY_RESPONSE_SIZE_MAX)
    size = 0
    for generation, entry in entries:
        separator = b", " if size else b""
        size += len(entry)
        if size_limit.is_exceeded(generation, size):
            return True
        yield separator + entry
    return False


def _end(history_max: int, *, is_truncated: bool) -> bytes:
    return b'], "history_max": %d%b}' % (history_max, b', "truncated": true' if is_truncated else b"")


def _whole_text(entry: HistoryEntry) -> bytes:
    return state_text(entry.state, _arrival(entry))


def _patch_text(row: HistoryRow, patch: bytes) -> bytes:
    fields = json.dumps({**row.header.state.facts(), "tag": row.tag, **_arrival(row.header)}).encode()
    return b'{"patch": %b, %b' % (patch, fields[1:]) if patch else fields


def _arrival(entry: HistoryEntry) -> dict[str, object]:
    fields: dict[str, object] = {"source": entry.source.value}
    if entry.changes:
        fields["changes"] = serialize_changes(entry.changes)
    return fields
