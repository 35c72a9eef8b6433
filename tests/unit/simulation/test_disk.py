"""Tests of the simulated disk under the shipped journal."""

from random import Random
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import JournalError
from onevalue.common.types import Generation
from onevalue.simulation.clock import Clock, NodeClock
from onevalue.simulation.disk import Disk
from onevalue.store.journal.records import LamportClocks, Peer
from onevalue.store.state import State
from onevalue.store.store import Source

ONE, TWO = State(Generation(1), 1), State(Generation(2), 2)


class DiskTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.node = NodeClock(self.clock)
        self.disk = Disk(Random(1), write_s=0.01)
        self.journal = self.disk.open(self.node)

    def run_for(self, seconds: float) -> None:
        self.clock.run_until(self.clock.now + seconds)

    def test_a_write_is_durable_before_it_is_acknowledged(self) -> None:
        done = self.journal.commit([TWO])
        self.assertNoResult(done)
        self.run_for(0.02)
        self.successResultOf(done)
        assert self.disk.state == TWO
        self.journal.commit([ONE])
        self.run_for(1.0)
        assert self.disk.state == TWO

    def test_peers_and_clocks_survive_a_restart(self) -> None:
        self.journal.learn(ONE, Source.EVENT)
        self.journal.save_peers([Peer("n2", "10.0.0.2", 7946)])
        self.journal.save_clocks(LamportClocks(1, 2, 3))
        self.run_for(3.0)
        contents = self.disk.open(NodeClock(self.clock)).contents
        assert (contents.state, contents.clocks) == (ONE, LamportClocks(1, 2, 3))
        assert [peer.name for peer in contents.peers] == ["n2"]
        self.disk.wipe()
        assert self.disk.open(NodeClock(self.clock)).contents.state is None

    def test_a_process_that_dies_first_has_written_nothing(self) -> None:
        done = self.journal.commit([ONE])
        self.node.is_dead = True
        self.run_for(1.0)
        self.assertNoResult(done)
        assert self.disk.state is None

    def test_a_broken_disk_refuses_until_it_is_repaired(self) -> None:
        self.disk.broken = "disk is full"
        refused = self.journal.commit([ONE])
        self.journal.learn(TWO, Source.EVENT)
        self.run_for(5.0)
        self.failureResultOf(refused, JournalError)
        assert self.disk.state is None
        self.disk.repair()
        self.run_for(31.0)
        assert self.disk.state == TWO

    def test_a_failed_fsync_is_in_doubt_until_the_next_write(self) -> None:
        found: dict[State | None, None] = {}
        for seed in range(20):
            for succeeds in (False, True):
                disk = Disk(Random(seed), write_s=0.01)
                journal = disk.open(self.node)
                disk.syncs = False
                refused = journal.commit([TWO])
                self.run_for(0.02)
                failure: Any = self.failureResultOf(refused, JournalError)
                assert failure.value.in_doubt
                assert disk.state is None
                if succeeds:
                    disk.repair()
                    journal.commit([ONE])
                    self.run_for(0.02)
                disk.lose_power()
                assert not succeeds or disk.state == ONE
                found[disk.state] = None
        assert set(found) == {None, ONE, TWO}

    def test_a_hung_disk_blocks_all_writes(self) -> None:
        self.disk.hangs = True
        done = self.journal.commit([ONE])
        self.run_for(5.0)
        self.assertNoResult(done)
        self.disk.repair()
        self.run_for(0.1)
        self.successResultOf(done)

    def test_there_is_no_history(self) -> None:
        self.failureResultOf(self.journal.history(3), JournalError)
        self.successResultOf(self.journal.close())
