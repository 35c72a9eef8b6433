"""The checker of merging nodes: it knows which writes led to each state, and checks every step.

It accepts a loss without a conflict only where a node has reported a possible loss, which must not happen within the
bounds, and in the cases that docs/guarantees.md and docs/rollouts.md exclude:

- a key that had a TTL in a two-level context, after the conversion;
- the end of a rollout under the rules of release 0.2, if a later concurrent stage hides its stamp from a third write;
- a write of a node that cannot merge;
- a write that both sides of a merge have pruned from their version vectors.
"""

import json
from collections.abc import Collection, Sequence
from typing import Any

from onevalue.document.paths import Path
from onevalue.store.crdt.attribution import credits_between
from onevalue.store.crdt.local_writes import Intent
from onevalue.store.crdt.upgrade import deepened
from onevalue.store.stage import ROLLOUT
from onevalue.store.state import State, context_of
from tests.simulation.merging import overrides, rollouts
from tests.simulation.merging.model import (
    ABSENT,
    OBJECT,
    BrokenError,
    Texts,
    Write,
    broken_flags,
    differences,
    fields_of,
    is_inside,
    overlaps,
    permanent_of,
    registers_of,
    rollout_in,
    text_of,
)
from tests.simulation.merging.nodes import Held, Node

TICK_S = 0.0011


