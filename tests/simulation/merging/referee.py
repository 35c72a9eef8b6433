"""The referee of merging nodes: it knows which writes led to each state, and judges every step.

It reads values by functions of its own, so that a fault in those of the product shows.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from onevalue.store.attribution import credits_between
from onevalue.store.json_parts import Path
from onevalue.store.stage import ROLLOUT
from onevalue.store.state import State
from tests.simulation.merging.nodes import Held, Node

ABSENT, OBJECT = "", "{...}"
"""In place of the JSON of a part that is not there, and of an object whose members are parts of their own."""

DEPTH = 2

Parts = Mapping[Path, str]


class BrokenError(AssertionError):
    """A promise was broken."""

    log: Sequence[object] = ()


def text_of(value: Any) -> str:
    """Return one JSON text for each value."""
    return json.dumps(value, sort_keys=True)


def plain(value: Any) -> Any:
    """Return a value without its rollout."""
    return {name: each for name, each in value.items() if name != ROLLOUT} if isinstance(value, dict) else value


def rollout_in(value: Any) -> Any:
    """Return the rollout in a value; None without one."""
    return value.get(ROLLOUT) if isinstance(value, dict) else None


def parts_of(value: Any) -> Parts:
    """Return all parts of a value without its rollout, by path."""
    found, todo = {}, [((), plain(value))]
    for path, part in todo:
        is_divided = isinstance(part, dict) and len(path) < DEPTH
        found[path] = OBJECT if is_divided else text_of(part)
        todo += [((*path, name), member) for name, member in part.items()] if is_divided else []
    return found


def changed_parts(old: Any, new: Any) -> dict[Path, str]:
    """Return the new JSON of the parts that differ."""
    was, now = parts_of(old), parts_of(new)
    return {path: now.get(path, ABSENT) for path in was.keys() | now.keys() if was.get(path) != now.get(path)}


def overlaps(path: Path, others: Iterable[Path]) -> bool:
    """Return whether a part stands in one of the others, or one of them in it."""
    return any(path[: len(each)] == each or each[: len(path)] == path for each in others)


def is_inside(path: Path, others: Iterable[Path]) -> bool:
    """Return whether a part stands in another one of these."""
    return any(path[:end] in others for end in range(len(path)))


@dataclass(frozen=True, eq=False)
class Write:
    """A write: by whom it was made, upon which value, what it changed, and which writes its node had seen.

    It may be temporary, or the way back of such a one.
    """

    number: int
    generation: int
    writer: str
    author: str
    base: Any
    value: Any
    before: frozenset[int]
    changes: Mapping[Path, str]
    is_temporary: bool = False
    is_way_back: bool = False

    def knew(self, other: "Write") -> bool:
        """Return whether its node had seen the other one."""
        return other.number in self.before

    def is_beside(self, other: "Write") -> bool:
        """Return whether neither knew of the other."""
        return self is not other and not self.knew(other) and not other.knew(self)


class Referee:
    """Knows all writes.

    Args:
        initial: the value before the first one.
        exact: no bound is passed, all nodes merge, and every past can be fetched. Otherwise only the end is judged.

    Attributes:
        whole: merged values are too large, so whole ones win, and only what is called lost is judged.
    """

    def __init__(self, initial: Any, *, exact: bool = True) -> None:
        self.initial = parts_of(initial)
        self.exact = exact
        self.whole = False
        self._writes: list[Write] = []
        self._judged: set[object] = set()

    def write(self, node: Node, author: str, value: Any, **kind: bool) -> frozenset[int]:
        """Note a write at a node, with the flags of Write; return the truth of its state."""
        base, truth = node.current.state, node.current.truth
        changes = changed_parts(base.whole, value)
        if rollout_in(base.whole) != rollout_in(value):
            changes[(ROLLOUT,)] = str(rollout_in(value))
        number = len(self._writes)
        made = Write(number, base.generation + 1, node.writer, author, base.whole, value, truth, changes, **kind)
        self._writes.append(made)
        return truth | {number}

    def step(self, node: Node, old: Held) -> None:
        """Judge what a node shows after a step."""
        new = node.current
        if new.state < old.state:
            raise BrokenError(f"{node.name} went back from {old.state.tag} to {new.state.tag}")
        if new is old or not self.exact:
            return
        if node.doubted:
            raise BrokenError(f"{node.name} says that it cannot tell what is lost, and nothing was forgotten")
        if gone := old.truth - new.truth:
            raise BrokenError(f"{node.name} had write {min(gone)}, and has lost it")
        known = [self._writes[number] for number in new.truth]
        for path, stamp in credits_between(old.state, new.state).items():
            text = parts_of(new.state.value).get(path, ABSENT)
            setting = {w for w in known if w.changes.get(path) == text or is_inside(path, w.changes)}
            # A way back is credited also with what was so already, and with an object that has members of others.
            authors = {w.author for w in setting | {w for w in known if w.is_way_back}} if setting else ()
            if authors and stamp.author not in authors:
                raise BrokenError(f"{node.name} says that {stamp.author!r} changed {path}, and it was {authors}")
        key = new.state.tag, new.state.digest, new.truth
        if key not in self._judged:
            self._judged.add(key)
            self._judge(new.state, known)

    def end(self, nodes: Sequence[Node]) -> None:
        """Judge what all nodes show in the end, though bounds were passed, or whole values have won."""
        last = next(node.current for node in nodes if not node.old)
        excused = frozenset[int]().union(*(node.doubted for node in nodes))
        excused |= {write.number for write in self._writes if write.writer in [node.name for node in nodes]}  # old ones
        excused |= {write.number for write in self._writes if _is_accounted_for(write, last.state, self._writes)}
        for dropped, state in (each for node in nodes for each in node.dropped):
            excused |= {number for number in dropped if _is_accounted_for(self._writes[number], state, self._writes)}
        if gone := frozenset[int]().union(*(node.promised for node in nodes)) - last.truth - excused:
            raise BrokenError(f"write {min(gone)} is gone, and no node says that it cannot tell")
        self._judge(last.state, [self._writes[number] for number in last.truth], excused)

    def after_all(self, value: Any) -> None:
        """Judge the value when all temporary changes have gone back."""
        for path, text in parts_of(value).items():
            made = [write for write in self._writes if write.changes.get(path) == text]
            if made and all(write.is_temporary for write in made) and text not in {self.initial.get(path), OBJECT}:
                raise BrokenError(f"{path} stays {text} for ever, and was only to be so for a while")

    def _judge(self, state: State, known: Sequence[Write], excused: frozenset[int] = frozenset()) -> None:
        line: list[Write] = []  # the stages of the rollout that is there, the newest first
        for write in sorted(known, key=lambda each: -each.number):
            if rollout_in(write.value) and write.value == (line[-1].base if line else state.whole):
                line.append(write)
        ends = [each for each in known if each.changes.get((ROLLOUT,)) == "None" and each.number not in excused]
        if any(end.is_beside(line[0]) and end.knew(each) for end in ends for each in line[1:]):
            raise BrokenError(f"a rollout is there that somebody has ended: {state.whole}")
        seen = parts_of(state.whole)
        for path in (seen.keys() | {path for write in known for path in write.changes}) - {(ROLLOUT,)}:
            if not any(write.number in excused for write in known if overlaps(path, write.changes)):
                self._judge_part(state, known, path, seen.get(path, ABSENT))

    def _judge_part(self, state: State, known: Sequence[Write], path: Path, text: str) -> None:
        setting = [write for write in known if path in write.changes]
        newest = [write for write in setting if not any(later.knew(write) for later in setting)]
        around = [write for write in known if is_inside(path, write.changes)]  # changed an object that it stands in
        if _may_be_either(text, setting, newest, around):
            return
        _judge_ways_back(path, text, setting, [] if around else newest)
        is_right = text in {write.changes[path] for write in newest} or (around and text == ABSENT)
        if not (is_right or self.whole) and (setting or text != self.initial.get(path, ABSENT)):
            raise BrokenError(f"{path} is {text or 'gone'} in {state.tag}, and nobody has made it so last: {newest}")
        for write in newest:
            change = write.changes[path]
            if change in {text, OBJECT}:  # the members of an object are judged
                continue
            if not self.whole and not any(write.is_beside(other) for other in [*setting, *around]):
                raise BrokenError(f"{path}: {write} is gone from {state.tag}, and nobody else has changed the part")
            is_answered = any(later.knew(write) and overlaps(path, later.changes) for later in known)
            is_repeated = any(other.changes[path] == change for other in setting if other not in newest)
            if not (is_answered or is_repeated or _names(state, write, path) or (around and change == ABSENT)):
                raise BrokenError(f"{path}: {write} was lost in {state.tag}, and nobody says so")
        for lost in state.context.conflicts if state.context is not None and text != ABSENT else ():
            dot = lost.stamp.generation, lost.stamp.writer
            loser = next((write for write in known if (write.generation, write.writer) == dot), None)
            if lost.path == path and loser and any(w.knew(loser) and w.changes[path] == text for w in newest):
                raise BrokenError(f"{path}: {lost} is called lost in {state.tag}, and somebody has changed it since")


def _may_be_either(text: str, setting: Sequence[Write], newest: Sequence[Write], around: Sequence[Write]) -> bool:
    """Return whether a part may be there or not."""
    if text == OBJECT and any(write.is_way_back for write in newest):
        return True  # it stays with what others have put into it
    # Its object was replaced again and again, beside changes in it.
    return len(around) > 1 and any(write.is_beside(other) for write in setting for other in around)


def _judge_ways_back(path: Path, text: str, setting: Sequence[Write], newest: Sequence[Write]) -> None:
    """Judge whether a part has gone back though somebody wanted it otherwise who knew all that was taken back."""
    by_hand = [write for write in newest if not write.is_way_back]
    if text == OBJECT or text in {write.changes[path] for write in by_hand}:
        return
    for way_back in newest:
        taken_back = [write for write in setting if way_back.knew(write)]
        if way_back.is_way_back and way_back.changes[path] == text and taken_back:
            for write in by_hand:
                if write.changes[path] != OBJECT and all(write.knew(each) for each in taken_back):
                    raise BrokenError(f"{path} went back to {text} over {write}")


def _names(state: State, write: Write, path: Path) -> bool:
    """Return whether a state names the change of a part as lost, or the same change by somebody else."""
    dot = write.generation, write.writer
    for lost in () if state.context is None else state.context.conflicts:
        value = ABSENT if not lost.text else text_of(json.loads(lost.text))
        is_same = lost.path == path and value == write.changes[path]
        if is_same or (path[: len(lost.path)] == lost.path and (lost.stamp.generation, lost.stamp.writer) == dot):
            return True
    return False


def _is_accounted_for(write: Write, state: State, writes: Sequence[Write]) -> bool:
    """Return whether each change of a write is in the state, listed as a conflict, or knowingly overwritten."""
    now = parts_of(state.whole)
    overwritten = {path for later in writes if later.knew(write) for path in later.changes}
    return all(
        text in {now.get(path, ABSENT), OBJECT} or _names(state, write, path) or path in overwritten
        for path, text in write.changes.items()
        if path != (ROLLOUT,)  # a merge may end a rollout; that is no conflict
    )
