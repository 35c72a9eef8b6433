"""Variants of the consensus rules, each with one injected bug. `voter_simulation` must detect all of them."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from onevalue.features.consensus import register, rounds
from onevalue.features.consensus.register import Accept, Call, EnterEpoch, Prepare, Proposal, Vote, Voter, VoterReply
from onevalue.features.consensus.rounds import Operation, OperationResult, Proposer, Round
from onevalue.store.state import State
from tests.support.consensus.voter_simulation import Node, VoterSimulation


class Bug:
    """A simulation with one rule broken. The docstring of each subclass says which."""

    proposer: type[Proposer] = Proposer
    node: type[Node] = Node

    def handle_call(
        self, vote: Vote, me: Voter, names: tuple[str, ...], held: State, epoch: int, call: Call
    ) -> tuple[Vote, VoterReply]:
        return register.handle_call(vote, me, names, held, epoch, call)


class KeepsVoteAcrossEpochs(Bug):
    """V2: the vote is not cleared when a new epoch begins."""

    def handle_call(self, vote: Vote, me: Voter, names: tuple[str, ...], held: State, epoch: int, call: Call) -> Any:
        new, reply = super().handle_call(vote, me, names, held, epoch, call)
        return (
            (replace(vote, epoch=call.epoch), reply)
            if isinstance(call, EnterEpoch) and new is not vote
            else (new, reply)
        )


class NewDiskVotes(Bug):
    """V3: a new disk votes under the name of the old one."""

    def handle_call(self, vote: Vote, me: Voter, names: tuple[str, ...], held: State, epoch: int, call: Call) -> Any:
        known = next((voter for voter in vote.epoch.voters if voter.name == me.name), me)
        new, reply = super().handle_call(vote, known, names, held, epoch, call)
        return new, replace(reply, disk=me.disk)


class PromisesTwice(Bug):
    """V4: a voter promises the same ballot twice."""

    def handle_call(self, vote: Vote, me: Voter, names: tuple[str, ...], held: State, epoch: int, call: Call) -> Any:
        if isinstance(call, Prepare) and call.ballot == vote.promised:
            vote = replace(vote, promised=vote.promised - 1)
        return super().handle_call(vote, me, names, held, epoch, call)


class AcceptsBelowPromise(Bug):
    """V5: a voter accepts below its promise."""

    def handle_call(self, vote: Vote, me: Voter, names: tuple[str, ...], held: State, epoch: int, call: Call) -> Any:
        if isinstance(call, Accept) and epoch == vote.epoch.number:
            vote = replace(vote, promised=min(vote.promised, call.ballot))
        return super().handle_call(vote, me, names, held, epoch, call)


class AcceptsWithoutPromise(Bug):
    """V5: a voter that accepts does not promise that ballot."""

    def handle_call(self, vote: Vote, me: Voter, names: tuple[str, ...], held: State, epoch: int, call: Call) -> Any:
        new, reply = super().handle_call(vote, me, names, held, epoch, call)
        return (replace(new, promised=vote.promised) if isinstance(call, Accept) and reply.yes else new), reply


class _MinorityProposer(Proposer):
    def decide(
        self, operations: Sequence[Operation], voters: tuple[Voter, ...] = (), held: State | None = None
    ) -> Round:
        return _with_quorum(super().decide(operations, voters, held), lambda needed: needed - 1)


class MinorityQuorum(Bug):
    """P1: less than a majority is enough."""

    proposer = _MinorityProposer


def _with_quorum(running: Round, needed: Any) -> Round:
    """Run a round whose calls need another number of voters."""
    replies: Any = None
    try:
        while True:
            quorum_call = running.send(replies)
            replies = yield replace(quorum_call, needed=needed(quorum_call.needed))
    except StopIteration as end:
        return end.value


class _ForgetfulProposer(Proposer):
    def decide(
        self, operations: Sequence[Operation], voters: tuple[Voter, ...] = (), held: State | None = None
    ) -> Round:
        self._unresolved.clear()
        return super().decide(operations, voters, held)


class ForgetsItsRounds(Bug):
    """P2: a voter does not notice that another voter has finished its round."""

    proposer = _ForgetfulProposer


class _EarlyProposer(Proposer):
    def _accept(
        self, ballot: int, proposal: Proposal, outcomes: Mapping[Operation, OperationResult], needed: int
    ) -> Any:
        chosen = yield from super()._accept(ballot, proposal, outcomes, needed)
        done = {each: outcome for each, outcome in outcomes.items() if each.reads or outcome.refusal}
        return chosen or (rounds.Chosen(self.epoch.base, done) if done and self.epoch.base else None)


class RespondsAfterPrepare(Bug):
    """P3: reads and refusals return after the prepare phase."""

    proposer = _EarlyProposer


class _SingleAcceptProposer(Proposer):
    def _accept(
        self, ballot: int, proposal: Proposal, outcomes: Mapping[Operation, OperationResult], needed: int
    ) -> Any:
        return (yield from super()._accept(ballot, proposal, outcomes, min(1, needed)))


class SingleAcceptQuorum(Bug):
    """P3: a single acceptance is enough."""

    proposer = _SingleAcceptProposer


class _UnpreparedProposer(Proposer):
    def _accept(
        self, ballot: int, proposal: Proposal, outcomes: Mapping[Operation, OperationResult], needed: int
    ) -> Any:
        chosen = yield from super()._accept(ballot, proposal, outcomes, needed)
        self._next = self._next or (None if proposal.closes else (ballot + 1, proposal))
        return chosen


class SkipsPrepare(Bug):
    """P1: a round skips the prepare phase although the previous one had no majority."""

    proposer = _UnpreparedProposer


class _MajorityProposer(Proposer):
    def begin(self) -> Round:
        needed = len(self._names) // 2 + 1
        ballot, promises = yield from self._prepare(needed)
        if len(promises) < needed:
            return None
        states = [reply.state for reply in promises.values() if reply.state is not None]
        voters = tuple(Voter(name, promises[name].disk if name in promises else "") for name in self._names)
        proposal = rounds._newest(promises) or Proposal(max(states), closes=voters)
        return (yield from self._accept(ballot, proposal, {}, needed))


class MajorityBeginsEpoch(Bug):
    """E2: a mere majority may begin an epoch."""

    proposer = _MajorityProposer


class _RetryingNode(Node):
    def entered(self) -> None:
        for operation in self.operations:
            operation.sent = False
        super().entered()


class RepeatsInDoubtWrite(Bug):
    """E4: a write that was in flight when a new epoch began is treated as not applied."""

    node = _RetryingNode


class _NonWithdrawingNode(Node):
    def withdraw(self, operation: Operation) -> None:
        """Do nothing, which is the bug."""


class ProposesWithdrawnWrite(Bug):
    """P2: a write times out during the prepare phase, and the round still proposes it."""

    node = _NonWithdrawingNode


class _LazyDiskNode(Node):
    """Responds immediately, and persists its vote some steps later."""

    written = Vote()

    def receive(self, epoch: int, call: Call) -> VoterReply:
        if self.simulation.rng.random() < 0.5:
            self.written = self.vote
        return super().receive(epoch, call)

    def start(self) -> None:
        if self.vote.epoch.number == self.written.epoch.number:
            self.vote = self.written
        super().start()


class RespondsBeforePersisting(Bug):
    """V1: a voter responds before its vote is on disk."""

    node = _LazyDiskNode


BUGS: Mapping[type[Bug], int] = {
    KeepsVoteAcrossEpochs: 0,
    NewDiskVotes: 160,
    PromisesTwice: 41,
    AcceptsBelowPromise: 13,
    AcceptsWithoutPromise: 21,
    MinorityQuorum: 0,
    ForgetsItsRounds: 19,
    RespondsAfterPrepare: 5,
    SingleAcceptQuorum: 1,
    SkipsPrepare: 55,
    MajorityBeginsEpoch: 46,
    ProposesWithdrawnWrite: 17,
    RepeatsInDoubtWrite: 9,
    RespondsBeforePersisting: 125,
}
"""Each bug, and a seed that finds it."""


def simulate(bug: type[Bug], seed: int) -> None:
    """Run a simulation with this bug. Raise Violation if the checker finds it."""
    simulation = VoterSimulation(seed, 3 if seed % 2 else 5, bug().handle_call, bug.proposer, bug.node)
    simulation.simulate(1500)
    simulation.settle()
