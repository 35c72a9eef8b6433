"""Duplicate names, the conflict votes of agents, and members that return at another address."""

from functools import partial
from unittest.mock import patch

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import Status
from onevalue.common.types import Address, Incarnation
from onevalue.gossip.serf import events
from onevalue.gossip.serf.core import Serf
from onevalue.gossip.serf.names import ANNOUNCE_OFTEN_S, CONFLICT_TIMEOUT_S, CONFLICTS_MAX, RECHECK_S, REPORT_AGAIN_S
from onevalue.gossip.serf.queries import _STATUS_NUMBERS, CONFLICT
from onevalue.gossip.swim.events import NameConflict
from onevalue.gossip.wire.internal_queries import decode_conflict_answer
from onevalue.gossip.wire.memberlist_messages import Dead, User
from onevalue.gossip.wire.packets import decode_packet, encode_message, encode_packet
from onevalue.gossip.wire.serf_messages import Query, QueryResponse, decode_serf
from tests.support.gossip.serf_net import SerfNet, deliver, emitted, make_serf, member, receive_alive, time_of
from tests.support.gossip.swim_net import PORT, VSN

SECOND: Address = ("10.0.0.99", PORT)


def cluster(size: int) -> SerfNet:
    net = SerfNet(size)
    net.join_all()
    net.run(2.0)
    net.clear_events()
    return net


def begin_second(net: SerfNet, name: str = "n1") -> str:
    serf = make_serf(99, name=name)
    net.serfs["second"] = serf
    net.add("second", serf, SECOND)
    net.join("second", "n2")
    return "second"


def knows_second(net: SerfNet, at: str) -> bool:
    known = member(net.serfs[at], "n1")
    return known is not None and known.gossip_address == SECOND and known.status is Status.ALIVE


def receive_move(serf: Serf, _: object, now: float) -> None:
    receive_alive(serf, "n1", 99, now)


def receive_failure(serf: Serf, _: object, now: float) -> None:
    dead = encode_message(Dead(Incarnation(1), "n1", "outsider"))
    serf.receive_datagram(encode_packet([dead], compress=False, crc=False), SECOND, now)


class ConflictTests(SynchronousTestCase):
    def test_members_keep_the_known_node_and_both_nodes_keep_running(self) -> None:
        net = cluster(4)
        begin_second(net)
        net.run(10.0)
        dispute = net.serfs["second"].names.dispute
        assert dispute is not None
        assert dispute.other == ("10.0.0.1", PORT)
        for name in ("n1", "second"):
            assert net.emitted(name, events.LeaveDone) == []
            assert net.serfs[name].clocks.query == 1
        for name in ("n2", "n3", "n4"):
            assert len(net.emitted(name, NameConflict)) == 1
            known = member(net.serfs[name], "n1")
            assert known is not None
            assert (known.gossip_address, known.status) == (("10.0.0.1", PORT), Status.ALIVE)

    def test_two_lone_nodes_with_one_name_both_keep_running(self) -> None:
        """Serf would shut down both."""
        net = SerfNet(1)
        net.serfs["second"] = make_serf(99, name="n1")
        net.add("second", net.serfs["second"], SECOND)
        net.join("second", "n1")
        net.run(10.0)
        for name in ("n1", "second"):
            assert len(net.emitted(name, NameConflict)) == 1
            assert net.emitted(name, events.LeaveDone) == []

    def test_a_persistent_conflict_is_reported_periodically(self) -> None:
        serf = make_serf(1)
        serf.start(0.0)
        receive_alive(serf, "n2", 2)

        def conflicts(name: str, index: int, now: float) -> int:
            receive_alive(serf, name, index, now, incarnation=2)
            return sum(isinstance(event, NameConflict) for event in emitted(serf))

        assert conflicts("n1", 99, 0.0) == 1
        assert conflicts("n1", 99, REPORT_AGAIN_S - 1) == 0
        assert conflicts("n2", 99, REPORT_AGAIN_S - 1) == 1
        assert conflicts("n1", 99, REPORT_AGAIN_S) == 1
        for port in range(1, CONFLICTS_MAX + 5):
            serf.names.conflict(NameConflict(serf.swim.local, bytes([10, 0, 0, 3]), port), REPORT_AGAIN_S)
        assert len(serf.names._claims) == CONFLICTS_MAX

    def test_a_disputed_node_announces_its_address_with_backoff(self) -> None:
        serf = make_serf(1)
        serf.start(now := 0.0)
        with patch.object(serf.swim, "repeat_alive") as repeat_alive:
            for until_s, is_there, times in ((ANNOUNCE_OFTEN_S, True, 30), (300.0, True, 8), (600.0, False, 6)):
                repeat_alive.reset_mock()
                while now < until_s - 1:
                    now += 1
                    if is_there:
                        receive_alive(serf, "n1", 99, now, incarnation=3)
                    serf.handle_timer(now)
                    serf.datagrams_to_send()
                assert repeat_alive.call_count == times, until_s
        assert serf.names.dispute is None


