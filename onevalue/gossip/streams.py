"""The TCP connections of gossip: each carries one message in, and at most one out.

`InboundStream` answers a request of another node, `OutboundStream` sends one of ours. Messages can have megabytes, and
decoding them takes long; so a thread does it, while the connection is paused.

Nodes call each other by HTTP at the same port. An inbound stream that begins so is handed over to another protocol.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, cast

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IAddress, IDelayedCall, IProtocol
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.scheduler import Worker, cancel
from onevalue.common.types import Reactor
from onevalue.gossip.wire.encryption import Envelope
from onevalue.gossip.wire.memberlist_messages import Err, StreamMessage
from onevalue.gossip.wire.streams import Outgoing, StreamDecoder

REACTOR_DECODE_MAX = 512
"""Bytes of a message up to which it is decoded on the reactor, as pings and acks are. A thread decodes longer ones."""

INBOUND_BYTES_MAX = 64 * 1024 * 1024
"""Bytes that all inbound streams together may hold. The stream that goes beyond that is cut off."""


CALL_START = b"P"
"""First byte of a call by HTTP, which is a POST. No stream of gossip begins with it: there a number up to 13 stands, or
244 before a label.
"""


TakeCall = Callable[[IAddress], IProtocol | None]
"""Returns the protocol of a connection with calls, by the address of its other side; None to close it."""


@dataclass(frozen=True, slots=True)
class StreamContext:
    """What all streams of a node share.

    Attributes:
        reactor: clock.
        envelope: label and keys.
        worker: runs long computations in a thread, one after the other.
    """

    reactor: Reactor
    envelope: Envelope
    worker: Worker


class MessageReader(Protocol):
    """Reads one message from a connection, then calls `message_received` or `reading_failed`, once.

    Bytes after the message are ignored.

    Args:
        context: what all streams of the node share.
        time_max_s: seconds until the connection is cut off.
        open_streams: list that has this stream while the connection is open.

    Attributes:
        size: bytes received.
        gone: fires when the connection has ended.
    """

    _log = Logger()
    _reads_requests = False

    def __init__(self, context: StreamContext, time_max_s: float, open_streams: list["MessageReader"]) -> None:
        self.size = 0
        self.gone: Deferred[None] = Deferred()
        self._context = context
        self._time_max_s = time_max_s
        self._open_streams = open_streams
        self._lost = False
        self._decoder = StreamDecoder(context.envelope, is_request=self._reads_requests)
        self._arrived: list[bytes] = []
        self._decoding = False
        self._over = False
        self._deadline: IDelayedCall | None = None

    def message_received(self, message: StreamMessage) -> None:
        """Handle the message."""
        raise NotImplementedError

    def reading_failed(self, error: RemoteProtocolError) -> None:
        """Handle that no message will come."""
        raise NotImplementedError

    def connectionMade(self) -> None:
        """Start the clock."""
        self._open_streams.append(self)
        self._deadline = self._context.reactor.callLater(self._time_max_s, self._timed_out)

    def dataReceived(self, data: bytes) -> None:
        """Decode what came, in a thread if the message is long."""
        if self._over:
            return
        self._arrived.append(data)
        self.size += len(data)
        if not self._decoding:
            self._decode()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Fail, unless a thread still decodes: its result counts."""
        self._lost = True
        self._leave()
        if not self._decoding:
            self._fail(f"the connection ended early: {reason.getErrorMessage()}")
        self.gone.callback(None)

    def _leave(self) -> None:
        """Count this stream no more, and stop its clock."""
        cancel(self._deadline)
        if self in self._open_streams:
            self._open_streams.remove(self)

    def close(self) -> None:
        """End the connection when all is sent. The deadline stays until then, for a peer that does not read."""
        self._over = True
        if self.transport is not None:
            self.transport.loseConnection()

    def abort(self) -> None:
        """End the connection now."""
        self._over = True
        if self.transport is not None:
            cast("Any", self.transport).abortConnection()

    def write(self, data: Outgoing) -> Deferred[None]:
        """Encode and write; fire when the transport has the bytes, or is gone. Fails if the message is too long."""
        done: Deferred[None] = Deferred()
        if not data.is_long:
            self._write(data.encode())
            done.callback(None)
            return done
        return self._context.worker.run(data.encode).addCallback(self._write)

    def _write(self, encoded: bytes) -> None:
        if self.transport is not None and not self._lost:
            self.transport.write(encoded)

    def _decode(self) -> None:
        data, self._arrived = b"".join(self._arrived), []
        if self.size <= REACTOR_DECODE_MAX:
            try:
                message = self._decoder.feed(data)
            except RemoteProtocolError as error:
                self._fail(error)
            else:
                self._decoded(message)
            return
        self._decoding = True
        cast("Any", self.transport).pauseProducing()
        decoding: Deferred[StreamMessage | None] = self._context.worker.run(self._decoder.feed, data)
        decoding.addCallbacks(self._decoded_in_thread, self._decoding_failed).addErrback(self._broken)

    def _decoded_in_thread(self, message: StreamMessage | None) -> None:
        self._resume()
        self._decoded(message)

    def _decoding_failed(self, failure: Failure) -> None:
        self._resume()
        error = failure.value
        if not isinstance(error, RemoteProtocolError):
            failure.raiseException()  # a bug of ours: `_broken` logs it
        self._fail(error)

    def _resume(self) -> None:
        self._decoding = False
        if self.transport is not None and not (self._lost or self._over):
            cast("Any", self.transport).resumeProducing()

    def _decoded(self, message: StreamMessage | None) -> None:
        if self._over:
            return
        if message is not None:
            self._over = True
            self.message_received(message)
        elif self._arrived:
            self._decode()
        elif self._lost:
            self._fail("the connection ended early")

    def _broken(self, failure: Failure) -> None:
        """Log a bug of ours and cut the connection, as if the network had."""
        self._log.failure("a gossip stream failed, and is closed", failure)
        self.abort()

    def _fail(self, why: str | RemoteProtocolError) -> None:
        if not self._over:
            self._over = True
            self.reading_failed(RemoteProtocolError(why) if isinstance(why, str) else why)

    def _timed_out(self) -> None:
        self._fail(f"no whole message within {self._time_max_s:g} s")
        self.abort()


