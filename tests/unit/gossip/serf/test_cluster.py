"""Small clusters of `Serf` nodes on a network in memory, in virtual time."""

from dataclasses import replace
from functools import partial

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import Status
from onevalue.gossip.serf.core import Serf
from onevalue.gossip.serf.events import JoinDone, MemberFailed, MemberJoin, MemberReap, UserEvents
from onevalue.gossip.settings import LAN, SerfSettings
from tests.support.gossip.serf_net import SerfNet, emitted, make_serf, member, quick, receive_alive

ALIVE, FAILED, LEFT = Status.ALIVE, Status.FAILED, Status.LEFT


def _joined(size: int, *, seed: int = 1, settings: SerfSettings | None = None, loss: float = 0.0) -> SerfNet:
    net = SerfNet(size, settings=settings, swim_settings=quick(), seed=seed, loss=loss)
    net.join_all()
    net.run(3.0)
    net.clear_events()
    return net


def _update_tags(serf: Serf, tags: dict[str, str], _: object, now: float) -> None:
    serf.update_tags(tags, now)


def _deploy(serf: Serf, payload: bytes, _: object, now: float) -> None:
    serf.user_event("deploy", payload, coalesce=False, now=now)


class MembershipTests(SynchronousTestCase):
    def test_two_nodes_that_join_know_each_other_with_their_tags(self) -> None:
        net = SerfNet(2)
        net.join("n2", "n1")
        assert net.run_until(lambda: net.all_see(ALIVE, ["n1", "n2"]), 1.0)
        for at, other, index in [("n1", "n2", "2"), ("n2", "n1", "1")]:
            known = member(net.serfs[at], other)
            assert known is not None
            assert known.tags == {"index": index}
            assert [event.member.name for event in net.emitted(at, MemberJoin)] == [at, other]
        assert [event.error for event in net.emitted("n2", JoinDone)] == [None]

    def test_all_nodes_mark_a_crashed_member_failed(self) -> None:
        net = _joined(5)
        net.crash("n4")
        assert net.run_until(lambda: net.all_see(FAILED, ["n4"]), 20.0)
        net.run(20.0)
        for name in ("n1", "n2", "n3", "n5"):
            assert [event.member.name for event in net.emitted(name, MemberFailed)] == ["n4"]

    def test_only_requested_joins_are_reported(self) -> None:
        net = SerfNet(2, swim_settings=replace(LAN, push_pull_interval_s=1.0))
        net.join_all()
        assert [event.error for event in net.emitted("n2", JoinDone)] == [None]
        net.clear_events()
        net.run(10.0)
        assert all(net.emitted(name, JoinDone) == [] for name in net.names)

    def test_new_tags_reach_all(self) -> None:
        net = _joined(4)
        net.call("n2", lambda _, now: net.serfs["n2"].update_tags({"role": "db"}, now))
        net.run(3.0)
        assert [member(net.serfs[name], "n2").tags for name in net.names] == [{"role": "db"}] * 4

    @pytest.mark.slow
    def test_a_node_that_restarts_with_incarnation_one_becomes_alive_everywhere(self) -> None:
        for downtime_s, leaves in [(0.2, False), (20.0, False), (20.0, True)]:
            self._check_restart(downtime_s, leaves=leaves)

    def _check_restart(self, downtime_s: float, *, leaves: bool) -> None:
        net = _joined(4)
        for run in ("1", "2", "3"):  # the others remember an incarnation above 1
            net.call("n4", partial(_update_tags, net.serfs["n4"], {"run": run}))
        net.run(3.0)
        if leaves:
            net.call("n4", lambda _, now: net.serfs["n4"].leave(now))
            net.run(7.1)
        net.crash("n4")
        net.run(downtime_s)
        net.begin(4)
        net.join("n4", "n2")
        net.run(5.0)
        assert net.all_see(ALIVE, net.names), (downtime_s, leaves)
        net.run(60.0)
        assert net.all_see(ALIVE, net.names), (downtime_s, leaves)
        assert all(member(net.serfs[name], "n4").tags == {"index": "4"} for name in net.names)

    def test_a_left_member_is_reaped_after_its_time(self) -> None:
        net = _joined(4, settings=SerfSettings(tombstone_timeout_s=30.0, reconnect_timeout_s=60.0))
        net.call("n4", lambda _, now: net.serfs["n4"].leave(now))
        net.run(7.1)
        net.crash("n4")
        net.crash("n3")
        net.run(120.0)
        for name in ("n1", "n2"):
            assert [event.member.name for event in net.emitted(name, MemberReap)] == ["n4", "n3"]
            assert [each.name for each in net.serfs[name].members()] == ["n1", "n2"]


class ReconnectTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_a_partition_that_outlasts_all_timeouts_heals_automatically(self) -> None:
        for left in (["n1"], ["n1", "n2"]):
            self._check_partition(left)

    def _check_partition(self, left: list[str]) -> None:
        settings = SerfSettings(
            reconnect_timeout_s=120.0
        )  # of the larger side only the isolated node keeps whom it lost
        net = _joined(4, settings=settings if len(left) == 1 else None)
        right = [name for name in net.names if name not in left]
        net.cut(left, right)
        net.run(300.0)
        for name in left:
            assert [net.status(name, other) for other in right] == [FAILED] * len(right)
        net.heal()
        assert net.run_until(lambda: net.all_see(ALIVE, net.names), 90.0), left

    def test_an_isolated_node_keeps_dialling_failed_members_past_the_reap_timeout(self) -> None:
        settings = SerfSettings(reconnect_timeout_s=60.0)
        serf = make_serf(1, settings=settings, swim_settings=replace(LAN, tcp_pings=False))
        serf.start(0.0)
        receive_alive(serf, "n2", 2)
        dialled: list[float] = []
        while (now := serf.next_deadline()) is not None and now < 3600.0:
            serf.handle_timer(now)
            serf.datagrams_to_send()
            if serf.streams_to_open():
                dialled.append(now)
        assert [each.status for each in serf.members()] == [ALIVE, FAILED]
        failed_at = 60.0
        late = [at for at in dialled if at > failed_at]
        assert (
            max(b - a for a, b in zip(late, [*late[1:], 3600.0], strict=True)) <= settings.reconnect_interval_s + 0.01
        )
        assert not any(isinstance(event, MemberReap) for event in emitted(serf))

    def test_a_node_does_not_dial_its_own_address(self) -> None:
        """Skip a failed member at this node's address: the node had that name before."""
        serf = make_serf(1, name="renamed", swim_settings=replace(LAN, tcp_pings=False))
        serf.start(0.0)
        receive_alive(serf, "n1", 1)
        while (now := serf.next_deadline()) is not None and now < 300.0:
            serf.handle_timer(now)
            assert all(now < 60.0 for _ in serf.streams_to_open())  # exchanges with n1 until it has failed
        assert [each.status for each in serf.members()] == [FAILED, ALIVE]

    def test_a_leaving_node_does_not_dial(self) -> None:
        """Dial no member: a push/pull would bring this node back."""
        serf = make_serf(1, swim_settings=replace(LAN, tcp_pings=False))
        serf.start(0.0)
        receive_alive(serf, "n2", 2)
        serf.leave(0.1)
        while (now := serf.next_deadline()) is not None and now < 200.0:
            serf.handle_timer(now)
            assert all(now < 40.0 for _ in serf.streams_to_open())  # exchanges with n2 until it has failed


class EventTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_an_event_reaches_all_others_exactly_once(self) -> None:
        net = _joined(6, loss=0.1)
        for number, name in enumerate(net.names):
            net.call(name, partial(_deploy, net.serfs[name], name.encode()))
            net.run(0.1 * number)
        net.run(120.0)
        for name in net.names:
            received = [each.payload for event in net.emitted(name, UserEvents) for each in event.events]
            assert sorted(received) == sorted(other.encode() for other in net.names if other != name), name

    def test_a_new_member_receives_past_events_in_one_batch(self) -> None:
        net = _joined(3)
        for payload in (b"0", b"1", b"2"):
            net.call("n1", partial(_deploy, net.serfs["n1"], payload))
        net.run(3.0)
        net.begin(4)
        net.join("n4", "n2")
        net.run(5.0)
        (all_of_them,) = net.emitted("n4", UserEvents)
        assert [each.payload for each in all_of_them.events] == [b"0", b"1", b"2"]

    def test_a_held_event_is_gossiped_only_by_its_sender(self) -> None:
        net = SerfNet(3, held_events=["onevalue"])
        net.join_all()
        net.run(3.0)
        net.cut(["n1"], ["n3"])
        net.call(
            "n1",
            lambda _, now: net.serfs["n1"].user_event(
                "onevalue", b"7", coalesce=False, is_urgent=True, direct=[net.nodes["n2"].address], now=now
            ),
        )
        net.run(1.0)
        assert [each.relay_wanted for each in net.emitted("n2", UserEvents)[0].events] == [True]
        assert net.emitted("n3", UserEvents) == []

    def test_runs_are_deterministic_per_seed(self) -> None:
        runs = []
        for _ in range(2):
            net = _joined(4, seed=5, loss=0.2)
            net.crash("n2")
            net.run(30.0)
            runs.append([(name, repr(node.events)) for name, node in net.nodes.items()])
        assert runs[0] == runs[1]


class HeldTests(SynchronousTestCase):
    def test_each_ack_carries_the_state_digest_of_its_member(self) -> None:
        net = SerfNet(3, swim_settings=quick())
        received: set[tuple[str, str, bytes]] = set()
        for name, serf in net.serfs.items():
            serf.held = bytes if name == "n3" else name.encode
            serf.on_digest = lambda other, held, name=name: received.add((name, other, held))
        net.join_all()
        net.run(10.0)
        assert received == {("n1", "n2", b"n2"), ("n2", "n1", b"n1"), ("n3", "n1", b"n1"), ("n3", "n2", b"n2")}
        assert not any(serf.swim.counters["malformed"] for serf in net.serfs.values())
        assert net.serfs["n1"].rtt_s("n1", "n3") is not None
