"""A member that has stalled reads its messages before it accuses others (`StallDetector`)."""

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Incarnation
from onevalue.gossip.settings import LAN, SwimSettings
from onevalue.gossip.swim.gossip import STALL_SHARE
from onevalue.gossip.swim.probe import DROPPED_MAX
from onevalue.gossip.swim.suspicion import POSTPONEMENTS_MAX, Suspicion
from onevalue.gossip.wire.memberlist_messages import Ack, Alive, NodeStatus, Ping, Suspect
from tests.support.gossip.swim_bench import Bench, address_of, alive

QUIET = SwimSettings(
    probe_interval_s=1000.0
)  # its suspicions last 4000 to 24000 s, so that little else happens meanwhile


def stall_for(bench: Bench, seconds: float) -> None:
    bench.now += seconds
    bench.swim.handle_timer(bench.now)


def status(bench: Bench, name: str) -> NodeStatus | None:
    record = bench.swim.member(name)
    return None if record is None else record.status


def suspicion_s(bench: Bench, name: str) -> float:
    return bench.swim._states._suspicions[name].deadline


class SuspicionTests(SynchronousTestCase):
    def suspected(self) -> Bench:
        bench = Bench("bcde", QUIET)
        bench.deliver(Suspect(Incarnation(1), "b", "x"))
        return bench

    def test_a_refutation_that_came_meanwhile_counts(self) -> None:
        bench = self.suspected()
        stall_for(bench, 30_000.0)
        assert status(bench, "b") is NodeStatus.SUSPECT
        bench.deliver(alive("b", 2))
        bench.wait(60.0)
        assert status(bench, "b") is NodeStatus.ALIVE

    def test_an_unrefuted_suspicion_ends_one_probe_timeout_after_the_stall(self) -> None:
        bench = self.suspected()
        stall_for(bench, 30_000.0)
        bench.wait(LAN.probe_timeout_s - 0.01)
        assert status(bench, "b") is NodeStatus.SUSPECT
        bench.wait(0.02)
        assert status(bench, "b") is NodeStatus.DEAD

    def test_a_later_deadline_is_not_extended(self) -> None:
        bench = self.suspected()
        before = suspicion_s(bench, "b")
        stall_for(bench, 5.0)
        assert suspicion_s(bench, "b") == before

    def test_a_longer_stall_does_not_consume_the_timeout(self) -> None:
        suspicion = Suspicion("x", wanted=0, min_s=10.0, max_s=60.0, now=0.0)
        assert not any(suspicion.postpone(float(until)) for until in range(11))
        assert suspicion.deadline == 10.0
        assert [suspicion.postpone(11.0 + count) for count in range(POSTPONEMENTS_MAX + 1)] == [
            True
        ] * POSTPONEMENTS_MAX + [False]
        assert suspicion.deadline == 10.0 + POSTPONEMENTS_MAX

    def test_confirmations_do_not_end_it_before_that(self) -> None:
        bench = self.suspected()
        stall_for(bench, 30_000.0)
        bench.deliver(*(Suspect(Incarnation(1), "b", accuser) for accuser in "cde"))
        bench.wait(0.1)
        assert status(bench, "b") is NodeStatus.SUSPECT

    def test_a_member_that_stalls_repeatedly_eventually_accuses(self) -> None:
        bench = self.suspected()
        stall_for(bench, 30_000.0)
        for _ in range(POSTPONEMENTS_MAX):
            assert status(bench, "b") is NodeStatus.SUSPECT
            stall_for(bench, LAN.probe_timeout_s + 0.3)
        assert status(bench, "b") is NodeStatus.DEAD


class ProbeTests(SynchronousTestCase):
    def begun(self) -> tuple[Bench, Ping]:
        bench = Bench("bcde")
        ping = bench.wait_for(Ping)[0]
        assert isinstance(ping, Ping)
        return bench, ping

    def test_the_probe_in_progress_is_not_evidence(self) -> None:
        bench, first = self.begun()
        stall_for(bench, 30.0)
        [(again, address)] = bench.sent_of(Ping)
        assert isinstance(again, Ping)
        assert (again.node, address) == (first.node, address_of(first.node))
        assert bench.swim.counters["probes_dropped"] == 1
        bench.wait(0.4)
        bench.deliver(Ack(again.seq_no))
        assert bench.swim.counters["probes_failed"] == 0
        assert bench.swim.status()["suspicions"] == 0

    def test_a_late_ack_of_a_dropped_probe_is_ignored(self) -> None:
        bench, first = self.begun()
        stall_for(bench, 30.0)
        health = bench.swim.health_score
        bench.deliver(Ack(first.seq_no))
        assert bench.swim.health_score == health

    def test_consecutive_dropped_probes_are_bounded(self) -> None:
        bench, _ = self.begun()
        for _ in range(DROPPED_MAX):
            stall_for(bench, 100.0)
        assert bench.swim.counters["probes_failed"] == 0
        stall_for(bench, 100.0)
        assert bench.swim.counters["probes_dropped"] == DROPPED_MAX
        assert bench.swim.counters["probes_failed"] == 1


