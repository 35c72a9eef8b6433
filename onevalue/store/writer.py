"""The writer judges the writes of this node's clients, makes them durable, then visible, and acknowledges them.

A write takes four steps:

1. If its value is not too large (drafts.py), it waits until the disk is free (waiting_writes.py). All writes that wait
   share the next commit (group commit).
2. When the commit begins, the writer validates them in order (validation.py): condition, generation, schema, limits.
   Each starts from the state that the one before produces.
3. `Journal.commit` (journal.py) makes them durable; `sqlite_file.commit` is the line that waits for the disk.
4. `Store.merge` makes the last one visible, and observers of the store send it to other nodes. Then the clients get
   their answers.

A state from another node does not disturb a commit: what the clients wrote is merged with it afterwards (merging.py).
"""

from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import Protocol
from weakref import WeakKeyDictionary

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.deferreds import Waiters
from onevalue.common.errors import (
    ConflictError,
    ExhaustedError,
    InDoubtError,
    JournalError,
    NotDurableError,
    NotReadyError,
    SchemaError,
    WriteRefusedError,
)
from onevalue.common.types import Generation
from onevalue.common.voters import NO_WRITES
from onevalue.document.paths import Path
from onevalue.document.values import VALUE_SIZE_DEFAULT, Value
from onevalue.store.crdt.local_writes import PERMANENT, SETS_STAGE, Intent, after_expiry
from onevalue.store.crdt.merging import leads_to
from onevalue.store.crdt.stamps import Timer
from onevalue.store.drafts import Drafts
from onevalue.store.journal.journal import Journal
from onevalue.store.schema import Schema
from onevalue.store.stage import refuse_reserved
from onevalue.store.state import GENERATION_MAX, State, context_of
from onevalue.store.store import Condition, Source, Store
from onevalue.store.timer_changes import TimerChange, timer_changes
from onevalue.store.validation import schema_checked, with_checked_context, with_rollout
from onevalue.store.write_queue import WaitingWrite, WaitingWrites

ACKNOWLEDGED = "acknowledged"

JUDGING_TIME_MAX_S = 0.005
"""Seconds after which no further write joins a commit: to change a large value takes long, and reads wait."""

CHANGE_ATTEMPTS_MAX = 5
"""How often a change is computed anew because other nodes write too."""

RESULTS: dict[type[WriteRefusedError], str] = {
    ConflictError: "conflict",
    SchemaError: "schema",
    NotReadyError: "not_ready",
    NotDurableError: "not_durable",
    InDoubtError: "in_doubt",
    ExhaustedError: "exhausted",
}
"""The names that metrics give to refused writes."""


class Voters(Protocol):
    """The part of `features.consensus.decider.Decider` that the writer uses."""

    @property
    def not_ready(self) -> str | None:
        """Why the voters decide nothing; None if they do."""

    async def write(self, draft: State, condition: Condition | None) -> State:
        """Have the voters decide a write, and return its state. Raise WriteRefusedError if it is not made."""

    async def change(self, make: Callable[[State], State], condition: Condition | None) -> State:
        """Do the same with what `make` makes of the newest state of the whole cluster."""


class Replication(Protocol):
    """The part of `replication.Spread` that the writer uses.

    Attributes:
        name: name of this node.
    """

    name: str

    @property
    def learning(self) -> bool:
        """Whether this node takes no writes, because it does not know yet what its cluster holds."""

    def retry_after_s(self, now: float) -> float:
        """Return how long learning may still take."""


