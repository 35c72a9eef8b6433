"""What a client of the agent RPC has under way: streams of events, a monitor of the log, and queries.

`RpcSession` keeps that for one client, within bounds. `Subscriptions` has the streams of all clients: the engine is
observed while there is a stream, and each event is encoded once for all clients whose filters let it through.

DEPARTURE (uncoalesced): Serf collects events for a second or more, and tells several members in one record, and of user
events of one name that may coalesce the newest only.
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
from onevalue.gossip.serf_tools import Heard, SerfSide
from onevalue.gossip.wire.serf_messages import UserEventMessage

STREAMS_MAX = 64
"""Streams of one client."""

QUERIES_MAX = 16
"""Queries that one client may have under way. The node allows some more for all clients together."""

RECEIVED_MAX = 512
"""Queries of others that one client may still answer. For each further query the oldest is forgotten."""

Stop = Callable[[], None]
"""Ends a stream, a monitor or a query; no further record of it is sent."""


class RpcSession:
    """One client.

    Args:
        send_record: sends the encoded body of a record, for the request with this seq.
        seconds: of the reactor.

    Attributes:
        send_record: the argument.
    """

    def __init__(self, send_record: Callable[[int, bytes], None], seconds: Callable[[], float]) -> None:
        self.send_record = send_record
        self._seconds = seconds
        self._streams: dict[int, Stop] = {}
        self._monitor: tuple[int, Stop] | None = None
        self._queries: dict[object, Stop] = {}
        self._received: dict[int, ReceivedQuery | None] = {}  # None: answered already
        self._received_ids = count(1)

    def close(self) -> None:
        """End all that is under way."""
        stops = [*self._streams.values(), *self._queries.values()]
        if self._monitor is not None:
            stops.append(self._monitor[1])
        self._streams, self._queries, self._monitor, self._received = {}, {}, None, {}
        for stop in stops:
            stop()

    # Streams and the monitor, each known by the seq of the request that began it

    def check_stream(self, seq: int) -> None:
        """Raise LocalProtocolError if there is a stream with this seq, or no room for another."""
        if seq in self._streams:
            raise LocalProtocolError(rpc.ErrorText.STREAM_EXISTS)
        if len(self._streams) >= STREAMS_MAX:
            raise BusyError(f"a connection has at most {STREAMS_MAX} streams: stop one, or open another connection")

    def add_stream(self, seq: int, stop: Stop) -> None:
        """Keep a stream until `stop` or `close`."""
        self._streams[seq] = stop

    def check_monitor(self) -> None:
        """Raise LocalProtocolError if there is a monitor."""
        if self._monitor is not None:
            raise LocalProtocolError(rpc.ErrorText.MONITOR_EXISTS)

    def set_monitor(self, seq: int, stop: Stop) -> None:
        """Keep the monitor until `stop` or `close`."""
        self._monitor = (seq, stop)

    def stop(self, seq: int) -> None:
        """End the stream and the monitor with this seq, if there are any."""
        if seq in self._streams:
            self._streams.pop(seq)()
        if self._monitor is not None and self._monitor[0] == seq:
            (_, stop), self._monitor = self._monitor, None
            stop()

    # Queries that the client asks

    def check_queries(self) -> None:
        """Raise BusyError if there is no room for another query."""
        if len(self._queries) >= QUERIES_MAX:
            raise BusyError(f"this connection has {QUERIES_MAX} queries under way: wait for the end of one")

    def add_query(self, stop: Stop) -> Stop:
        """Keep a query until `close`; return a function that forgets a query which has ended by itself."""
        key = object()
        self._queries[key] = stop
        return lambda: self._queries.pop(key, None) and None

    # Queries that the client may answer

    def receive(self, received: ReceivedQuery) -> int:
        """Return the id under which the client may answer a query until its deadline."""
        now = self._seconds()
        for number in [each for each, old in self._received.items() if old is not None and old.deadline < now]:
            del self._received[number]
        if len(self._received) >= RECEIVED_MAX:
            del self._received[next(iter(self._received))]
        number = next(self._received_ids)
        self._received[number] = received
        return number

    def received(self, number: int) -> ReceivedQuery:
        """Return the query with this id. Raise LocalProtocolError if it cannot be answered any more."""
        if number in self._received and self._received[number] is None:
            raise LocalProtocolError("this query was answered before")
        received = self._received.get(number)
        if received is None or received.deadline < self._seconds():
            raise LocalProtocolError(rpc.ErrorText.NO_SUCH_QUERY)
        return received

    def answered(self, number: int) -> None:
        """Take no second answer to this query."""
        self._received[number] = None


class Subscriptions:
    """The streams of all clients; each session bounds its own.

    Args:
        side: the engine.
    """

    def __init__(self, side: SerfSide) -> None:
        self._side = side
        self._streams: dict[object, tuple[EventFilter, RpcSession, int]] = {}
        self._stop_observing: Stop | None = None

    def begin(self, wanted: "EventFilter", session: RpcSession, seq: int) -> Stop:
        """Send the client a record of each event that the filter lets through; return what ends the stream."""
        key = object()
        self._streams[key] = (wanted, session, seq)
        if self._stop_observing is None:
            self._stop_observing = self._side.observe(self._heard)
        return partial(self._end, key)

    def _end(self, key: object) -> None:
        self._streams.pop(key, None)
        if not self._streams and self._stop_observing is not None:
            self._stop_observing()
            self._stop_observing = None

    def _heard(self, heard: Heard) -> None:
        match heard:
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
                told = rpc_member(member, self._side.versions(member.name))
                self._send(rpc.StreamRecord(_MEMBER_EVENTS[type(heard)], members=(told,)))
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
    """The events that a stream wants, as in `member-join,user:deploy,query`; "" and `*` stand for all events.

    Raises:
        LocalProtocolError: there is no such kind of event, or events of this kind have no names.
    """

    def __init__(self, text: str) -> None:
        self._wanted: dict[tuple[str, str], None] = {}
        for each in (text or "*").split(","):
            kind, colon, name = each.partition(":")
            if kind not in {rpc.USER, rpc.QUERY} and (colon or each not in {"*", *rpc.MEMBER_EVENTS}):
                raise LocalProtocolError(rpc.ErrorText.INVALID_FILTER)
            self._wanted[kind, name] = None

    def matches(self, kind: str, name: str = "") -> bool:
        """Return whether the stream wants an event of this kind and name."""
        return any(each in self._wanted for each in (("*", ""), (kind, ""), (kind, name)))


class MemberPatterns:
    """Regular expressions for name, status and tags, each of which must match as a whole. A missing tag counts as "".

    Raises:
        ValueError: one is no expression of RE2, or there are more than FILTERS_MAX.
    """

    def __init__(self, wanted: rpc.MembersFiltered) -> None:
        if len(wanted.tags) > FILTERS_MAX:
            raise ValueError(f"at most {FILTERS_MAX} tags are matched, not {len(wanted.tags)}")
        self._tags = {tag: Expression(text, whole=True) for tag, text in wanted.tags.items()}
        self._status = Expression(wanted.status, whole=True) if wanted.status else None
        self._name = Expression(wanted.name, whole=True) if wanted.name else None

    def matches(self, member: SerfMember) -> bool:
        """Return whether all expressions match."""
        return (
            (self._status is None or self._status.found_in(member.status.name.lower()))
            and (self._name is None or self._name.found_in(member.name))
            and all(each.found_in(member.tags.get(tag, "")) for tag, each in self._tags.items())
        )


_MEMBER_EVENTS: dict[type, str] = {
    events.MemberJoin: "member-join",
    events.MemberLeave: "member-leave",
    events.MemberFailed: "member-failed",
    events.MemberUpdate: "member-update",
    events.MemberReap: "member-reap",
}


def rpc_member(member: SerfMember, versions: bytes) -> rpc.RpcMember:
    """Return a member as the RPC has it.

    Args:
        member: of the engine.
        versions: six bytes: least, greatest and spoken version of memberlist's protocol, and the same of Serf's.
    """
    return rpc.RpcMember(member.name, member.addr, member.port, member.tags, member.status.name.lower(), *versions)
