"""Status transitions and their events: suspicion, refutation, reclaim, reaping and leaving."""

from unittest.mock import patch

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import LocalProtocolError
from onevalue.common.types import Incarnation
from onevalue.gossip.swim.events import (
    LeaveSent,
    MemberGone,
    MemberJoined,
    MemberSuspected,
    MemberUpdated,
    NameConflict,
    Refuted,
    SuspicionEnded,
)
from onevalue.gossip.swim.members import MemberRecord
from onevalue.gossip.swim.state_rules import INCARNATION_MAX
from onevalue.gossip.wire.memberlist_messages import Alive, Dead, NodeStatus, Suspect
from tests.support.gossip.swim_bench import Bench, addr_of, address_of, alive
from tests.support.gossip.swim_net import PORT, VSN


def _suspect(name: str, incarnation: int = 1, accuser: str = "x") -> Suspect:
    return Suspect(Incarnation(incarnation), name, accuser)


def _dead(name: str, incarnation: int = 1, accuser: str = "x") -> Dead:
    return Dead(Incarnation(incarnation), name, accuser)


def _known(bench: Bench, name: str) -> MemberRecord:
    record = bench.swim.member(name)
    assert record is not None
    return record


def _kinds(bench: Bench) -> list[type]:
    return [type(event) for event in bench.events()]


class UpdateTests(SynchronousTestCase):
    def test_a_member_joins_is_updated_suspected_cleared_dies_and_returns(self) -> None:
        bench = Bench()
        bench.deliver(alive("b"), alive("b"))
        assert _kinds(bench) == [MemberJoined]
        bench.deliver(alive("b", 2, meta=b"new"), alive("b", 3, meta=b"new"))
        assert _kinds(bench) == [MemberUpdated]
        bench.deliver(_suspect("b", 3))
        assert _kinds(bench) == [MemberSuspected]
        bench.deliver(alive("b", 4, meta=b"new"))
        assert _kinds(bench) == [SuspicionEnded]
        bench.deliver(_dead("b", 4))
        assert _kinds(bench) == [MemberGone]
        assert _known(bench, "b").status is NodeStatus.DEAD
        bench.deliver(_dead("b", 4, "b"))
        assert _known(bench, "b").status is NodeStatus.DEAD
        bench.deliver(alive("b", 5))
        assert _kinds(bench) == [MemberJoined]
        bench.deliver(_dead("b", 5, "b"))
        assert _known(bench, "b").status is NodeStatus.LEFT

    def test_only_accepted_updates_are_gossiped(self) -> None:
        bench = Bench("bc")
        bench.wait(5.0)
        bench.sent()
        bench.deliver(alive("b", 2), _suspect("b", 2), _suspect("c", 0), alive("c", 1))
        bench.wait(0.3)
        news = [message for message, _ in bench.sent() if isinstance(message, Alive | Suspect)]
        assert set(news) == {_suspect("b", 2)}

    def test_a_port_of_0_is_the_own_port(self) -> None:
        bench = Bench("b")
        bench.deliver(Alive(Incarnation(2), "b", addr_of("b"), 0, b"", VSN))
        assert (_known(bench, "b").port, _known(bench, "b").incarnation) == (PORT, 2)

    def test_an_announced_port_becomes_the_members_port(self) -> None:
        bench = Bench()
        bench.deliver(Alive(Incarnation(1), "b", addr_of("b"), 7999, b"", VSN))
        assert _known(bench, "b").address == (address_of("b")[0], 7999)
        bench.deliver(Alive(Incarnation(2), "b", addr_of("b"), PORT, b"", VSN))
        assert [type(event) for event in bench.events()] == [MemberJoined, NameConflict]

    def test_a_member_without_a_name_or_an_address_is_malformed(self) -> None:
        bench = Bench("b")
        before = bench.swim.members()
        odd = [("", addr_of("c")), ("c", b""), ("b", b"")]
        for name, addr in odd:
            bench.deliver(Alive(Incarnation(9), name, addr, PORT, b"", VSN))
        assert bench.swim.members() == before
        assert bench.swim.counters["malformed"] == len(odd)
        assert bench.events() == []

    def test_a_known_member_keeps_its_versions_if_an_update_has_none(self) -> None:
        bench = Bench("b")
        bench.deliver(alive("b", 2, vsn=b""))
        assert (_known(bench, "b").incarnation, _known(bench, "b").vsn) == (2, VSN)
        newer = bytes([1, 5, 3, 2, 5, 4])
        bench.deliver(alive("b", 3, vsn=newer))
        assert _known(bench, "b").vsn == newer

    def test_the_mapped_form_is_kept_as_it_came_and_dialled_as_ipv4(self) -> None:
        bench = Bench()
        mapped = bytes(10) + b"\xff\xff" + addr_of("b")
        bench.deliver(alive("b", addr=mapped))
        assert (_known(bench, "b").addr, _known(bench, "b").address) == (mapped, address_of("b"))

    def test_a_used_name_from_another_address_is_a_conflict_and_changes_nothing(self) -> None:
        bench = Bench("b")
        before = bench.swim.members()
        bench.deliver(alive("b", 9, addr=addr_of("q")), alive("a", 9, addr=addr_of("q")))
        events = [event for event in bench.events() if isinstance(event, NameConflict)]
        assert [(event.existing.name, event.addr) for event in events] == [("b", addr_of("q")), ("a", addr_of("q"))]
        assert bench.swim.members() == before

    def test_the_name_of_a_left_or_long_dead_member_can_be_reclaimed(self) -> None:
        bench = Bench("bc")
        bench.deliver(_dead("b", 1, "b"), _dead("c"))
        bench.deliver(alive("b", 1, addr=addr_of("q")), alive("c", 1, addr=addr_of("r")))
        assert (_known(bench, "b").addr, _known(bench, "c").addr) == (addr_of("q"), addr_of("c"))
        bench.wait(1.1)
        bench.deliver(alive("c", 1, addr=addr_of("r")))
        assert (_known(bench, "c").addr, _known(bench, "c").status) == (addr_of("r"), NodeStatus.ALIVE)

    def test_a_flood_of_names_stops_at_the_bound(self) -> None:
        bench = Bench("b")
        with patch.object(bench.swim._states.table, "_members_max", 10):
            for number in range(40):
                bench.deliver(Alive(Incarnation(1), f"forged {number}", addr_of("b"), 1000 + number, b"", VSN))
            assert (len(bench.swim.members()), bench.swim.counters["members_refused"]) == (10, 32)
            bench.deliver(alive("b", 2))
        assert _known(bench, "b").incarnation == 2

    @pytest.mark.slow
    def test_departed_members_are_reaped_on_time_during_a_long_probe_round(self) -> None:
        bench = Bench("b")
        for number in range(1000):
            bench.deliver(Alive(Incarnation(1), f"invented {number}", addr_of("c"), 1000 + number, b"", VSN))
        bench.deliver(_dead("b"))
        bench.wait(29.0)
        assert bench.swim.member("b") is not None
        bench.wait(2.0)
        assert bench.swim.member("b") is None

    def test_only_departed_members_are_forgotten_after_their_timeout(self) -> None:
        bench = Bench("bcd")
        bench.deliver(_dead("b"), _dead("c", 1, "c"))
        for _ in range(290):
            bench.wait(0.1)
            bench.deliver(alive("d", int(_known(bench, "d").incarnation) + 1))
        assert [record.name for record in bench.swim.members()] == ["a", "b", "c", "d"]
        bench.events()
        for _ in range(40):
            bench.wait(0.1)
            bench.deliver(alive("d", int(_known(bench, "d").incarnation) + 1))
        assert [record.name for record in bench.swim.members()] == ["a", "d"]


