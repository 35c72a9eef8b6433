"""The logic of a staged (canary) rollout, and of a ramp: who gets the new value when, and when to roll back.

`plan` is a sans-I/O generator, shared by both commands and the simulator. It yields steps, and receives their
outcomes through `send`. A missing response never counts as success: the next stage starts only after every host of the
current one has confirmed.
"""

from collections.abc import Callable, Collection, Generator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from math import inf
from typing import Any

from onevalue.features.rollouts.selections import Selection
from onevalue.features.rollouts.stream_updates import RESPONSE_AGE_MAX_S
from onevalue.features.rollouts.wording import unreported_text
from onevalue.health.node_status import HostStatus

FAILS = "does not work with the new value"
"""The text that follows a host's name in a message when a program on that host has reported a failure."""

RESPONSE_TIME_MAX_S = 10.0  # time that a stage's hosts get to confirm that they work with the new value

STAGE_FACTOR_MAX = 10
PROOF_TIME_MIN_S = 30.0
"""A stage without proof lasts up to STAGE_FACTOR_MAX times --every, and gets at least this much extra time."""

QUERY_TIME_S = 2.0  # timeout of each query
QUERY_PAUSE_S = 0.5  # delay before each query


@dataclass(frozen=True, slots=True)
class Begin:
    """Step: give the new value to these hosts and replicas."""

    stage: Selection


@dataclass(frozen=True, slots=True)
class Observe:
    """Step: wait, then run the user's checks."""


@dataclass(frozen=True, slots=True)
class QueryMembers:
    """Step: query all members. The outcome is `MemberResponses`.

    Attributes:
        silent: the hosts that are still awaited.
    """

    silent: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Finish:
    """Step: write the new value for all hosts."""


@dataclass(frozen=True, slots=True)
class RollBack:
    """Step: restore the old value on all hosts."""

    why: str


type Step = Begin | Observe | QueryMembers | Finish | RollBack


@dataclass(frozen=True, slots=True)
class MemberResponses:
    """The responses to a query by member name, at `now` seconds, and the members that have left the cluster.

    Attributes:
        missing_proof: why the programs have not proved the new value; "" if they have.
    """

    now: float
    answers: Mapping[str, HostStatus]
    left: Collection[str] = field(default=())
    missing_proof: str = ""


def plan(
    stages: Sequence[Selection],
    hosts: Collection[str],
    reporting: Collection[str],
    run_id: str,
    every_s: float,
    ignored: Collection[str] = (),
) -> Generator[Step, Any]:
    """Run the stages in order, and then give the new value to all hosts.

    The caller stops as soon as another write ends the run, a check fails, or a program is harmed.

    Args:
        hosts: all hosts that supported rollouts at the start.
        reporting: the hosts on which a program reports success or failure for each value.
        ignored: the names of the watchers for which no stage waits.
    """
    before = Selection()
    left: Collection[str] = ()
    for planned in stages:
        selection = planned.without(set(left).difference(before.on))
        if selection == before:
            continue
        yield Begin(selection)
        yield Observe()
        added = set(selection.on).difference(before.on) if selection.percent is None else set()
        problem_of = partial(_problem, selection.change_id(run_id), reporting, ignored)
        stage = StageResponses(selection.on, added, hosts, problem_of)
        why = yield from verify_stage(stage, proof_time_s(every_s))
        if why is not None:
            yield RollBack(why)
            return
        before = selection
        left = stage.left
    yield Finish()


def proof_time_s(every_s: float) -> float:
    """Return how long a stage that is due waits for its programs."""
    return max(PROOF_TIME_MIN_S, (STAGE_FACTOR_MAX - 1) * every_s)


@dataclass
class StageResponses:
    """One stage, and the responses that the members have recently sent about it.

    Attributes:
        added: the hosts that this stage has singled out. A ramp's step adds only users.
        problem_of: given a host and its status, says why it is not confirmed to work with the new value, or "".
    """

    on: Sequence[str]
    added: Collection[str]
    hosts: Collection[str]
    problem_of: Callable[[str, HostStatus], str]
    left: Collection[str] = ()
    _statuses: dict[str, HostStatus] = field(default_factory=dict)
    _received_s: dict[str, float] = field(default_factory=dict)

    def receive(self, cluster: MemberResponses) -> None:
        self.left = cluster.left
        self._statuses |= cluster.answers
        self._received_s |= dict.fromkeys(cluster.answers, cluster.now)
        for name, received_s in self._received_s.items():
            if cluster.now - received_s > RESPONSE_AGE_MAX_S:
                self._statuses.pop(name, None)

    def silent(self) -> tuple[str, ...]:
        """Return the hosts that do not respond, although this stage did not add them."""
        absent = [name for name in self.hosts if name not in self._statuses and name not in self.left]
        return tuple(sorted(name for name in absent if name not in self.added))

    def lost(self) -> list[str]:
        """Return the added hosts that do not respond."""
        return sorted(name for name in self.added if name not in self._statuses)

    def problem(self) -> str | None:
        for name in self.on:
            if name not in self._statuses or (name in self.left and name not in self.added):
                continue
            if problem := self.problem_of(name, self._statuses[name]):
                return f"{name} {problem}"
        return None


def verify_stage(stage: StageResponses, proof_s: float) -> Generator[Step, Any, str | None]:
    """Query the members until a stage's hosts and programs work with the new value, or the deadline passes.

    A host that this stage added may be rebooting, so it gets as long as the programs do. Any other host that stops
    responding does not do so because of the stage. A partition is likely, and someone may have used a kill switch on
    the other side of it. In that case, wait indefinitely until such hosts respond or leave.

    Returns:
        The reason to roll back; None on success.
    """
    query = QueryMembers()
    began_s = inf  # since when all other hosts have responded
    confirmed_s = inf  # when the stage's hosts were last confirmed, or else `began_s`
    while True:
        cluster: MemberResponses = yield query
        stage.receive(cluster)
        query = QueryMembers(stage.silent())
        if query.silent:
            began_s = confirmed_s = inf
            continue
        began_s = min(began_s, cluster.now)
        confirmed_s = min(confirmed_s, cluster.now)
        if problem := stage.problem():
            if cluster.now >= confirmed_s + RESPONSE_TIME_MAX_S:
                return problem
            continue
        confirmed_s = cluster.now
        lost = stage.lost()
        if not lost and not cluster.missing_proof:
            return None
        if cluster.now >= began_s + proof_s:
            return f"{lost[0]} does not respond" if lost else f"nothing proved the new value: {cluster.missing_proof}"


def _problem(
    change_id: str, reporting: Collection[str], ignored: Collection[str], name: str, status: HostStatus
) -> str:
    """Return why a host is not yet confirmed to work with the new value, or "" once it is confirmed."""
    if status.rollout != change_id:
        return "does not have the new value"
    if status.works is None:
        return _missing_report(status, ignored, is_witness=name in reporting)
    # Omit the report's reason: it may come from a client without a token, and this text goes into the history.
    return "" if status.works else FAILS


def _missing_report(status: HostStatus, ignored: Collection[str], *, is_witness: bool) -> str:
    """Return which report a host still owes, or "". The command relies on a witness to prove the value."""
    awaited = {watcher.name for watcher in status.watchers if watcher.is_awaited}
    if judged := awaited.difference(ignored):
        return unreported_text(min(judged))
    if awaited:
        has_lost_witness = is_witness and status.has_only_watchers(ignored)
        return unreported_text() if has_lost_witness else ""
    return unreported_text() if is_witness or status.report is not None else ""
