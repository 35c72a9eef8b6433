"""The service that has the voters decide who runs a task (docs/once.md).

The voters of tasks are a second instance of `strict`, beside the value: with a journal, an era and a document of their
own. Gossip never carries that document. So a node that is no voter asks one, and while somebody runs a task, hosts that
wait get their answers from the memory of a voter.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from twisted.application.service import Service
from twisted.internet.defer import Deferred, DeferredList
from twisted.internet.interfaces import IReactorTime

from onevalue.common.errors import ConflictError, InDoubtError, NotReadyError, RemoteProtocolError
from onevalue.common.problems import Problem
from onevalue.common.types import Generation, Rng
from onevalue.document.values import Value, canonical
from onevalue.features.consensus.admission import LINEAGE_CALL, VoterAdmission
from onevalue.features.consensus.decider import Decider
from onevalue.features.consensus.readiness import Messages
from onevalue.features.consensus.voting import Calls
from onevalue.features.tasks.health import capacity_problems, voter_problems
from onevalue.features.tasks.register import Document, RefusedTaskError, Run, TaskRequest, decide, unexpired
from onevalue.replication.feature_calls import CALL_TIME_MAX_S
from onevalue.replication.sync_messages import load_json
from onevalue.store.journal.journal import CLOSE_TIMEOUT_S, Journal
from onevalue.store.journal.records import state_at_start
from onevalue.store.state import State
from onevalue.store.store import Store

WORDS = Messages(
    "tasks",
    "--task-voters",
    "stop all nodes, and remove the folder `tasks` in their data folders",
    "task list",
    "`tasks`",
)

AGAIN_S = 1.0
"""What clients are told to wait if many hosts write at the same moment."""

MARK = b"tasks "
"""The beginning of each call. Without it, somebody could record a call, and repeat it to the voters of the value."""

PEERS_QUERIED_MAX = 3
"""Hosts that a sole voter queries for a conflicting --task-voters, before it begins a task."""

_SHOW = b'{"show":'


@dataclass(frozen=True, slots=True)
class _Marked:
    """Calls with the mark."""

    calls: Calls

    def call(self, name: str, body: bytes, *, once: bool = False) -> Deferred[bytes]:
        """See Calls."""
        return self.calls.call(name, MARK + body, once=once)

    def is_present(self, name: str) -> bool:
        """See Calls."""
        return self.calls.is_present(name)


class Tasks(Service):
    """Has the voters decide who runs a task, and answers the calls of other nodes.

    Args:
        reactor: clock and delayed calls.
        wall_clock: seconds since 1970.
        name: name of this node.
        voters: those of `--task-voters`.
        journal: keeps the vote.
        calls: how to reach the others.
        rng: for pauses.
        new_id: returns 16 random hex digits.
        sleeps: look at the other voters only once somebody has asked for a task, here or elsewhere.
        copied: the data directory was last used elsewhere.
        admitted: called when the stored vote has been verified or discarded.
        peers: returns the other hosts that are up.

    Attributes:
        decider: has the voters decide.
    """

    name = "tasks"
    stop_time_s = CLOSE_TIMEOUT_S

    def __init__(  # noqa: PLR0913  # all keyword-only; the simulator supplies each dependency
        self,
        *,
        reactor: IReactorTime,
        wall_clock: Callable[[], float],
        name: str,
        voters: Sequence[str],
        journal: Journal,
        calls: Calls,
        rng: Rng,
        new_id: Callable[[], str],
        sleeps: bool = False,
        copied: bool = False,
        admitted: Callable[[], None] = lambda: None,
        peers: Callable[[], Sequence[str]] = tuple,
    ) -> None:
        self._sleeps = sleeps and not journal.contents.vote
        self._reactor = reactor
        self._wall_clock = wall_clock
        self._host = name
        self._journal = journal
        self._calls = calls = _Marked(calls)
        self._on_admission = admitted
        self._peers = peers
        self._new_decider = partial(
            Decider,
            reactor=reactor,
            name=name,
            names=voters,
            journal=journal,
            calls=calls,
            rng=rng,
            new_id=new_id,
            words=WORDS,
        )
        self._admission = VoterAdmission(
            reactor=reactor,
            name=name,
            voters=voters,
            journal=journal,
            calls=calls,
            new_id=new_id,
            copied=copied,
            admitted=self._admitted,
            words=WORDS,
        )
        self._load()

    def _load(self) -> None:
        # Only the vote counts. The journal's state is a cache, and may be left over from a discarded vote.
        kept = state_at_start(replace(self._journal.contents, state=None))
        self._store = Store(kept or State(Generation(0), {}), self._host)
        self.decider = self._new_decider(store=self._store)

    def startService(self) -> None:
        """Vote, if this node is a voter, as soon as its stored vote is verified."""
        super().startService()
        self._admission.startService()

    def _admitted(self, kept: bool) -> None:
        if not kept:
            self._journal.doubt()
        self._load()
        self._on_admission()
        if not self._sleeps:
            self._wake()

    def stopService(self) -> Deferred[None]:
        """Decide nothing more. The result fires when the journal is closed."""
        super().stopService()
        self._admission.stopService()
        if self.decider.running:
            self.decider.stopService()
        return self._journal.close()

    async def ask(self, request: TaskRequest) -> Run | None:
        """Have the voters decide a request. Return the last run of its task then; None if there is no such task.

        The same request may be made again, whatever came of it.

        Raises:
            RefusedTaskError: the task list is full, or several hosts are their own only voter.
            NotReadyError: no majority has answered. Whether the request was carried out may be open.
        """
        self._wake()
        if request.do == "begin" and self.decider.voting.names == (self._host,):
            await self._require_no_other_voter()
        if request.do == "look" and request.run:
            shown = await self._shown(request.name)
            if shown is not None and shown.run == request.run and shown.status is None:
                return shown  # as the client knows already. News it gets from a majority
        return Run.of(await self._decided(request), request.name)

    async def all(self) -> Mapping[str, Run]:
        """Return the last run of each task, by its name. Raise NotReadyError without a majority of the voters."""
        self._wake()
        self._demand_voters()
        document = unexpired(_document((await self.decider.read()).value), self._wall_clock())
        return {name: run for name in document if (run := Run.of(document, name)) is not None}

    async def _require_no_other_voter(self) -> None:
        """Raise RefusedTaskError after `--task-voters $(hostname)` on a fleet: every host would run the task."""
        names = self._peers()[:PEERS_QUERIED_MAX]
        queries = [Deferred.fromCoroutine(self._admission.query(name)) for name in names]
        for name, (is_voter, _) in zip(names, await DeferredList(queries, consumeErrors=True), strict=True):
            if is_voter:
                raise RefusedTaskError(
                    f"{self._host} is its own only task voter, but {name} is a voter too, so both could run the task."
                    " Start all nodes with the same --task-voters"
                )

    def problems(self) -> list[Problem]:
        """Return what the health report says about the voters and the task list."""
        voters = voter_problems(self.decider, self._calls.is_present, self._admission.pending)
        return [*voters, *capacity_problems(self.decider, self._wall_clock())]

    def _wake(self) -> None:
        """Start deciding. Raise NotReadyError while the stored vote may be another cluster's."""
        if self._admission.pending is not None:
            raise NotReadyError(self._admission.pending, AGAIN_S)
        if self.running and not self.decider.running:
            self.decider.startService()

    def _demand_voters(self) -> None:
        """Raise NotReadyError if this voter knows why nothing can be decided. Others learn it from a voter."""
        if self.decider.votes and (why := self.decider.not_ready) is not None:
            raise NotReadyError(why, AGAIN_S)

    async def _decided(self, request: TaskRequest) -> Document:
        """Return the document after a request."""
        self._demand_voters()

        def change(base: State) -> State:
            before, now = _document(base.value), self._wall_clock()
            after = decide(before, request, self._host, int(now))
            if after is before:
                raise _UnchangedError(before)
            return State(Generation(0), dict(after), self._host, now)

        try:
            return _document((await self.decider.change(change, None)).value)
        except _UnchangedError as nothing:
            return nothing.document
        except ConflictError:
            raise NotReadyError("many hosts begin or end tasks at this moment", AGAIN_S) from None
        except InDoubtError:
            raise NotReadyError(
                "the voters have not decided in time. The same request may be made again", AGAIN_S
            ) from None

    async def _shown(self, name: str) -> Run | None:
        """Return the last run of a task as a voter has it in memory, which may be old; None if that is not known."""
        if self.decider.votes:
            return Run.of(_document(self._store.current.value), name)
        for voter in filter(self._calls.is_present, self.decider.voting.names):
            with suppress(Exception):  # whatever is wrong with this voter, another one may answer
                asked = self._calls.call(voter, canonical({"show": name}))
                answer = load_json(await asked.addTimeout(CALL_TIME_MAX_S, self._reactor), "an answer")
                return Run.of({name: answer}, name)
        return None

    # Calls of others --------------------------------------------------------------------------------------------------

    async def receive(self, body: bytes) -> bytes:
        """Return the answer to a call of another node. Raise as `Decider.receive`."""
        if not body.startswith(MARK):
            raise RemoteProtocolError("this call is not about tasks")
        body = body.removeprefix(MARK)
        if body.startswith(LINEAGE_CALL) and self.decider.votes:
            return self._admission.answer(self.decider.voting.me.disk, self.decider.voting.vote)
        self._wake()
        if not body.startswith(_SHOW):
            return await self.decider.receive(body)
        asked = load_json(body, "a call")
        if not isinstance(asked, dict) or not isinstance(name := asked.get("show"), str):
            raise RemoteProtocolError("show is the name of a task")
        return canonical(_document(self._store.current.value).get(name))


class _UnchangedError(Exception):
    """A request changes nothing."""

    def __init__(self, document: Document) -> None:
        super().__init__()
        self.document = document


def _document(value: Value) -> Document:
    assert isinstance(value, dict), "the document of tasks is an object from the beginning"
    return value
