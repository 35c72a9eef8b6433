"""The proposer of CASPaxos, without I/O. `register` is the acceptor.

A round collects promises from a majority, applies a batch of operations to the latest accepted state, and has a
majority accept the result. Accepting also promises the next ballot, so the same proposer can skip the prepare phase
next time. A round is a generator: it yields a `QuorumCall` and receives the replies through `send`.
"""

from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass, field

from onevalue.common.types import GENERATION_MAX, Generation
from onevalue.document.values import Value
from onevalue.features.consensus.register import Accept, Call, Epoch, Prepare, Proposal, Voter, VoterReply
from onevalue.store.state import State
from onevalue.store.store import Condition

OPERATIONS_MAX = 64  # Maximum number of operations in a round. The rest wait for the next one.


@dataclass(eq=False)
class Operation:
    """A read or write from a client anywhere in the cluster.

    Attributes:
        value: the value to write; unused if `reads`.
        sent: whether the write has been proposed. If so, it might be applied even if the round fails.
        withdrawn: whether the client has timed out or disconnected. If so, new proposals must omit the operation.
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
        """Return the state that this write produces."""
        return State(generation, self.value, self.origin, self.time, self.author, self.message)


@dataclass(frozen=True, slots=True)
class OperationResult:
    """The result of an operation.

    Attributes:
        state: the state that was written or read, or the state against which the condition failed.
        before: the state that a successful write replaced, without its metadata; None if the leader did not report it.
    """

    state: State
    refusal: str = ""
    before: State | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class QuorumCall:
    """A call to all voters. It completes once `needed` voters have agreed, or once that has become impossible.

    Only voters in the epoch `era` can agree. The caller may have entered a later epoch since its round started.
    """

    call: Call
    needed: int
    epoch: Epoch


type Round = Generator[QuorumCall, Mapping[str, VoterReply], Chosen | None]
"""A round, as a generator. It receives replies keyed by voter name, and returns None if there was no quorum."""


@dataclass(frozen=True, slots=True)
class Chosen:
    """What a majority has accepted. Only a chosen state may enter a store.

    Attributes:
        epoch: the new consensus epoch (*era* on the wire and on disk), if this round starts one.
    """

    state: State
    outcomes: Mapping[Operation, OperationResult]
    epoch: Epoch | None = None


class Proposer:
    """Runs one voter's rounds within one epoch, one at a time."""

    def __init__(
        self, me: Voter, names: tuple[str, ...], epoch: Epoch, new_id: Callable[[], str], ballot: int = 0
    ) -> None:
        self.epoch = epoch
        self._me = me
        self._names = names
        self._new_id = new_id
        self._ballot = ballot
        self._unresolved: dict[str, dict[Operation, OperationResult]] = {}  # rounds with an unknown outcome, by id
        self._next: tuple[int, Proposal] | None = None  # the implicit promise from the last successful round

    def decide(
        self, operations: Sequence[Operation], voters: tuple[Voter, ...] = (), held: State | None = None
    ) -> Round:
        """Run a round that applies these operations in order.

        Args:
            voters: the voters of the next epoch, if this round is to close the current epoch; otherwise empty.
            held: the state in this node's store. It can be newer than the voters' state, if a write bypassed consensus
                or all voters lost their disks. The round builds on this state, because readers have already seen it.
        """
        needed = self.epoch.majority
        if self._next is not None:
            (ballot, base), self._next = self._next, None
        else:
            ballot, promises = yield from self._prepare(needed)
            if len(promises) < needed:
                return None
            assert self.epoch.base is not None, "a strict epoch has a base state"
            base = _newest(promises) or Proposal(self.epoch.base)
        contained = self._unresolved.get(base.last.get(self._me.name, ""), {})
        if base.closes:  # no write may follow a closing proposal, so complete it unchanged
            return (yield from self._accept(ballot, base, contained, needed))
        state = max(base.state, held or base.state)
        outcomes = {}
        operations = [
            operation for operation in operations if not operation.withdrawn
        ]  # some may have timed out while preparing
        for operation in operations:
            if operation in contained:  # that round was completed after all, so its result stands
                outcomes[operation] = contained[operation]
            else:
                outcomes[operation], state = _apply(operation, state)
        proposal = base
        if state is not base.state or voters:
            number = self._new_id()
            proposal = Proposal(state, {**base.last, self._me.name: number}, voters)
            self._unresolved[number] = outcomes
            for operation in operations:
                operation.sent = operation.sent or not operation.reads
        return (yield from self._accept(ballot, proposal, outcomes, needed))

    def require_prepare(self) -> None:
        """Force a prepare phase next round, so that a voter without a majority fails before it proposes a write."""
        self._next = None

    def begin(self) -> Round:
        """Start a strict epoch. All of `--voters` must respond, or else two voters could start without the third.

        Do not start if a node already holds a state that consensus decided. In that case either the cluster has other
        voters, or all voters have lost their disks, and an operator must investigate.
        """
        total = len(self._names)
        ballot, promises = yield from self._prepare(total)
        if len(promises) < total:
            return None
        proposal = _newest(promises)
        if proposal is None:
            newest = max(reply.state for reply in promises.values() if reply.state is not None)
            if newest.is_strict:
                return None
            voters = tuple(Voter(name, promises[name].disk) for name in self._names)
            proposal = Proposal(newest, closes=voters)
        return (yield from self._accept(ballot, proposal, {}, total))

    def _prepare(
        self, needed: int
    ) -> Generator[QuorumCall, Mapping[str, VoterReply], tuple[int, Mapping[str, VoterReply]]]:
        """Run phase 1. Return the new ballot, and the replies of the voters that promised it."""
        ballot = self._ballot = self._ballot + 1
        replies = yield QuorumCall(Prepare(ballot, self._names), needed, self.epoch)
        self._learn_ballots(replies)
        return ballot, {name: reply for name, reply in replies.items() if reply.yes}

    def _accept(
        self, ballot: int, proposal: Proposal, outcomes: Mapping[Operation, OperationResult], needed: int
    ) -> Generator[QuorumCall, Mapping[str, VoterReply], Chosen | None]:
        replies = yield QuorumCall(Accept(ballot, proposal, self._names), needed, self.epoch)
        self._learn_ballots(replies)
        if sum(reply.yes for reply in replies.values()) < needed:
            return None
        self._unresolved.clear()  # every later proposal includes this one
        self._next = None if proposal.closes else (ballot + 1, proposal)
        return Chosen(proposal.state, outcomes, proposal.next_epoch if proposal.closes else None)

    def _learn_ballots(self, replies: Mapping[str, VoterReply]) -> None:
        """Ensure that the next ballot exceeds every ballot that these voters have promised in this epoch."""
        promised = (reply.vote.promised for reply in replies.values() if reply.vote.epoch.number == self.epoch.number)
        self._ballot = max(self._ballot, *promised, 0)


def _newest(replies: Mapping[str, VoterReply]) -> Proposal | None:
    """Return the proposal with the highest ballot, which does not always have the highest generation."""
    votes = [reply.vote for reply in replies.values() if reply.vote.proposal is not None]
    return max(votes, key=lambda vote: vote.ballot).proposal if votes else None


def _apply(operation: Operation, state: State) -> tuple[OperationResult, State]:
    if operation.reads:
        return OperationResult(state), state
    refusal = None if operation.condition is None else operation.condition.refusal(state)
    if refusal is None and state.in_next_strict_epoch().generation > GENERATION_MAX:
        refusal = "the epoch counter is exhausted"
    if refusal is not None:
        return OperationResult(state, refusal), state
    new = operation.state_at(Generation(state.generation + 1))
    return OperationResult(new, before=state), new
