"""The logic of a staged (canary) rollout: which hosts get the new value when, and when to roll back.

`plan` is a sans-I/O generator, shared by `onevalue rollout` and the simulator. It yields steps, and receives their
outcomes through `send`. A missing response never counts as success: the next stage starts only after every host of the
current one has confirmed.
"""

import re
from collections.abc import Collection, Generator, Mapping, Sequence
from dataclasses import dataclass, field
from math import ceil, inf
from typing import Any, TypeAlias, TypeVar

from onevalue.common.errors import OneValueError
from onevalue.document.values import tag_of
from onevalue.features.rollouts.evidence import Evidence, missing_proof
from onevalue.health.node_status import HostStatus

ROLLBACK_PREFIX = "rollout taken back: "
"""Prefix of a rollback's message in the history. Other nodes and releases match on it."""

FAILS = "does not work with the new value"
"""The text that follows a host's name in a message when a program on that host has reported a failure."""

RESPONSE_TIME_MAX_S = 10.0  # time that a stage's hosts get to confirm that they work with the new value

RESPONSE_AGE_MAX_S = 6.0
"""How long a response stays valid. With packet loss, hundreds of hosts rarely all respond to the same query."""

PATIENCE_FACTOR = 2
"""A stage without proof is prolonged by this many times --every, so that a deployment can finish."""

QUERY_TIME_S = 2.0  # timeout of each query
QUERY_PAUSE_S = 0.5  # delay before each query
_PERCENT = re.compile(r"([1-9][0-9]?|100)%")
_T = TypeVar("_T")


class EmptyStageError(OneValueError):
    """No host matches the first stage of the rollout, or a later stage could never have a host."""


@dataclass(frozen=True, slots=True)
class Begin:
    """Step: give the new value to these hosts."""

    on: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Observe:
    """Step: wait, then run the user's checks. The outcome is the failure, or None."""


@dataclass(frozen=True, slots=True)
class QueryMembers:
    """Step: query all members. The outcome is `MemberResponses`.

    Attributes:
        silent: the hosts that are still awaited.
        missing_proof: what the programs have yet to prove, if only that is awaited.
    """

    silent: tuple[str, ...] = ()
    missing_proof: str = ""


@dataclass(frozen=True, slots=True)
class Note:
    """Step: print this for the user."""

    text: str


@dataclass(frozen=True, slots=True)
class Finish:
    """Step: write the new value for all hosts."""


@dataclass(frozen=True, slots=True)
class RollBack:
    """Step: restore the old value on all hosts."""

    why: str


Step: TypeAlias = Begin | Observe | QueryMembers | Note | Finish | RollBack


@dataclass(frozen=True, slots=True)
class MemberResponses:
    """The responses to a query by member name, at `now` seconds, and the members that have left the cluster."""

    now: float
    answers: Mapping[str, HostStatus]
    left: Collection[str] = field(default=())
    evidence: Mapping[str, Evidence] = field(default_factory=dict)


def stages_of(wanted: Sequence[str], hosts: Mapping[str, Mapping[str, str]], value: bytes) -> list[tuple[str, ...]]:
    """Return the hosts of each stage. Every stage is a strict superset of the previous one.

    Args:
        wanted: the hosts to select for each stage: a tag as `KEY=VALUE`, a percentage of all hosts such as `10%`
            (rounded up), or a host name.
        value: the new value as JSON. It seeds the choice of hosts for a percentage, so that the canaries vary.

    Raises:
        EmptyStageError: no host matches the first stage.
    """
    in_order = sorted(hosts, key=lambda name: tag_of(value + name.encode()))
    stages: list[tuple[str, ...]] = []
    on: set[str] = set()
    for text in wanted:
        before = len(on)
        if percent := _PERCENT.fullmatch(text):
            more = [name for name in in_order if name not in on]
            on.update(more[: max(0, ceil(len(hosts) * int(percent[1]) / 100) - before)])
        else:
            on.update(_matching(text, hosts))
        if not on:
            raise EmptyStageError(f"no available host matches {text}")
        if len(on) > before:
            stages.append(tuple(sorted(on)))
    return stages


def check_stages(wanted: Sequence[str], hosts: Mapping[str, Mapping[str, str]]) -> None:
    """Raise EmptyStageError for a stage that would be skipped in any cluster, so that the rollout would go too fast."""
    reached = 0
    for text in filter(None, wanted):
        percent = _PERCENT.fullmatch(text)
        if not percent and re.fullmatch(r"[0-9.]+|[^=]*%.*", text) and not _matching(text, hosts):
            raise EmptyStageError(f"{text} is neither a host nor a whole percentage from 1% to 100%")
        share = int(percent[1]) if percent else 99  # a tag or a name may follow any percentage but 100%
        if share < reached:
            raise EmptyStageError(f"{text} comes after {reached}%. Stages are cumulative, so list the smallest first")
        if percent:
            reached = share


def unmatched_stages(wanted: Sequence[str], hosts: Mapping[str, Mapping[str, str]]) -> list[str]:
    """Return the tags and names in `wanted` that match no host. `stages_of` skips them."""
    return [text for text in dict.fromkeys(wanted) if not (_PERCENT.fullmatch(text) or _matching(text, hosts))]