class HealthTests(SynchronousTestCase):
    def test_missed_probes_raise_the_health_score(self) -> None:
        slow = SwimSettings(probe_interval_s=5.0)
        table = [
            (0.3, 1, LAN),
            (0.9, 1, LAN),
            (1.3, 2, LAN),
            (4.3, 5, LAN),
            (1e6, 7, LAN),
            (4.3, 1, slow),
            (6.0, 2, slow),
        ]
        for stall_s, score, settings in table:
            bench = Bench(settings=settings)
            bench.wait(5.0)
            due = bench.swim._stalls._due
            assert due is not None
            stall_for(bench, due - bench.now + stall_s)
            assert bench.swim.health_score == score, stall_s
            assert bench.swim.counters["stalls"] == 1

    def test_a_small_delay_is_not_a_stall(self) -> None:
        """Ignore a delay below half a probe timeout: timers are never exact."""
        bench = Bench("b", QUIET)
        for _ in range(20):
            due = bench.swim._stalls._due
            assert due is not None
            stall_for(bench, due - bench.now + STALL_SHARE * LAN.probe_timeout_s - 0.001)
        assert (bench.swim.health_score, bench.swim.counters["stalls"]) == (0, 0)

    @pytest.mark.slow
    def test_an_expired_deadline_is_not_a_stall(self) -> None:
        """Ignore the past deadline of a suspicion that confirmations have shortened."""
        bench = Bench("bcde", QUIET)
        bench.deliver(Suspect(Incarnation(1), "b", "x"))
        bench.wait(10_000.0)
        bench.deliver(*(Suspect(Incarnation(1), "b", accuser) for accuser in "cde"))
        bench.wait(0.01)
        assert status(bench, "b") is NodeStatus.DEAD
        assert bench.swim.counters["stalls"] == 0

    def test_a_stall_counts_once(self) -> None:
        bench = Bench("b", QUIET)
        stall_for(bench, 100.0)
        for _ in range(3):
            stall_for(bench, 0.0)
        assert bench.swim.counters["stalls"] == 1

    def test_stall_detection_draws_no_random_numbers(self) -> None:
        """Otherwise it would change the run of every seed."""
        bench = Bench("bcde", QUIET)
        bench.deliver(Suspect(Incarnation(1), "b", "x"))
        before = bench.swim._common.rng.getstate()
        bench.swim._stalls.check(bench.now + 100.0)
        assert bench.swim._common.rng.getstate() == before
        assert bench.swim.counters["stalls"] == 1


class IdleTests(SynchronousTestCase):
    def idle(self) -> Bench:
        bench = Bench("bcde")
        for _ in range(20):
            bench.deliver(Ack(bench.wait_for(Ping)[0].seq_no))
        return bench

    def test_it_wakes_only_to_probe(self) -> None:
        bench = self.idle()
        assert bench.swim.next_deadline() == pytest.approx(bench.now + LAN.probe_interval_s)
        assert (bench.swim.health_score, bench.swim.counters["stalls"]) == (0, 0)

    def test_updates_are_sent_in_the_next_round(self) -> None:
        bench = self.idle()
        bench.wait(0.7)
        bench.deliver(alive("b", 2))
        assert 0 < bench.swim.next_deadline() - bench.now <= LAN.gossip_interval_s
        bench.wait(LAN.gossip_interval_s)
        assert len(bench.sent_of(Alive)) == LAN.gossip_nodes
        assert bench.swim.counters["stalls"] == 0

    def test_a_late_probe_reveals_a_stall(self) -> None:
        for reads_first in (False, True):
            bench = self.idle()
            bench.now += 4.5
            if reads_first:
                bench.deliver(alive("b", 2))
            stall_for(bench, 0.0)
            assert (bench.swim.health_score, bench.swim.counters["stalls"]) == (4, 1)
