"""flagd's sync protocol (`flagd.sync.v1.FlagSyncService`): the server side of one gRPC connection, without I/O.

A `SyncFlags` stream never ends with the status OK, after which the Node.js provider would not reconnect. A call that
cannot be served yet waits without a response, because providers pause for seconds after any error.

A PING follows each document. Clients process frames in order, so its acknowledgement is a receipt for that document.
The provider may parse the document later, which can take seconds on an overloaded host.
While pacing holds a newer document back, nothing confirms it.
"""

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from enum import IntEnum
from math import inf
from typing import Final, Protocol

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError
from h2.settings import SettingCodes, Settings
from hpack import Decoder, HeaderTuple

from onevalue.common.errors import RemoteProtocolError
from onevalue.features.flagd_and_ofrep.flagd_sync.call_state import NOTHING, Call
from onevalue.features.flagd_and_ofrep.flagd_sync.caller_identity import Origin, is_relayed, renewal_age_s
from onevalue.features.flagd_and_ofrep.flagd_sync.documents import Document
from onevalue.features.flagd_and_ofrep.flagd_sync.grpc_messages import EMPTY_METADATA
from onevalue.features.flagd_and_ofrep.flagd_sync.pacing import Pacer, needs_pacing
from onevalue.features.flagd_and_ofrep.flagd_sync.program_listing import RENEWAL_TIME_MAX_S, Listing, Listings
from onevalue.programs.refusals.refused_programs import PROVIDER_TIMING
from onevalue.programs.registry import Programs
from onevalue.programs.streams.records import Ending
from onevalue.store.rollout_stage import Place

METHODS: Final = ("SyncFlags", "FetchAllFlags")  # those that return flags, and are counted

CALLS_MAX: Final = 32
"""Concurrent calls per connection. The providers of one process may share a connection.

A further call gets REFUSED_STREAM.
"""

OPEN_STREAMS_MAX: Final = 4 * CALLS_MAX
"""A client that opens more streams is disconnected. This includes the streams that are about to be refused."""

HEADERS_SIZE_MAX: Final = 8192
REQUEST_SIZE_MAX: Final = 1024
FRAME_SIZE_MAX: Final = 16384
WRITE_SIZE: Final = 2 * FRAME_SIZE_MAX
"""Bytes of documents per write. The calls of a connection share them, but each may send at least one frame."""

INPUT_BURST_SIZE: Final = 16384  # Bytes that a client may send beyond its steady rate, before it is disconnected.
INPUT_SIZE_PER_S: Final = 4096
INPUT_SIZE_PER_FRAME: Final = 128
"""A token bucket for input, which bounds every kind of flood. Each DATA frame sent pays for its acknowledgements."""

WAIT_TIME_MAX_S: Final = 5.0
"""Time for a call to send its request and get flags, and for a connection without an authorized call to make one."""

READ_TIME_MAX_S: Final = 30.0
"""The time after which a client that does not read is dropped, unless `Programs.keeps_stalled` has room for it."""

_PATHS: Final = {f"/flagd.sync.v1.FlagSyncService/{method}".encode(): method for method in (*METHODS, "GetMetadata")}
_RESPONSE_HEADERS: Final = ((":status", "200"), ("content-type", "application/grpc"))
_IN_MINORITY: Final = "this node cannot reach most of the others, so one of them may have newer flags"
_QUOTED_BYTES: Final = re.compile(r""":? b['"].*""")  # h2 quotes an invalid header, which may have a token
_TOKEN_REQUIRED: Final = "a valid read token is required. For providers that cannot send one, use --flagd-anonymous"  # noqa: S105  # a message


class Status(IntEnum):
    OK = 0
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    UNIMPLEMENTED = 12
    UNAVAILABLE = 14
    UNAUTHENTICATED = 16


