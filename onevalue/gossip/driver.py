"""Runs the pure gossip core on the reactor.

The driver passes packets, streams and deadlines to the core, and then drains it: it hands on the core's events, sends
its packets, opens its streams and sets one timer. An exception is logged, and the next input is handled as usual.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionRefusedError  # noqa: A004  # Twisted has its own
from twisted.internet.interfaces import IDelayedCall
from twisted.python.failure import Failure

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.monitoring.logs import LimitedLog
from onevalue.common.scheduling.deadlines import earliest
from onevalue.common.scheduling.deferreds import error_text
from onevalue.common.scheduling.scheduler import cancel
from onevalue.common.types import Address, Reactor
from onevalue.gossip.serf.core import Serf
from onevalue.gossip.serf.events import LeaveDone, SerfEvent
from onevalue.gossip.transport import Transport
from onevalue.gossip.wire.memberlist_messages import StreamMessage
from onevalue.gossip.wire.streams import Outgoing

TIMER_PAUSE_MIN_S = 0.001  # shortest timer, so that a deadline that is always in the past does not spin the reactor
FAULT_PAUSE_S = 1.0  # shortest timer after an exception, so that a recurring one does not fill the log


class Driver:
    """Connects a `Serf` to its transport and the clock. After calling the core directly, call `drain`.

    Args:
        on_pass: called in each pass of a drain, before packets are sent.
        deadline: returns when `on_pass` has work next, or None.
    """

    def __init__(
        self,
        *,
        reactor: Reactor,
        serf: Serf,
        transport: Transport,
        log: LimitedLog,
        on_event: Callable[[SerfEvent], None],
        on_pass: Callable[[], None],
        deadline: Callable[[], float | None],
    ) -> None:
        self.is_open = False
        self._is_bound = False
        self._reactor = reactor
        self._serf = serf
        self._transport = transport
        self._log = log
        self._on_event = on_event
        self._on_pass = on_pass
        self._deadline = deadline
        self._is_draining = False
        self._timer: IDelayedCall | None = None
        self._timer_at: float | None = None
        self._timer_pause_s = TIMER_PAUSE_MIN_S
        self._has_left = False
        self._leaving: Deferred[None] | None = None

    def bind(self) -> None:
        """Bind both ports, once. If either is in use, raise CannotListenError and leave both unbound."""
        if not self._is_bound:
            self._transport.open(self)
            self._is_bound = True

    def open(self) -> None:
        """Bind the ports as `bind` does, and begin to run the core's timer."""
        self.bind()
        self.is_open = True

    def leave(self) -> Deferred[None]:
        """Announce that this node leaves. The Deferred fires when the core is done and its packets are sent."""
        left = self._leaving = Deferred()
        with self.guarded("leaving"):
            self._serf.leave(self._reactor.seconds())
        self.drain()
        return left

    def drain(self) -> None:
        """Process all pending output of the core, then set the timer. A re-entrant call does nothing."""
        if self._is_draining:
            return
        self._is_draining = True
        try:
            while self._drain_once():
                pass
        finally:
            self._is_draining = False
        self._set_timer()
        if self._has_left and self._leaving is not None:
            left, self._leaving = self._leaving, None
            left.callback(None)

    def stop(self) -> None:
        """Cancel the timer, and set no new one."""
        self.is_open = False
        cancel(self._timer)
        self._timer = None

    @contextmanager
    def guarded(self, what: str) -> Iterator[None]:
        """Log and suppress any exception in the `with` block. `what` describes the input that was being handled."""
        try:
            yield
        except Exception:  # noqa: BLE001  # one bug must not stop the node
            self._fault(what)

    def _fault(self, what: str) -> None:
        self._timer_pause_s = FAULT_PAUSE_S
        self._log.failure("{what} failed; the node continues", Failure(), what=what)

    def _drain_once(self) -> bool:
        """Process the core's output once. Return True if there was any, since handling it may have produced more."""
        busy = False
        while (event := self._serf.next_event()) is not None:
            busy = True
            self._has_left |= isinstance(event, LeaveDone)
            with self.guarded("an event"):
                self._on_event(event)
        self._on_pass()
        for data, address in self._serf.datagrams_to_send():
            busy = True
            self._transport.send(data, address)
        for request in self._serf.streams_to_open():
            busy = True
            self._transport.ask(request)
        return busy

    def _set_timer(self) -> None:
        deadline = earliest(self._serf.next_deadline(), self._deadline())
        if deadline == self._timer_at and self._timer is not None:
            return
        cancel(self._timer)
        self._timer = None
        self._timer_at = deadline
        if deadline is not None and self.is_open:
            wait_s = max(self._timer_pause_s, deadline - self._reactor.seconds())
            self._timer = self._reactor.callLater(wait_s, self._timer_fired)

    def _timer_fired(self) -> None:
        self._timer = None
        self._timer_pause_s = TIMER_PAUSE_MIN_S
        with self.guarded("a deadline"):
            self._serf.handle_timer(self._reactor.seconds())
        self.drain()

    # Receiver: what the transport calls -----------------------------------------------------------------------------

    def datagram_received(self, data: bytes, source: Address) -> None:
        try:
            self._serf.receive_datagram(data, source, self._reactor.seconds())
        except Exception:  # noqa: BLE001  # like `guarded`, without its cost for every packet
            self._fault("a packet")
        self.drain()

    def stream_received(self, message: StreamMessage) -> Outgoing | None:
        reply: Outgoing | None = None
        with self.guarded("a stream"):
            reply = self._serf.receive_stream(message, self._reactor.seconds())
        self.drain()
        return reply

    def stream_malformed(self, error: RemoteProtocolError, host: str) -> None:
        self._serf.swim.stream_refused(error, host, self._reactor.seconds())
        self._log.info("rejected a gossip stream from {host}: {reason}", host=host, reason=str(error))

    def stream_ended(self, request_id: int, result: StreamMessage | Failure) -> None:
        now = self._reactor.seconds()
        with self.guarded("the end of a stream"):
            if isinstance(result, Failure):
                refused = result.check(ConnectionRefusedError) is not None
                error = result.value
                reason = error if isinstance(error, RemoteProtocolError) else error_text(error)
                self._serf.stream_failed(request_id, reason, now, refused=refused)
            else:
                self._serf.stream_completed(request_id, result, now)
        self.drain()
