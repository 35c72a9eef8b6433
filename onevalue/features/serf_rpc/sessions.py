"""The state of agent RPC clients: event streams, log monitors and queries.

`RpcSession` holds one client's state, within limits. `Subscriptions` holds the streams of all clients. It observes the
gossip engine only while a stream exists, and encodes each event once for all matching clients.

DEPARTURE (uncoalesced): Serf coalesces events for a second or more. It reports several members in one record, and only
the latest coalescable user event of each name.
"""

from collections.abc import Callable
from functools import partial
from itertools import count

from onevalue.common.errors import BusyError, LocalProtocolError
from onevalue.gossip.agent import rpc
from onevalue.gossip.serf import events
from onevalue.gossip.serf.events import ReceivedQuery
from onevalue.gossip.serf.filters import FILTERS_MAX, Expression
from onevalue.gossip.serf.members import SerfMember
from onevalue.gossip.serf_tools import ObservedEvent, SerfSide
from onevalue.gossip.wire.serf_messages import UserEventMessage

STREAMS_MAX = 64
"""Maximum streams per client. Further ones are refused."""

QUERIES_MAX = 16
"""Maximum concurrent queries per client. The node-wide limit is somewhat higher. Further ones are refused."""

RECEIVED_MAX = 512
"""Maximum number of incoming queries that are kept for a client to respond to. The oldest is evicted first."""

Stop = Callable[[], None]  # ends a stream, monitor or query, so that it sends no more records


class RpcSession:
    """One client's streams, monitor and queries. `seconds` is the reactor's clock."""

    def __init__(self, send_record: Callable[[int, bytes], None], seconds: Callable[[], float]) -> None:
        self.send_record = send_record
        self._seconds = seconds
        self._streams: dict[int, Stop] = {}
        self._monitor: tuple[int, Stop] | None = None
        self._queries: dict[object, Stop] = {}
        self._received: dict[int, ReceivedQuery | None] = {}  # None: already responded
        self._received_ids = count(1)

    def close(self) -> None:
        stops = [*self._streams.values(), *self._queries.values()]
        if self._monitor is not None:
            stops.append(self._monitor[1])
        self._streams = {}
        self._queries = {}
        self._monitor = None
        self._received = {}
        for stop in stops:
            stop()

    # Streams and the monitor, identified by the seq of the request that started them

    def check_stream(self, seq: int) -> None:
        """Raise LocalProtocolError if this sequence number already has a stream, or BusyError if there are too many."""
        if seq in self._streams:
            raise LocalProtocolError(rpc.ErrorText.STREAM_EXISTS)
        if len(self._streams) >= STREAMS_MAX:
            raise BusyError(f"too many streams (limit {STREAMS_MAX}): stop one, or open another connection")

    def add_stream(self, seq: int, stop: Stop) -> None:
        """Register a stream. It stays active until `stop` or `close` is called."""
        self._streams[seq] = stop

    def check_monitor(self) -> None:
        """Raise LocalProtocolError if there is already a monitor."""
        if self._monitor is not None:
            raise LocalProtocolError(rpc.ErrorText.MONITOR_EXISTS)

    def set_monitor(self, seq: int, stop: Stop) -> None:
        """Register the client's log monitor. It stays active until `stop` or `close` is called."""
        self._monitor = (seq, stop)

    def stop(self, seq: int) -> None:
        """End the stream or log monitor that was started by the request with this sequence number, if any."""
        if seq in self._streams:
            self._streams.pop(seq)()
        if self._monitor is not None and self._monitor[0] == seq:
            _, stop = self._monitor
            self._monitor = None
            stop()

    # Outgoing queries

    def check_queries(self) -> None:
        """Raise BusyError if the client has reached its query limit."""
        if len(self._queries) >= QUERIES_MAX:
            raise BusyError(f"too many queries in progress (limit {QUERIES_MAX}): wait for one to finish")

    def add_query(self, stop: Stop) -> Stop:
        """Register a query, so that `close` ends it. Return a function to unregister the query when it completes."""
        key = object()
        self._queries[key] = stop

        def unregister() -> None:
            self._queries.pop(key, None)

        return unregister

    # Incoming queries

    def receive(self, received: ReceivedQuery) -> int:
        """Register an incoming query, and return the id for responding to it before its deadline."""
        now = self._seconds()
        expired = [number for number, old in self._received.items() if old is not None and old.deadline < now]
        for number in expired:
            del self._received[number]
        if len(self._received) >= RECEIVED_MAX:
            del self._received[next(iter(self._received))]
        number = next(self._received_ids)
        self._received[number] = received
        return number

    def received(self, number: int) -> ReceivedQuery:
        """Return the query with this id. Raise LocalProtocolError if it no longer accepts a response."""
        if number in self._received and self._received[number] is None:
            raise LocalProtocolError("this query has already been answered")
        received = self._received.get(number)
        if received is None or received.deadline < self._seconds():
            raise LocalProtocolError(rpc.ErrorText.NO_SUCH_QUERY)
        return received

    def mark_responded(self, number: int) -> None:
        """Mark a query as responded to, so that a second response is rejected."""
        self._received[number] = None