class InboundStream(MessageReader):
    """A connection that another node opened.

    Args:
        context: as for MessageReader.
        time_max_s: as for MessageReader.
        open_streams: as for MessageReader.
        answer: returns the answer to the message, or None to close without one.
        malformed: called with the error, and the host of the peer, if what came is no message.
        take_call: gets each connection with calls; None: a call is malformed.
    """

    _reads_requests = True

    def __init__(
        self,
        context: StreamContext,
        time_max_s: float,
        open_streams: list[MessageReader],
        answer: Callable[[StreamMessage], Outgoing | None],
        malformed: Callable[[RemoteProtocolError, str], None],
        take_call: TakeCall | None = None,
    ) -> None:
        super().__init__(context, time_max_s, open_streams)
        self._answer = answer
        self._malformed = malformed
        self._take_call = take_call

    def dataReceived(self, data: bytes) -> None:
        """Decode what came, unless it is a call, or all inbound streams together hold too much."""
        if self._take_call is not None and not self.size and not self._over and data.startswith(CALL_START):
            self._hand_over(self._take_call, data)
            return
        super().dataReceived(data)
        if not self._over and sum(stream.size for stream in self._open_streams) > INBOUND_BYTES_MAX:
            self._fail(f"the streams to this node hold more than {INBOUND_BYTES_MAX} bytes together")
            self.abort()

    def _hand_over(self, take_call: TakeCall, data: bytes) -> None:
        """Give the connection to a protocol of its own, and end this stream. Others bound the calls and their time."""
        transport: Any = self.transport
        protocol = take_call(transport.getPeer())
        if protocol is None:
            self.abort()
            return
        self._over = True
        self._leave()
        transport.protocol = protocol
        protocol.makeConnection(transport)
        protocol.dataReceived(data)

    def message_received(self, message: StreamMessage) -> None:
        """Answer, and close."""
        reply = self._answer(message)
        if reply is None:
            self.close()
        else:
            self.write(reply).addCallback(lambda _: self.close()).addErrback(self._broken)

    def reading_failed(self, error: RemoteProtocolError) -> None:
        """Send the reason, as memberlist does (gossip-wire.md 3.1), and close. Say nothing if nothing came.

        DEPARTURE (err-answers): memberlist is silent about a wrong label, and about errors inside a readable layer.
        """
        if self.size:
            assert self.transport is not None, "something came"
            self._malformed(error, getattr(self.transport.getPeer(), "host", "?"))
            self.write(Outgoing(lambda: Err(str(error)), self._context.envelope.seal_reply, compress=False))
        self.close()


class OutboundStream(MessageReader):
    """A connection that this node opened: sends `request`, then fires `done` with the answer."""

    def __init__(
        self, context: StreamContext, time_max_s: float, open_streams: list[MessageReader], request: Outgoing
    ) -> None:
        super().__init__(context, time_max_s, open_streams)
        self._request = request
        self.done: Deferred[StreamMessage] = Deferred(lambda _: self.abort())

    def connectionMade(self) -> None:
        """Send the request."""
        super().connectionMade()
        self.write(self._request).addErrback(lambda failure: self._fail(failure.getErrorMessage()))

    def message_received(self, message: StreamMessage) -> None:
        """Close, and fire `done`."""
        self.close()
        self.done.callback(message)

    def reading_failed(self, error: RemoteProtocolError) -> None:
        """Close, and fail `done`."""
        self.close()
        if not self.done.called:
            self.done.errback(Failure(error))


class StreamFactory(Factory):
    """Gives each connection the stream that `make` returns, and closes the connection if that returns None."""

    noisy = False  # a line in the log for each connection would bury what matters

    def __init__(self, make: Callable[[], MessageReader | None]) -> None:
        self._make = make

    def buildProtocol(self, addr: IAddress | None) -> Protocol | None:  # noqa: ARG002  # Twisted's signature
        """Return a stream, or None."""
        return self._make()
