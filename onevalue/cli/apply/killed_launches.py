"""Find the keys with which a file would relaunch a feature that people have launched and then killed.

git says false. Ann launches the flag by hand, and commits true. Bob kills it before that commit's job runs. The cluster
equals the base again, so the values suggest that only the file has changed. But had the job run before the kill, it
would have written nothing, and the kill would stand. The plan must not depend on that order.

A commit that comes after the kill, and means to relaunch the feature, looks just the same. So these keys get a warning.

Once a pipeline has written the key, only what people have done since counts. So git can relaunch what git launched,
unless the job of that launch was cancelled (returns.py).
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import tee
from typing import Any, NamedTuple

from onevalue.cli.apply.audiences import respelled
from onevalue.cli.apply.cluster import SetBy
from onevalue.cli.apply.plan import Action, Policy, Step, result_of
from onevalue.cli.apply.returns import CancelledJobs
from onevalue.cli.apply.stale_base import Mark, is_from_pipeline
from onevalue.cli.audit.past_writes import PastWrite, PastWrites, UnreadableHistoryError
from onevalue.client.blocking.nodes import Nodes
from onevalue.document.paths import ABSENT, Path, with_key, with_keys
from onevalue.document.values import Value, is_same
from onevalue.flags.controls import flag_around
from onevalue.flags.kills import gives_feature, revived_flags
from onevalue.flags.shapes import segment_around
from onevalue.store.crdt.rebasing import overlaps
from onevalue.store.crdt.registers import is_within, value_at


def killed_launches(
    nodes: Nodes, live: Value, steps: Sequence[Step], policy: Policy, mark: Mark | None
) -> tuple[dict[Path, SetBy], list[Path]]:
    """Return the keys that must stay as they are: the killed ones with their kills, and those with an unknown past."""
    changes = [step for step in steps if step.action is not Action.KEEP]
    wanted = with_keys(live, [(step.path, step.file) for step in changes])
    launches = _launches(live, wanted, [step for step in changes if not is_within(step.path, policy.overwrite)])
    past = PastWrites(nodes, launches.keys(), policy.at)
    cancelled_jobs = CancelledJobs(mark, past)
    kills = {}
    unchecked: list[Path] = []
    for flag, flag_steps in launches.items():
        keys = [_Key(step, live, wanted, cancelled_jobs) for step in flag_steps]
        try:
            kills.update(_kills_of(flag, keys, past))
        except UnreadableHistoryError:
            unchecked += [step.path for step in flag_steps]
    return kills, unchecked


def _kills_of(flag: Path, keys: Sequence["_Key"], past: PastWrites) -> dict[Path, SetBy]:
    kills = {}
    for key, writes in zip(keys, tee(past.of(flag), len(keys)), strict=True):
        found = key.launch_and_kill(writes)
        if found is None:
            continue
        launch, kill = found
        # A pipeline's first apply has no base, and so no mark. Unlike a promotion, it creates more than one flag.
        may_be_first_apply = launch.is_creation and key.step.base is not ABSENT and not is_from_pipeline(launch.message)
        if not may_be_first_apply or past.is_only_of(launch, flag):
            kills[key.step.path] = SetBy(kill.author, kill.time, kill.message)
    return kills


def keeping(steps: Iterable[Step], paths: Collection[Path]) -> list[Step]:
    return [replace(step, action=Action.KEEP) if step.path in paths else step for step in steps]


def takes_feature(live: Value, steps: Iterable[Step]) -> bool:
    """Return whether a plan may take a feature from anyone. Making a temporary kill permanent counts."""
    written = [step for step in steps if step.writes]
    hidden = [(step.path, step.base) for step in written if is_same(step.live, step.file)]
    return gives_feature(result_of(live, written), with_keys(live, hidden))


def _launches(live: Value, wanted: Value, steps: Iterable[Step]) -> dict[Path, list[Step]]:
    """Return the steps that may give users a flag, by the flag or segment that they change."""
    revived = {flag.path for flag in revived_flags(live, wanted) if value_at(wanted, flag.path) is not ABSENT}
    launches: dict[Path, list[Step]] = {}
    for step in steps:
        flag = flag_around(live, step.path)
        if flag in revived:
            launches.setdefault(flag, []).append(step)
        elif revived and (segment := segment_around(step.path)):
            launches.setdefault(segment, []).append(step)
    return launches


class _Change(NamedTuple):
    """What a write did to one key. Either value may be ABSENT."""

    write: PastWrite
    old: Any
    new: Any


@dataclass(frozen=True, slots=True)
class _Key:
    """The key of one step. Its values are compared by the users whom they admit in the `wanted` document."""

    step: Step
    live: Value
    wanted: Value
    cancelled_jobs: CancelledJobs

    def launch_and_kill(self, writes: Iterable[PastWrite]) -> tuple[PastWrite, PastWrite] | None:
        """Find a launch that the file would repeat, and the last kill after it."""
        kill = None
        is_only_rolled_back = True
        for change in self._changes(writes):
            write = change.write
            if is_from_pipeline(write.message) and not write.is_stage:
                if kill is not None and self._is_retried_launch(change):
                    return write, kill
                return None
            if self._is_kill(change):
                kill = kill or write
                is_only_rolled_back = write.is_rollback
            elif kill is not None and self._is_launch(change):
                # A job whose rollout has failed may be retried, unless a person has ended that rollout with a kill.
                is_failed_job = is_from_pipeline(write.message) and is_only_rolled_back
                if not is_failed_job:
                    return write, kill
        return None

    def _is_retried_launch(self, change: _Change) -> bool:
        if not self.step.writes:  # a conflict keeps the kill anyway
            return False
        return self._is_launch(change) and self.cancelled_jobs.made(change.write)

    def _changes(self, writes: Iterable[PastWrite]) -> Iterator[_Change]:
        """Step back from the live document. An expiry is nobody's decision, so it is left out."""
        document = self.live
        for write in writes:
            after = write.after(document)
            document = write.before(after)
            if overlaps([self.step.path], write.keys) and not write.is_expiry:
                yield _Change(write, self._value_in(document), self._value_in(after))

    def _value_in(self, document: Value) -> Any:
        comparable, _ = respelled(document, self.live)
        return value_at(comparable, self.step.path)

    def _is_kill(self, change: _Change) -> bool:
        return self._gives(change.new, change.old) and self._gives(self.step.live, change.old)

    def _is_launch(self, change: _Change) -> bool:
        step = self.step
        if change.write.is_rollback:  # of a staged "off"
            return False
        if not (self._gives(change.old, change.new) and self._gives(step.live, change.new)):
            return False
        if is_same(change.new, step.file):
            return True
        if step.action is Action.CONFLICT:  # also before the kill, this was one
            return False
        # The file may have 25%, while people went on to 50%. But it may also be meant for other users.
        only_gives = self._gives(step.live, step.file) and not self._gives(step.file, step.live)
        has_other_users = self._gives(change.new, step.file) and self._gives(step.file, change.new)
        return only_gives and not has_other_users

    def _gives(self, old: Any, new: Any) -> bool:
        if is_same(old, new):  # as when a ramp renews its step; this is only faster
            return False
        path = self.step.path
        return gives_feature(with_key(self.wanted, path, old), with_key(self.wanted, path, new))