class SuspicionTests(SynchronousTestCase):
    def _death(self, confirm: str) -> float:
        bench = Bench("bcdef")
        bench.deliver(_suspect("b"))
        began = bench.now
        bench.deliver(*(_suspect("b", 1, accuser) for accuser in confirm))
        with patch.object(bench.swim._prober, "_next_target", return_value=None):
            while _known(bench, "b").status is NodeStatus.SUSPECT:
                bench.wait(0.01)
        return bench.now - began

    def test_confirmations_by_different_members_shorten_it(self) -> None:
        for confirm, expected in [("", 24.0), ("x", 24.0), ("cc", 11.381), ("cd", 4.0), ("cdef", 4.0)]:
            assert abs(self._death(confirm) - expected) < 0.02, confirm

    def test_new_confirmations_are_regossiped(self) -> None:
        bench = Bench("bcdef")
        bench.deliver(_suspect("b"))
        for accuser, expected in [("c", 1), ("c", 0), ("d", 1), ("e", 0)]:
            bench.swim._states.queue.take(0, 100000, 1)
            before = bench.swim._states.queue._added
            bench.deliver(_suspect("b", 1, accuser))
            assert bench.swim._states.queue._added - before == expected, accuser

    def test_a_refutation_ends_it_permanently(self) -> None:
        bench = Bench("bc")
        bench.deliver(_suspect("b"))
        bench.deliver(alive("b", 2))
        with patch.object(bench.swim._prober, "_next_target", return_value=None):
            bench.wait(100.0)
        assert _known(bench, "b").status is NodeStatus.ALIVE
        assert bench.swim.status()["suspicions"] == 0


