"""Voters of a strict cluster: random schedules, injected bugs, and rare schedules written by hand."""

from collections.abc import Mapping
from typing import Any

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.features.consensus.register import NEW_DISK, Call, Epoch, Prepare, Vote, Voter, VoterReply, handle_call
from onevalue.features.consensus.rounds import Chosen, Operation, Proposer, QuorumCall, Round
from onevalue.store.state import EPOCH_SIZE, State
from tests.support.consensus.strict_bugs import BUGS, simulate
from tests.support.consensus.voter_simulation import Violation, VoterSimulation

SEEDS = 40


class RandomScheduleTests(SynchronousTestCase):
    def test_voters_violate_no_invariant(self) -> None:
        ended = 0
        for seed in range(SEEDS):
            simulation = VoterSimulation(seed, 3 if seed % 2 else 5)
            simulation.simulate()
            ended += simulation.settle()
        assert ended > 10 * SEEDS

    def test_random_schedules_find_injected_bugs(self) -> None:
        for bug, seed in BUGS.items():
            with pytest.raises(Violation):
                simulate(bug, seed)


class Table:
    """Voters A, B and so on, in the first strict epoch. The test chooses who receives each call."""

    def __init__(self, names: str = "ABC") -> None:
        self.names = tuple(names)
        self.disks = dict.fromkeys(names, "old")
        voters = tuple(Voter(name, "old") for name in names)
        self.epoch = Epoch(voters, State(Generation(EPOCH_SIZE + 5), 42))
        self.votes = dict.fromkeys(names, Vote(self.epoch))

    def proposer(self, name: str) -> Proposer:
        ids = iter(f"{name}{number}" for number in range(100))
        return Proposer(Voter(name, "old"), self.names, self.epoch, lambda: next(ids))

    def call_voters(self, reachable: str, call: Call) -> Mapping[str, VoterReply]:
        responses = {}
        for name in reachable:
            me, held = Voter(name, self.disks[name]), State(Generation(0), 42)
            number = self.votes[name].epoch.number
            self.votes[name], responses[name] = handle_call(self.votes[name], me, self.names, held, number, call)
        return responses

    def simulate(self, running: Round, promise: str, accept: str) -> Chosen | None:
        """Run a round in which some voters receive the prepare, and some the accept."""
        quorum_call = next(running)
        try:
            accepting = running.send(self.call_voters(promise, quorum_call.call))
            running.send(self.call_voters(accept, accepting.call))
        except StopIteration as end:
            return end.value
        raise AssertionError("a round has two questions")


def write(*values: int) -> list[Operation]:
    return [Operation(value) for value in values]


def state_in(chosen: Chosen | None) -> tuple[int, Any]:
    assert chosen is not None
    return chosen.state.generation % EPOCH_SIZE, chosen.state.value


class ScheduleTests(SynchronousTestCase):
    def test_a_late_accept_does_not_hide_an_acknowledged_write(self) -> None:
        """A voter that accepts raises its promise, also if it had promised less."""
        table = Table()
        late = table.proposer("A").decide(write(1))
        prepared = next(late)
        accept = late.send(table.call_voters("AB", prepared.call))
        other = table.proposer("B")
        assert table.simulate(other.decide(write(2)), "C", "") is None
        assert state_in(table.simulate(other.decide(write(2)), "AC", "BC")) == (6, 2)
        assert not any(each.yes for each in table.call_voters("B", accept.call).values())
        assert state_in(table.simulate(table.proposer("C").decide([]), "AB", "AB") or self.again(table)) == (6, 2)

    def again(self, table: Table) -> Chosen | None:
        proposer = table.proposer("C")
        for _ in range(5):
            chosen = table.simulate(proposer.decide([Operation(reads=True)]), "AB", "AB")
            if chosen is not None:
                return chosen
        return None

    def test_the_highest_ballot_counts_and_not_the_highest_generation(self) -> None:
        """A round of two writes that reached one voter must not displace one write that was acknowledged."""
        table = Table()
        assert table.simulate(table.proposer("A").decide(write(1, 2)), "AB", "A") is None
        other = table.proposer("B")
        assert table.simulate(other.decide(write(3)), "C", "") is None
        assert state_in(table.simulate(other.decide(write(3)), "BC", "BC")) == (6, 3)
        assert state_in(self.again(table)) == (6, 3)

    def test_starting_a_strict_epoch_needs_all_voters(self) -> None:
        """Otherwise a voter with a lost disk and one that missed everything could start a second cluster."""
        table = Table()
        table.votes["B"] = table.votes["C"] = Vote()
        table.disks["C"] = "new"
        proposer = Proposer(Voter("B", "old"), table.names, Epoch(), lambda: "id")
        running = proposer.begin()
        quorum_call = next(running)
        assert isinstance(quorum_call, QuorumCall)
        with pytest.raises(StopIteration) as end:
            running.send(table.call_voters("BC", quorum_call.call))
        assert end.value.value is None

    def test_a_closing_epoch_accepts_no_writes(self) -> None:
        """Otherwise the next epoch could have two voter lists."""
        table = Table("ABCDE")
        table.disks["E"] = "new"
        voters = tuple(Voter(name, table.disks[name]) for name in table.names)
        assert table.simulate(table.proposer("A").decide([], voters), "ABC", "A") is None
        other = table.proposer("B")
        chosen = table.simulate(other.decide(write(1)), "ABC", "") or table.simulate(
            other.decide(write(1)), "ABC", "ABC"
        )
        assert chosen is not None
        assert (chosen.state.value, chosen.outcomes) == (42, {})
        assert chosen.epoch is not None
        assert (chosen.epoch.voters, chosen.epoch.number) == (voters, 3)

    def test_a_voter_with_a_new_disk_cannot_vote(self) -> None:
        """It has forgotten its promises."""
        table = Table()
        table.disks["A"] = "new"
        quorum_call = next(table.proposer("B").decide([]))
        assert table.call_voters("A", quorum_call.call)["A"].why == NEW_DISK

    def test_the_voter_list_rejection_matches_earlier_releases(self) -> None:
        """Their nodes recognize the reason by its prefix."""
        call = Prepare(1, ("A", "B", "X"))
        _, reply = handle_call(Vote(Epoch()), Voter("A", "old"), ("A", "B", "C"), State(Generation(0), 42), 0, call)
        assert (reply.yes, reply.why) == (False, "it was started with --voters A,B,C")