class Checker:
    """Tracks all writes and checks each step against them.

    Args:
        initial: the value before the first write.
        exact: no bound is exceeded, all nodes merge, and every context can be fetched. Otherwise only the final state
            is checked.
        deep: the cluster has or will have deep contexts.
        paths: all paths that writes may use.

    Attributes:
        whole: merged values are too large, so whole values win, and only the reporting of conflicts is checked.
    """

    def __init__(self, initial: Any, *, exact: bool = True, deep: bool = True, paths: Collection[Path] = ()) -> None:
        self.initial = registers_of(initial, deep=deep)
        self.exact, self.deep, self.whole = exact, deep, False
        self._paths = paths
        self._writes: list[Write] = []
        self._checked: set[object] = set()
        self._ended_rollouts: set[tuple[str, str]] = set()  # writer and id

    def write(self, node: Node, made: State, intent: Intent) -> frozenset[int]:
        """Check and record a write at a node; return the truth of its state."""
        base, truth, dot = node.current.state, node.current.truth, (made.generation, node.writer)
        is_two_level = not context_of(made).is_deep
        stamps = [*context_of(made).stamps.values(), *context_of(made).timers.values()]
        time = next((stamp.time for stamp in stamps if stamp[1:3] == dot), made.time)
        if is_two_level:
            layers = {"changes": self._two_level_changes(base.whole, made.whole)}
        else:
            layers = self._deep_changes(deepened(base), made, intent, truth)
        if rollout_in(base.whole) != rollout_in(made.whole):
            layers["changes"][ROLLOUT,] = str(rollout_in(made.whole))
        kind = {"is_two_level": is_two_level, "is_temporary": intent.for_s > 0, "is_expiry": bool(intent.expires)}
        values = base.whole, made.whole, permanent_of(made)
        write = Write(len(self._writes), *dot, made.author, time, *values, truth, **layers, **kind)
        if not is_two_level and self.exact:
            self._check_time(write, made.time)
        if not (node.old or node.ignores_deep):
            rollouts.check_write(base.whole, made.whole, intent)
        self._writes.append(write)
        return truth | {write.number}

    def _two_level_changes(self, old: Any, new: Any) -> dict[Path, str]:
        """Return what a two-level write sets. After a conversion, that is every key below those that it changed."""
        changes = differences(registers_of(old, deep=False), registers_of(new, deep=False))
        if not self.deep:
            return changes
        registers = registers_of(new, deep=True)
        paths = {*changes, *(path for path in self._paths if len(path) > 1 and path[:2] in changes)}
        return {path: registers.get(path, ABSENT) for path in paths}

    def _deep_changes(self, base: State, made: State, intent: Intent, truth: frozenset[int]) -> dict[str, Any]:
        changed = differences(fields_of(base.whole), fields_of(made.whole))
        written = {path for path in changed if not is_inside(path, changed)} | set(intent.named)
        overrides.check_write(base, made, written, for_s=intent.for_s, expires=intent.expires)
        old, new = (registers_of(permanent_of(state), deep=True) for state in (base, made))
        changes = differences(old, new)
        before, after = overrides.held_by(base), overrides.held_by(made)
        ended = [path for dot, path in before if (dot, path) not in after]
        fields = fields_of(made.whole)
        leaves = (changed.keys() & fields.keys()) - {path[:-1] for path in fields if path}
        for path in () if intent.for_s or intent.expires else (*written, *ended, *leaves):
            flags = (path[:end] for end in range(len(path)) if new.get(path[:end], OBJECT) != OBJECT)
            register = next((each for each in flags if new[each].startswith("{")), path)
            changes[register] = new.get(register, ABSENT)
        numbers = {(self._writes[number].generation, self._writes[number].writer): number for number in truth}
        return {
            "changes": changes,
            "leaves": {path: text for (dot, path), text in after.items() if (dot, path) not in before},
            "ends": frozenset((numbers.get(dot), path) for dot, path in before if (dot, path) not in after),
        }

    def _check_time(self, write: Write, clock: float) -> None:
        """Check that only the writes of the same keys move a stamp ahead of its clock."""
        paths = [path[:2] for path in (*write.changes, *write.leaves, *(path for _, path in write.ends))]
        known = [self._writes[number] for number in write.before]
        times = [each.time for each in known if any(overlaps(path, paths) for path in (*each.changes, *each.leaves))]
        if write.time > max([clock, *(time + TICK_S for time in times)]):
            raise BrokenError(f"{write} has the time {write.time}, which it can only have from another key")

    def step(self, node: Node, old: Held) -> None:
        """Check what a node shows after a step."""
        new = node.current
        if new.state < old.state:
            raise BrokenError(f"{node.name} went back from {old.state.tag} to {new.state.tag}")
        if new is old or not self.exact:
            return
        if node.doubted:
            raise BrokenError(f"{node.name} reports a possible loss, and nothing was pruned")
        if gone := old.truth - new.truth:
            raise BrokenError(f"{node.name} had write {min(gone)}, and has lost it")
        if context_of(old.state).is_deep:
            self._check_return(node, rollouts.id_in(old.state.whole), rollouts.id_in(new.state.whole))
        known = [self._writes[number] for number in new.truth]
        if self.deep == context_of(new.state).is_deep and not self._converted_ttls():
            self._check_credits(node, old.state, new.state, known)
        key = new.state.tag, new.state.digest, new.truth
        if key not in self._checked:
            self._checked.add(key)
            self._check_state(new.state, known, self._converted_ttls())

    def _check_return(self, node: Node, before: str, after: str) -> None:
        if before and before != after:
            self._ended_rollouts.add((node.writer, before))
        if (node.writer, after) in self._ended_rollouts:
            raise BrokenError(f"the rollout {after} returns to {node.name}")

    def _converted_ttls(self) -> frozenset[int]:
        """Return the writes with a two-level TTL, if the contexts become deep."""
        return frozenset(each.number for each in self._writes if self.deep and each.is_two_level and each.is_temporary)

    def _check_credits(self, node: Node, old: State, new: State, known: Sequence[Write]) -> None:
        registers = registers_of(permanent_of(new), deep=self.deep)
        for path, stamp in credits_between(old, new).items():
            text = registers.get(path, ABSENT)
            setting = {each for each in known if each.changes.get(path) == text or is_inside(path, each.changes)}
            # A two-level expiry also stamps what was so already, and an object that holds other people's keys.
            others = {each for each in known if (each.is_expiry and each.is_two_level) or overlaps(path, each.leaves)}
            if setting and stamp.author not in (authors := {each.author for each in setting | others}):
                raise BrokenError(f"{node.name} says that {stamp.author!r} changed {path}, and it was {authors}")

    def end(self, nodes: Sequence[Node]) -> None:
        """Check the final state of all nodes, even if bounds were exceeded or whole values won."""
        last = next(node.current for node in nodes if not (node.old or node.ignores_deep))
        excused = self._converted_ttls().union(*(node.doubted for node in nodes))
        excused |= {write.number for write in self._writes if write.writer in [node.name for node in nodes]}  # old ones
        accounted = {each.number for each in self._writes if self._is_accounted_for(each, last.state, excused)}
        for dropped, state, floor in (each for node in nodes for each in node.dropped):
            accounted |= {number for number in dropped if self._is_accounted_for(self._writes[number], state, excused)}
            accounted |= {number for number in dropped if self._writes[number].generation <= floor}
        excused |= accounted
        if gone := frozenset[int]().union(*(node.promised for node in nodes)) - last.truth - excused:
            raise BrokenError(f"write {min(gone)} is gone, and no node says that it cannot tell")
        self._check_state(last.state, [self._writes[number] for number in last.truth], excused)

    def _is_accounted_for(self, write: Write, state: State, reported: frozenset[int]) -> bool:
        """Return whether each change of a write, or an identical one, is there, reported, or knowingly overwritten."""
        now, fields = registers_of(permanent_of(state), deep=self.deep), fields_of(permanent_of(state))
        ended = {path for later in self._writes for number, path in later.ends if number == write.number}
        held = {path for dot, path in overrides.held_by(state) if dot == (write.generation, write.writer)}

        def is_overwritten(path: Path) -> bool:
            twins = [each for each in self._writes if each.changes.get(path) == write.changes[path]]
            is_known = any(path in later.changes and later.knew(twin) for later in self._writes for twin in twins)
            return is_known or any(twin.number in reported for twin in twins)

        return all(
            text in {now.get(path, ABSENT), OBJECT} or _names(state, write, path) or is_overwritten(path)
            for path, text in write.changes.items()
            if path != (ROLLOUT,)  # a merge may end a rollout; that is no conflict
        ) and all(
            path in ended | held
            or text in {fields.get(path, ABSENT), OBJECT}
            or overrides.is_listed(state, write, path)
            for path, text in write.leaves.items()
        )

    def after_all(self, value: Any) -> None:
        """Check the value when all overrides have expired."""
        excused = [path for number in self._converted_ttls() for path in self._writes[number].changes]
        for path, text in registers_of(value, deep=self.deep).items():
            made = [write for write in self._writes if text in {write.changes.get(path), write.leaves.get(path)}]
            is_temporary = made and all(write.is_temporary for write in made)
            if is_temporary and text not in {self.initial.get(path), OBJECT} and not overlaps(path, excused):
                raise BrokenError(f"{path} stays {text}, which was only written with a TTL")

    def _check_state(self, state: State, known: Sequence[Write], excused: frozenset[int] = frozenset()) -> None:
        line: list[Write] = []  # the stages of the rollout that is there, the newest first
        for write in sorted(known, key=lambda each: -each.number):
            if rollout_in(write.value) and write.value == (line[-1].base if line else state.whole):
                line.append(write)
        ends = [each for each in known if each.changes.get((ROLLOUT,)) == "None" and each.number not in excused]
        ends = [end for end in ends if not any(end.is_beside(each) and each.time > end.time for each in line[1:])]
        if any(end.is_beside(line[0]) and end.knew(each) for end in ends for each in line[1:]):
            raise BrokenError(f"a rollout is there that somebody has ended: {state.whole}")
        is_deep = context_of(state).is_deep
        seen: Texts = registers_of(permanent_of(state), deep=self.deep)
        unchecked = [path for at in excused for path in (*self._writes[at].changes, *self._writes[at].leaves)]
        for path in (seen.keys() | {path for write in known for path in write.changes}) - {(ROLLOUT,)}:
            if not overlaps(path, unchecked):
                self._check_path(state, known, path, seen.get(path, ABSENT))
        if is_deep and self.exact and not excused:
            overrides.check_state(state, known)
            rollouts.check_state(state.whole, sorted(known, key=lambda each: each.number))
            if broken := broken_flags(state.whole) - {path for each in known for path in broken_flags(each.value)}:
                raise BrokenError(f"a merge has made the flag {min(broken)} invalid in {state.tag}")

    def _check_path(self, state: State, known: Sequence[Write], path: Path, text: str) -> None:
        setting = [write for write in known if path in write.changes]
        newest = [write for write in setting if not any(later.knew(write) for later in setting)]
        around = [write for write in known if is_inside(path, write.changes)]  # changed an enclosing object
        if _may_be_either(text, setting, newest, around):
            return
        _check_expiries(path, text, setting, [] if around else newest)
        is_right = text in {write.changes[path] for write in newest} or (around and text == ABSENT)
        if not (is_right or self.whole) and (setting or text != self.initial.get(path, ABSENT)):
            raise BrokenError(f"{path} is {text or 'gone'} in {state.tag}, and nobody has made it so last: {newest}")
        if self.exact and newest and not around and not any(write.is_two_level for write in setting):
            _check_order(path, text, newest)
        for write in newest:
            change = write.changes[path]
            if change in {text, OBJECT}:  # an object's keys are checked instead
                continue
            if not self.whole and not any(write.is_beside(other) for other in [*setting, *around]):
                raise BrokenError(f"{path}: {write} is gone from {state.tag}, and nobody else has changed the part")
            twins = [each for each in setting if each.changes[path] == change]  # one conflict covers all of them
            writers = [each for each in known if overlaps(path, [*each.changes, *each.leaves])]
            is_answered = any(
                later.knew(twin) for later in writers for twin in twins if later not in twins or twin is write
            )
            is_repeated = any(other.changes[path] == change for other in setting if other not in newest)
            if not (is_answered or is_repeated or _names(state, write, path) or (around and change == ABSENT)):
                raise BrokenError(f"{path}: {write} was lost in {state.tag}, and nobody says so")
        for lost in state.context.conflicts if state.context is not None and text != ABSENT else ():
            dot = lost.stamp.generation, lost.stamp.writer
            loser = next((write for write in known if (write.generation, write.writer) == dot), None)
            if lost.path == path and loser and any(w.knew(loser) and w.changes[path] == text for w in newest):
                raise BrokenError(f"{path}: {lost} is called lost in {state.tag}, and somebody has changed it since")


