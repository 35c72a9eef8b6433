"""The plan of a staged rollout: which hosts get the new value when, and when the change is taken back.

`plan` is a generator, so that the command `onevalue rollout` and the simulator share it. It yields a step, and gets the
outcome of the step by `send`. Silence never means yes: the next stage begins only if every host of this one says so.
"""

import re
from collections.abc import Collection, Generator, Mapping, Sequence
from dataclasses import dataclass, field
from math import ceil
from typing import Any, TypeAlias

from onevalue.common.errors import OneValueError
from onevalue.document.values import Value, canonical, tag_of
from onevalue.health.node_status import HostStatus
from onevalue.store.state import ERA_SIZE, generation_of

TAKEN_BACK = "rollout taken back: "
"""What the message of a return begins with."""

FAILS = "does not work with the new value"
"""Follows the name of a host whose program has reported a failure."""

ANSWER_TIME_MAX_S = 10.0
"""Seconds that the hosts of a stage have to say that they work with the new value."""

ANSWER_AGE_MAX_S = 6.0
"""Seconds for which an answer counts. Packets get lost, so of hundreds of hosts hardly ever all answer one question."""

ASK_PAUSE_S = 0.5
"""Pause before each question to the members."""

_PERCENT = re.compile(r"([1-9][0-9]?|100)%")


class EmptyStageError(OneValueError):
    """The first stage has no host."""


@dataclass(frozen=True, slots=True)
class Begin:
    """Step: let programs on these hosts read the new value. The outcome is the tag of the state."""

    on: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Observe:
    """Step: wait, and then run the check of the user. The outcome says what is wrong; None if nothing is."""


@dataclass(frozen=True, slots=True)
class QueryMembers:
    """Step: query all members, which yields `MemberResponses`. `silent` are the hosts still awaited."""

    silent: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Finish:
    """Step: write the new value for all hosts."""


@dataclass(frozen=True, slots=True)
class RollBack:
    """Step: let programs on all hosts read the old value again."""

    why: str


@dataclass(frozen=True, slots=True)
class Abort:
    """Step: do nothing more. Somebody else has written, and that has ended the rollout."""


Step: TypeAlias = Begin | Observe | QueryMembers | Finish | RollBack | Abort


@dataclass(frozen=True, slots=True)
class MemberResponses:
    """What the members have answered.

    Attributes:
        now: when, in seconds.
        answers: by the name of the member.
        left: names of members that have left the cluster.
    """

    now: float
    answers: Mapping[str, HostStatus]
    left: Collection[str] = field(default=())


def stages_of(wanted: Sequence[str], hosts: Mapping[str, Mapping[str, str]], value: bytes) -> list[tuple[str, ...]]:
    """Return the hosts of each stage. Each stage has all hosts of the stage before, and at least one more.

    Args:
        wanted: `KEY=VALUE` for hosts with this tag, `10%` for a tenth of all hosts, rounded up, or the name of a host.
        hosts: the tags of each host, by its name.
        value: the JSON of the new value. It decides which hosts a percentage takes, so that they are not always the
            same.

    Raises:
        EmptyStageError: no host is like the first one that is wanted.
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
            raise EmptyStageError(f"no host that answers is {text}")
        if len(on) > before:
            stages.append(tuple(sorted(on)))
    return stages


def unmatched_stages(wanted: Sequence[str], hosts: Mapping[str, Mapping[str, str]]) -> list[str]:
    """Return the tags and names in `wanted` that match no host. `stages_of` skips them."""
    return [text for text in dict.fromkeys(wanted) if text and not (_PERCENT.fullmatch(text) or _matching(text, hosts))]


def _matching(text: str, hosts: Mapping[str, Mapping[str, str]]) -> set[str]:
    key, is_tag, tag = text.partition("=")
    return {name for name, tags in hosts.items() if (tags.get(key) == tag if is_tag else name == text)}


def without_era(tag: str) -> tuple[int, str]:
    """Return the count of writes, and the hash of the value, that the tag of a state names.

    Both stay when the voters of a strict cluster begin a new era because one of them has a new disk. So two states that
    differ in the era alone are of the same write.
    """
    return generation_of(tag) % ERA_SIZE, tag.partition("-")[2]


@dataclass(frozen=True, slots=True)
class _Goal:
    """What the hosts of a stage must report: the rollout's id or, without one, the tags of the state and of `next`."""

    rollout_id: str
    tag: str
    next_tag: str

    def is_ended_by(self, answer: HostStatus) -> bool:
        return not self.rollout_id and generation_of(answer.tag) > generation_of(self.tag) and not self.is_held(answer)

    def is_held(self, answer: HostStatus) -> bool:
        if self.rollout_id:
            return answer.rollout == self.rollout_id
        return without_era(answer.tag) == without_era(self.tag)

    def works(self, answer: HostStatus) -> bool | None:
        if self.rollout_id:
            return answer.works
        return answer.report.ok if answer.report is not None and answer.report.etag == self.next_tag else None


