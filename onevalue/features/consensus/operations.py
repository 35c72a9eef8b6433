"""The operations of clients that wait for the voters of a strict cluster."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from onevalue.common.errors import InDoubtError, NotReadyError
from onevalue.common.scheduler import cancel
from onevalue.features.consensus.messages import size_of
from onevalue.features.consensus.rounds import OPERATIONS_MAX, Operation, OperationResult
from onevalue.replication.feature_calls import CALL_TIME_MAX_S

OPERATION_TIME_MAX_S = 4.0
"""Seconds after which an operation ends without a majority."""

HANDED_TIME_MAX_S = OPERATION_TIME_MAX_S + CALL_TIME_MAX_S
"""Seconds that a voter has for what another node hands to it. So that node hears whether anything may be written."""

HANDED_SIZE_MAX = 96 * 1024
"""Bytes of JSON of the operations that are handed to a voter at once. One operation may have more."""

AGAIN_S = 1.0
"""What refused clients are told to wait."""


@dataclass(eq=False)
class Waiting:
    """An operation, and the client that waits for its outcome.

    Attributes:
        until_s: when it ends, unless a voter has it: then this node waits for the answer.
        taken: whether another node has handed it to this voter, which then decides it and hands it to nobody.
        handed: whether a voter may have it. Its own rounds say so by `operation.sent`.
    """

    operation: Operation
    until_s: float
    taken: bool
    handed: bool = False
    done: Deferred[OperationResult] = field(default_factory=Deferred)
    time_up: IDelayedCall | None = None

    @property
    def stays(self) -> bool:
        """Whether this voter must decide it.

        What it has sent to the voters itself it never hands to another one: it could be written twice. What it was
        handed it decides: the other node may know that the first voter does not.
        """
        return self.taken or self.operation.sent


class Operations:
    """Gives each operation its time, and each client its answer.

    Args:
        reactor: clock and delayed calls.
        problem: returns what is wrong with the voters, for errors.

    Attributes:
        timed_out: number of operations that no majority has decided in all their time.
    """

    def __init__(self, reactor: IReactorTime, problem: Callable[[], Sequence[str]]) -> None:
        self.timed_out = 0
        self._reactor = reactor
        self._problem = problem
        self._waiting: dict[Waiting, None] = {}

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def __iter__(self) -> Iterator[Waiting]:
        return iter(tuple(self._waiting))

    def add(self, operation: Operation, *, taken: bool) -> Deferred[OperationResult]:
        """Put an operation behind the others. The result fires with its outcome.

        To cancel the result withdraws the operation.
        """
        waiting = Waiting(operation, self._reactor.seconds() + OPERATION_TIME_MAX_S, taken)
        waiting.done = Deferred(lambda _: self._withdraw(waiting))
        self._wait(waiting, OPERATION_TIME_MAX_S)
        self._waiting[waiting] = None
        return waiting.done

    def for_round(self) -> list[Waiting]:
        """Return the first operations, as many as a round takes."""
        return list(self._waiting)[:OPERATIONS_MAX]

    def hand_over(self) -> list[Waiting]:
        """Return the first operations, as many as one call takes. A voter may have them from now on."""
        found: list[Waiting] = []
        size = 0
        for each in self.for_round():
            size += size_of(each.operation)
            if found and size > HANDED_SIZE_MAX:
                break
            found.append(each)
            each.handed = not each.operation.reads
            self._wait(each, HANDED_TIME_MAX_S)
        return found

    def take_back(self, handed: Sequence[Waiting]) -> None:
        """Note that no voter has got these operations. They have as much time as before."""
        for each in handed:
            each.handed = False
            if each in self._waiting:
                self._wait(each, max(0.0, each.until_s - self._reactor.seconds()))

    def end(self, waiting: Waiting, outcome: OperationResult | Exception) -> None:
        """Give a client its answer, unless its time is up."""
        if waiting in self._waiting:
            self._remove(waiting)
            if isinstance(outcome, Exception):
                self.timed_out += self._reactor.seconds() >= waiting.until_s
                waiting.done.errback(outcome)
            else:
                waiting.done.callback(outcome)

    @property
    def why_undecided(self) -> str:
        """What a client hears whose operation ends without a majority."""
        problem = ", ".join(self._problem())
        return f"no majority of the voters has decided in time{problem and f': {problem}'}"

    def give_up(self, waiting: Waiting) -> None:
        """End an operation without a majority. Say that nothing was written only if that is sure."""
        why = self.why_undecided
        waiting.operation.withdrawn = True
        if waiting.handed or waiting.operation.sent:
            self.end(waiting, InDoubtError(why))
        else:
            nothing = "" if waiting.operation.reads else "; nothing was written"
            self.end(waiting, NotReadyError(f"{why}{nothing}", AGAIN_S))

    def _withdraw(self, waiting: Waiting) -> None:
        """Forget an operation for whose outcome nobody waits any more."""
        waiting.operation.withdrawn = True
        self._remove(waiting)

    def _remove(self, waiting: Waiting) -> None:
        del self._waiting[waiting]
        cancel(waiting.time_up)

    def _wait(self, waiting: Waiting, seconds: float) -> None:
        """Give an operation so much time from now on."""
        cancel(waiting.time_up)
        waiting.time_up = self._reactor.callLater(seconds, self.give_up, waiting)