def _matching(text: str, hosts: Mapping[str, Mapping[str, str]]) -> set[str]:
    key, is_tag, tag = text.partition("=")
    if is_tag:
        return {name for name, tags in hosts.items() if tags.get(key) == tag}
    return {name for name in hosts if name == text}


def plan(
    stages: Sequence[Sequence[str]],
    hosts: Collection[str],
    reporting: Collection[str],
    rollout_id: str,
    unchecked_every_s: float | None = None,
) -> Generator[Step, Any, None]:
    """Run the stages in order, and then give the new value to all hosts.

    The caller must check at each step that no other write has ended the rollout.

    Args:
        hosts: all hosts that supported rollouts at the start.
        reporting: the hosts on which a program reports success or failure for each value.
        unchecked_every_s: the time between stages, if the user has no checks. A stage in which no program reports its
            results then needs proof from the programs' receipts.
    """
    before: Collection[str] = ()
    for stage in stages:
        on = tuple(stage)
        yield Begin(on)
        checked = yield Observe()
        patience_s = None
        if unchecked_every_s is not None and not any(name in reporting for name in on):
            patience_s = PATIENCE_FACTOR * unchecked_every_s
        why = yield from _verify_stage(_Stage(rollout_id, on, before, hosts, reporting), checked, patience_s)
        if why is not None:
            yield RollBack(why)
            return
        before = on
    yield Finish()


@dataclass
class _Stage:
    """One stage, and the responses that the members have recently sent about it."""

    rollout_id: str
    on: Sequence[str]
    before: Collection[str]
    hosts: Collection[str]
    reporting: Collection[str]
    _left: Collection[str] = ()
    _statuses: dict[str, tuple[float, HostStatus]] = field(default_factory=dict)
    _evidence: dict[str, tuple[float, Evidence]] = field(default_factory=dict)

    def receive(self, cluster: MemberResponses) -> None:
        self._left = cluster.left
        self._statuses = _recent(self._statuses, cluster.answers, cluster.now)
        self._evidence = _recent(self._evidence, cluster.evidence, cluster.now)

    def _is_added(self, name: str) -> bool:
        return name in self.on and name not in self.before

    def silent(self) -> tuple[str, ...]:
        """Return the hosts that do not respond, although this stage did not add them."""
        absent = [name for name in self.hosts if name not in self._statuses and name not in self._left]
        return tuple(sorted(name for name in absent if not self._is_added(name)))

    def problem(self) -> str | None:
        statuses = {name: status for name, (_, status) in self._statuses.items()}
        for name in self.on:
            if name in self._left and not self._is_added(name):
                continue
            if problem := _problem(statuses.get(name), name in self.reporting, self.rollout_id):
                return f"{name} {problem}"
        return None

    def harm(self) -> str | None:
        return next((evidence.harm for _, evidence in self._evidence.values() if evidence.harm), None)

    def has_programs(self) -> bool:
        return any(evidence.groups for _, evidence in self._evidence.values())

    def missing_proof(self) -> str:
        """Return why the programs have not proved the value. Any member may serve some, so all must respond."""
        current = {name: found for name, (_, found) in self._evidence.items() if found.stage_size >= len(self.on)}
        for name in self.hosts:
            if name not in current and name not in self._left:
                return f"{name} has not reported on its programs"
        return missing_proof(current.values(), may_be_empty=bool(self.before))


def _recent(received: Mapping[str, tuple[float, _T]], new: Mapping[str, _T], now: float) -> dict[str, tuple[float, _T]]:
    recent = {name: entry for name, entry in received.items() if now - entry[0] <= RESPONSE_AGE_MAX_S}
    return recent | {name: (now, response) for name, response in new.items()}


def _verify_stage(stage: _Stage, checked: str | None, patience_s: float | None) -> Generator[Step, Any, str | None]:
    """Query the members until all hosts of a stage work with the new value, or the deadline passes.

    A host that this stage did not add can also stop responding, but not because of the stage. A partition is likely,
    and a write from here could overwrite a kill switch on the other side of the partition. In that case, wait
    indefinitely until such hosts respond or leave, even if the user's checks (`checked`) have failed.

    Args:
        patience_s: how long to wait for proof from the programs; None if the stage needs none.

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
        if failure := stage.harm() or checked:
            return failure
        if problem := stage.problem():
            if cluster.now >= confirmed_s + RESPONSE_TIME_MAX_S:
                return problem
            continue
        confirmed_s = cluster.now
        missing = stage.missing_proof()
        if not missing:
            return None
        if patience_s is None:
            if stage.has_programs():
                yield Note(f"The programs have not proved the new value, so the checks and reports decide: {missing}")
            return None
        if cluster.now >= began_s + max(patience_s, RESPONSE_TIME_MAX_S):
            return f"nothing proved the new value: {missing}"
        query = QueryMembers(missing_proof=missing)


def _problem(status: HostStatus | None, reports: bool, rollout_id: str) -> str:
    """Return why a host is not yet confirmed to work with the new value, or "" once it is confirmed."""
    if status is None:
        return "does not respond"
    if status.rollout != rollout_id:
        return "does not have the new value"
    if status.works is None:
        is_expected = reports or status.report is not None
        return "has not reported that it works with the new value" if is_expected else ""
    # Omit the report's reason: it may come from a client without a token, and this text goes into the history.
    return "" if status.works else FAILS