class DuplicateNameTests(SynchronousTestCase):
    """Machines that were created from one image share a name."""

    def begin(self, *names: str) -> SerfNet:
        net = SerfNet(0)
        for index, name in enumerate(names, 1):
            self.add(net, index, name)
        return net

    def add(self, net: SerfNet, index: int, name: str) -> None:
        net.serfs[str(index)] = serf = make_serf(index, name=name)
        net.add(str(index), serf, (f"10.0.0.{index}", PORT))

    def run_on(self, net: SerfNet, seconds: float) -> None:
        end = net.now + seconds
        while net.now < end:
            up = [name for name in net.names if net.nodes[name].up]
            for name in up:
                for other in net.names:
                    if other != name:
                        net.join(name, other)
            net.run(min(30.0, end - net.now))

    def reports(self, net: SerfNet, *names: str) -> list[dict[str, list[str]]]:
        return [
            {name: [host for host, _ in found] for name, found in net.serfs[each].names.namesakes(net.now).items()}
            for each in names
        ]

    @pytest.mark.slow
    def test_all_nodes_list_the_conflicting_machines_until_they_are_renamed(self) -> None:
        net = self.begin("raspberrypi", "raspberrypi", "raspberrypi", "web-4")
        self.run_on(net, 12.0)
        all_members = {"raspberrypi": ["10.0.0.1", "10.0.0.2", "10.0.0.3"]}
        assert self.reports(net, "1", "2", "3", "4") == [all_members] * 4
        self.run_on(net, 600.0)
        assert self.reports(net, "1", "2", "3", "4") == [all_members] * 4, "as long as it is so"
        for index in (2, 3):
            net.crash(str(index))
            del net.serfs[str(index)]
            self.add(net, index, f"web-{index}")
        self.run_on(net, 60.0)
        assert self.reports(net, "1", "2", "3", "4") == [{}] * 4

    def test_a_departed_host_is_not_a_name_conflict(self) -> None:
        net = self.begin("raspberrypi", "raspberrypi", "web-3")
        self.run_on(net, 12.0)
        net.crash("2")
        self.run_on(net, CONFLICT_TIMEOUT_S + RECHECK_S)
        assert self.reports(net, "1", "3") == [{}, {}]

    def test_a_node_that_has_moved_does_not_conflict_with_itself(self) -> None:
        for size in (2, 4):
            net = cluster(size)
            net.crash("n1")
            begin_second(net)
            for _ in range(200):
                net.run(0.5)
                up = [name for name in net.names if net.nodes[name].up]
                assert self.reports(net, *up) == [{}] * size, net.now


class ResponseTests(SynchronousTestCase):
    def test_the_status_is_encoded_with_serfs_numbers(self) -> None:
        assert [_STATUS_NUMBERS[status] for status in Status] == [1, 2, 3, 4]

    def test_a_node_votes_on_other_members_but_not_on_itself(self) -> None:
        serf = make_serf(1)
        serf.start(0.0)
        receive_alive(serf, "n2", 2)
        serf.datagrams_to_send()
        found = []
        for number, name in enumerate(("n2", "n3", "n1"), 1):
            requester, payload = bytes([10, 0, 9, 9]), name.encode()
            deliver(serf, Query(time_of(number), number, requester, PORT, "a", (), 0, 0, 10**9, CONFLICT, payload))
            for data, _ in serf.datagrams_to_send():
                for message in decode_packet(data).messages:
                    assert isinstance(message, User)
                    response = decode_serf(message.body)
                    assert isinstance(response, QueryResponse)
                    found.append(decode_conflict_answer(response.payload))
        known, unknown = found
        assert unknown is None
        assert known is not None
        assert (known.name, known.addr, known.port, known.status) == ("n2", bytes([10, 0, 0, 2]), PORT, 1)
        assert known.tags == {"index": "2"}
        versions = [known.protocol_min, known.protocol_max, known.protocol_cur]
        assert bytes([*versions, known.delegate_min, known.delegate_max, known.delegate_cur]) == VSN
        assert not any(isinstance(event, events.QueryReceived) for event in emitted(serf))


class MovedTests(SynchronousTestCase):
    def test_a_crashed_node_is_accepted_promptly_at_its_new_address(self) -> None:
        for size in (3, 8):
            net = cluster(size)
            net.crash("n1")
            begin_second(net)
            others = [name for name in net.names if name.startswith("n") and name != "n1"]

            def moved() -> bool:
                return all(knows_second(net, name) for name in others)  # noqa: B023  # asked within the turn

            begun = net.now
            assert net.run_until(moved, 15.0), size
            assert net.now - begun > 1.0

    def test_a_new_address_is_accepted_while_the_old_one_is_suspect(self) -> None:
        for pause_s in (0.5, 2.0, 4.0, 7.0, 8.0, 12.0):
            net = cluster(3)
            net.crash("n1")
            net.run(pause_s)
            begin_second(net)

            def moved() -> bool:
                return knows_second(net, "n2") and knows_second(net, "n3")  # noqa: B023  # asked within the turn

            assert net.run_until(moved, 15.0), pause_s

    def test_a_new_address_announced_once_is_tried_when_the_old_one_fails(self) -> None:
        for is_before in (True, False):
            net = cluster(3)
            net.crash("n1")
            second = make_serf(99, name="n1")
            net.serfs["second"] = second
            net.add("second", second, SECOND)
            for name in ("n2", "n3"):
                for receive in (receive_move, receive_failure) if is_before else (receive_failure, receive_move):
                    net.call(name, partial(receive, net.serfs[name]))
            assert net.status("n2", "n1") is Status.FAILED
            assert net.run_until(lambda: knows_second(net, "n2") and knows_second(net, "n3"), 5.0), is_before  # noqa: B023

    def test_a_node_that_left_may_come_back_elsewhere_at_once(self) -> None:
        net = cluster(3)
        net.call("n1", lambda _, now: net.serfs["n1"].leave(now))
        net.run(5.0)
        net.crash("n1")
        begin_second(net)

        def moved() -> bool:
            return knows_second(net, "n2") and knows_second(net, "n3")

        assert net.run_until(moved, 2.0)
