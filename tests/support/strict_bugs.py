"""Variants of the consensus rules, each with one injected bug. `strict_game` must detect all of them."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from onevalue.features.consensus import register, rounds
from onevalue.features.consensus.register import Accept, Call, EnterEpoch, Prepare, Proposal, Vote, Voter, VoterReply
from onevalue.features.consensus.rounds import Operation, OperationResult, Proposer, Round
from onevalue.store.state import State
from tests.support.strict_game import Game, Node


class Bug:
    """A game with one rule broken. The docstring of each subclass says which."""

    proposer: type[Proposer] = Proposer
    node: type[Node] = Node

    def answer(
        self, vote: Vote, me: Voter, names: tuple[str, ...], held: State, epoch: int, call: Call
    ) -> tuple[Vote, VoterReply]:
        return register.handle_call(vote, me, names, held, epoch, call)


class VoteStays(Bug):
    """V2: the vote is not cleared when a new epoch begins."""

    def answer(self, vote: Vote, me: Voter, names: tuple[str, ...], held: State, epoch: int, call: Call) -> Any:
        new, said = super().answer(vote, me, names, held, epoch, call)
        return (
            (replace(vote, epoch=call.epoch), said) if isinstance(call, EnterEpoch) and new is not vote else (new, said)
        )


class NewDiskVotes(Bug):
    """V3: a new disk votes under the name of the old one."""

    def answer(self, vote: Vote, me: Voter, names: tuple[str, ...], held: State, epoch: int, call: Call) -> Any:
        known = next((voter for voter in vote.epoch.voters if voter.name == me.name), me)
        new, said = super().answer(vote, known, names, held, epoch, call)
        return new, replace(said, disk=me.disk)


class PromisesTwice(Bug):
    """V4: a voter promises the same ballot twice."""

    def answer(self, vote: Vote, me: Voter, names: tuple[str, ...], held: State, epoch: int, call: Call) -> Any:
        if isinstance(call, Prepare) and call.ballot == vote.promised:
            vote = replace(vote, promised=vote.promised - 1)
        return super().answer(vote, me, names, held, epoch, call)


class AcceptsBelow(Bug):
    """V5: a voter accepts below its promise."""

    def answer(self, vote: Vote, me: Voter, names: tuple[str, ...], held: State, epoch: int, call: Call) -> Any:
        if isinstance(call, Accept) and epoch == vote.epoch.number:
            vote = replace(vote, promised=min(vote.promised, call.ballot))
        return super().answer(vote, me, names, held, epoch, call)


class ForgetsWhatItAccepts(Bug):
    """V5: a voter that accepts does not promise that ballot."""

    def answer(self, vote: Vote, me: Voter, names: tuple[str, ...], held: State, epoch: int, call: Call) -> Any:
        new, said = super().answer(vote, me, names, held, epoch, call)
        return (replace(new, promised=vote.promised) if isinstance(call, Accept) and said.yes else new), said


class _Half(Proposer):
    def decide(
        self, operations: Sequence[Operation], voters: tuple[Voter, ...] = (), held: State | None = None
    ) -> Round:
        return _asking(super().decide(operations, voters, held), lambda needed: needed - 1)


class HalfIsEnough(Bug):
    """P1: less than a majority is enough."""

    proposer = _Half


def _asking(running: Round, needed: Any) -> Round:
    """Run a round whose questions need another number of voters."""
    answers: Any = None
    try:
        while True:
            question = running.send(answers)
            answers = yield replace(question, needed=needed(question.needed))
    except StopIteration as end:
        return end.value


class _Forgetful(Proposer):
    def decide(
        self, operations: Sequence[Operation], voters: tuple[Voter, ...] = (), held: State | None = None
    ) -> Round:
        self._unresolved.clear()
        return super().decide(operations, voters, held)


class ForgetsItsRounds(Bug):
    """P2: a voter does not notice that another voter has finished its round."""

    proposer = _Forgetful


class _Hasty(Proposer):
    def _accept(
        self, ballot: int, proposal: Proposal, outcomes: Mapping[Operation, OperationResult], needed: int
    ) -> Any:
        chosen = yield from super()._accept(ballot, proposal, outcomes, needed)
        done = {each: outcome for each, outcome in outcomes.items() if each.reads or outcome.refusal}
        return chosen or (rounds.Chosen(self.epoch.base, done) if done and self.epoch.base else None)


class AnswersEarly(Bug):
    """P3: reads and refusals are answered after the promises."""

    proposer = _Hasty


class _FirstYes(Proposer):
    def _accept(
        self, ballot: int, proposal: Proposal, outcomes: Mapping[Operation, OperationResult], needed: int
    ) -> Any:
        return (yield from super()._accept(ballot, proposal, outcomes, min(1, needed)))


class FirstYes(Bug):
    """P3: a single acceptance is enough."""

    proposer = _FirstYes


class _Presuming(Proposer):
    def _accept(
        self, ballot: int, proposal: Proposal, outcomes: Mapping[Operation, OperationResult], needed: int
    ) -> Any:
        chosen = yield from super()._accept(ballot, proposal, outcomes, needed)
        self._next = self._next or (None if proposal.closes else (ballot + 1, proposal))
        return chosen


class TakesPromisesForGranted(Bug):
    """P1: a round skips the prepare phase although the previous one had no majority."""

    proposer = _Presuming


class _Few(Proposer):
    def begin(self) -> Round:
        needed = len(self._names) // 2 + 1
        ballot, promises = yield from self._prepare(needed)
        if len(promises) < needed:
            return None
        states = [answer.state for answer in promises.values() if answer.state is not None]
        voters = tuple(Voter(name, promises[name].disk if name in promises else "") for name in self._names)
        proposal = rounds._newest(promises) or Proposal(max(states), closes=voters)
        return (yield from self._accept(ballot, proposal, {}, needed))


class AMajorityBegins(Bug):
    """E2: a mere majority may begin an epoch."""

    proposer = _Few


class _Again(Node):
    def entered(self) -> None:
        for operation in self.operations:
            operation.sent = False
        super().entered()


class WritesAgain(Bug):
    """E4: a write that was in flight when a new epoch began is treated as not applied."""

    node = _Again


class _Unkept(Node):
    def withdraw(self, operation: Operation) -> None:
        """Do nothing, which is the bug."""


class WritesWhatWasWithdrawn(Bug):
    """P2: a write times out during the prepare phase, and the round still proposes it."""

    node = _Unkept


class _Quick(Node):
    """Responds immediately, and persists its vote some steps later."""

    written = Vote()

    def receive(self, epoch: int, call: Call) -> VoterReply:
        if self.game.rng.random() < 0.5:
            self.written = self.vote
        return super().receive(epoch, call)

    def start(self) -> None:
        if self.vote.epoch.number == self.written.epoch.number:
            self.vote = self.written
        super().start()


class AnswersBeforeTheDisk(Bug):
    """V1: a voter responds before its vote is on disk."""

    node = _Quick


BUGS: Mapping[type[Bug], int] = {
    VoteStays: 0,
    NewDiskVotes: 160,
    PromisesTwice: 41,
    AcceptsBelow: 13,
    ForgetsWhatItAccepts: 21,
    HalfIsEnough: 0,
    ForgetsItsRounds: 19,
    AnswersEarly: 5,
    FirstYes: 1,
    TakesPromisesForGranted: 55,
    AMajorityBegins: 46,
    WritesWhatWasWithdrawn: 17,
    WritesAgain: 9,
    AnswersBeforeTheDisk: 125,
}
"""Each bug, and a seed that finds it."""


def play(bug: type[Bug], seed: int) -> None:
    """Play a game with this bug. Raise Violation if the checker finds it."""
    game = Game(seed, 3 if seed % 2 else 5, bug().answer, bug.proposer, bug.node)
    game.play(1500)
    game.settle()