class Subscriptions:
    """The event streams of all clients. Each session enforces its own limit."""

    def __init__(self, side: SerfSide) -> None:
        self._side = side
        self._streams: dict[object, tuple[EventFilter, RpcSession, int]] = {}
        self._stop_observing: Stop | None = None

    def begin(self, wanted: EventFilter, session: RpcSession, seq: int) -> Stop:
        """Stream matching events to the client. Return a function that ends the stream."""
        key = object()
        self._streams[key] = (wanted, session, seq)
        if self._stop_observing is None:
            self._stop_observing = self._side.observe(self._on_event)
        return partial(self._end, key)

    def _end(self, key: object) -> None:
        self._streams.pop(key, None)
        if not self._streams and self._stop_observing is not None:
            self._stop_observing()
            self._stop_observing = None

    def _on_event(self, event: ObservedEvent) -> None:
        match event:
            case UserEventMessage(ltime, name, payload, coalesce):
                record = rpc.StreamRecord(rpc.USER, ltime=ltime, name=name, payload=payload, coalesce=coalesce)
                self._send(record)
            case events.QueryReceived(received):
                query = received.query
                for session, seq in self._subscribers(rpc.QUERY, query.name):
                    number = session.receive(received)
                    record = rpc.StreamRecord(
                        rpc.QUERY, query_id=number, ltime=query.ltime, name=query.name, payload=query.payload
                    )
                    session.send_record(seq, rpc.encode(record))
            case (
                events.MemberJoin(member)
                | events.MemberLeave(member)
                | events.MemberFailed(member)
                | events.MemberUpdate(member)
                | events.MemberReap(member)
            ):
                converted = rpc_member(member, self._side.versions(member.name))
                self._send(rpc.StreamRecord(_MEMBER_EVENTS[type(event)], members=(converted,)))
            case _:
                pass  # Serf's streams have no such event

    def _send(self, record: rpc.StreamRecord) -> None:
        subscribers = self._subscribers(record.event, record.name)
        data = rpc.encode(record) if subscribers else b""
        for session, seq in subscribers:
            session.send_record(seq, data)

    def _subscribers(self, kind: str, name: str) -> list[tuple[RpcSession, int]]:
        return [(session, seq) for wanted, session, seq in self._streams.values() if wanted.matches(kind, name)]


class EventFilter:
    """A stream's event filter, such as `member-join,user:deploy,query`. "" and `*` match all events.

    Raises:
        LocalProtocolError: an event type is unknown, or does not take a name.
    """

    def __init__(self, text: str) -> None:
        self._wanted: dict[tuple[str, str], None] = {}
        for item in (text or "*").split(","):
            kind, colon, name = item.partition(":")
            if kind not in {rpc.USER, rpc.QUERY} and (colon or item not in {"*", *rpc.MEMBER_EVENTS}):
                raise LocalProtocolError(rpc.ErrorText.INVALID_FILTER)
            self._wanted[kind, name] = None

    def matches(self, kind: str, name: str = "") -> bool:
        return any(key in self._wanted for key in (("*", ""), (kind, ""), (kind, name)))


class MemberPatterns:
    """Anchored regular expressions for a member's name, status and tags. A missing tag is treated as "".

    Raises:
        ValueError: an expression is not valid RE2, or there are more than FILTERS_MAX tags.
    """

    def __init__(self, wanted: rpc.MembersFiltered) -> None:
        if len(wanted.tags) > FILTERS_MAX:
            raise ValueError(f"at most {FILTERS_MAX} tags can be filtered on, not {len(wanted.tags)}")
        self._tags = {tag: Expression(text, whole=True) for tag, text in wanted.tags.items()}
        self._status = Expression(wanted.status, whole=True) if wanted.status else None
        self._name = Expression(wanted.name, whole=True) if wanted.name else None

    def matches(self, member: SerfMember) -> bool:
        return (
            (self._status is None or self._status.found_in(member.status.name.lower()))
            and (self._name is None or self._name.found_in(member.name))
            and all(expression.found_in(member.tags.get(tag, "")) for tag, expression in self._tags.items())
        )


_MEMBER_EVENTS: dict[type, str] = {
    events.MemberJoin: "member-join",
    events.MemberLeave: "member-leave",
    events.MemberFailed: "member-failed",
    events.MemberUpdate: "member-update",
    events.MemberReap: "member-reap",
}


def rpc_member(member: SerfMember, versions: bytes) -> rpc.RpcMember:
    """Convert a member to its RPC form.

    Args:
        versions: six bytes: the minimum, maximum and current protocol version, first for memberlist and then for Serf.
    """
    return rpc.RpcMember(member.name, member.addr, member.port, member.tags, member.status.name.lower(), *versions)
