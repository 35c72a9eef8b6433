"""Write acknowledgements: which members are queried, which count, and when the wait ends."""

from collections.abc import Sequence

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import BusyError
from onevalue.common.members import Member, Status
from onevalue.replication.acknowledgements import CONFIRMATIONS_MAX, PARALLEL_MAX, PAUSE_S, SPARE, Confirmed
from onevalue.replication.sync_messages import SyncMessage
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.replication_node import Node, member, members, state


class Desk:
    def __init__(self, others: Sequence[Member]) -> None:
        self.node = Node()
        self.node.meet(*others)
        for name in list(self.node.under_way):
            self.node.answer(name, state(0, 42))
        self.results: list[Confirmed] = []

    def write(self, value: int, needed: int, *, by_all: bool = False, within_s: float = 5.0) -> State:
        self.node.write(value)
        written = self.node.store.current
        until = self.node.now + within_s
        self.node.replicator.confirm(written, needed, by_all=by_all, until=until, done=self.results.append)
        self.node.turn()
        return written

    def asked(self) -> list[str]:
        return sorted(name for name, exchange in self.node.under_way.items() if exchange.confirm)

    def holds(self, name: str, held: State, *, durable: bool = True) -> None:
        exchange = self.node.under_way.pop(name)
        said = SyncMessage(name, learning=False, state=held, durable=durable)
        self.node.replicator.answered(exchange, said, self.node.now)
        self.node.turn()

    @property
    def only(self) -> Confirmed:
        [result] = self.results
        return result


class AskingTests(SynchronousTestCase):
    def test_queries_the_missing_members_plus_one(self) -> None:
        desk = Desk(members(20))
        written = desk.write(7, 3)
        assert len(desk.asked()) == 2 + SPARE
        exchange = desk.node.under_way[desk.asked()[0]]
        said = desk.node.replicator.request_for(exchange)
        assert (said.confirm, said.state) == (True, written)

    def test_parallel_queries_are_bounded(self) -> None:
        desk = Desk(members(40))
        written = desk.write(7, 1, by_all=True)
        assert len(desk.asked()) == PARALLEL_MAX
        seen = desk.asked()
        while desk.asked():
            desk.holds(desk.asked()[0], written)
            seen += [name for name in desk.asked() if name not in seen]
        assert len(seen) == 40
        assert desk.only == Confirmed(41, 41, None, None)

    def test_a_write_that_wants_few_comes_while_many_are_asked(self) -> None:
        desk = Desk(members(40))
        desk.write(7, 1, by_all=True, within_s=1.0)
        desk.node.run(1.0)
        assert len(desk.results) == 1
        written = desk.write(8, 2)
        assert len(desk.asked()) == PARALLEL_MAX
        desk.holds(desk.asked()[0], written)
        assert desk.results[1] == Confirmed(2, 2, None, None)

    def test_the_queried_members_vary(self) -> None:
        desk = Desk(members(20))
        seen: dict[str, None] = {}
        for value in range(30):
            written = desk.write(value, 2)
            seen |= dict.fromkeys(desk.asked())
            for name in desk.asked():
                desk.holds(name, written)
        assert len(seen) > 10

    def test_a_silent_member_is_retried_after_a_pause(self) -> None:
        desk = Desk(members(3))
        written = desk.write(7, 2)
        first, second = desk.asked()
        desk.node.fail(first)
        [third] = [name for name in desk.asked() if name not in {first, second}]
        desk.node.fail(second)
        desk.node.fail(third)
        assert desk.asked() == []
        desk.node.run(PAUSE_S)
        assert len(desk.asked()) == 2
        desk.holds(desk.asked()[0], written)
        assert desk.only.held == 2


