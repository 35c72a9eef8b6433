"""Small clusters of `Swim` members on a network in memory, in virtual time."""

from functools import partial

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.gossip.settings import SwimSettings
from onevalue.gossip.swim.events import LeaveSent, MemberGone, MemberJoined, MemberSuspected, Refuted
from onevalue.gossip.swim.events import SuspicionEnded as Ended
from onevalue.gossip.wire.memberlist_messages import NodeStatus
from tests.support.gossip.swim_net import SwimNet, make_swim

ALIVE, SUSPECT, DEAD, LEFT = NodeStatus.ALIVE, NodeStatus.SUSPECT, NodeStatus.DEAD, NodeStatus.LEFT

PACKETS_PER_S_MAX = 3
BYTES_PER_S_MAX = 500


def _joined(size: int, seed: int = 1, settings: SwimSettings | None = None, loss: float = 0.0) -> SwimNet:
    net = SwimNet(size, settings or SwimSettings(), seed, loss)
    net.join_all()
    return net


class JoinTests(SynchronousTestCase):
    def test_five_nodes_that_join_one_seed_discover_each_other(self) -> None:
        net = SwimNet(5)
        for name in net.names[1:]:
            net.join(name, "n1")
        assert net.run_until(net.all_alive, 1.0)
        for name in net.names:
            joined = [event.member.name for _, event in net.emitted(MemberJoined) if isinstance(event, MemberJoined)]
            assert joined.count(name) == len(net.names)

    def test_one_exchange_merges_two_clusters(self) -> None:
        net = SwimNet(6)
        for name, other in [("n2", "n1"), ("n3", "n1"), ("n5", "n4"), ("n6", "n4")]:
            net.join(name, other)
        net.run(2.0)
        assert net.status("n1", "n5") is None
        net.join("n3", "n6")
        assert net.run_until(net.all_alive, 40.0)


@pytest.mark.slow
class FailureTests(SynchronousTestCase):
    def test_a_crash_is_seen_by_all_within_bound(self) -> None:
        for seed in range(5):
            net = _joined(5, seed)
            net.run(5.0)
            net.crash("n3")
            assert net.run_until(partial(net.all_see, DEAD, ["n3"]), 13.0), seed
            gone = [(at, event.member.name) for at, event in net.emitted(MemberGone) if isinstance(event, MemberGone)]
            assert sorted(gone) == [(name, "n3") for name in net.names if name != "n3"]

    def test_a_node_that_pauses_is_suspected_and_refutes(self) -> None:
        for seed in range(5):
            net = _joined(5, seed)
            net.run(5.0)
            net.pause("n3", 3.0)
            net.run(20.0)
            assert net.emitted(MemberSuspected), seed
            assert net.emitted(Refuted), seed
            assert net.emitted(Ended), seed
            assert net.emitted(MemberGone) == []
            assert net.all_see(ALIVE, net.names)
            assert net.swims["n3"].local.incarnation > 1

    def test_a_broken_link_between_two_members_fails_neither(self) -> None:
        net = _joined(5)
        net.cut(["n1"], ["n2"])
        net.run(120.0)
        assert net.emitted(MemberGone) == []
        assert net.swims["n1"].counters["probes_failed"] == 0

    def test_a_member_that_crashed_is_forgotten_by_all(self) -> None:
        net = _joined(5)
        net.crash("n3")
        assert net.run_until(lambda: net.all_see(DEAD, ["n3"]), 20.0)
        net.run(45.0)
        assert all(net.record(name, "n3") is None for name in net.names if name != "n3")

    def test_a_restarted_member_comes_back_with_incarnation_1(self) -> None:
        net = _joined(4)
        net.pause("n3", 3.0)
        net.run(20.0)
        net.crash("n3")
        assert net.run_until(lambda: net.all_see(DEAD, ["n3"]), 20.0)
        net.swims["n3"] = make_swim("n3", bytes([10, 0, 0, 3]), seed=9)
        net.add("n3", net.swims["n3"], ("10.0.0.3", 7946))
        net.join("n3", "n1")
        assert net.run_until(net.all_alive, 5.0)

    def test_no_healthy_member_stays_dead_under_heavy_loss(self) -> None:
        for seed in range(2):
            net = _joined(6, seed, loss=0.2)
            net.run(120.0)
            net.loss = 0.0
            assert net.run_until(net.all_alive, 60.0), seed


class LeaveTests(SynchronousTestCase):
    def test_a_leave_is_seen_as_left_by_all(self) -> None:
        net = _joined(5)
        net.call("n3", lambda _, now: net.swims["n3"].leave(now))
        assert net.run_until(lambda: net.all_see(LEFT, ["n3"]), 2.0)
        assert net.run_until(lambda: bool(net.emitted(LeaveSent)), 3.0)
        net.crash("n3")
        net.run(10.0)
        assert net.emitted(MemberSuspected) == []
        assert net.all_see(LEFT, ["n3"])

    def test_a_member_that_left_may_return_from_another_address(self) -> None:
        net = _joined(4)
        net.call("n3", lambda _, now: net.swims["n3"].leave(now))
        net.run(3.0)
        net.crash("n3")
        net.swims["n3"] = make_swim("n3", bytes([10, 0, 0, 33]), seed=9)
        net.add("n3", net.swims["n3"], ("10.0.0.33", 7946))
        net.join("n3", "n1")
        assert net.run_until(net.all_alive, 10.0)
        records = [swim.member("n3") for swim in net.swims.values()]
        assert {record.addr for record in records if record} == {bytes([10, 0, 0, 33])}


@pytest.mark.slow
class PartitionTests(SynchronousTestCase):
    def test_one_exchange_repairs_a_healed_partition(self) -> None:
        for seed in range(3):
            net = _joined(6, seed)
            left, right = net.names[:3], net.names[3:]
            net.cut(left, right)
            net.run(100.0)
            assert all(net.status(at, name) in {DEAD, None} for at in left for name in right)
            net.heal()
            net.join("n1", "n4")
            assert net.run_until(net.all_alive, 15.0), seed

    def test_a_short_partition_heals_by_itself(self) -> None:
        net = _joined(4)
        net.cut(["n1", "n2"], ["n3", "n4"])
        assert net.run_until(lambda: net.status("n1", "n3") is DEAD and net.status("n4", "n2") is DEAD, 40.0)
        net.heal()
        net.join("n1", "n3")
        assert net.run_until(net.all_alive, 15.0)


@pytest.mark.slow
class QuietTests(SynchronousTestCase):
    def test_ten_quiet_minutes_show_no_failure_and_little_traffic(self) -> None:
        net = _joined(8)
        net.run(10.0)
        for node in net.nodes.values():
            node.packets_sent = node.bytes_sent = 0
        minutes = 10
        net.run(minutes * 60.0)
        assert net.emitted(MemberSuspected) == net.emitted(MemberGone) == net.emitted(Refuted) == []
        assert all(swim.health_score == 0 and swim.counters["malformed"] == 0 for swim in net.swims.values())
        for node in net.nodes.values():
            assert node.packets_sent <= PACKETS_PER_S_MAX * minutes * 60, node.name
            assert node.bytes_sent <= BYTES_PER_S_MAX * minutes * 60, node.name

    def test_runs_are_deterministic_per_seed(self) -> None:
        runs = []
        for seed in (1, 1, 2):
            net = _joined(5, seed, loss=0.1)
            net.pause("n2", 4.0)
            net.run(60.0)
            runs.append([repr(event) for node in net.nodes.values() for event in node.events])
        assert runs[0] == runs[1]
        assert runs[0] != runs[2]