class LocalTests(SynchronousTestCase):
    def test_start_is_alive_with_incarnation_1_and_gossiped(self) -> None:
        bench = Bench()
        assert (bench.swim.local.status, bench.swim.local.incarnation) == (NodeStatus.ALIVE, 1)
        bench.deliver(alive("b"))
        bench.wait(0.3)
        assert alive("a", 1) in [message for message, _ in bench.sent()]

    def test_accusations_are_refuted_with_a_higher_incarnation(self) -> None:
        table: list[tuple[Suspect | Dead | Alive, int]] = [
            (_suspect("a", 1), 2),
            (_suspect("a", 7), 8),
            (_dead("a", 3), 4),
            (_dead("a", 3, "a"), 4),
            (alive("a", 5), 6),
            (alive("a", 1, meta=b"not mine"), 2),
        ]
        for accusation, incarnation in table:
            bench = Bench("b")
            bench.deliver(accusation)
            assert (bench.swim.local.incarnation, bench.swim.health_score) == (incarnation, 1), accusation
            assert len(bench.events_of(Refuted)) == 1
            assert bench.swim.local.status is NodeStatus.ALIVE
            bench.wait(0.3)
            assert alive("a", incarnation) in [message for message, _ in bench.sent()]

    def test_a_refutation_does_not_replace_other_updates_about_this_node(self) -> None:
        bench = Bench("b")
        bench.swim.update_meta(b"tags", bench.now)
        bench.deliver(_suspect("a", 5))
        bench.wait(0.3)
        sent = [message for message, _ in bench.sent()]
        assert alive("a", 2, meta=b"tags") in sent
        assert alive("a", 6, meta=b"tags") in sent

    def test_old_accusations_are_ignored(self) -> None:
        bench = Bench("b")
        bench.deliver(_suspect("a", 1))
        bench.events()
        bench.deliver(_suspect("a", 1), _dead("a", 1), alive("a", 1), alive("a", 2))
        assert (bench.events(), bench.swim.local.incarnation, bench.swim.health_score) == ([], 2, 1)

    def test_the_incarnation_wraps_around_after_the_maximum(self) -> None:
        bench = Bench("b")
        bench.deliver(_suspect("a", INCARNATION_MAX - 1))
        assert bench.swim.local.incarnation == INCARNATION_MAX
        bench.swim.update_meta(b"m", bench.now)
        assert (bench.swim.local.incarnation, bench.swim.local.meta) == (1, b"m")

    def test_new_meta_increments_the_incarnation_and_is_gossiped(self) -> None:
        bench = Bench("b")
        bench.swim.update_meta(b"tags", bench.now)
        assert [type(event) for event in bench.events()] == [MemberUpdated]
        with pytest.raises(LocalProtocolError):
            bench.swim.update_meta(bytes(513), bench.now)
        bench.wait(0.3)
        assert alive("a", 2, meta=b"tags") in [message for message, _ in bench.sent()]
        assert bench.swim.local.meta == b"tags"

    def test_a_leave_is_retransmitted_and_then_reported(self) -> None:
        bench = Bench("b")
        bench.swim.leave(bench.now)
        assert [type(event) for event in bench.events()] == [MemberGone]
        assert bench.swim.local.status is NodeStatus.LEFT
        bench.wait(3.0)
        departures = [entry for entry in bench.sent() if entry[0] == _dead("a", 1, "a")]
        assert (len(departures), len(bench.events_of(LeaveSent))) == (4, 1)
        bench.deliver(_suspect("a", 9), _dead("a", 9), alive("a", 9))
        bench.swim.leave(bench.now)
        bench.swim.update_meta(b"late", bench.now)
        assert (bench.swim.local.incarnation, bench.events()) == (1, [])

    def test_a_node_that_left_long_ago_still_knows_itself(self) -> None:
        bench = Bench("bc")
        bench.deliver(_dead("c"))
        bench.swim.leave(bench.now)
        bench.wait(100.0)
        assert bench.swim.member("c") is None
        assert bench.swim.local.status is NodeStatus.LEFT

    def test_a_leave_without_peers_is_reported_at_once(self) -> None:
        for peers in ("", "b"):
            bench = Bench(peers)
            bench.deliver(*(_dead(name) for name in peers))
            bench.swim.leave(bench.now)
            assert len(bench.events_of(LeaveSent)) == 1
            bench.deliver(alive("c"))
            bench.wait(5.0)
            assert _dead("a", 1, "a") in [message for message, _ in bench.sent()]
            assert bench.events_of(LeaveSent) == []
