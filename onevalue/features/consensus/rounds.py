"""Rounds of a strict cluster: how a voter has the others decide writes and reads, on the register of `register`.

A round asks all voters to promise, and then to accept what the operations make of the newest state. Who accepts also
promises the next ballot to the same proposer, so that its next round needs no promises. Each round is a generator, so
that this module needs no network: it yields a `QuorumCall`, and gets the answers by `send`.
"""

from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TypeAlias

from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.features.consensus.register import Accept, Call, Epoch, Prepare, Proposal, Voter, VoterReply
from onevalue.store.state import GENERATION_MAX, State
from onevalue.store.store import Condition

OPERATIONS_MAX = 64
"""Operations that a round takes. The others wait for the next one."""


@dataclass(eq=False)
class Operation:
    """A write or a read of a client, anywhere in the cluster.

    Attributes:
        value: what to write; not used if `reads`.
        reads: whether the client only wants the newest state.
        condition: a demand on the state that a write replaces.
        origin, time, author, message: facts of the new state.
        sent: whether a proposal with this write has been sent. Then it may be made, though nobody says so.
        withdrawn: whether its client was told that no majority has decided in time. No proposal may take it up then.
    """

    value: Value = None
    reads: bool = False
    condition: Condition | None = None
    origin: str = ""
    time: float = 0.0
    author: str = ""
    message: str = ""
    sent: bool = field(default=False, repr=False)
    withdrawn: bool = field(default=False, repr=False)

    def state_at(self, generation: Generation) -> State:
        """Return the state that this write makes."""
        return State(generation, self.value, self.origin, self.time, self.author, self.message)


@dataclass(frozen=True, slots=True)
class OperationResult:
    """How an operation has ended.

    Attributes:
        state: what was written or read, or the state that refused the write.
        refusal: why the write was refused; "" if it was not.
    """

    state: State
    refusal: str = ""


@dataclass(frozen=True, slots=True)
class QuorumCall:
    """A call to all voters. Enough have answered when so many have said yes, or when no more can.

    Only voters of this era may say yes. The one that asks may have heard of a later era since its round began.
    """

    call: Call
    needed: int
    era: Epoch


Round: TypeAlias = Generator[QuorumCall, Mapping[str, VoterReply], "Chosen | None"]
"""The answers are by the name of the voter. The result is None if too few voters have said yes."""


@dataclass(frozen=True, slots=True)
class Chosen:
    """What a majority has accepted. Only such a state may enter a store.

    Attributes:
        state: the newest state.
        outcomes: of the operations that have ended.
        era: the next era, if one begins.
    """

    state: State
    outcomes: Mapping[Operation, OperationResult]
    era: Epoch | None = None


