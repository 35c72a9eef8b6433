"""Remember the recent writes, and guess which of them made programs exit."""

from collections import Counter, deque
from collections.abc import Iterable, Sequence
from math import inf
from typing import Final, NamedTuple

from onevalue.common.text.escaping import ellipsized, escape_controls
from onevalue.common.text.wording import and_more
from onevalue.document.diffs import Difference
from onevalue.document.paths import Path, find, path_text, text_at
from onevalue.document.values import Value, canonical, tag_of
from onevalue.flags.controls import flag_around, is_off_in
from onevalue.flags.export.selectors import selections
from onevalue.flags.review.effects import flag_effects
from onevalue.flags.review.findings import Code
from onevalue.flags.shapes import name_of
from onevalue.programs.judge.runs import Run
from onevalue.store.store import Change
from onevalue.store.transition import EVERYWHERE

WRITES_MAX: Final = 4096
ROLLBACKS_MAX: Final = 64
ROOTS_MAX: Final = 8  # a write to more top-level keys is taken to concern every program
DIFFERENCES_CHECKED_MAX: Final = 64  # checking more for a kill switch would delay the write
FLAGS_CHECKED_SIZE_MAX: Final = 16 * 1024  # likewise, in bytes
KEY_SHOWN_MAX: Final = 60
TRANSIT_TIME_MAX_S: Final = 1.0  # a write that seems to have taken longer may come from a slow clock

_SHARED_ROOTS: Final = frozenset({"", "flags", "segments", "$evaluators", "metadata"})  # they can change any flag


class SeenWrite(NamedTuple):
    """A change of the value.

    Attributes:
        time_s: when it reached this node. Other members may have had it `transit_s` earlier.
        tag: "" for a stage or a rollback, which the rollout judges itself.
        roots: the first parts of the changed flags' names; None if it may have changed any flag.
        summary: such as ".shop.parser by ann".
        may_be_kill_switch: whether it turned a switch off or took a flag from some users, or is too large to check.
        paths: the keys that it changed; none if it may be a kill switch.
        old_digest: of their values before the write.
    """

    time_s: float
    transit_s: float
    tag: str = ""
    roots: frozenset[str] | None = None
    summary: str = ""
    may_be_kill_switch: bool = False
    paths: tuple[Path, ...] = ()
    old_digest: str = ""

    def is_reverted_in(self, value: Value) -> bool:
        return _digest(self.paths, value) == self.old_digest

    def may_reach(self, selector: str | None) -> bool:
        # `JudgedChange.reaches` is exact, but would keep two documents for each write.
        if self.roots is None or not selector:
            return True
        for selection in selections(selector):
            root = selection.root.partition(".")[0]
            if selection.flag_set is not None or root in self.roots or root in {"", "flags"}:
                return True
        return False


class WriteLog:
    """Both lists have the oldest first.

    Attributes:
        rollbacks: for each rollout that was rolled back, the times of its first stage and of its end.
    """

    def __init__(self) -> None:
        self.writes: deque[SeenWrite] = deque(maxlen=WRITES_MAX)
        self.rollbacks: deque[tuple[float, float]] = deque(maxlen=ROLLBACKS_MAX)
        self._rollout_began_s = inf

    def record(self, change: Change, now: float, wall_time: float) -> None:
        transition = change.transition
        transit_s = min(max(0.0, wall_time - change.new.time), TRANSIT_TIME_MAX_S)
        if transition.step and transition.step != EVERYWHERE:
            self.writes.append(SeenWrite(now, transit_s))
            if change.old.stage is None:
                self._rollout_began_s = now
            elif change.new.stage is None:
                self.rollbacks.append((self._rollout_began_s, now))
        elif differences := transition.differences:
            summary = _summary(differences, change.new.author or f"someone on {change.new.origin}")
            write = SeenWrite(now, transit_s, change.new.tag, _roots(differences), summary)
            if _may_be_kill_switch(change.old.value, change.new.value, differences):
                write = write._replace(may_be_kill_switch=True)
            else:
                paths = tuple(difference.path for difference in differences)
                write = write._replace(paths=paths, old_digest=_digest(paths, change.old.value))
            self.writes.append(write)

    def forget_before(self, time_s: float) -> None:
        while self.writes and self.writes[0].time_s < time_s:
            self.writes.popleft()

    def culprit(self, selector: str | None, victims: Sequence[Run], *, is_fleet_wide: bool) -> SeenWrite | None:
        """Return the write that most victims received last. Other teams keep writing after it.

        Args:
            victims: the first programs of a loop, in the order of their exits.
            is_fleet_wide: whether some ran at other members, and so may have exited before the write came here.
        """
        writes = [write for write in self.writes if write.may_reach(selector)]
        if is_fleet_wide:
            writes = [write._replace(time_s=write.time_s - write.transit_s) for write in writes]
        votes: Counter[SeenWrite] = Counter()
        for run in reversed(victims):
            while writes and writes[-1].time_s > run.ended_s:
                writes.pop()
            if not writes or run.ended_s < victims[-1].began_s:  # the latter belongs to an earlier loop
                break
            if run.began_s <= writes[-1].time_s:
                votes[writes[-1]] += 1
        return max(votes, key=lambda write: (votes[write], -write.time_s), default=None)


def _digest(paths: Sequence[Path], value: Value) -> str:
    return tag_of(b"\n".join(text_at(path, value) or b"" for path in paths))


def _roots(differences: Sequence[Difference]) -> frozenset[str] | None:
    roots = frozenset(name_of(difference.path).partition(".")[0] for difference in differences)
    if len(roots) > ROOTS_MAX or not roots.isdisjoint(_SHARED_ROOTS):
        return None
    return roots


def _may_be_kill_switch(old: Value, new: Value, differences: Sequence[Difference]) -> bool:
    if len(differences) > DIFFERENCES_CHECKED_MAX:
        return True
    if any("segments" in difference.path for difference in differences):  # only the whole document says who loses
        return True
    flags = {flag_around(new, difference.path) for difference in differences}
    return any(is_off_in(new, flag) and not is_off_in(old, flag) for flag in flags) or _may_narrow(old, new, flags)


def _may_narrow(old: Value, new: Value, flags: Iterable[Path]) -> bool:
    """Compare each flag by itself. With the rest of the document, that would delay the write."""
    size = 0
    for flag in flags:
        before = find(old, flag)
        after = find(new, flag)
        if not isinstance(before, dict) or not isinstance(after, dict):
            continue
        size += len(canonical([before, after]))
        if size > FLAGS_CHECKED_SIZE_MAX:
            return True
        if any(effect.code is Code.NARROWS for effect in flag_effects({"flag": before}, {"flag": after})):
            return True
    return False


def _summary(differences: Sequence[Difference], author: str) -> str:
    path = differences[0].path
    keys = ellipsized(path_text(path), KEY_SHOWN_MAX) if path else "the whole value"
    keys += and_more(len(differences) - 1)
    return escape_controls(f"{keys} by {author}")