def _check_order(path: Path, text: str, concurrent: Sequence[Write]) -> None:
    """Check that the last write wins. Only the document itself may stay an object against a later scalar."""
    latest = max(concurrent, key=lambda write: (write.time, write.generation, write.writer))
    if text != latest.changes[path] and (path or text != OBJECT):
        raise BrokenError(f"{path} is {text or 'gone'}, and the last write is {latest}")


def _may_be_either(text: str, setting: Sequence[Write], newest: Sequence[Write], around: Sequence[Write]) -> bool:
    """Return whether a path may be either present or absent."""
    if text == OBJECT and any(write.is_expiry for write in newest):
        return True  # it stays with what others have put into it
    # Its object was replaced again and again, beside changes in it.
    return len(around) > 1 and any(write.is_beside(other) for write in setting for other in around)


def _check_expiries(path: Path, text: str, setting: Sequence[Write], newest: Sequence[Write]) -> None:
    """Check that no expiry reverted a path against a write that had seen everything that expired."""
    by_hand = [write for write in newest if not write.is_expiry]
    if text == OBJECT or text in {write.changes[path] for write in by_hand}:
        return
    expiries = [each for each in newest if each.is_expiry and each.changes[path] == text]
    taken_back = [write for write in setting if any(each.knew(write) for each in expiries)]
    for write in by_hand if taken_back else ():
        if write.changes[path] != OBJECT and all(write.knew(each) for each in taken_back):
            raise BrokenError(f"{path} went back to {text} over {write}")


def _names(state: State, write: Write, path: Path) -> bool:
    """Return whether a state lists this change of a path, or an identical one by another writer, as a conflict."""
    dot = write.generation, write.writer
    for lost in () if state.context is None else state.context.conflicts:
        value = ABSENT if not lost.text else text_of(json.loads(lost.text))
        is_same = lost.path == path and value == write.changes[path]
        if is_same or (path[: len(lost.path)] == lost.path and (lost.stamp.generation, lost.stamp.writer) == dot):
            return True
    return False