class Writer:
    """Takes writes, and acknowledges each when it is durable.

    Args:
        store: the value, shared by all services.
        journal: makes states durable.
        spread: knows whether this node may take writes yet.
        clock: returns the seconds of the reactor.
        wall_clock: returns seconds since 1970, for the `time` of states.
        soon: calls a function in the next turn of the reactor. So all writes of one turn share one commit.
        value_size_max: bytes of canonical JSON of the largest value that clients may write.

    Attributes:
        voters: decide the writes of a strict cluster; None in an open one.
        blocked: returns a further reason to refuse all writes, or None.
        merges_by_key: returns whether all known members can merge a deep context.
        results: number of writes since the start, by result: ACKNOWLEDGED or one of RESULTS.
        timer_changes: what each own write did to TTLs, if anything, for as long as someone holds its state.
        drafts: judges the size of values. Who reads a text of a client gives the draft of it to `write`.
        schema: what the values of clients must fit; None if all may be written. States of other nodes are not checked:
            otherwise nodes would never agree.
    """

    _log = Logger()

    def __init__(
        self,
        *,
        store: Store,
        journal: Journal,
        spread: Replication,
        clock: Callable[[], float],
        wall_clock: Callable[[], float],
        soon: Callable[[Callable[[], object]], object],
        value_size_max: int = VALUE_SIZE_DEFAULT,
    ) -> None:
        self._store = store
        self._journal = journal
        self._spread = spread
        self._clock = clock
        self._wall_clock = wall_clock
        self._soon = soon
        self._waiting = WaitingWrites()
        self._busy = False  # a commit runs, or begins in the next turn
        self._closed = False
        self._idle: Waiters[None] = Waiters()
        self.timer_changes: WeakKeyDictionary[State, list[TimerChange]] = WeakKeyDictionary()
        self.drafts = Drafts(value_size_max)
        self.schema: Schema | None = None
        self.voters: Voters | None = None
        self.blocked: Callable[[], str | None] = lambda: None
        self.merges_by_key: Callable[[], bool] = lambda: True
        self.results = dict.fromkeys([ACKNOWLEDGED, *RESULTS.values()], 0)
        journal.observe_trouble(self._refuse_during_stall)

    # What clients ask for ---------------------------------------------------------------------------------------------

    def write(
        self,
        value: "Value | State",
        condition: Condition | None = None,
        *,
        author: str = "",
        message: str = "",
        force: bool = False,
        for_s: float = 0.0,
    ) -> Deferred[State]:
        """Write a value, or the draft of one; the result fires with its state when that is durable and visible.

        A stage in the value is ignored. A running rollout is rebased onto the value, or ends (rebasing.py).

        The result fails with a WriteRefusedError if the write was refused. Then no node will ever see the write. One
        exception is InDoubtError: the disk failed during the commit, and a crash may bring the write back.

        While the disk does not answer, new writes fail at once. Those that the journal has already wait for the disk.

        With `force`, write also what the schema refuses. The message of the state then says so.

        With `for_s`, the parts that change go back after so many seconds (onevalue/temporary). Voters do not know this.

        Raises:
            TooLargeError: as `Drafts.of`.
            RemoteProtocolError: as `refuse_reserved`. A way back, which is forced, may bring back any value.
        """
        draft = self.drafts.of(value, force=force)
        if not force:
            refuse_reserved(draft.whole)
        draft = draft.without_stage
        if (voters := self.voters) is not None:
            return Deferred.fromCoroutine(
                self._decided(
                    lambda: self._vote(voters, self._credited(draft, author, message, force=force), condition)
                )
            )
        # A document that is not an object is one key, and a client cannot name it in any other way.
        intent = Intent(() if force or isinstance(draft.whole, dict) else [()], for_s)
        return self._wait(WaitingWrite(lambda _: draft, condition, author, message, force, len(draft.text), intent))

    async def change(
        self,
        compute: Callable[[Value], Value],
        condition: Condition | None = None,
        *,
        author: str = "",
        message: str = "",
        force: bool = False,
        for_s: float = 0.0,
        named: Collection[Path] = (),
    ) -> State:
        """Write what `compute` makes of the newest value, and return the state when it is durable and visible.

        The leaves in `named` count as written even if they do not change. `compute` gets the value without a
        stage.

        Each write of this node starts from the one before, so no change among them is lost. If a larger state of
        another node comes during the commit, compute the value anew, up to CHANGE_ATTEMPTS_MAX times.

        Raises:
            WriteRefusedError: as for `write`; in a strict cluster ConflictError also if others were faster each time.
            TooLargeError, RemoteProtocolError: as for `write`.
        """

        def make(base: State) -> State:
            draft = self.drafts.of_change(compute(base.value), base, force=force)
            refuse_reserved(draft.whole)
            return draft.without_stage

        return await self.derive(make, condition, author, message, force=force, intent=Intent(named, for_s))

    async def expire(self, timer: Timer, *, author: str = "", message: str = "") -> State:
        """Remove the override that has this timer, as `change` does. It loses against all concurrent writes.

        Raises:
            WriteRefusedError: as for `change`; ConflictError if the override has ended already.
        """

        def make(base: State) -> State:
            if (base.stage is not None and not base.stage.id) or timer not in context_of(base).timers:
                raise ConflictError("the override has ended already")
            return State(Generation(0), after_expiry(base, timer))

        return await self.derive(make, None, author, message, force=True, intent=Intent(expires=timer))

    async def dismiss(self, path: Path, *, author: str, message: str) -> State:
        """Dismiss the conflicts at or below `path` with a write of the unchanged value. Return the state before it.

        Raises:
            WriteRefusedError: as for `write`; ConflictError during a rollout without an id, which any write ends.
        """
        bases = []

        def make(base: State) -> State:
            if base.stage is not None and not base.stage.id:
                raise ConflictError("a rollout is in progress, and a dismissal would abort it; retry when it has ended")
            bases.append(base)
            return base

        await self._wait(
            WaitingWrite(make, None, author, message, force=True, size=0, intent=SETS_STAGE, dismisses=path)
        )
        return bases[0]

    async def derive(
        self,
        make: Callable[[State], State],
        condition: Condition | None,
        author: str,
        message: str,
        *,
        force: bool,
        intent: Intent = PERMANENT,
    ) -> State:
        """Write the draft that `make` derives from the newest state, as `change` does.

        `make` must judge the size of the value.
        """
        if (voters := self.voters) is not None:

            def rebased(base: State) -> State:
                return self._with_rollout(base, self._credited(make(base), author, message, force=force), intent)

            return await self._decided(lambda: voters.change(rebased, condition))
        attempts = CHANGE_ATTEMPTS_MAX - 1 if condition is None else 0
        size = len(self._store.current.text)
        return await self._wait(WaitingWrite(make, condition, author, message, force, size, intent, attempts))

    async def _decided(self, decide: Callable[[], Awaitable[State]]) -> State:
        """Have the voters of a strict cluster judge a write in place of this node."""
        try:
            self._check_ready()
            state = await decide()
        except WriteRefusedError as error:
            self._counted(Failure(error))
            raise
        self.results[ACKNOWLEDGED] += 1
        return state

    async def _vote(self, voters: Voters, draft: State, condition: Condition | None) -> State:
        """Have the voters decide a whole value. If rebasing a rollout loses every race, the write ends it."""
        if (stage := self._store.current.stage) is not None and stage.id:
            with suppress(ConflictError):
                return await voters.change(lambda base: self._with_rollout(base, draft, PERMANENT), condition)
        return await voters.write(draft, condition)

    def _with_rollout(self, base: State, draft: State, intent: Intent) -> State:
        return with_rollout(base, draft, intent, self.drafts.size_max, self.schema)

    def _credited(self, draft: State, author: str, message: str, generation: int = 0, *, force: bool) -> State:
        """Return a draft as a write of this node. Raise as `schema_checked`."""
        origin, time = self._spread.name, self._wall_clock()
        draft = draft.changed(
            generation=Generation(generation), origin=origin, time=time, author=author, message=message
        )
        return schema_checked(draft, self.schema, force=force)

    # Whether writes are taken -----------------------------------------------------------------------------------------

    @property
    def not_ready(self) -> str | None:
        """Why this node takes no writes, the state of its disk apart; None if it takes them."""
        if self._closed:
            return "this node is stopping; write on another"
        if self._spread.learning:
            return "this node is still learning what its cluster holds"
        if (why := self.blocked()) is not None:
            return why
        if self.voters is not None:
            return self.voters.not_ready
        if self._store.current.is_strict:
            return NO_WRITES
        return None

    def close(self) -> None:
        """Refuse writes from now on. Those under way end as usual.

        Call this before the node leaves its cluster: nobody would hear of a write that is acknowledged later.
        """
        self._closed = True

    def when_idle(self) -> Deferred[None]:
        """Return a Deferred that fires when no write is under way."""
        return self._idle.wait() if self._busy else succeed(None)

    def _check_ready(self) -> None:
        if (why := self.not_ready) is not None:
            raise NotReadyError(why, self._spread.retry_after_s(self._clock()))
        if self._journal.refusal is not None:
            raise NotDurableError(self._journal.refusal)

    # Commits ----------------------------------------------------------------------------------------------------------

    def _wait(self, write: WaitingWrite) -> Deferred[State]:
        try:
            self._check_ready()
            self._waiting.demand_room(write)
        except WriteRefusedError as error:
            self._fail(write, error)
        else:
            self._waiting.append(write)
            if not self._busy:
                self._busy = True
                self._soon(self._begin_commit)
        return write.done

    def _begin_commit(self) -> None:
        Deferred.fromCoroutine(self._commit()).addErrback(self._log_bug)

    async def _commit(self) -> None:
        """Judge the writes that wait and make them durable in one transaction; go on with those that came meanwhile."""
        judged, trouble = self._judge(), None
        if made := [outcome for _, outcome in judged if isinstance(outcome, State)]:
            try:
                await self._journal.commit(made)
                self._store.merge(made[-1], Source.SET)
            except JournalError as error:
                trouble = error
            except Exception as error:  # noqa: BLE001  # a bug must not block all later writes
                self._log_bug(Failure(error))
                trouble = JournalError("internal error; see the node's log", in_doubt=True)
        # Refusals are sent only now, when the state that caused them is visible.
        depends_on_commit = False
        for write, outcome in judged:
            depends_on_commit |= isinstance(outcome, State)
            self._end(write, outcome, trouble if depends_on_commit else None)
        if trouble is not None:
            self._give_up_waiting(str(trouble))
        if self._waiting:
            # Clients that have their answer now may write again at once, and share the next commit if the reactor reads
            # first. What is called soon after the work of a thread comes before that, so wait for one more turn.
            self._soon(lambda: self._soon(self._begin_commit))
            return
        self._busy = False
        self._idle.fire(None)

    def _judge(self) -> list[tuple[WaitingWrite, State | Exception]]:
        """Judge the writes that wait, in order. Return their states, or why they are not made."""
        judged: list[tuple[WaitingWrite, State | Exception]] = []
        newest, until = self._store.current, self._clock() + JUDGING_TIME_MAX_S
        while self._waiting and not (judged and self._clock() > until):
            write = self._waiting.take_first()
            outcome: State | Exception
            try:
                outcome = self._judged(write, newest)
                if (changes := timer_changes(newest, outcome)) or write.intent.for_s:
                    self.timer_changes[outcome] = changes
                newest = outcome
            except Exception as error:  # noqa: BLE001  # also what the change of a client raises, which hears of it
                outcome = error
            judged.append((write, outcome))
        return judged

    def _judged(self, write: WaitingWrite, base: State) -> State:
        """Return the state that a write makes of the one before. Raise WriteRefusedError if it must not be made."""
        if base.is_strict:
            raise NotReadyError("voters decide the writes of this cluster now", 0.0)
        if write.condition is not None and (refusal := write.condition.refusal(base)) is not None:
            raise ConflictError(refusal)
        if base.generation >= GENERATION_MAX:
            raise ExhaustedError(f"the generation is {GENERATION_MAX}, the largest there is")
        draft = self._credited(write.make(base), write.author, write.message, base.generation + 1, force=write.force)
        if write.dismisses is not None:
            base = base.changed(context=context_of(base).dismissed(write.dismisses))
        draft = self._with_rollout(base, draft, write.intent)
        deepen = not context_of(base).is_deep and self.merges_by_key()
        return with_checked_context(base, draft, self._store.writer, write.intent, deepen=deepen, force=write.force)

    def _end(self, write: WaitingWrite, outcome: State | Exception, trouble: JournalError | None) -> None:
        """Tell a client how its write has ended; or make a change anew if an older version has won whole against it."""
        if isinstance(outcome, Exception):
            # After a failed commit, the state that the write was checked against never existed.
            self._fail(write, outcome if trouble is None else NotDurableError(str(trouble)))
        elif trouble is not None:
            self._fail(write, InDoubtError(str(trouble)) if trouble.in_doubt else NotDurableError(str(trouble)))
        elif write.attempts and not leads_to(outcome, self._store.writer, self._store.current):
            write.attempts, write.made = write.attempts - 1, outcome
            self._waiting.append(write)
        else:
            self._acknowledge(write, outcome)

    def _refuse_during_stall(self) -> None:
        """Refuse the writes behind a commit that does not end."""
        if self._journal.refusal is not None:
            self._give_up_waiting(self._journal.refusal)

    def _give_up_waiting(self, why: str) -> None:
        for write in [self._waiting.take_first() for _ in range(len(self._waiting))]:
            self._fail(write, NotDurableError(why))

    def _fail(self, write: WaitingWrite, error: Exception) -> None:
        if write.made is None:
            write.done.errback(self._counted(Failure(error)))
        else:  # what is on the disk must not be called refused
            self._acknowledge(write, write.made)

    def _acknowledge(self, write: WaitingWrite, state: State) -> None:
        self.results[ACKNOWLEDGED] += 1
        write.done.callback(state)

    def _counted(self, failure: Failure) -> Failure:
        if isinstance(failure.value, WriteRefusedError):
            self.results[RESULTS[type(failure.value)]] += 1
        return failure

    def _log_bug(self, failure: Failure) -> None:
        self._log.failure("A fault in the writer", failure=failure)
