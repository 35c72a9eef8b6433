"""Serf queries and key requests as Deferreds, responses to other nodes' queries, and saving the keyring.

The core runs the queries and their deadlines, and emits events. `QueryManager` routes each event to the caller that is
waiting for it.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, DeferredLock, succeed
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThreadPool
from twisted.python.failure import Failure

from onevalue.common.errors import LocalProtocolError
from onevalue.common.membership.members import KeyResult, QueryRequest, QueryResult
from onevalue.common.monitoring.logs import LimitedLog
from onevalue.common.security.key_text import by_fingerprint, fingerprint
from onevalue.common.types import Reactor
from onevalue.gossip.serf import events
from onevalue.gossip.serf.core import Serf
from onevalue.gossip.serf.events import ReceivedQuery
from onevalue.gossip.serf.keys import KeyAction, add_response
from onevalue.gossip.serf.own_queries import OutgoingQuery
from onevalue.gossip.wire.internal_queries import NodeFilter, TagFilter

SAVE_TIME_MAX_S = 10.0  # The timeout for saving a keyring. When it expires, the key change is rejected.

Save = Callable[[Sequence[bytes]], None]
"""A function that writes a keyring to disk. It runs in a thread, and may raise OSError."""


QueryEvent = events.QueryAcked | events.QueryResponded | events.QueryDone  # an event of one of this node's queries


class QueryManager:
    """The queries and key requests of one node.

    Args:
        lines: logs keyring changes.
        drain: sends the core's output.
        keep: saves a changed keyring; None if keyrings are not saved.
        keys: returns the keys in use, the primary first.
    """

    def __init__(
        self,
        *,
        reactor: Reactor,
        serf: Serf,
        lines: LimitedLog,
        drain: Callable[[], None],
        keep: Save | None,
        keys: Callable[[], Sequence[bytes]],
    ) -> None:
        self._reactor = reactor
        self._serf = serf
        self._lines = lines
        self._drain = drain
        self._keyring_file = None if keep is None else KeyringWriter(reactor, lines, keep, keys)
        self._queries: dict[int, Callable[[QueryEvent], None]] = {}
        self._results: dict[Deferred[Any], None] = {}  # those that have not fired
        self._handlers: dict[str, Callable[[bytes], bytes]] = {}

    def query(self, request: QueryRequest) -> Deferred[QueryResult]:
        filters: list[NodeFilter | TagFilter] = [NodeFilter(tuple(request.nodes))] if request.nodes else []
        filters += [TagFilter(tag, expression) for tag, expression in request.tags.items()]
        query = OutgoingQuery(
            name=request.name,
            payload=request.payload,
            filters=filters,
            ack=request.ack,
            relay_factor=request.relay_factor,
            timeout_s=request.timeout_s,
            expected=request.expected,
        )
        acks: list[str] = []
        responses: list[tuple[str, bytes]] = []
        times: list[float] = []

        def collect(event: QueryEvent) -> None:
            if isinstance(event, events.QueryAcked):
                acks.append(event.sender)
            elif isinstance(event, events.QueryResponded):
                responses.append((event.sender, event.payload))
                times.append(self._reactor.seconds())

        return self._result(
            lambda: self._serf.send_query(query, self._reactor.seconds()),
            collect,
            lambda: QueryResult(tuple(acks), tuple(responses), tuple(times)),
        )

    def send_query(self, query: OutgoingQuery, on_event: Callable[[QueryEvent], None]) -> Callable[[], None]:
        """Send a query, and call `on_event` with each ack and response, and finally with QueryDone.

        The first calls may come before this method returns. The returned function cancels the query and all further
        calls.

        Raises:
            LocalProtocolError, BusyError: see `Serf.send_query`. Nothing was sent.
        """
        return self._begin(lambda: self._serf.send_query(query, self._reactor.seconds()), on_event)

    def _begin(self, send_query: Callable[[], int], on_event: Callable[[QueryEvent], None]) -> Callable[[], None]:
        request_id = send_query()
        self._queries[request_id] = on_event
        self._drain()
        return partial(self._end, request_id)

    def _end(self, request_id: int) -> None:
        if self._queries.pop(request_id, None) is not None:
            self._serf.end_query(request_id)
            self._drain()

    def serve_query(self, name: str, handler: Callable[[bytes], bytes]) -> None:
        self._handlers[name] = handler

    def change_keys(self, action: str, key: bytes, relay_factor: int) -> Deferred[KeyResult]:
        return self.query_keys(KeyAction[action.upper()], key, relay_factor).addCallback(_key_result)

    def query_keys(self, action: KeyAction, key: bytes, relay_factor: int) -> Deferred[events.KeyOutcome]:
        """Send a key request to all members, and fire with a result that has the actual keys, not fingerprints."""
        outcome = events.KeyOutcome(self._serf.present)

        def collect(event: QueryEvent) -> None:
            if isinstance(event, events.QueryResponded):
                add_response(outcome, event.sender, event.payload)

        return self._result(
            lambda: self._serf.query_keys(action, key, relay_factor, self._reactor.seconds()),
            collect,
            lambda: outcome,
        )

    def _result[T](
        self, send_query: Callable[[], int], collect: Callable[[QueryEvent], None], result: Callable[[], T]
    ) -> Deferred[T]:
        """Start a query, forward its events, and fire with `result()` when it ends."""
        done: Deferred[T] = Deferred(lambda _: end())

        def on_event(event: QueryEvent) -> None:
            collect(event)
            if isinstance(event, events.QueryDone):
                done.callback(result())

        def over(outcome: T | Failure) -> T | Failure:
            self._results.pop(done, None)
            return outcome

        end = self._begin(send_query, on_event)
        self._results[done] = None
        return done.addBoth(over)

    def stop(self) -> None:
        """Fail all pending queries and key requests."""
        self._queries = {}
        for done in list(self._results):
            done.errback(Failure(LocalProtocolError("this node is stopping")))

    def handle(self, event: events.SerfEvent) -> bool:
        """Handle an event about queries or keys, and return True; return False for any other event."""
        match event:
            case events.QueryReceived(received):
                self._respond(received)
            case events.QueryAcked() | events.QueryResponded() | events.QueryDone():
                self._notify(event)
            case events.KeyringChange():
                self._save_keyring(event)
            case _:
                return False
        return True

    def _respond(self, received: ReceivedQuery) -> None:
        response = self._handlers.get(received.name)
        if response is not None and (payload := response(received.payload)):
            self._serf.respond(received, payload, self._reactor.seconds())

    def _notify(self, event: QueryEvent) -> None:
        on_event = self._queries.get(event.request_id)
        if isinstance(event, events.QueryDone):
            self._queries.pop(event.request_id, None)
        if on_event is not None:
            on_event(event)

    def _save_keyring(self, change: events.KeyringChange) -> None:
        """Write the changed keyring to disk, then report to the core whether that worked."""
        kept: Deferred[None] = succeed(None) if self._keyring_file is None else self._keyring_file.write(change.keys)

        def over(result: Failure | None) -> None:
            error = None if result is None else result.getErrorMessage()
            if error is None:
                prints = [fingerprint(key) for key in change.keys]
                line = "the keyring has changed: primary key {primary}, others {others}"
                self._lines.info(line, primary=prints[0], others=", ".join(prints[1:]) or "none")
            else:
                self._lines.error("cannot save the changed keyring, so the old one stays in use: {why}", why=error)
            self._serf.keyring_saved(change.change_id, error, self._reactor.seconds())
            self._drain()

        kept.addBoth(over)


class KeyringWriter:
    """Saves changed keyrings one at a time, with a timeout for a hung disk.

    Args:
        lines: logs if the file cannot be restored.
        keep: writes the keys.
        keys: returns the keys in use.
    """

    def __init__(self, reactor: Reactor, lines: LimitedLog, keep: Save, keys: Callable[[], Sequence[bytes]]) -> None:
        self._reactor = reactor
        self._lines = lines
        self._keep = keep
        self._keys = keys
        self._writing = DeferredLock()  # a write that timed out may still be running

    def write(self, keys: Sequence[bytes]) -> Deferred[None]:
        """Fire when the keys are on disk; fail if the disk refuses them or takes longer than SAVE_TIME_MAX_S."""
        done: Deferred[None] = Deferred()

        def written(result: Failure | None) -> None:
            if not done.called:
                done.callback(result)  # a Failure fires the errbacks
            elif result is None:  # too late: the change was rejected, so restore the keys in use
                self._writing.run(self._write_keys_in_use).addErrback(self._not_corrected)

        self._writing.run(self._write_in_thread, keys).addBoth(written)
        return done.addTimeout(SAVE_TIME_MAX_S, self._reactor, onTimeoutCancel=_too_slow)

    def _write_keys_in_use(self) -> Deferred[None]:
        # Wait for the next turn: keys that were saved just before this come into use later in the current one.
        return deferLater(self._reactor, 0, self._keys).addCallback(self._write_in_thread)

    def _write_in_thread(self, keys: Sequence[bytes]) -> Deferred[None]:
        return deferToThreadPool(self._reactor, self._reactor.getThreadPool(), self._keep, keys)

    def _not_corrected(self, failure: Failure) -> None:
        self._lines.error("the saved keyring differs from the one in use: {why}", why=failure.getErrorMessage())


def _too_slow(_: Failure | None, seconds: float) -> Failure:
    return Failure(TimeoutError(f"the write did not finish within {seconds:g} s"))


def _key_result(outcome: events.KeyOutcome) -> KeyResult:
    return KeyResult(
        nodes=outcome.nodes,
        answers=outcome.answers,
        errors=outcome.errors,
        messages=outcome.messages,
        keys=by_fingerprint(outcome.keys),
        primary_keys=by_fingerprint(outcome.primary_keys),
    )
