"""A change that is being judged: which applications receive it, and when each program got it."""

from bisect import bisect_left
from dataclasses import replace
from functools import cached_property, lru_cache
from math import inf
from typing import Final, NamedTuple

from onevalue.document.diffs import changed_paths
from onevalue.document.paths import Path, text_at
from onevalue.document.values import Value, canonical, is_same, tag_of
from onevalue.flags.export.exported_document import Export, export
from onevalue.flags.export.key_tree import replaced_keys
from onevalue.flags.export.selectors import selections
from onevalue.flags.shapes import name_of
from onevalue.programs.streams.records import Stream
from onevalue.store.rollout_stage import Stage

SELECTORS_CACHED_MAX: Final = 4096
STEPS_MAX: Final = 4096  # programs of further steps are dated at the last one that is kept
_GROUPS_DIGEST_LENGTH: Final = 8


class _Step(NamedTuple):
    time_s: float
    stage: Stage


class JudgedChange:
    """A change from `old` to `new`, as one observer has seen it spread."""

    def __init__(self, old: Value, new: Value) -> None:
        self._old = old
        self._new = new
        self._paths = sorted(changed_paths(old, new))
        self._steps: list[_Step] = []
        self.reaches = lru_cache(SELECTORS_CACHED_MAX)(self._reaches)

    @cached_property
    def digest(self) -> str:
        """Identifies the change, whatever other keys are. It begins with a hash of the top-level keys that it is in."""
        groups = sorted({path[0] for path in self._paths if path})
        changes = map(self._change_text, self._paths)
        return tag_of(canonical([*groups]))[:_GROUPS_DIGEST_LENGTH] + tag_of(b"\n".join(changes))

    def _change_text(self, path: Path) -> bytes:
        return canonical([*path]) + (text_at(path, self._new) or b"")

    def stage_size(self, stage: Stage) -> int:
        """Return the `StreamUpdate.stage_size` of a member that has this stage."""
        return stage.size

    def may_fix(self, digest: str) -> bool:
        """Return whether this change is in the same top-level keys as an earlier one, and so is that team's."""
        return digest.startswith(self.digest[:_GROUPS_DIGEST_LENGTH])

    def _reaches(self, selector: str | None) -> bool:
        """Return whether programs with this selector receive the change."""
        if selector is None:
            return True
        for selection in selections(selector):
            if selection.root and any(selection.covers(name_of(path)) for path in self._paths):
                return True
        old, new = self._exports  # a flag also changes with its segments
        old_flags = old.flags_for(selector)
        new_flags = new.flags_for(selector)
        if old_flags.keys() != new_flags.keys() or not is_same(old.metadata, new.metadata):
            return True
        return any(
            old_flags[name].shared_text != new_flags[name].shared_text for name in replaced_keys(old_flags, new_flags)
        )

    @cached_property
    def _exports(self) -> tuple[Export, Export]:
        old = export(self._old)
        return old, export(self._new, old)

    def record(self, stage: Stage, now: float) -> None:
        """Record who has the change from now on."""
        stage = replace(stage, next={})
        if self._steps and stage == self._steps[-1].stage:
            return
        if len(self._steps) >= STEPS_MAX:
            now = self._steps.pop().time_s
        self._steps.append(_Step(now, stage))

    def changed_s(self, stream: Stream) -> float:
        """Return when a stream got the change; infinity if it never did."""
        place = stream.place
        if not self._steps or not self._steps[-1].stage.includes(place):
            return inf
        first = bisect_left(self._steps, True, key=lambda step: step.stage.includes(place))  # the value to find
        added_s = self._steps[first].time_s
        if stream.ended_s < added_s:
            return inf
        return max(added_s, stream.began_s)


class JudgedStep(JudgedChange):
    """A percentage that rises. Each step is a new change for every program, and is judged as one."""

    def _change_text(self, path: Path) -> bytes:
        return canonical([*path])  # another percentage is the same feature, and no fix

    def may_fix(self, digest: str) -> bool:
        """Return True only for another attempt at the same ramp. Raising another flag repairs nothing."""
        return digest == self.digest

    def stage_size(self, _stage: Stage) -> int:
        return 0  # a step names no hosts or canaries

    def record(self, stage: Stage, now: float) -> None:
        self._steps.append(_Step(now, stage))

    def changed_s(self, stream: Stream) -> float:
        """Return when a stream got the last step that it has lived to see; infinity if it ended before the first."""
        times_s = [step.time_s for step in self._steps if step.time_s <= stream.ended_s]
        if not times_s:
            return inf
        return max(times_s[-1], stream.began_s)
