"""The logic of a staged (canary) rollout: which hosts get the new value when, and when to roll back.

`plan` is a sans-I/O generator, shared by `onevalue rollout` and the simulator. It yields steps, and receives their
outcomes through `send`. A missing response never counts as success: the next stage starts only after every host of the
current one has confirmed.
"""

import re
from collections.abc import Collection, Generator, Mapping, Sequence
from dataclasses import dataclass, field
from math import ceil
from typing import Any, TypeAlias

from onevalue.common.errors import OneValueError
from onevalue.document.values import tag_of
from onevalue.health.node_status import HostStatus

ROLLBACK_PREFIX = "rollout taken back: "
"""Prefix of a rollback's message in the history. Other nodes and releases match on it."""

FAILS = "does not work with the new value"
"""The text that follows a host's name in a message when a program on that host has reported a failure."""

RESPONSE_TIME_MAX_S = 10.0  # time that a stage's hosts get to confirm that they work with the new value

RESPONSE_AGE_MAX_S = 6.0
"""How long a response stays valid. With packet loss, hundreds of hosts rarely all respond to the same query."""

QUERY_TIME_S = 2.0  # timeout of each query
QUERY_PAUSE_S = 0.5  # delay before each query
_PERCENT = re.compile(r"([1-9][0-9]?|100)%")


class EmptyStageError(OneValueError):
    """No host matches the first stage of the rollout, or a later stage could never have a host."""


@dataclass(frozen=True, slots=True)
class Begin:
    on: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Observe:
    """Step: wait, then run the user's checks. The outcome is the failure, or None."""


@dataclass(frozen=True, slots=True)
class QueryMembers:
    """Step: query all members. The outcome is `MemberResponses`. `silent` lists the hosts that are still awaited."""

    silent: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Finish:
    """Step: write the new value for all hosts."""


@dataclass(frozen=True, slots=True)
class RollBack:
    why: str


Step: TypeAlias = Begin | Observe | QueryMembers | Finish | RollBack


@dataclass(frozen=True, slots=True)
class MemberResponses:
    """The responses to a query by member name, at `now` seconds, and the members that have left the cluster."""

    now: float
    answers: Mapping[str, HostStatus]
    left: Collection[str] = field(default=())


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
        if (int(percent[1]) if percent else 99) < reached:
            raise EmptyStageError(f"{text} comes after {reached}%. Stages are cumulative, so list the smallest first")
        reached = int(percent[1]) if percent else reached


def unmatched_stages(wanted: Sequence[str], hosts: Mapping[str, Mapping[str, str]]) -> list[str]:
    return [text for text in dict.fromkeys(wanted) if not (_PERCENT.fullmatch(text) or _matching(text, hosts))]


def _matching(text: str, hosts: Mapping[str, Mapping[str, str]]) -> set[str]:
    key, is_tag, tag = text.partition("=")
    return {name for name, tags in hosts.items() if (tags.get(key) == tag if is_tag else name == text)}


def plan(
    stages: Sequence[Sequence[str]], hosts: Collection[str], reporting: Collection[str], rollout_id: str
) -> Generator[Step, Any, None]:
    """Run the stages in order, and then give the new value to all hosts.

    The caller must check at each step that no other write has ended the rollout.

    Args:
        hosts: all hosts that supported rollouts at the start.
        reporting: the hosts on which a program reports success or failure for each value.
    """
    before: Collection[str] = ()
    for stage in stages:
        on = tuple(stage)
        yield Begin(on)
        checked = yield Observe()
        added = [name for name in on if name not in before]
        why = yield from _verify_stage(on, added, hosts, reporting, rollout_id, checked)
        if why is not None:
            yield RollBack(why)
            return
        before = on
    yield Finish()


def _verify_stage(
    on: Sequence[str],
    added: Collection[str],
    hosts: Collection[str],
    reporting: Collection[str],
    rollout_id: str,
    checked: str | None,
) -> Generator[Step, Any, str | None]:
    """Query the members until all hosts of a stage work with the new value, or the deadline passes.

    A host that this stage did not add can also stop responding, but not because of the stage. A partition is likely,
    and a write from here could overwrite a kill switch on the other side of the partition. In that case, wait
    indefinitely until such hosts respond or leave, even if the user's checks (`checked`) have failed.

    Returns:
        The reason to roll back; None on success.
    """
    silent: tuple[str, ...] = ()
    until: float | None = None
    received: dict[str, tuple[float, HostStatus]] = {}
    while True:
        cluster: MemberResponses = yield QueryMembers(silent)
        received.update({name: (cluster.now, status) for name, status in cluster.answers.items()})
        responses = {name: status for name, (at, status) in received.items() if cluster.now - at <= RESPONSE_AGE_MAX_S}
        absent = [name for name in hosts if name not in responses and name not in cluster.left]
        silent = tuple(sorted(name for name in absent if name not in added))
        if silent:
            until = None
            continue
        until = cluster.now + RESPONSE_TIME_MAX_S if until is None else until
        expected = [name for name in on if name in added or name not in cluster.left]
        problems = {name: _problem(responses.get(name), name in reporting, rollout_id) for name in expected}
        found = next((f"{name} {problem}" for name, problem in problems.items() if problem), None)
        if checked is not None or found is None or cluster.now >= until:
            return checked or found


def _problem(status: HostStatus | None, reports: bool, rollout_id: str) -> str:
    """Return why a host is not yet confirmed to work with the new value, or "" once it is confirmed."""
    if status is None:
        return "does not respond"
    if status.rollout != rollout_id:
        return "does not have the new value"
    if status.works is None:
        return "has not reported that it works with the new value" if reports or status.report is not None else ""
    # Omit the report's reason: it may come from a client without a token, and this text goes into the history.
    return "" if status.works else FAILS
