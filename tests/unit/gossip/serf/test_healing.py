"""Partitions that outlast every timeout, and lost members, in virtual time."""

from dataclasses import replace
from functools import partial
from itertools import pairwise
from random import Random

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import Status
from onevalue.common.types import Address, Incarnation
from onevalue.gossip.serf import events
from onevalue.gossip.serf.core import Serf
from onevalue.gossip.serf.join_addresses import Dialler
from onevalue.gossip.serf.members import LOST_MAX, Roster, missing_member
from onevalue.gossip.serf.reconnect import REMINDERS_MAX
from onevalue.gossip.settings import LAN, SerfSettings, SwimSettings
from onevalue.gossip.swim.members import MemberRecord
from onevalue.gossip.swim.state_rules import INCARNATION_MAX
from onevalue.gossip.wire.memberlist_messages import Alive, Dead, NodeStatus, PushPull
from onevalue.gossip.wire.packets import encode_message, encode_packet
from onevalue.gossip.wire.serf_messages import LeaveIntent, encode_serf, encode_tags
from onevalue.gossip.wire.streams import StreamDecoder
from tests.support.gossip.serf_net import UNKNOWN_ADDRESS, SerfNet, make_serf, member, receive_alive, time_of
from tests.support.gossip.swim_net import PORT, VSN, Engine

ALIVE, FAILED, LEFT = Status.ALIVE, Status.FAILED, Status.LEFT
DAY_S = 24 * 3600.0
SLOW = replace(LAN, probe_interval_s=60.0, probe_timeout_s=10.0, gossip_interval_s=10.0, push_pull_interval_s=600.0)
"""memberlist in slow motion, so that days pass quickly; Serf's timeouts are the usual ones."""

SHORT = SerfSettings(
    reap_interval_s=1.0,
    reconnect_interval_s=2.0,
    reconnect_timeout_s=10.0,
    tombstone_timeout_s=10.0,
    recent_intent_timeout_s=10.0,
)


def cluster(size: int, settings: SerfSettings | None = None, seed: int = 1, swim: SwimSettings = LAN) -> SerfNet:
    net = SerfNet(size, settings=settings, swim_settings=swim, seed=seed)
    net.join_all()
    net.run(3.0)
    net.clear_events()
    return net