def plan(
    stages: Sequence[Sequence[str]],
    hosts: Collection[str],
    next_value: Value,
    reporting: Collection[str],
    rollout_id: str = "",
) -> Generator[Step, Any, None]:
    """Go from stage to stage, and then give the new value to all hosts.

    Args:
        stages: from `stages_of`.
        hosts: all hosts that knew rollouts at the start.
        next_value: the new value.
        reporting: those of them with a program that reports whether it works with the value.
        rollout_id: "" for a rollout that any write ends. With an id, newer states prove nothing, so the plan never
            yields Stop: the caller must check at each step that the rollout is still in progress.
    """
    next_tag = tag_of(canonical(next_value))
    before: Collection[str] = ()
    for stage in stages:
        on = tuple(stage)
        tag = yield Begin(on)
        checked = yield Observe()
        added = [name for name in on if name not in before]
        why = yield from _doubt(on, added, hosts, reporting, _Goal(rollout_id, tag, next_tag), checked)
        if why is not None:
            yield RollBack(why) if why else Abort()
            return
        before = on
    yield Finish()


def _doubt(
    on: Sequence[str],
    added: Collection[str],
    hosts: Collection[str],
    reporting: Collection[str],
    goal: _Goal,
    checked: str | None,
) -> Generator[Step, Any, str | None]:
    """Ask the members until all hosts of a stage work with the new value, or time is up.

    Hosts outside of `added` cannot be silent because of this stage. So a network or a rack is down, and a write from
    here could overwrite a kill switch on its other side. Then wait without end until they answer or have left, even if
    `checked` says that something is wrong.

    Returns:
        Why the change must be taken back; None if all is well; "" if somebody else has written.
    """
    silent: tuple[str, ...] = ()
    until: float | None = None
    heard: dict[str, tuple[float, HostStatus]] = {}
    while True:
        cluster: MemberResponses = yield QueryMembers(silent)
        heard.update({name: (cluster.now, answer) for name, answer in cluster.answers.items()})
        answers = {name: answer for name, (at, answer) in heard.items() if cluster.now - at <= ANSWER_AGE_MAX_S}
        if any(map(goal.is_ended_by, answers.values())):
            return ""
        absent = [name for name in hosts if name not in answers and name not in cluster.left]
        silent = tuple(sorted(name for name in absent if name not in added))
        if silent:
            until = None
            continue
        until = cluster.now + ANSWER_TIME_MAX_S if until is None else until
        there = [name for name in on if name in added or name not in cluster.left]
        problems = {name: _problem(answers.get(name), name in reporting, goal) for name in there}
        found = next((f"{name} {problem}" for name, problem in problems.items() if problem), None)
        if checked is not None or found is None or cluster.now >= until:
            return checked or found


def _problem(answer: HostStatus | None, reports: bool, goal: _Goal) -> str:
    """Return why a host of the stage is not known to work with the new value; "" if it does."""
    if answer is None:
        return "does not answer"
    if not goal.is_held(answer):
        return "does not have the new value"
    if (works := goal.works(answer)) is None:
        return "has not reported that it works with the new value" if reports or answer.report is not None else ""
    # Omit the report's reason: it may come from a client without a token, and this text goes into the history.
    return "" if works else FAILS
