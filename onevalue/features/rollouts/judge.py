"""Judge a rollout by the programs that stream from this node: has it harmed them, and how many have proved it?

Our clients keep reading the stage of the first member that responded. So a node judges each stream by that host, even
if the node itself is not in the stage.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from math import inf
from typing import Final, NamedTuple

from onevalue.common.caching import cached_property
from onevalue.document.flag_export import Export, export
from onevalue.document.values import Value, canonical, tag_of
from onevalue.features.rollouts.evidence import Evidence, GroupCount, Question
from onevalue.programs.probes import Prober, probe_interval_s
from onevalue.programs.registry import Programs
from onevalue.programs.runs import (
    Group,
    Run,
    crash_loop,
    loop_window_s,
    may_be_looping,
    runs_of,
    streams_by_group,
    usual_life_s,
)
from onevalue.programs.streams import OwnStream
from onevalue.programs.tally import OVERDUE_AFTER_S
from onevalue.store.stage import Stage
from onevalue.store.store import Store

SHORT_LIVED_FACTOR: Final = 3
"""A group is short-lived if its programs usually ran for less than this many times --every."""

SELECTORS_MAX: Final = 4096  # for how many a rollout remembers whether it changes their flags
GROUP_ID_LENGTH: Final = 6

_PLAIN_NAME: Final = re.compile(r"[A-Za-z0-9._-]+")


class Harm(NamedTuple):
    """Why the rollout with this `Stage.key` must be rolled back. The text is fit for the history."""

    key: str
    text: str


class _Rollout:
    """The rollout in progress, as this node has seen it.

    Attributes:
        added_s: when each host was added.
        latest_s: when the current stage began.
        lives_s: the groups that were in the current stage when it began, each with `usual_life_s` at that time. They
            are kept, because a stage can last longer than ended streams are remembered. None until the first tick.
    """

    def __init__(self, stage: Stage, old: Value) -> None:
        self.key = stage.key
        self.added_s: dict[str, float] = {}
        self.latest_s = -inf
        self.lives_s: dict[Group, float] | None = None
        self._old = old
        self._new = dict(stage.next)
        self.reaches = lru_cache(SELECTORS_MAX)(self._reaches)

    def set_hosts(self, hosts: Sequence[str], now: float) -> None:
        if any(host not in self.added_s for host in hosts):
            self.latest_s = now
            self.lives_s = None
        self.added_s = {host: self.added_s.get(host, now) for host in hosts}

    def _reaches(self, selector: str | None) -> bool:
        """Return whether programs with this selector receive the change."""
        if selector is None:
            return True
        old, new = self._exports
        return old.flagd_json(selector) != new.flagd_json(selector)

    @cached_property
    def _exports(self) -> tuple[Export, Export]:
        old = export(self._old)
        return old, export(self._new, old)


class Judge:
    """The caller calls `tick` once per TICK_S while `needs_ticks` is true.

    Attributes:
        harm: the last that was found. It outlasts its rollout, so that the command can still ask for it.
    """

    def __init__(self, seconds: Callable[[], float], store: Store, programs: Programs) -> None:
        self.harm: Harm | None = None
        self._seconds = seconds
        self._store = store
        self._programs = programs
        self._prober = Prober()
        self._rollout: _Rollout | None = None
        self._is_announced = False
        self._last_ended: OwnStream | None = None
        self._follow_stage()
        store.observe(self._follow_stage)

    @property
    def needs_ticks(self) -> bool:
        return self._rollout is not None or self._is_announced or self._prober.is_in_round

    def _follow_stage(self, _: object = None) -> None:
        current = self._store.current
        stage = current.stage
        if stage is None:
            self._rollout = None
            return
        if self._rollout is None or self._rollout.key != stage.key:
            self._rollout = _Rollout(stage, current.value)
            if not stage.id:  # its key is the hash of the value, which may be tried again
                self.harm = None
        self._rollout.set_hosts(stage.on, self._seconds())

    def tick(self) -> None:
        now = self._seconds()
        self._is_announced = False
        self._prober.tick(self._programs.open, now)
        rollout = self._rollout
        if rollout is None:
            return
        self._required(rollout)
        if self.harm is not None and self.harm.key == rollout.key:
            return
        if text := next(self._harms(rollout, now), ""):
            self.harm = Harm(rollout.key, text)

    # Harm -------------------------------------------------------------------------------------------------------------

    def _harms(self, rollout: _Rollout, now: float) -> Iterator[str]:
        frozen = self._prober.frozen()
        last_ended = self._programs.ended[-1] if self._programs.ended else None
        if not frozen and last_ended is self._last_ended:
            return
        self._last_ended = last_ended
        window_s = loop_window_s(self._programs, now)
        for group, added_s, streams in self._staged(rollout):
            since_s = max(added_s, now - window_s)
            if may_be_looping(streams, since_s):
                exits = crash_loop(runs_of(streams), since_s, now)
                if exits:
                    host, count = Counter(run.stream.stage_host for run in exits).most_common(1)[0]
                    yield f"{_shown(group)} on {host} has restarted {count} times with the new value"
            if not frozen.isdisjoint(streams):
                stream = self._freeze(streams, frozen, added_s)
                if stream:
                    yield f"{_shown(group)} on {stream.stage_host} has stopped responding with the new value"

    def _freeze(self, streams: Sequence[OwnStream], frozen: set[OwnStream], added_s: float) -> OwnStream | None:
        """Return one of a group's frozen programs, if half of those that used to respond are frozen."""
        witnesses = [stream for stream in streams if stream.ending is None and self._is_witness(stream, added_s)]
        victims = [stream for stream in witnesses if stream in frozen]
        if victims and 2 * len(victims) >= len(witnesses):
            return victims[0]
        return None

    def _is_witness(self, stream: OwnStream, added_s: float) -> bool:
        """Return whether a program sends receipts, and was not already frozen when the stage reached it."""
        if stream.version is None or stream.version.superseded_s < added_s - OVERDUE_AFTER_S:
            return False
        return self._prober.silent_since_s(stream) >= added_s

    def _staged(self, rollout: _Rollout) -> Iterator[tuple[Group, float, list[OwnStream]]]:
        """Yield the streams that receive the change, by group and by the time at which their stage began."""
        for group, streams in streams_by_group(self._programs).items():
            by_stage = defaultdict(list)
            for stream in streams:
                if (added_s := rollout.added_s.get(stream.stage_host)) is not None:
                    by_stage[added_s].append(stream)
            if by_stage and rollout.reaches(group.selector):
                yield from ((group, added_s, staged) for added_s, staged in by_stage.items())

    # Proof ------------------------------------------------------------------------------------------------------------

    def evidence(self, question: Question) -> Evidence:
        """Respond to the command. Before a rollout, this starts a round of probes, to find what is already frozen."""
        if not question.rollout_id:
            self._is_announced = True
            hosts = Counter(stream.stage_host for stream in self._programs.open if stream.version is not None)
            return Evidence(hosts=[host for host, _ in hosts.most_common() if host])
        harm = ""
        if self.harm is not None and self.harm.key == question.rollout_id:
            harm = self.harm.text
        rollout = self._rollout
        if rollout is None or rollout.key != question.rollout_id:
            return Evidence(harm=harm)
        return Evidence(len(rollout.added_s), harm, list(self._counts(rollout, question.every_s)))

    def _counts(self, rollout: _Rollout, every_s: float) -> Iterator[GroupCount]:
        added_s = rollout.latest_s
        now = self._seconds()
        # A program's last response is up to one interval old, and was on its way for a while.
        responded_for_s = every_s - min(every_s / 2, 2 * probe_interval_s(len(self._programs)))
        required = self._required(rollout)
        runs_by_group = self._latest_runs(rollout)
        for group in dict.fromkeys([*required, *runs_by_group]):
            runs = runs_by_group.get(group, [])
            running = [run for run in runs if run.stream.ending is None and self._is_witness(run.stream, added_s)]
            old_enough = [run for run in running if now - max(run.began_s, added_s) >= every_s]
            proven = sum(_responded_for_s(run, added_s) >= responded_for_s for run in old_enough)
            life_s = required.get(group) or usual_life_s(runs, added_s)
            is_lasting = life_s >= SHORT_LIVED_FACTOR * every_s
            group_id = tag_of(canonical([*group]))[:GROUP_ID_LENGTH]
            count = GroupCount(group_id, _shown(group), is_lasting and group in required, len(running), proven)
            if count.is_required or count.is_proven or (is_lasting and running):
                yield count

    def _required(self, rollout: _Rollout) -> dict[Group, float]:
        if rollout.lives_s is None:
            added_s = rollout.latest_s
            rollout.lives_s = {
                group: usual_life_s(runs, added_s)
                for group, runs in self._latest_runs(rollout).items()
                if any(run.was_running(added_s) and self._is_witness(run.stream, added_s) for run in runs)
            }
        return rollout.lives_s

    def _latest_runs(self, rollout: _Rollout) -> dict[Group, list[Run]]:
        staged = self._staged(rollout)
        return {group: runs_of(streams) for group, added_s, streams in staged if added_s == rollout.latest_s}


def _responded_for_s(run: Run, added_s: float) -> float:
    """Return for how long a program has responded with the new value; negative if it does not have it."""
    version = run.stream.version
    if version is None or version.superseded_s <= added_s:
        return -inf
    return run.stream.responded_s - max(run.began_s, added_s)


def _shown(group: Group) -> str:
    """Return a group's name for the history. A client without a token may have chosen it, so it must be one word."""
    return group.name if _PLAIN_NAME.fullmatch(group.name) else "a program"
