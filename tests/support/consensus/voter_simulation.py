"""In-memory voters under a random schedule that delivers, duplicates, reorders and drops messages, with a checker.

Clients read and write at any voter. A voter may crash and lose its disk. The checker fails as soon as two writes share
a generation, a read is older than an earlier response, or a rejected write takes effect.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random

from onevalue.common.types import Generation
from onevalue.features.consensus import register
from onevalue.features.consensus.register import Accept, Call, EnterEpoch, Epoch, Vote, Voter, VoterReply
from onevalue.features.consensus.rounds import Chosen, Operation, OperationResult, Proposer, QuorumCall, Round
from onevalue.store.state import EPOCH_SIZE, State
from onevalue.store.store import Condition

CallHandler = Callable[..., tuple[Vote, VoterReply]]

WEIGHTS = {"deliver": 69, "submit": 12, "time out": 8, "drop": 5, "withdraw": 1, "duplicate": 2, "crash": 2, "wipe": 1}
"""The percentage of steps of each kind."""


ROUND_START_CHANCE = 0.05
"""This share of the steps lets a voter without a round begin one."""


class Violation(AssertionError):  # noqa: N818  # what a checker makes
    """The voters violated a guarantee."""


@dataclass(eq=False)
class PendingCall:
    """A request in flight.

    Attributes:
        voter: the sender.
        quorum_call: the request.
        replies: the responses so far.
    """

    voter: Node
    quorum_call: QuorumCall
    replies: dict[str, VoterReply] = field(default_factory=dict)


@dataclass(eq=False)
class Message:
    """A request on its way to a voter, or the response."""

    pending: PendingCall
    to: Node
    epoch: int
    reply: VoterReply | None = None


class Node:
    """A voter. `vote` is on disk; everything else is lost in a crash."""

    def __init__(self, simulation: VoterSimulation, name: str) -> None:
        self.simulation = simulation
        self.name = name
        self.disks = 0
        self.vote = Vote()
        self.store = State(Generation(0), 42)  # on the disk, too
        self.start()

    @property
    def me(self) -> Voter:
        return Voter(self.name, f"{self.name} {self.disks}")

    def start(self) -> None:
        self.operations: list[Operation] = []
        self.round: Round | None = None
        self.pending: PendingCall | None = None
        self._new_proposer()

    def _new_proposer(self) -> None:
        make = self.simulation.proposer
        self.proposer = make(
            self.me, self.simulation.names, self.vote.epoch, self.simulation.new_id, self.vote.promised
        )

    def receive(self, epoch: int, call: Call) -> VoterReply:
        """Handle a call. The vote is on disk before the response."""
        before = self.vote.epoch.number
        self.vote, reply = self.simulation.handle_call(
            self.vote, self.me, self.simulation.names, self.store, epoch, call
        )
        if self.vote.epoch.number > before:
            self.entered()
        return reply

    def withdraw(self, operation: Operation) -> None:
        operation.withdrawn = True

    def enter(self, epoch: Epoch) -> None:
        """Enter a later epoch, learned from another voter."""
        if epoch.number > self.vote.epoch.number:
            self.vote = Vote(epoch)
            self.entered()

    def entered(self) -> None:
        """Drop the state of the previous epoch."""
        assert self.vote.epoch.base is not None
        self.store = max(self.store, self.vote.epoch.base)
        self.round = self.pending = None
        for operation in [each for each in self.operations if each.sent]:
            self.operations.remove(operation)  # indeterminate: it may or may not have been applied
        self._new_proposer()


class VoterSimulation:
    """A cluster of voters and its clients.

    Args:
        seed: determines all randomness.
        count: the number of voters.
        handle_call, proposer, node: the real rules, or variants with an injected bug.
    """

    def __init__(
        self,
        seed: int,
        count: int = 3,
        handle_call: CallHandler = register.handle_call,
        proposer: type[Proposer] = Proposer,
        node: type[Node] = Node,
    ) -> None:
        self.rng = Random(seed)
        self.handle_call = handle_call
        self.proposer = proposer
        self.names = tuple(f"n{number}" for number in range(count))
        self.nodes = [node(self, name) for name in self.names]
        self.messages: list[Message] = []
        self.written: dict[int, object] = {}  # by generation, the value of the write
        self.places: dict[
            object, int
        ] = {}  # by value, how many writes were before it; a new epoch does not change that
        self.floors: dict[Operation, int] = {}  # the largest generation returned before it began
        self.acknowledged_generation = 0
        self.refused: list[object] = []
        self.ended = 0
        self._ids = 0

    def new_id(self) -> str:
        self._ids += 1
        return str(self._ids)

    # The schedule -----------------------------------------------------------------------------------------------------

    def simulate(self, steps: int = 400) -> int:
        """Run a random schedule, and return the number of completed operations. Raise Violation on an anomaly."""
        if self.rng.random() < 0.8:  # else the strict epoch begins among faults
            self._submit()
            self.settle()
        for _ in range(steps):
            kind = self.rng.choices(list(WEIGHTS), list(WEIGHTS.values()))[0]
            getattr(self, f"_{kind.replace(' ', '_')}")()
            for node in self.nodes:
                self._advance(node, begins=self.rng.random() < ROUND_START_CHANCE)
        return self.ended

    def settle(self) -> int:
        """Complete all operations without faults, and return their number. Raise Violation if one hangs."""
        for _ in range(4000):
            if self.messages:
                self._deliver()
            else:
                self._time_out()
            busy = [node for node in self.nodes if node.operations]
            if not busy:
                return self.ended
            for node in self.nodes:
                self._advance(node, begins=node is busy[0])
        raise Violation("operations do not end")

    def _submit(self) -> None:
        node = self.rng.choice(self.nodes)
        reads = self.rng.random() < 0.3
        condition = Condition.of(node.store.tag) if self.rng.random() < 0.4 else None
        operation = Operation(None if reads else self.new_id(), reads, None if reads else condition)
        self.floors[operation] = self.acknowledged_generation
        node.operations.append(operation)

    def _deliver(self) -> None:
        if self.messages:
            message = self.messages.pop(self.rng.randrange(len(self.messages)))
            self._arrive(message)

    def _arrive(self, message: Message) -> None:
        if message.reply is None:
            reply = message.to.receive(message.epoch, message.pending.quorum_call.call)
            self.messages.append(Message(message.pending, message.to, message.epoch, reply))
        elif message.pending.voter.pending is message.pending:
            message.pending.replies[message.to.name] = message.reply
            self._on_reply(message.pending.voter, message.to, message.reply)

    def _on_reply(self, node: Node, other: Node, reply: VoterReply) -> None:
        """Bring the side with the older epoch up to date."""
        received, known = reply.vote.epoch, node.vote.epoch
        if received.number > known.number:
            node.enter(received)
        elif received.number < known.number:
            other.receive(known.number, EnterEpoch(known))

    def _drop(self) -> None:
        if self.messages:
            self.messages.pop(self.rng.randrange(len(self.messages)))

    def _duplicate(self) -> None:
        if self.messages:
            self.messages.append(self.rng.choice(self.messages))

    def _time_out(self) -> None:
        waiting = [node for node in self.nodes if node.pending is not None]
        if waiting:
            self._finish_call(self.rng.choice(waiting))

    def _withdraw(self) -> None:
        """Time out an operation as not written, since no proposal with its write was sent."""
        found = [(node, each) for node in self.nodes for each in node.operations if not each.reads and not each.sent]
        if found:
            node, operation = self.rng.choice(found)
            node.operations.remove(operation)
            node.withdraw(operation)
            self.refused.append(operation.value)

    def _crash(self) -> None:
        self.rng.choice(self.nodes).start()

    def _wipe(self) -> None:
        """Wipe a voter's disk, provided that a majority of every epoch that may still count keeps theirs."""
        node = self.rng.choice(self.nodes)
        current = [each.me for each in self.nodes if each is not node]
        epochs = [each.vote.epoch for each in self.nodes]
        calls = [message.pending.quorum_call.call for message in self.messages]
        proposals = [call.proposal for call in calls if isinstance(call, Accept)]
        proposals += [each.vote.proposal for each in self.nodes if each.vote.proposal is not None]
        epochs += [proposal.next_epoch for proposal in proposals if proposal.closes]
        if all(sum(voter in epoch.voters for voter in current) >= epoch.majority for epoch in epochs if epoch.voters):
            node.disks += 1
            node.vote, node.store = Vote(), State(Generation(0), 42)
            node.start()

    # Voters -----------------------------------------------------------------------------------------------------------

    def _advance(self, node: Node, *, begins: bool) -> None:
        """Start a round, or complete one that has enough responses."""
        if node.pending is not None:
            needed, yes = node.pending.quorum_call.needed, sum(reply.yes for reply in node.pending.replies.values())
            left = len(self.names) - len(node.pending.replies)
            if yes >= needed or yes + left < needed:
                self._finish_call(node)
        elif node.round is None and begins:
            if self.rng.random() < 0.3:
                node.proposer.require_prepare()
            lost = {voter for voter in node.vote.epoch.voters if voter not in [each.me for each in self.nodes]}
            if not node.vote.epoch.voters:
                node.round = node.proposer.begin()
            elif lost and self.rng.random() < 0.2:
                node.round = node.proposer.decide(list(node.operations), tuple(each.me for each in self.nodes))
            elif node.operations or node.vote.proposal is not None:
                node.round = node.proposer.decide(list(node.operations))
            else:
                return
            self._send(node, next(node.round))

    def _send(self, node: Node, quorum_call: QuorumCall) -> None:
        node.pending = PendingCall(node, quorum_call)
        self.messages += [Message(node.pending, other, quorum_call.epoch.number) for other in self.nodes]

    def _finish_call(self, node: Node) -> None:
        assert node.pending is not None
        assert node.round is not None
        replies, node.pending = node.pending.replies, None
        try:
            self._send(node, node.round.send(replies))
        except StopIteration as end:
            node.round = None
            if end.value is not None:
                self._chosen(node, end.value)

    # The checker ------------------------------------------------------------------------------------------------------

    def _chosen(self, node: Node, chosen: Chosen) -> None:
        for operation, outcome in chosen.outcomes.items():
            if operation in node.operations:
                node.operations.remove(operation)
                self._check_outcome(operation, outcome)
        node.store = max(node.store, chosen.state)
        self._check_state(chosen.state)
        if chosen.epoch is not None:
            node.enter(chosen.epoch)

    def _check_outcome(self, operation: Operation, outcome: OperationResult) -> None:
        self.ended += 1
        generation, floor = outcome.state.generation, self.floors[operation]
        writes = not operation.reads and not outcome.refusal
        if generation < floor or (writes and generation == floor):
            raise Violation(f"generation {generation} was acknowledged after {floor}")
        if outcome.refusal:
            self.refused.append(operation.value)
        elif writes:
            self._check_state(outcome.state)
            if outcome.state.value != operation.value:
                raise Violation("another value was written")
        self.acknowledged_generation = max(self.acknowledged_generation, generation)

    def _check_state(self, state: State) -> None:
        """Check that generations and values map one to one, and that no refused write was applied."""
        if not state.is_strict:
            return
        if self.written.setdefault(state.generation, state.value) != state.value:
            raise Violation(f"generation {state.generation} has two values")
        place = state.generation % EPOCH_SIZE
        if self.places.setdefault(state.value, place) != place:
            raise Violation(f"value {state.value} was written twice")
        if state.value in self.refused:
            raise Violation("a refused write is there")