class CountingTests(SynchronousTestCase):
    def test_a_member_counts_that_holds_the_write_durably(self) -> None:
        desk = Desk(members(4))
        written = desk.write(7, 3)
        one, two, three = desk.asked()
        desk.holds(one, written, durable=False)
        desk.holds(two, state(0, 42))
        [four] = [name for name in desk.asked() if name != three]
        desk.holds(four, state(1, 3))
        desk.holds(three, written)
        assert desk.results == []
        desk.node.run(PAUSE_S)
        assert three not in desk.asked()
        desk.holds(desk.asked()[0], written)
        assert desk.only == Confirmed(3, 3, None, None)

    def test_a_newer_state_counts_and_is_reported(self) -> None:
        desk = Desk(members(3))
        desk.write(7, 3)
        one, two, _ = desk.asked()
        desk.holds(one, state(5, 50))
        desk.holds(two, state(6, 60))
        assert desk.only == Confirmed(3, 3, state(6, 60), None)

    def test_the_newest_state_is_reported_in_any_response_order(self) -> None:
        desk = Desk(members(3))
        desk.write(7, 3)
        one, two, _ = desk.asked()
        desk.holds(one, state(6, 60))
        desk.holds(two, state(5, 50))
        assert desk.only == Confirmed(3, 3, state(6, 60), None)

    def test_another_value_of_the_same_generation_ends_it(self) -> None:
        desk = Desk(members(3))
        desk.write(7, 4)
        desk.holds(desk.asked()[0], state(1, 9))
        assert desk.only == Confirmed(1, 4, None, state(1, 9))
        desk = Desk(members(3))
        desk.write(7, 4)
        desk.node.store.merge(state(1, 8), Source.EVENT)
        assert desk.only.winner == state(1, 8)
        desk.node.run(60.0)

    def test_a_tag_alone_can_confirm(self) -> None:
        for named in (None, f"9-{'0' * 16}"):
            desk = Desk([member("a")])
            desk.node.write("x" * 5000)
            written, until = desk.node.store.current, desk.node.now + 5.0
            desk.node.replicator.confirm(written, 2, by_all=False, until=until, done=desk.results.append)
            desk.node.turn()
            said = SyncMessage("a", learning=False, state=None, named=named or written.tag, durable=True)
            desk.node.replicator.answered(desk.node.under_way.pop("a"), said, desk.node.now)
            assert desk.only == Confirmed(2, 2, None, None)

    def test_an_earlier_confirmation_counts(self) -> None:
        desk = Desk(members(3))
        for came, superseded_by, winner in ((state(5, 50), state(5, 50), None), (state(6, 60), None, state(6, 60))):
            desk.node.write(7)
            written = desk.node.store.current
            assert desk.node.store.merge(came, Source.EVENT)
            until = desk.node.now + 1.0
            desk.node.replicator.confirm(written, 4, by_all=False, until=until, done=desk.results.append)
            desk.node.turn()
            desk.node.run(1.0)
            assert desk.results.pop() == Confirmed(1, 4, superseded_by, winner)

    def test_all_means_the_onevalue_members_present_at_the_time(self) -> None:
        """Count members that cannot be called too: then "all" is never reached."""
        others = [member("a"), member("agent", http=None), member("b", status=Status.FAILED), member("c", http="-")]
        desk = Desk(others)
        written = desk.write(7, 1, by_all=True)
        assert desk.asked() == ["a"]
        desk.holds("a", written)
        desk.node.run(5.0)
        assert desk.only == Confirmed(2, 3, None, None)

    def test_a_later_member_is_not_part_of_all(self) -> None:
        desk = Desk([member("a"), member("b")])
        written = desk.write(7, 1, by_all=True)
        desk.node.meet(member("a"), member("b"), member("late"))
        desk.holds("a", written)
        assert desk.asked() == ["b"]
        while "late" not in desk.node.round():
            desk.node.run(PAUSE_S)
        desk.holds("late", written)
        assert desk.results == []
        desk.holds("b", written)
        assert desk.only == Confirmed(3, 3, None, None)

    def test_without_a_journal_this_node_does_not_count(self) -> None:
        desk = Desk(members(3))
        desk.node.write(7)
        written, until = desk.node.store.current, desk.node.now + 5.0
        desk.node.replicator.confirm(written, 2, by_all=False, until=until, done=desk.results.append, durable=False)
        desk.node.turn()
        one, two, _ = desk.asked()
        desk.holds(one, written)
        assert desk.results == []
        desk.holds(two, written)
        assert desk.only == Confirmed(2, 2, None, None)

    def test_all_is_one_on_a_single_node(self) -> None:
        desk = Desk([])
        desk.write(7, 1, by_all=True)
        assert desk.only == Confirmed(1, 1, None, None)

    def test_one_response_serves_all_waiting_writes(self) -> None:
        desk = Desk([member("a")])
        for value in (7, 8, 9):
            written = desk.write(value, 2)
        assert desk.asked() == ["a"]
        desk.holds("a", written)
        assert [result.held for result in desk.results] == [2, 2, 2]
        assert [result.superseded_by for result in desk.results] == [None, None, None]

    def test_a_write_that_comes_while_a_member_is_asked_does_not_wait_for_a_pause(self) -> None:
        desk = Desk([member("a")])
        first = desk.write(7, 2)
        second = desk.write(8, 2)
        desk.holds("a", first)
        assert desk.asked() == ["a"]
        desk.holds("a", second)
        assert [result.held for result in desk.results] == [2, 2]

    def test_a_response_under_another_name_does_not_count(self) -> None:
        desk = Desk([member("a")])
        written = desk.write(7, 2)
        exchange = desk.node.under_way.pop("a")
        for name in ("me", "b"):
            said = SyncMessage(name, learning=False, state=written, durable=True)
            desk.node.replicator.answered(exchange, said, desk.node.now)
        assert desk.results == []

    def test_the_value_is_not_resent_to_a_member_that_has_it_in_memory(self) -> None:
        desk = Desk([member("a")])
        large = "x" * 5000
        desk.node.write(large)
        written = desk.node.store.current
        desk.node.replicator.confirm(written, 2, by_all=False, until=desk.node.now + 5, done=desk.results.append)
        desk.node.turn()
        assert desk.node.replicator.request_for(desk.node.under_way["a"]).state == written
        desk.holds("a", written, durable=False)
        desk.node.run(PAUSE_S)
        assert desk.node.replicator.request_for(desk.node.under_way["a"]).state is None


class EndTests(SynchronousTestCase):
    def test_a_timeout_returns_the_partial_result(self) -> None:
        desk = Desk(members(2))
        written = desk.write(7, 3, within_s=1.0)
        desk.holds(desk.asked()[0], written)
        desk.node.run(0.99)
        assert desk.results == []
        desk.node.run(0.02)
        assert desk.only == Confirmed(2, 3, None, None)
        desk.node.fail(desk.asked()[0])
        desk.node.run(10.0)
        assert desk.asked() == []
        assert desk.node.replicator.next_deadline() is None

    def test_shutdown_returns_the_partial_results(self) -> None:
        desk = Desk(members(3))
        written = desk.write(7, 3, within_s=1.0)
        desk.holds(desk.asked()[0], written)
        desk.node.replicator.give_up_confirming()
        assert desk.only == Confirmed(2, 3, None, None)
        desk.node.run(2.0)
        assert len(desk.results) == 1

    def test_too_many_are_refused(self) -> None:
        desk = Desk([])
        for _ in range(CONFIRMATIONS_MAX):
            desk.write(7, 2)
        assert not desk.node.replicator.confirms
        with pytest.raises(BusyError):
            desk.write(7, 2)
        desk.node.run(5.0)
        assert len(desk.results) == CONFIRMATIONS_MAX
        assert desk.node.replicator.confirms
