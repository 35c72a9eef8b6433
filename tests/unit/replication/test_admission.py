"""Test admission: one bad message must not use up all generations."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import GENERATION_MAX, Generation
from onevalue.replication.admission import GENERATION_LEAP_MAX, PULLED_GENERATION_MAX, refuse_pulled, refuse_pushed
from onevalue.replication.dissemination import PULL_PAUSE_S, PULLS_AFTER_REFUSAL
from onevalue.store.store import Source
from tests.support.replication.node import Node, member, members, state


class BoundTests(SynchronousTestCase):
    def test_the_bounds(self) -> None:
        assert GENERATION_LEAP_MAX == 2**32
        assert PULLED_GENERATION_MAX == 2**63 - 1 - 2**32

    def test_pushed_states(self) -> None:
        leap = GENERATION_LEAP_MAX
        high = GENERATION_MAX - 5
        for generation, ours, admitted in (
            (0, 0, True),
            (0, high, True),
            (leap, 0, True),
            (leap + 1, 0, False),
            (7 + leap, 7, True),
            (8 + leap, 7, False),
            (GENERATION_MAX - 1, 0, False),
            (GENERATION_MAX, high, True),
            (GENERATION_MAX + 1, high, False),
            (-1, 0, False),
            (-5, high, False),
        ):
            assert (refuse_pushed(Generation(generation), Generation(ours)) is None) is admitted, (generation, ours)

    def test_pulled_states(self) -> None:
        for generation, admitted in (
            (0, True),
            (2**33, True),
            (PULLED_GENERATION_MAX, True),
            (PULLED_GENERATION_MAX + 1, False),
            (GENERATION_MAX, False),
        ):
            assert (refuse_pulled(Generation(generation)) is None) is admitted, generation


class PushTests(SynchronousTestCase):
    def test_a_push_is_merged_and_returns_its_outcome(self) -> None:
        node = Node()
        assert node.replicator.receive_original(state(1, 5), node.now).changed
        assert not node.replicator.receive_original(state(1, 5), node.now).changed
        outcome = node.replicator.receive_sync_message(
            Node("b", initial=state(2, 5)).replicator.sync_message(), node.now
        )
        assert (outcome.changed, outcome.refused) == (True, None)
        assert (node.store.current, node.sources) == (state(2, 5), [Source.NOTIFY] * 2)

    def test_a_bad_push_cannot_freeze_the_value(self) -> None:
        node = Node()
        node.set_peers(*members(5))
        outcome = node.replicator.receive_original(state(GENERATION_MAX - 1, 666), node.now)
        assert not outcome.changed
        assert outcome.refused
        assert str(GENERATION_MAX - 1) in outcome.refused
        assert node.store.current == state(0, 42)
        node.write(1)
        assert node.store.current == state(1, 1)

    def test_a_refused_push_pulls_from_two_members(self) -> None:
        node = Node()
        node.set_peers(*members(5))
        node.respond("m00000", state(0, 42))  # the first contact of all
        node.replicator.receive_original(state(2**40, 5), node.now)
        node.turn()
        assert len(node.under_way) == PULLS_AFTER_REFUSAL == 2
        node.respond(next(iter(node.under_way)), state(2**40, 5))
        assert node.store.current == state(2**40, 5)

    def test_a_flood_of_refused_pushes_pulls_once_a_second(self) -> None:
        node = Node()
        node.set_peers(*members(50))
        node.respond("m00000", state(0, 42))
        before = len(node.asked)
        for _ in range(40):
            node.replicator.receive_original(state(2**40, 5), node.now)
            node.replicator.receive_sync_message(Node("b", initial=state(2**41)).replicator.sync_message(), node.now)
            node.turn()
            node.run(PULL_PAUSE_S / 10)
        assert len(node.asked) - before == 4 * PULLS_AFTER_REFUSAL
        assert node.replicator.counters["states_refused"] == 80

    def test_only_members_that_report_their_state_are_queried(self) -> None:
        node = Node()
        node.set_peers(member("b"), *[member(f"plain{number}", None) for number in range(9)])
        node.respond("b", state(0, 42))
        for _ in range(5):
            node.replicator.receive_original(state(2**40, 5), node.now)
            node.turn()
            node.run(PULL_PAUSE_S)
        assert [name for _, name in node.asked] == ["b", "b"]

    def test_a_pulled_state_beyond_the_bound_is_refused(self) -> None:
        node = Node()
        node.set_peers(member("b"))
        node.respond("b", state(PULLED_GENERATION_MAX + 1, 1))
        assert (node.store.current, node.replicator.counters["states_refused"]) == (state(0, 42), 1)
