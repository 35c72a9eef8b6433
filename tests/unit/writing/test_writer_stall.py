"""Test a disk that hangs: writes behind the commit are refused, and the node can stop all the same."""

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from onevalue.common.errors import NotDurableError
from onevalue.store.journal.journal import STALL_S
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.node.setup import node_of
from tests.support.replication.node import state
from tests.support.store.writer_rig import WriterRig


class StallTests(WriterRig):
    def reason(self, done: Deferred[State]) -> str:
        return str(self.refused(done, NotDurableError))

    def test_writes_queued_behind_a_stalled_commit_are_refused(self) -> None:
        first, second = self.writer.write(60), self.writer.write(70)
        self.clock.advance(STALL_S)
        assert self.reason(second) == self.journal.problem
        self.pending(first)
        self.disk.end()
        assert self.successResultOf(first) == state(6, 60)

    def test_writes_during_a_stall_are_refused(self) -> None:
        first = self.writer.write(60)
        self.clock.advance(STALL_S)
        assert "has not responded" in self.reason(self.writer.write(70))
        self.disk.end()
        assert self.successResultOf(first) == state(6, 60)
        second = self.writer.write(80)
        self.disk.end()
        assert self.successResultOf(second) == state(7, 80)
        assert self.disk.commits == [[state(6, 60)], [state(7, 80)]]

    def test_writes_behind_another_transaction_that_stalls_are_refused(self) -> None:
        self.journal.learn(state(5, 60), Source.EVENT)
        waiting = [self.writer.write(60), self.writer.write(70)]
        self.clock.advance(STALL_S)
        for done in waiting:
            assert "has not responded" in self.reason(done)
        assert self.store.current == state(5, 50)
        self.successResultOf(self.writer.when_idle())

    def test_a_node_stops_although_the_disk_hangs(self) -> None:
        clock, closed = Clock(), []
        self.writer.write(60)
        node = node_of(clock, [], [self.writer.when_idle, lambda: closed.append(True)])
        stopped = node.stopService()
        self.pending(stopped)
        clock.advance(1.0)
        self.successResultOf(stopped)
        assert closed == [True]
        self.disk.end()  # too late to matter to anybody
        assert not clock.getDelayedCalls()