class Proposer:
    """The rounds of one voter in one era, one after the other.

    Args:
        me: this voter.
        names: those of `--voters`.
        era: the era.
        new_id: returns a new random id.
        ballot: the highest ballot that is known.
    """

    def __init__(
        self, me: Voter, names: tuple[str, ...], era: Epoch, new_id: Callable[[], str], ballot: int = 0
    ) -> None:
        self.era = era
        self._me = me
        self._names = names
        self._new_id = new_id
        self._ballot = ballot
        self._unresolved: dict[
            str, dict[Operation, OperationResult]
        ] = {}  # rounds whose end this voter did not see, by id
        self._next: tuple[int, Proposal] | None = None  # after a good round: what a promise would tell again

    def decide(
        self, operations: Sequence[Operation], voters: tuple[Voter, ...] = (), held: State | None = None
    ) -> Round:
        """Decide these operations in order.

        Args:
            operations: of clients.
            voters: those of the next era. With any, this round closes the present one.
            held: what the store of this node holds. If no voter knows it, it was written past them, or before all of
                them have lost their disks. Readers see it, so go on from there.
        """
        needed = self.era.majority
        if self._next is not None:
            (ballot, base), self._next = self._next, None
        else:
            ballot, promises = yield from self._prepare(needed)
            if len(promises) < needed:
                return None
            assert self.era.base is not None, "a strict era has a state to begin with"
            base = _newest(promises) or Proposal(self.era.base)
        contained = self._unresolved.get(base.last.get(self._me.name, ""), {})
        if base.closes:  # no write may follow it: finish it, unchanged
            return (yield from self._accept(ballot, base, contained, needed))
        state, outcomes = max(base.state, held or base.state), {}
        operations = [each for each in operations if not each.withdrawn]  # the promises may have taken long
        for operation in operations:
            if operation in contained:  # somebody has finished that round, so it counts as it was judged then
                outcomes[operation] = contained[operation]
            else:
                outcomes[operation], state = _judge(operation, state)
        proposal = base
        if state is not base.state or voters:
            number = self._new_id()
            proposal = Proposal(state, {**base.last, self._me.name: number}, voters)
            self._unresolved[number] = outcomes
            for operation in operations:
                operation.sent = operation.sent or not operation.reads
        return (yield from self._accept(ballot, proposal, outcomes, needed))

    def ask_first(self) -> None:
        """Let the next round begin with promises. So a minority finds out that it is one before it sends any write."""
        self._next = None

    def begin(self) -> Round:
        """Begin a strict era. All nodes of `--voters` must say yes, or two of them could begin without the third.

        If one of them holds a strict state, do not begin. Either other nodes are the voters, or all voters have lost
        their disks. A person must find out which.
        """
        everybody = len(self._names)
        ballot, promises = yield from self._prepare(everybody)
        if len(promises) < everybody:
            return None
        proposal = _newest(promises)
        if proposal is None:
            newest = max(answer.state for answer in promises.values() if answer.state is not None)
            if newest.is_strict:
                return None
            voters = tuple(Voter(name, promises[name].disk) for name in self._names)
            proposal = Proposal(newest, closes=voters)
        return (yield from self._accept(ballot, proposal, {}, everybody))

    def _prepare(
        self, needed: int
    ) -> Generator[QuorumCall, Mapping[str, VoterReply], tuple[int, Mapping[str, VoterReply]]]:
        """Return a new ballot, and the answers of the voters that have promised it."""
        ballot = self._ballot = self._ballot + 1
        answers = yield QuorumCall(Prepare(ballot, self._names), needed, self.era)
        self._learn_ballots(answers)
        return ballot, {name: answer for name, answer in answers.items() if answer.yes}

    def _accept(
        self, ballot: int, proposal: Proposal, outcomes: Mapping[Operation, OperationResult], needed: int
    ) -> Generator[QuorumCall, Mapping[str, VoterReply], Chosen | None]:
        answers = yield QuorumCall(Accept(ballot, proposal, self._names), needed, self.era)
        self._learn_ballots(answers)
        if sum(answer.yes for answer in answers.values()) < needed:
            return None
        self._unresolved.clear()  # every later proposal contains this one
        self._next = None if proposal.closes else (ballot + 1, proposal)
        return Chosen(proposal.state, outcomes, proposal.next_era if proposal.closes else None)

    def _learn_ballots(self, answers: Mapping[str, VoterReply]) -> None:
        """Make the next ballot higher than all that voters have promised in this era."""
        promised = (each.vote.promised for each in answers.values() if each.vote.era.number == self.era.number)
        self._ballot = max(self._ballot, *promised, 0)


def _newest(answers: Mapping[str, VoterReply]) -> Proposal | None:
    """Return the proposal with the highest ballot, which is not always the one with the highest generation."""
    votes = [answer.vote for answer in answers.values() if answer.vote.proposal is not None]
    return max(votes, key=lambda vote: vote.ballot).proposal if votes else None


def _judge(operation: Operation, state: State) -> tuple[OperationResult, State]:
    """Return the outcome of an operation on a state, and the state after it."""
    if operation.reads:
        return OperationResult(state), state
    refusal = None if operation.condition is None else operation.condition.refusal(state)
    if refusal is None and state.in_next_strict_era().generation > GENERATION_MAX:
        refusal = "this was the last era"
    if refusal is not None:
        return OperationResult(state, refusal), state
    new = operation.state_at(Generation(state.generation + 1))
    return OperationResult(new), new