def record(name: str, index: int) -> MemberRecord:
    addr = bytes([10, 1, index // 256, index % 256])
    meta = encode_tags({})
    return MemberRecord(name, addr, PORT, meta, VSN, Incarnation(1), NodeStatus.ALIVE, 0.0)


def serf_joins(serf: Serf, address: Address, name: str, _: object, now: float) -> None:
    serf.join(address, now, name)


class LeavingTests(SynchronousTestCase):
    def test_a_member_stuck_in_leaving_is_notified_and_refutes(self) -> None:
        net = cluster(3)
        net.serfs["n1"]._intake.message(encode_serf(LeaveIntent(time_of(90), "n3")), net.now)
        net.serfs["n1"]._broadcasts.take(0, 10_000, 1)  # n1 gossips it to no member
        assert net.status("n1", "n3") is Status.LEAVING
        assert net.run_until(lambda: net.status("n1", "n3") is ALIVE, 2 * SerfSettings().reap_interval_s + 2.0)

    def test_a_member_that_just_announced_its_leave_is_not_notified(self) -> None:
        healing = make_serf(1)._healing
        for index in range(2 * REMINDERS_MAX):
            healing._common.roster.joined(record(f"m{index}", index + 1), 0.0)
            healing._common.roster.leave_intent(f"m{index}", time_of(7), 0.0)
        healing._common.swim.start(0.0)
        healing._reap(0.0)
        assert healing._common.swim.datagrams_to_send() == []
        healing._reap(15.0)
        assert len(healing._common.swim.datagrams_to_send()) == REMINDERS_MAX


@pytest.mark.slow
class PartitionTests(SynchronousTestCase):
    def heals(self, net: SerfNet, cut_s: float, within_s: float, left: list[str]) -> None:
        right = [name for name in net.names if name not in left]
        net.cut(left, right)
        net.run(cut_s)
        for here, there in ((left, right), (right, left)):
            for name in here:
                assert not any(member(net.serfs[name], other) for other in there if len(here) > 1)
        net.heal()
        assert net.run_until(lambda: net.all_see(ALIVE, net.names), within_s)

    def test_two_halves_heal_after_any_time(self) -> None:
        self.heals(cluster(6, SHORT), 100.0, 20.0, ["n1", "n2", "n3"])

    def test_a_small_partitioned_minority_heals(self) -> None:
        for seed in (1, 2, 3):
            self.heals(cluster(8, SHORT, seed), 100.0, 20.0, ["n7", "n8"])

    @pytest.mark.slow
    def test_with_the_usual_timeouts_a_partition_of_days_heals(self) -> None:
        self.heals(cluster(4, swim=SLOW), 1.2 * DAY_S, 600.0, ["n1", "n2"])

    def test_an_isolated_node_rejoins(self) -> None:
        self.heals(cluster(4, SHORT), 100.0, 20.0, ["n1"])

    def test_a_side_that_restarted_during_the_partition_rejoins(self) -> None:
        for left, anew in [(["n1"], ["n1"]), (["n1", "n2", "n3"], ["n1", "n2", "n3"]), (["n1", "n2"], ["n2", "n5"])]:
            net = cluster(6, SHORT)
            right = [name for name in net.names if name not in left]
            net.cut(left, right)
            net.run(60.0)
            for name in anew:
                net.crash(name)
            net.run(5.0)
            diallers = {name: self.restart(net, name) for name in anew}
            for _ in range(600):
                self.dial(net, diallers)
                net.run(0.1)
            net.heal()
            for _ in range(200):
                self.dial(net, diallers)
                net.run(0.1)
            assert net.all_see(ALIVE, net.names), (left, anew)

    def restart(self, net: SerfNet, name: str) -> Dialler:
        peers = [each for each in net.serfs[name].members() if each.name != name] + net.serfs[name].lost()
        net.begin(int(name[1:]), clocks=net.serfs[name].clocks, lost=peers)
        targets = {f"{peer.name}/{peer.address}:{PORT}": peer.gossip_address for peer in peers}
        return Dialler([], SHORT, [net.nodes[name].address], targets, rng=Random(1))

    def dial(self, net: SerfNet, diallers: dict[str, Dialler]) -> None:
        for name, dialler in diallers.items():
            serf = net.serfs[name]
            alive = [each.gossip_address for each in serf.members() if each.status is ALIVE and each.name != name]
            dialler.observe(alive, net.now)
            for text in dialler.due(net.now):
                other = text.partition("/")[0]
                net.call(name, partial(serf_joins, serf, net.nodes[other].address, other))
                dialler.over(text, net.now)

    def test_a_member_that_left_during_the_partition_has_left_for_all(self) -> None:
        for cut_s in (20.0, 60.0):
            net = cluster(6, replace(SHORT, tombstone_timeout_s=500.0))
            net.cut(["n1", "n2", "n3"], ["n4", "n5", "n6"])
            net.run(cut_s)
            net.call("n6", lambda _, now: net.serfs["n6"].leave(now))  # noqa: B023  # called at once
            net.run(8.0)
            net.crash("n6")
            net.heal()
            assert net.run_until(lambda: net.all_see(ALIVE, ["n1", "n2", "n3", "n4", "n5"]), 20.0)  # noqa: B023  # likewise
            net.run(200.0)  # long enough for a push/pull with an informed member, too short for reaping
            for name in ("n1", "n2", "n3"):
                assert net.status(name, "n6") in {None, LEFT}, (cut_s, name)
                assert net.serfs[name].lost() == [], (cut_s, name)

    def test_a_member_that_left_meanwhile_is_not_redialled(self) -> None:
        net = cluster(4, SHORT)
        net.call("n4", lambda _, now: net.serfs["n4"].leave(now))
        net.run(10.0)
        net.crash("n4")
        net.run(30.0)
        for name in ("n1", "n2", "n3"):
            assert member(net.serfs[name], "n4") is None
            assert net.serfs[name].lost() == []

    def test_a_force_left_member_is_not_redialled(self) -> None:
        for wait_s in (20.0, 60.0):
            net = cluster(4, SHORT)
            net.crash("n4")
            net.run(wait_s)
            net.call("n1", lambda _, now: net.serfs["n1"].force_leave("n4", prune=False, now=now))  # noqa: B023  # called at once
            net.run(5.0)
            for name in ("n1", "n2", "n3"):
                known = member(net.serfs[name], "n4")
                assert known is None or known.status is LEFT
            net.run(30.0)
            assert [net.serfs[name].lost() for name in ("n1", "n2", "n3")] == [[], [], []]

    def test_an_unknown_node_at_the_address_of_a_lost_member_is_not_joined(self) -> None:
        """Ask for the name first: the address may belong to another node now."""
        net = cluster(3, SHORT)
        net.crash("n3")
        net.run(60.0)
        assert [each.name for each in net.serfs["n1"].lost()] == ["n3"]
        outsider = make_serf(3, name="outsider")
        net.serfs["outsider"] = outsider
        net.add("outsider", outsider, ("10.0.0.3", PORT))
        net.run(60.0)
        assert [each.name for each in outsider.members()] == ["outsider"]
        assert net.serfs["n1"].counters["serf_reconnects"] > 5

    def test_an_unknown_node_at_the_address_of_a_peer_is_not_joined(self) -> None:
        for name, error in [("n9", "no node named n9 responds there"), ("n2", None)]:
            net = SerfNet(2, settings=SHORT)
            net.call("n1", partial(serf_joins, net.serfs["n1"], net.nodes["n2"].address, name))
            net.run(1.0)
            assert [event.error for event in net.emitted("n1", events.JoinDone)] == [error]
            assert (net.status("n1", "n2") is ALIVE) == (error is None)

    def test_a_lost_member_that_restarts_is_found(self) -> None:
        net = cluster(3, SHORT)
        net.crash("n3")
        net.run(60.0)
        net.begin(3)
        assert net.run_until(lambda: net.all_see(ALIVE, net.names), 30.0)
        assert net.serfs["n1"].lost() == []


@pytest.mark.slow
class RedialRateTests(SynchronousTestCase):
    def dialled(self, failed: int, lost: int, until_s: float) -> list[tuple[float, bool]]:
        peers = [missing_member(f"lost{index}", (f"10.3.0.{index}", PORT)) for index in range(lost)]
        settings = SerfSettings(reconnect_timeout_s=2 * until_s)
        serf = make_serf(1, settings=settings, swim_settings=replace(LAN, tcp_pings=False), lost=peers)
        serf.start(0.0)
        for index in range(failed):
            receive_alive(serf, f"failed{index}", 100 + index)
        found: list[tuple[float, bool]] = []
        while (now := serf.next_deadline()) is not None and now < until_s:
            serf.handle_timer(now)
            serf.datagrams_to_send()
            for request in serf.streams_to_open():
                message = StreamDecoder().feed(request.data.encode())
                found.append((now, isinstance(message, PushPull)))
        return [(at, is_exchange) for at, is_exchange in found if at > 120.0]  # all have failed by then

    def test_an_isolated_node_dials_one_lost_member_per_interval(self) -> None:
        times = [at for at, is_exchange in self.dialled(0, LOST_MAX, 7200.0) if not is_exchange]
        assert len(times) > 200
        gaps = [b - a for a, b in pairwise(times)]
        assert gaps == pytest.approx([30.0] * len(gaps))

    def test_a_failed_member_does_not_wait_behind_all_lost_members(self) -> None:
        kinds = [is_exchange for _, is_exchange in self.dialled(1, LOST_MAX, 3600.0)]
        assert len(kinds) > 100
        assert all(a != b for a, b in pairwise(kinds))


@pytest.mark.slow
class FlapTests(SynchronousTestCase):
    def test_a_flapping_member_is_counted_and_reported(self) -> None:
        net = cluster(3)
        for pause_s, flaps in ((30.0, 1), (200.0, 1)):
            net.clear_events()
            net.crash("n3")
            assert net.run_until(lambda: net.status("n1", "n3") is FAILED, 30.0)
            net.run(pause_s)
            net.nodes["n3"].up = True
            assert net.run_until(lambda: net.all_see(ALIVE, net.names), 60.0)
            [joined] = [event for event in net.emitted("n1", events.MemberJoin) if event.member.name == "n3"]
            assert joined.failed_s is not None
            assert joined.failed_s >= pause_s
            assert net.serfs["n1"].counters["serf_flaps"] == flaps


@pytest.mark.slow
class ForgeryTests(SynchronousTestCase):
    """An attacker forges hundreds of members, which slows gossip, and declares the real ones dead."""

    def lie(self, net: SerfNet, incarnation: int) -> None:
        crowd = [Alive(Incarnation(1), f"x{i}", bytes([10, 9, i >> 8, i & 255]), PORT, b"", VSN) for i in range(300)]
        lies = [Dead(Incarnation(incarnation), name, "x1") for name in net.names]
        for messages in (crowd[:100], crowd[100:200], crowd[200:], lies):
            packet = encode_packet(list(map(encode_message, messages)), compress=False, crc=False)
            for name in net.names:
                net.call(name, partial(receive_packet, packet))

    def test_real_members_reconverge_immediately(self) -> None:
        for incarnation in (1, 1000, 2**32 - 1):
            net = cluster(4)
            self.lie(net, incarnation)
            assert net.run_until(lambda: net.all_see(ALIVE, ["n1", "n2", "n3", "n4"]), 1.0), incarnation  # noqa: B023

    def test_real_members_reconverge_after_packet_loss(self) -> None:
        net = cluster(4)
        net.loss = 1.0
        self.lie(net, 1)
        net.run(1.0)
        assert net.status("n1", "n2") is FAILED
        net.loss = 0.0
        assert net.run_until(lambda: net.all_see(ALIVE, net.names), 20.0)

    def test_real_members_converge_after_a_forgery_with_the_largest_incarnation(self) -> None:
        net = cluster(4)
        self.lie(net, INCARNATION_MAX)
        assert net.run_until(lambda: net.all_see(ALIVE, net.names), 60.0)


def receive_packet(packet: bytes, engine: Engine, now: float) -> None:
    engine.receive_datagram(packet, UNKNOWN_ADDRESS, now)


class LostTests(SynchronousTestCase):
    def lose(self, roster: Roster, count: int) -> None:
        for index in range(count):
            roster.joined(record(f"m{index}", index), float(index))
            roster.departed(f"m{index}", float(index))
        roster.reap(1e6, keep_failed=False)

    def test_lost_members_are_bounded(self) -> None:
        roster = Roster(SerfSettings())
        self.lose(roster, LOST_MAX + 3)
        names = [each.name for each in roster.lost()]
        assert (len(names), names[0], names[-1]) == (LOST_MAX, "m3", f"m{LOST_MAX + 2}")
        assert len(roster) == 0

    def test_a_member_that_returned_is_not_lost(self) -> None:
        roster = Roster(SerfSettings())
        self.lose(roster, 2)
        roster.joined(record("m0", 0), 1e6)
        assert [each.name for each in roster.lost()] == ["m1"]
        roster.departed("m0", 1e6)
        roster.forget("m0")
        assert [each.name for each in roster.lost()] == ["m1"]

    def test_an_old_leave_intent_does_not_end_the_search(self) -> None:
        roster = Roster(SerfSettings())
        roster.joined(record("m0", 0), 0.0)
        roster.join_intent("m0", time_of(5), 0.0)
        roster.departed("m0", 0.0)
        roster.reap(1e6, keep_failed=False)
        for ltime, lost in [(5, 1), (6, 0)]:
            outcome = roster.leave_intent("m0", time_of(ltime), 1e6)
            assert (len(roster.lost()), outcome.reaped is None) == (lost, bool(lost))

    def test_saved_peers_start_as_lost_members(self) -> None:
        peers = [missing_member(f"m{index}", ("10.1.0.1", 1 + index)) for index in range(LOST_MAX + 2)]
        roster = Roster(SerfSettings(), lost=peers)
        assert [each.name for each in roster.lost()] == [each.name for each in reversed(peers[:LOST_MAX])]
        roster.joined(record("other", 0), 0.0)
        roster.departed("other", 0.0)
        roster.reap(1e6, keep_failed=False)
        assert [each.name for each in roster.lost()][:1] == [f"m{LOST_MAX - 2}"]

    def test_members_are_counted_by_status(self) -> None:
        roster = Roster(SerfSettings())
        for index in range(4):
            roster.joined(record(f"m{index}", index), 0.0)
        for name in ("m2", "m0"):
            roster.departed(name, 1.0)
        assert [roster.count(status) for status in (ALIVE, FAILED, LEFT)] == [2, 2, 0]
        assert [each.name for each in roster.with_status(FAILED)] == ["m2", "m0"]
        roster.joined(record("m2", 2), 2.0)
        assert [each.name for each in roster.with_status(ALIVE)] == ["m1", "m3", "m2"]
