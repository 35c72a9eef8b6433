"""The service that has the voters of a strict cluster decide writes and reads (docs/strict.md).

`register` has the rules of a voter, and `rounds` those of a round. This module makes the calls, keeps the vote on the
disk, and gives each client its answer. A node that is no voter hands its operations to one.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any

from twisted.application.service import Service
from twisted.internet.defer import Deferred, DeferredList, DeferredLock, TimeoutError, fail  # noqa: A004  # Twisted's own
from twisted.internet.error import ConnectError
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from onevalue.common.backoff import Backoff
from onevalue.common.errors import ConflictError, JournalError, NotReadyError
from onevalue.common.scheduler import cancel
from onevalue.common.types import Rng
from onevalue.features.consensus.messages import (
    Forwarded,
    decode_asked,
    decode_outcomes,
    encode_answer,
    encode_handed,
    encode_outcomes,
)
from onevalue.features.consensus.operations import AGAIN_S, HANDED_TIME_MAX_S, Operations, Waiting
from onevalue.features.consensus.readiness import WRITES, Messages, Readiness
from onevalue.features.consensus.register import EnterEpoch, Epoch, Read, Voter
from onevalue.features.consensus.rounds import Chosen, Operation, OperationResult, Proposer, QuorumCall, Round
from onevalue.features.consensus.voting import Calls, Voting
from onevalue.replication.feature_calls import CALL_TIME_MAX_S
from onevalue.store.journal.journal import Journal
from onevalue.store.state import State
from onevalue.store.store import Condition, Source, Store

PAUSE_MIN_S, PAUSE_MAX_S = 0.005, 0.5
"""Longest pause after the first failed round, and after many."""

LOOK_INTERVAL_S, LOOK_SOON_S = 10.0, 1.0
"""Seconds between two looks at all voters: is one silent, or has one a new disk? The shorter time counts while an era
begins, and while one is silent.
"""

FRESH_S = 1.0
"""Seconds after a good round in which the next one sends its writes at once. Later it first asks whether a majority is
there: if not, it can say for sure that nothing was written.
"""

GATHER_TIME_MAX_S = 0.01
"""Seconds that a round waits until the clients of the one before have their answers, which wait for the disk."""

FINISH_S = 1.0
"""Shortest time after which a voter finishes a round that nobody seems to finish."""

SKIPPED_S = 5.0
"""Seconds for which another voter takes the place of one that has decided nothing. To find that out can take a second,
so a write has time to try some others.
"""

CHANGE_ATTEMPTS_MAX = 5
"""How often a change is computed anew because other nodes write too."""

TURNS_MAX = 4096
"""Members that have handed something over and that a voter remembers. One that is forgotten hands it over again."""


class Decider(Service):
    """Decides the operations of this node, and answers the calls of other nodes.

    Args:
        reactor: clock and delayed calls.
        name: name of this node.
        names: those of `--voters`.
        store: gets each state that was chosen.
        journal: keeps the vote.
        calls: how to reach the others.
        rng: for pauses.
        new_id: returns 16 random hex digits.
        words: what people are told about these voters.

    Attributes:
        voting: the vote of this node, and its calls to the voters.
        readiness: whether the voters can decide.
    """

    name = "decider"
    _log = Logger()

    def __init__(
        self,
        *,
        reactor: IReactorTime,
        name: str,
        names: Sequence[str],
        store: Store,
        journal: Journal,
        calls: Calls,
        rng: Rng,
        new_id: Callable[[], str],
        words: Messages = WRITES,
    ) -> None:
        self._reactor = reactor
        self._name = name
        self.voting = Voting(
            reactor=reactor,
            name=name,
            names=names,
            store=store,
            journal=journal,
            calls=calls,
            new_id=new_id,
            entered=self._entered,
            accepted=self._finish_later,
        )
        self.readiness = Readiness(name, self.voting, store, self._is_present, words)
        self._option = words.option
        self._store = store
        self._journal = journal
        self._calls = calls
        self._row = DeferredLock()
        self._rng = rng
        self._new_id = new_id
        self._proposer = self._new_proposer()
        self._operations = Operations(reactor, lambda: self._problem)
        self._replaced: tuple[Voter, ...] = ()  # the voters of the next era, once one has a new disk
        self._settled = False  # all voters that answer are in the same strict era
        self._begins = False  # all voters are there, so that a strict era may begin
        self._skipped: dict[str, float] = {}  # by voter that does not decide: until when others take its place
        self._looked_s = 0.0
        self._busy = False
        self._backoff = Backoff(PAUSE_MIN_S, PAUSE_MAX_S)
        self._decided_s = 0.0  # when the last round has ended well
        self._look_call: IDelayedCall | None = None
        self._finish_call: IDelayedCall | None = None
        self._turns: dict[str, str] = {}  # by member: what its next handed operations must name
        self._turn: dict[str, str] = {}  # by voter: what our next handed operations must name

    # For the rest of the node -----------------------------------------------------------------------------------------

    @property
    def votes(self) -> bool:
        """Whether this node is one of the voters."""
        return self._name in self.voting.names

    @property
    def not_ready(self) -> str | None:
        """Why this node cannot have the voters decide; None if it can."""
        return self.readiness.not_ready

    def _is_present(self, name: str) -> bool:
        return name == self._name or self._calls.is_present(name)

    @property
    def _problem(self) -> list[str]:
        return [f"{name} does not answer" for name in self.readiness.silent] + self.readiness.strangers

    def submit(self, operation: Operation, *, taken: bool = False) -> Deferred[OperationResult]:
        """Have the voters decide an operation. The result fires with its outcome.

        `taken`: another node has handed it over.

        The result fails with:
            NotReadyError: nothing was written, and nothing will be.
            InDoubtError: it may have been written.
        """
        if why := self.readiness.unverified():
            return fail(NotReadyError(why, AGAIN_S))
        outcome = self._operations.add(operation, taken=taken)
        self._go_on()
        return outcome

    async def write(self, draft: State, condition: Condition | None) -> State:
        """Have the voters decide a write. Return its state when it is on this node's disk, too, if that takes it.

        Raises:
            ConflictError: the condition does not hold. The state that refused the write is current here by now.
            NotReadyError, InDoubtError: as `submit`.
        """
        operation = Operation(draft.whole, False, condition, draft.origin, draft.time, draft.author, draft.message)
        outcome = await self.submit(operation)
        self._store.merge(outcome.state, Source.VOTE)
        if outcome.refusal:
            raise ConflictError(outcome.refusal)
        await self._wait_for_disk(outcome.state, CALL_TIME_MAX_S)
        return outcome.state

    async def _wait_for_disk(self, state: State, time_max_s: float) -> None:
        if self._journal.problem is None:  # a majority has the state, so a bad disk here must not delay anybody
            with suppress(JournalError, TimeoutError):
                await self._journal.when_durable(state).addTimeout(time_max_s, self._reactor)

    async def change(self, make: Callable[[State], State], condition: Condition | None) -> State:
        """Have the voters decide one change after the other, as several would hinder each other.

        Raises:
            ConflictError: the condition does not hold, or other nodes were faster each time.
            NotReadyError, InDoubtError: as `submit`.
        """
        await self.read()  # this node may be some milliseconds behind
        timed_out = self._operations.timed_out
        await self._row.acquire()
        try:
            if self._operations.timed_out != timed_out:  # else each change in the row would wait as long for itself
                raise NotReadyError(f"{self._operations.why_undecided}; nothing was written", AGAIN_S)
            for _ in range(CHANGE_ATTEMPTS_MAX):
                base = self._store.current
                if condition is not None and (refusal := condition.refusal(base)) is not None:
                    raise ConflictError(refusal)
                draft = make(base)
                with suppress(ConflictError):
                    return await self.write(draft, Condition.of(base.tag))
            raise ConflictError("other nodes were faster each time")
        finally:
            # Not at once: if many fail, each would end within the one before.
            self._reactor.callLater(0, self._row.release)

    def submit_read(self) -> Deferred[State]:
        """Return the newest state of the cluster. Fail as `submit`."""
        return self.submit(Operation(reads=True)).addCallback(lambda outcome: outcome.state)

    async def read(self) -> State:
        """Return the newest state of the whole cluster. Raise NotReadyError without a majority of the voters."""
        state = await self.submit_read()
        self._store.merge(state, Source.ANTI_ENTROPY)
        return state

    def startService(self) -> None:
        """Look at all voters now, and again and again."""
        super().startService()
        if self.votes:
            self._look_call = self._reactor.callLater(0, self._look_in_time)

    def stopService(self) -> None:
        """Decide nothing more. Operations that wait end as if their time was up."""
        super().stopService()
        cancel(self._look_call)
        cancel(self._finish_call)
        for waiting in self._operations:
            self._operations.give_up(waiting)

    # Calls of others --------------------------------------------------------------------------------------------------

    async def receive(self, body: bytes) -> bytes:
        """Return the answer to a call, when what it says is on the disk.

        Raises:
            RemoteProtocolError: the body is no call.
            JournalError: the disk has not taken the vote.
            NotReadyError: this node cannot decide. It has done nothing.
        """
        asked = decode_asked(body)
        if not self.votes:
            raise NotReadyError(
                f"{self._name} is no voter: start it with the same {self._option} as the others", AGAIN_S
            )
        if why := self.readiness.unverified():
            raise NotReadyError(why, AGAIN_S)
        if isinstance(asked, Forwarded):
            if not self.voting.can_decide:
                raise NotReadyError(f"{self._name} does not reach a majority of the voters", AGAIN_S)
            return await self._take(asked)
        return encode_answer(await self.voting.answer(asked.era, asked.call), asked)

    def _entered(self, _era: Epoch) -> None:
        """Go on in a new era. Nobody can say whether writes were made that have been sent in the one before."""
        self._replaced, self.readiness.emptied, self.readiness.never_voted = (), [], False
        self._proposer = self._new_proposer()
        for waiting in self._operations:
            if waiting.operation.sent:
                self._operations.give_up(waiting)

    def _new_proposer(self) -> Proposer:
        return Proposer(
            self.voting.me, self.voting.names, self.voting.vote.era, self._new_id, self.voting.vote.promised
        )

    async def _take(self, handed: Forwarded) -> bytes:
        """Decide what another node hands over, unless somebody has recorded and repeated its call."""
        expected, turn = self._turns.pop(handed.name, None), self._new_id()
        self._turns[handed.name] = turn
        if len(self._turns) > TURNS_MAX:
            del self._turns[next(iter(self._turns))]
        if handed.turn != expected:
            return encode_outcomes(turn, None, self._store.current)
        # If the other node hangs up, this cancels all of them: its clients write again elsewhere.
        taken = [self.submit(each, taken=True) for each in handed.operations]
        ended: Sequence[tuple[bool, Any]] = await DeferredList(taken, consumeErrors=True)
        found = [result if well else result.value for well, result in ended]
        return encode_outcomes(turn, found, self._store.current)

    # Operations -------------------------------------------------------------------------------------------------------

    def _go_on(self) -> None:
        if not self._busy and self.running:
            self._busy = True
            Deferred.fromCoroutine(self._decide_all()).addErrback(self.voting.log_bug)

    async def _decide_all(self) -> None:
        """Decide all that waits, in one round after the other, or hand it to a voter."""
        try:
            while await self._has_work():
                if not (await self._round() if self._decides else await self._hand()):
                    await deferLater(self._reactor, self._rng.uniform(0, self._backoff.failed()))
                else:
                    self._backoff.reset()
        finally:
            self._busy = False

    async def _has_work(self) -> bool:
        """Return whether there is something to decide, once the reactor has read the requests that have come."""
        # A call for the next turn comes before the reading if it is made after the work of a thread. So make two.
        for _ in range(2 if self._operations else 0):
            await deferLater(self._reactor, 0)
        return bool(self.running and (self._operations or self._replaced or self._begins or self._unfinished))

    @property
    def _decides(self) -> bool:
        """Whether this voter makes the rounds: one does, or many would be in each other's way."""
        must = not self._operations or any(each.stays for each in self._operations)
        return self.votes and (must or self._first == self._name)

    @property
    def _first(self) -> str:
        """The first voter, by name, that gossip calls alive, and that has answered when it was last asked."""
        now = self._reactor.seconds()
        for name in self.voting.names:
            answers = self._is_present(name) and self.voting.answering.get(name, True)
            if answers and self._skipped.get(name, now) <= now:
                return name
        return self.voting.names[0]

    @property
    def _unfinished(self) -> bool:
        """Whether this voter has accepted what its store has not reached, and nobody has finished it for long."""
        return self._finish_call is None and self.voting.is_unfinished

    async def _round(self) -> bool:
        """Make a round. Return whether it has ended well."""
        waiting = self._operations.for_round()
        operations = [each.operation for each in waiting]
        proposer = self._proposer
        replaced, self._replaced = self._replaced, ()  # the next look finds out whether it is still true
        if replaced or self._reactor.seconds() - self._decided_s > FRESH_S:
            proposer.ask_first()
        held = self._store.current
        running = proposer.decide(operations, replaced, held) if self.voting.vote.era.voters else proposer.begin()
        self._begins = False
        chosen = await self._run(running)
        if chosen is None or proposer is not self._proposer:
            return False
        self._decided_s = self._reactor.seconds()
        own = self._learn([(each, chosen.outcomes.get(each.operation)) for each in waiting], chosen.state)
        for each in waiting:
            if (outcome := chosen.outcomes.get(each.operation)) is not None:
                self._operations.end(each, outcome)
        if chosen.era is not None:
            # All must know: if only this voter did and failed, the others could not go on.
            await self.voting.ask_all(QuorumCall(EnterEpoch(chosen.era), len(self.voting.names), chosen.era))
        elif own and self._operations:
            # A round costs as much as ten writes. Clients that have their answer may write again, and share the next.
            await self._wait_for_disk(max(own), GATHER_TIME_MAX_S)
        return True

    async def _run(self, running: Round) -> Chosen | None:
        """Carry the questions of a round to all voters, and their answers back."""
        answers: Any = None
        try:
            while True:
                answers = await self.voting.ask_all(running.send(answers))
        except StopIteration as end:
            return end.value  # type: ignore[no-any-return]  # of a round

    async def _hand(self) -> bool:
        """Hand what waits to the first voter that can be reached. Return whether it has answered."""
        name, waiting = self._first, self._operations.hand_over()
        handed = Forwarded(self._name, self._turn.get(name, ""), [each.operation for each in waiting])
        try:
            calling = self._calls.call(name, encode_handed(handed), once=True)
            answer = await calling.addTimeout(HANDED_TIME_MAX_S, self._reactor)
            self._turn[name], outcomes, current = decode_outcomes(answer, handed.operations)
        except Exception as error:  # noqa: BLE001  # whatever broke the call: nothing is handed to two voters
            self._log.debug("{name} has not answered: {why}", name=name, why=str(error))
            self._skipped[name] = self._reactor.seconds() + SKIPPED_S
            if isinstance(error, ConnectError | NotReadyError):  # it has not got them, or has done nothing
                self._operations.take_back(waiting)
            else:
                for each in waiting:
                    self._operations.give_up(each)
            return False
        self._learn(zip(waiting, outcomes or (), strict=False), current)
        if outcomes is None:  # the voter did not know our turn, and has done nothing
            self._operations.take_back(waiting)
        else:
            for each, outcome in zip(waiting, outcomes, strict=True):
                self._operations.end(each, outcome)
        return True

    def _learn(self, ended: Iterable[tuple[Waiting, OperationResult | Exception | None]], newest: State) -> list[State]:
        """Put the newest state into the store, and the writes of this node into its history. Return those."""
        own = [
            outcome.state
            for each, outcome in ended
            if isinstance(outcome, OperationResult) and not (outcome.refusal or each.operation.reads or each.taken)
        ]
        if own:
            self._journal.learn_decided(own)
        self._store.merge(newest, Source.VOTE)
        return own

    # From time to time ------------------------------------------------------------------------------------------------

    def _finish_later(self) -> None:
        """Finish a round that a crashed voter has left half done, unless another voter is faster."""
        if self._finish_call is None and self.running:
            self._finish_call = self._reactor.callLater(FINISH_S * (1 + self._rng.random()), self._finish)

    def _finish(self) -> None:
        self._finish_call = None
        self._go_on()

    def _look_in_time(self) -> None:
        """Look at all voters if it is time. Find that out often: a voter may have fallen silent since the last look."""
        self._look_call = self._reactor.callLater(LOOK_SOON_S, self._look_in_time)
        now, rests = self._reactor.seconds(), self._settled and all(self.voting.answering.values())
        if self.readiness.unverified():
            self.readiness.log_change()
        elif not rests or now >= self._looked_s + LOOK_INTERVAL_S:
            self._looked_s = now
            Deferred.fromCoroutine(self._look()).addErrback(self.voting.log_bug)

    async def _look(self) -> None:
        """Look at all voters. The first one begins a strict era, and takes up a voter with a new disk."""
        answers = await self.voting.ask_all(QuorumCall(Read(), len(self.voting.names), self.voting.vote.era))
        era = self.voting.vote.era
        told = {name: answer.disk for name, answer in answers.items() if answer.vote.era.number == era.number}
        voters = tuple(Voter(voter.name, told.get(voter.name, voter.disk)) for voter in era.voters)
        self.readiness.emptied = [voter.name for voter in voters if voter not in era.voters]
        self.readiness.never_voted = not era.voters and len(told) == len(self.voting.names)
        self.readiness.log_change()
        self._settled = bool(era.voters) and len(told) == len(answers)  # else a voter has just heard of this era
        if self._first != self._name:
            return
        if not era.voters:
            self._begins = len(answers) == len(self.voting.names)
            self._go_on()
            return
        self._replaced = voters if self.readiness.emptied else ()
        self._go_on()
