"""The logic of a staged (canary) rollout: which hosts get the new value when, and when to roll back.

`plan` is a sans-I/O generator, shared by `onevalue rollout` and the simulator. It yields steps, and receives their
outcomes through `send`. A missing response never counts as success: the next stage starts only after every host of the
current one has confirmed.
"""

from collections.abc import Callable, Collection, Generator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from math import inf
from typing import Any, TypeAlias

from onevalue.features.rollouts.news import RESPONSE_AGE_MAX_S
from onevalue.features.rollouts.selections import Selection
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
    """Step: wait, then run the user's checks. The outcome is the failure, or None."""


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


Step: TypeAlias = Begin | Observe | QueryMembers | Finish | RollBack


@dataclass(frozen=True, slots=True)
class MemberResponses:
    """The responses to a query by member name, at `now` seconds, and the members that have left the cluster.

    Attributes:
        missing_proof: why the programs have not proved the new value; "" if they have.
        failed_check: the failure of a check that was repeated while the stage was prolonged.
    """

    now: float
    answers: Mapping[str, HostStatus]
    left: Collection[str] = field(default=())
    missing_proof: str = ""
    failed_check: str | None = None


def plan(
    stages: Sequence[Selection], hosts: Collection[str], reporting: Collection[str], rollout_id: str, every_s: float
) -> Generator[Step, Any, None]:
    """Run the stages in order, and then give the new value to all hosts.

    The caller must check at each step that no other write has ended the rollout, and that no program is harmed.

    Args:
        hosts: all hosts that supported rollouts at the start.
        reporting: the hosts on which a program reports success or failure for each value.
    """
    before = Selection()
    left: Collection[str] = ()
    for planned in stages:
        selection = planned.without(set(left).difference(before.on))
        if selection == before:
            continue
        yield Begin(selection)
        checked = yield Observe()
        stage = StageResponses(selection.on, before.on, hosts, partial(_problem, rollout_id, reporting))
        why = yield from verify_stage(stage, checked, proof_time_s(every_s))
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
        before: the hosts of the previous stage.
        problem_of: given a host and its status, says why it is not confirmed to work with the new value, or "".
    """

    on: Sequence[str]
    before: Collection[str]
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

    def _is_added(self, name: str) -> bool:
        return name in self.on and name not in self.before

    def silent(self) -> tuple[str, ...]:
        """Return the hosts that do not respond, although this stage did not add them."""
        absent = [name for name in self.hosts if name not in self._statuses and name not in self.left]
        return tuple(sorted(name for name in absent if not self._is_added(name)))

    def problem(self) -> str | None:
        for name in self.on:
            if name in self.left and not self._is_added(name):
                continue
            if name not in self._statuses:
                return f"{name} does not respond"
            if problem := self.problem_of(name, self._statuses[name]):
                return f"{name} {problem}"
        return None


def verify_stage(stage: StageResponses, checked: str | None, proof_s: float) -> Generator[Step, Any, str | None]:
    """Query the members until a stage's hosts and programs work with the new value, or the deadline passes.

    A host that this stage did not add can also stop responding, but not because of the stage. A partition is likely,
    and a write from here could overwrite a kill switch on the other side of the partition. In that case, wait
    indefinitely until such hosts respond or leave, even if the user's checks (`checked`) have failed.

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
        if failure := checked or cluster.failed_check:
            return failure
        if problem := stage.problem():
            if cluster.now >= confirmed_s + RESPONSE_TIME_MAX_S:
                return problem
            continue
        confirmed_s = cluster.now
        if not cluster.missing_proof:
            return None
        if cluster.now >= began_s + proof_s:
            return f"nothing proved the new value: {cluster.missing_proof}"


def _problem(rollout_id: str, reporting: Collection[str], name: str, status: HostStatus) -> str:
    """Return why a host is not yet confirmed to work with the new value, or "" once it is confirmed."""
    if status.rollout != rollout_id:
        return "does not have the new value"
    if status.works is None:
        is_expected = name in reporting or status.report is not None
        return "has not reported that it works with the new value" if is_expected else ""
    # Omit the report's reason: it may come from a client without a token, and this text goes into the history.
    return "" if status.works else FAILS