class Server(Protocol):
    programs: Programs

    def may_export(self) -> bool:
        """Return False while the node's value may be older than what programs have."""

    def document(self, selector: str, place: Place | None) -> Document:
        """Return the response message with the newest flags for a program's place, or else for this host."""

    def may_read(self, authorization: Sequence[bytes]) -> bool:
        """Return whether a call with these `authorization` headers may read the flags."""

    def token_in(self, authorization: Sequence[bytes]) -> bytes:
        """Return the digest of the token on which a call depends; b"" if there is none."""

    def sends_away(self, name: str, address: str) -> bool:
        """Return whether a program should try another member first."""

    def admitted(self, method: str, selector: str) -> None:
        """Record a call that will get flags."""

    def report(self, event: str, peer: str, why: str, status: Status | None = None) -> None:
        """Count and log a refusal."""


class _H2Connection(H2Connection):
    MAX_CLOSED_STREAMS = OPEN_STREAMS_MAX  # h2 would remember 65,536


class _TrimmingDecoder(Decoder):
    """Trims header values, as HTTP/1.1 does. h2 would close the connection, and the program would raise no alarm.

    A program with an empty token sends "Bearer ".
    """

    def decode(self, data: bytes, raw: bool = False) -> list[HeaderTuple]:
        return [HeaderTuple(name, value.strip()) for name, value in super().decode(data, raw)]


