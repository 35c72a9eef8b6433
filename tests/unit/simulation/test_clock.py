"""Tests of virtual time."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.simulation.clock import WALL_CLOCK_START_S, Clock, NodeClock


class ClockTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.node = NodeClock(self.clock)
        self.done: list[tuple[float, str]] = []

    def note(self, what: str) -> None:
        self.done.append((self.clock.now, what))

    def test_calls_run_in_time_order(self) -> None:
        for delay_s, what in [(2.0, "c"), (1.0, "a"), (1.0, "b"), (3.0, "late")]:
            self.node.callLater(delay_s, self.note, what)
        self.clock.run_until(2.5)
        assert self.done == [(1.0, "a"), (1.0, "b"), (2.0, "c")]
        assert (self.clock.now, self.clock.steps) == (2.5, 3)

    def test_a_cancelled_call_does_not_run(self) -> None:
        cancelled, made = self.node.callLater(1.0, self.note, "a"), self.node.callLater(1.0, self.note, "b")
        cancelled.cancel()
        assert (cancelled.active(), made.active(), made.getTime()) == (False, True, 1.0)
        self.clock.run_until(1.0)
        assert self.done == [(1.0, "b")]
        assert not made.active()

    def test_a_stall_delays_only_that_node(self) -> None:
        other = NodeClock(self.clock)
        self.node.callLater(1.0, self.note, "a")
        self.node.callLater(2.0, self.note, "b")
        other.callLater(1.5, self.note, "other")
        self.node.stalled_until = 3.0
        self.clock.run_until(4.0)
        assert self.done == [(1.5, "other"), (3.0, "a"), (3.0, "b")]

    def test_after_a_stall_timers_run_before_input(self) -> None:
        """As in a real reactor, a stalled node may suspect others before it reads their acks."""
        self.clock.call(1.0, self.node, self.note, "packet")
        self.node.callLater(2.0, self.note, "timer")
        self.node.stalled_until = 3.0
        self.clock.run_until(4.0)
        assert self.done == [(3.0, "timer"), (3.0, "packet")]

    def test_a_dead_node_does_nothing(self) -> None:
        self.node.callLater(1.0, self.note, "a")
        self.node.is_dead = True
        self.clock.run_until(2.0)
        assert self.done == []

    def test_each_call_takes_time_on_a_slow_node(self) -> None:
        self.node.step_s = 0.25
        for what in "abc":
            self.node.callLater(1.0, self.note, what)
        self.clock.run_until(2.0)
        assert self.done == [(1.0, "a"), (1.25, "b"), (1.5, "c")]

    def test_only_the_wall_clock_can_be_wrong(self) -> None:
        self.clock.run_until(5.0)
        self.node.wall_offset_s = -3600.0
        assert self.node.seconds() == 5.0
        assert self.node.wall_clock() == WALL_CLOCK_START_S + 5.0 - 3600.0

    def test_the_after_hook_gets_the_owner(self) -> None:
        seen: list[NodeClock] = []
        self.node.callLater(1.0, self.note, "a")
        self.clock.call(1.0, None, self.note, "network")
        self.clock.run_until(2.0, seen.append)
        assert seen == [self.node]
