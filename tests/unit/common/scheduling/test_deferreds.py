"""Test `InFlight`, `Waiters` and `error_text`."""

from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.endpoints import TCP4ClientEndpoint
from twisted.internet.protocol import Factory
from twisted.internet.testing import MemoryReactorClock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.scheduling.deferreds import InFlight, Waiters, error_text


class DeferredsTests(SynchronousTestCase):
    def test_only_pending_operations_are_kept_and_cancelled(self) -> None:
        in_flight = InFlight()
        done = in_flight.add(succeed(1))
        pending: Deferred[int] = in_flight.add(Deferred())
        assert in_flight.cancel() == [pending]
        assert (self.successResultOf(done), len(in_flight)) == (1, 0)
        self.failureResultOf(pending, CancelledError)

    def test_a_callback_may_cancel_another_waiter_and_wait_again(self) -> None:
        waiters: Waiters[int] = Waiters()
        first, second = waiters.wait(), waiters.wait()
        first.addCallback(lambda _: second.cancel()).addCallback(lambda _: waiters.wait())
        waiters.fire(1)
        self.failureResultOf(second, CancelledError)
        self.assertNoResult(first)
        waiters.fire(2)
        assert self.successResultOf(first) == 2


class ErrorTextTests(SynchronousTestCase):
    def test_a_missed_deadline_is_called_a_timeout(self):
        reactor = MemoryReactorClock()
        connecting = TCP4ClientEndpoint(reactor, "127.0.0.1", 7373).connect(Factory())
        for pending in (Deferred(), connecting):
            pending.addTimeout(5, reactor)
            reactor.advance(5)
            assert error_text(self.failureResultOf(pending).value) == "timed out"

    def test_another_error_gives_its_message_or_else_its_type(self):
        assert error_text(ValueError("not a member")) == "not a member"
        assert error_text(ValueError()) == "ValueError"