class SyncConnection:
    """The caller passes in data and the time, and calls `data_to_send` only while the socket accepts more.

    Args:
        wake: called when a probe has produced output.
    """

    def __init__(
        self, server: Server, peer: str, now: float, origin: Origin, wake: Callable[[], None] = lambda: None
    ) -> None:
        self.calls: dict[int, Call] = {}
        self.is_closed = False
        self.origin = origin
        self._server = server
        self._peer = peer
        self._wake = wake
        self._listings = Listings(server.programs, self._probe)
        self._allowance_size = float(INPUT_BURST_SIZE)
        self._received_s = now
        self._unused_until_s = now + WAIT_TIME_MAX_S  # when to close the connection, if it has no authorized call
        self._h2 = _H2Connection(H2Configuration(client_side=False))
        limits = {SettingCodes.MAX_CONCURRENT_STREAMS: CALLS_MAX, SettingCodes.MAX_HEADER_LIST_SIZE: HEADERS_SIZE_MAX}
        self._h2.local_settings = Settings(client=False, initial_values=limits)
        self._h2.decoder = _TrimmingDecoder(HEADERS_SIZE_MAX)
        self._h2.initiate_connection()
        # At its limit, h2 closes the connection. RFC 9113 asks for a stream error, which `_begin_call` sends.
        limits[SettingCodes.MAX_CONCURRENT_STREAMS] = OPEN_STREAMS_MAX
        self._h2.local_settings = Settings(client=False, initial_values=limits)

    def receive_data(self, data: bytes, now: float) -> None:
        """Handle input. Input that is excessive, or is not valid HTTP/2, closes the connection."""
        if self.is_closed:
            return
        refill_size = max(0.0, now - self._received_s) * INPUT_SIZE_PER_S
        self._allowance_size = min(self._allowance_size + refill_size, INPUT_BURST_SIZE) - len(data)
        self._received_s = now
        if self._allowance_size < 0:
            self._server.report("malformed", self._peer, "it sent too much data")
            self._go_away(ErrorCodes.ENHANCE_YOUR_CALM, now)
            return
        try:
            self._handle_events(self._h2.receive_data(data), now)
        except ProtocolError as error:
            reason = _QUOTED_BYTES.sub("", str(error))
            self._server.report("malformed", self._peer, f"invalid HTTP/2: {reason}")
            self._go_away(error.error_code, now)

    def data_to_send(self, now: float) -> bytes:
        """Return the pending output, with the next part of each call's document."""
        for call in tuple(self.calls.values()):
            if call.request is None and not call.unsent:
                self._begin_document(call, now)
            if call.unsent:
                self._continue_document(call, now)
        return self._h2.data_to_send()

    def next_deadline(self) -> float:
        """Return when to call `handle_timer` and `data_to_send`. An idle stream has no deadline."""
        deadline_s = self._listings.next_deadline_s
        is_used = False
        for call in self.calls.values():
            deadline_s = min(deadline_s, call.next_deadline_s)
            is_used |= call.request is None
        return deadline_s if is_used else min(deadline_s, self._unused_until_s)

    @property
    def awaits_client(self) -> bool:
        """Whether the client has yet to confirm, or to read, something that was sent."""
        for call in self.calls.values():  # noqa: SIM110  # this runs twice per stream and write, and any() is slower
            if call.pinged is not None or call.unsent:
                return True
        return False

    def keeps_stalled(self) -> bool:
        """Return whether to keep this connection although its client does not read."""
        return any(self._server.programs.keeps_stalled(call.listing) for call in self.calls.values())

    def handle_timer(self, now: float) -> None:
        self._listings.expire(now)
        overdue = [call for call in self.calls.values() if now >= call.deadline_s]
        for call in overdue:
            if call.request is None and not call.document:
                self._refuse(call, Status.UNAVAILABLE, "this node has no value from its cluster yet", now, "withheld")
            elif self._server.programs.keeps_stalled(call.listing):
                call.deadline_s = now + READ_TIME_MAX_S
            else:
                why = "the flags were not read" if call.document else "the request was not completed"
                self._refuse(call, Status.DEADLINE_EXCEEDED, f"{why} in time", now, "clients_too_slow")
        is_used = any(call.request is None for call in self.calls.values())
        if not is_used and now >= self._unused_until_s:
            self.close(now)

    def check_tokens(self, now: float) -> None:
        for call in tuple(self.calls.values()):
            if not self._server.may_read(call.authorization):
                self._refuse_token(call, now)

    def close(self, now: float, ending: Ending = Ending.ENDED) -> None:
        """End all calls with a status that clients retry, and close the connection."""
        for call in list(self.calls.values()):
            self._end(call, Status.UNAVAILABLE, "the node is closing this connection", now, ending)
        self._go_away(ErrorCodes.NO_ERROR, now, ending)

    def connection_lost(self, ending: Ending, now: float, silence_s: float = 0.0) -> None:
        self.is_closed = True
        listings = [call.listing for call in self.calls.values() if call.listing is not None]
        self.calls.clear()
        self._listings.end_all(listings, ending, now, silence_s)

    def _handle_events(self, received: Sequence[events.Event], now: float) -> None:
        # h2 has already processed all of these events, so nothing may be sent on a stream that a later one closes.
        reset: set[int] = set()
        for event in received:
            if isinstance(event, events.ConnectionTerminated):
                self._go_away(ErrorCodes.NO_ERROR, now, Ending.CLOSED)
                return
            if isinstance(event, events.StreamReset):
                reset.add(event.stream_id)
                if event.stream_id in self.calls:
                    self._remove(self.calls[event.stream_id], Ending.CLOSED, now)
        for event in received:
            if not self.is_closed:
                self._handle_event(event, reset, now)

    def _handle_event(self, event: events.Event, reset: set[int], now: float) -> None:
        match event:
            case events.PingAckReceived() if (call := self.calls.get(int.from_bytes(event.ping_data))) is not None:
                self._ping_acknowledged(call, now)
            case events.RequestReceived() if event.stream_id not in reset:
                self._begin_call(event, now)
            case events.DataReceived():
                self._continue_request(event, now)
            case events.StreamEnded() if event.stream_id in self.calls:
                self._admit(self.calls[event.stream_id], now)

    def _begin_call(self, event: events.RequestReceived, now: float) -> None:
        if len(self.calls) >= CALLS_MAX:
            self._server.report("refused", self._peer, f"too many calls on one connection (limit {CALLS_MAX})")
            self._h2.reset_stream(event.stream_id, ErrorCodes.REFUSED_STREAM)
            return
        headers = dict(event.headers)
        method = _PATHS.get(headers.get(b":path", b""), "")
        selector = headers.get(b"flagd-selector", b"").decode(errors="replace")
        authorization = [value for name, value in event.headers if name == b"authorization"]
        user_agent = headers.get(b"user-agent", b"")
        name = user_agent.partition(b"/")[0].decode(errors="replace")  # Node.js has no provider_id
        call = Call(event.stream_id, name, method, selector, authorization, now + WAIT_TIME_MAX_S)
        call.is_relayed = is_relayed(headers)
        call.renewable_s = now + renewal_age_s(headers)
        if needs_pacing(user_agent):
            call.pacer = Pacer()
        self.calls[call.stream_id] = call

    def _continue_request(self, event: events.DataReceived, now: float) -> None:
        self._h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
        call = self.calls.get(event.stream_id)
        if call is None or call.request is None:
            return
        call.request = (call.request + event.data)[: REQUEST_SIZE_MAX + 1]
        if len(call.request) > REQUEST_SIZE_MAX:
            self._refuse(call, Status.INVALID_ARGUMENT, f"the request exceeds {REQUEST_SIZE_MAX} bytes", now)

    def _admit(self, call: Call, now: float) -> None:
        if not call.method:
            self._end(call, Status.UNIMPLEMENTED, "this port serves only flagd's in-process resolver", now)
            return
        if not self._server.may_read(call.authorization):
            self._refuse_token(call, now)
            return
        try:
            call.read_request()
        except RemoteProtocolError as error:
            self._refuse(call, Status.INVALID_ARGUMENT, str(error), now)
            return
        call.request = None
        # Other calls do not prove that the connection is in use: Java's provider asks for metadata at the same time.
        is_first = all(other.listing is None for other in self.calls.values())
        if call.method == "SyncFlags" and is_first and self._server.sends_away(call.name, self.origin.address):
            self._refuse(call, Status.UNAVAILABLE, _IN_MINORITY, now, "withheld")
            self._go_away(ErrorCodes.NO_ERROR, now)  # so that the load balancer chooses again
        elif call.method in METHODS:
            self._server.admitted(call.method, call.selector)

    def _begin_document(self, call: Call, now: float) -> None:
        """Begin the call's next response message, if one is due."""
        if call.method == "GetMetadata":
            self._h2.send_headers(call.stream_id, _RESPONSE_HEADERS)
            self._queue(call, EMPTY_METADATA, now)
            return
        if call.needs_ping and call.pinged is None:
            self._ping(call)
        if call.version is not self._server.programs.version:
            self._catch_up(call, now)
        if call.pacer is not None and now >= call.pacer.repeat_s and not call.is_held:
            call.pacer.repeated()
            self._queue(call, call.document, now)

    def _catch_up(self, call: Call, now: float) -> None:
        if not self._server.may_export():
            return
        programs = self._server.programs
        if not call.document:
            self._h2.send_headers(call.stream_id, _RESPONSE_HEADERS)
            if call.method == "SyncFlags":
                traits = self.origin.traits(call.selector, call.hostname, is_relayed=call.is_relayed)
                token = self._server.token_in(call.authorization)
                call.listing = self._listings.begin(call.name, self.origin.address, traits, token)
        document = self._server.document(call.selector, call.listing.place if call.listing else None)
        is_new = document.message != call.document
        call.is_held = is_new and call.pacer is not None and now < call.pacer.next_s
        if call.is_held:
            return
        call.version = programs.version
        call.unmatched = document.unmatched
        call.document = document.message  # even if equal, so that all streams share one copy
        if is_new:
            self._queue(call, document.message, now)
            if call.pacer is not None:
                call.pacer.sent(len(document.message), now)
        elif call.pinged is None:
            programs.confirm(call.listing, call.version)
        elif not call.needs_ping:  # the unacknowledged PING follows this same document
            call.pinged = call.version

    def _queue(self, call: Call, message: bytes, now: float) -> None:
        call.document = message
        call.unsent = memoryview(message)
        call.deadline_s = now + READ_TIME_MAX_S

    def _continue_document(self, call: Call, now: float) -> None:
        share_size = max(WRITE_SIZE // len(self.calls), FRAME_SIZE_MAX)
        size = min(self._h2.local_flow_control_window(call.stream_id), share_size)
        if size <= 0:  # a client that lowers its initial window can make it negative
            return
        part = call.unsent[:size]
        for start in range(0, len(part), FRAME_SIZE_MAX):
            self._h2.send_data(call.stream_id, part[start : start + FRAME_SIZE_MAX])
            self._allowance_size += INPUT_SIZE_PER_FRAME
        call.unsent = call.unsent[size:]
        if not call.unsent:
            self._document_sent(call, now)

    def _document_sent(self, call: Call, now: float) -> None:
        call.unsent = NOTHING
        call.deadline_s = inf
        if call.method != "SyncFlags":
            self._end(call, Status.OK, "", now)
        elif call.pinged is None:
            self._ping(call)
        else:
            call.needs_ping = True

    def _ping(self, call: Call) -> None:
        self._h2.ping(call.stream_id.to_bytes(8))
        call.pinged = call.version
        call.needs_ping = False

    def _ping_acknowledged(self, call: Call, now: float) -> None:
        self._server.programs.confirm(call.listing, call.pinged)
        has_all_documents = not (call.is_probed or call.needs_ping or call.unsent)
        call.pinged = None
        call.is_probed = False
        if call.pacer is not None and has_all_documents:
            call.pacer.received(now)

    def _probe(self, listing: Listing) -> None:
        """Send a PING, unless the program already owes an acknowledgement."""
        for call in self.calls.values():
            if call.listing is listing and call.pinged is None and not call.unsent:
                self._ping(call)
                call.is_probed = True
                self._wake()
                return

    def _refuse_token(self, call: Call, now: float) -> None:
        if call.request:
            with suppress(RemoteProtocolError):  # the call keeps the name of its user agent
                call.read_request()
        if call.method:  # even GetMetadata, since a provider may get no further
            programs = self._server.programs
            traits = self.origin.traits(call.selector, call.hostname, is_relayed=call.is_relayed)
            token = self._server.token_in(call.authorization)
            programs.refusals.add(
                programs.new_stream(call.name, self.origin.address, "", traits, token),
                PROVIDER_TIMING,
                was_accepted=call.listing is not None,
                is_countable=call.method == "SyncFlags",
            )
        self._refuse(call, Status.UNAUTHENTICATED, _TOKEN_REQUIRED, now)

    def _refuse(self, call: Call, status: Status, why: str, now: float, event: str = "refused") -> None:
        self._server.report(event, self._peer, why, status)
        self._end(call, status, why, now)

    def _end(self, call: Call, status: Status, why: str, now: float, ending: Ending = Ending.ENDED) -> None:
        self._remove(call, Ending.DROPPED if status is Status.DEADLINE_EXCEEDED else ending, now)
        if call.unsent:  # Trailers must not follow half a message. After CANCEL, .NET's provider would never reconnect.
            self._h2.reset_stream(call.stream_id, ErrorCodes.INTERNAL_ERROR)
        else:
            trailers = [("grpc-status", str(status.value)), ("grpc-message", why)]
            headers = trailers if call.document else [*_RESPONSE_HEADERS, *trailers]
            self._h2.send_headers(call.stream_id, headers, end_stream=True)

    def _remove(self, call: Call, ending: Ending, now: float) -> None:
        del self.calls[call.stream_id]
        if call.listing is not None:
            self._listings.end(call.listing, ending, now, may_renew=now >= call.renewable_s)
        if call.listing is not None and ending is Ending.CLOSED:
            self._unused_until_s = now + RENEWAL_TIME_MAX_S
        elif call.request is None:
            self._unused_until_s = max(self._unused_until_s, now + WAIT_TIME_MAX_S)

    def _go_away(self, code: int, now: float, ending: Ending = Ending.ENDED) -> None:
        if not self.is_closed:
            self.connection_lost(ending, now)
            self._h2.close_connection(code)
