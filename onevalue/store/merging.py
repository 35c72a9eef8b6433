"""Make one state of two that did not know of each other, so that no acknowledged change is lost.

A value has parts: its members, and the members of those. Each state knows who changed each part last, and which writes
it contains (past.py). So all nodes come to the same result by themselves, in whatever order states reach them:

- A part that only one side has changed stands.
- If both sides have, the later change stands, and the past of the result names the other one as lost.

A state of an older version has no past. The larger value wins whole then, as in that version.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from onevalue.common.types import Generation
from onevalue.store.json_parts import Path
from onevalue.store.json_values import VALUE_SIZE_MAX, Value, canonical, is_same
from onevalue.store.past import DEPTH_MAX, LOST_SIZE_MAX, Lost, Mark, Past
from onevalue.store.stage import STAGE_PATH, stage_member_of
from onevalue.store.state import GENERATION_MAX, State
from onevalue.store.temporary import OBJECT, begun, still_there

BEGINNING_S = 10.0
"""The hosts of a new cluster make their first writes within so many seconds. Otherwise they are two clusters that have
met: staging and production, say. Their values are never mixed.
"""

_ABSENT: Final[Any] = object()  # in place of a part that is not there
_NOBODY: Final = Mark(0.0, 0, "")


def rooted(state: State) -> State:
    """Return a state that has a past. One of an older version counts as containing all writes up to its generation."""
    if state.past is not None or state.is_strict:
        return state
    return state.changed(past=Past(forgotten=state.generation, older=state.generation))


def past_of(state: State) -> Past:
    """Return the past of a state, as `rooted` has it; an empty one for a state that voters have decided."""
    past = rooted(state).past
    return Past() if past is None else past


def built(
    base: State,
    state: State,
    writer: str,
    also: Mapping[Path, Mark] | None = None,
    *,
    at: float | None = None,
    for_s: float = 0.0,
) -> State:
    """Return a state with the past that it has as a write upon `base`.

    Args:
        base: the state that it replaces.
        state: what was written, with its generation and time.
        writer: see Mark.
        also: marks that do not follow from the two values, as some writes in between have no event of their own.
        at: the time of its mark, if that is known; else it follows from the base.
        for_s: seconds after which the parts that it changes go back by themselves; 0 if they stay.
    """
    past = past_of(base)
    mark = Mark(past.time_after(state.time) if at is None else at, state.generation, writer, state.author)
    changed = set(changed_parts(base, state))
    lost = past.lost and frozenset(
        each for each in past.lost if not _overlaps(each.path, changed) and _text(state, each.path) != each.text
    )
    marks = {**past.marks, **dict.fromkeys(changed, mark), **(also or {})}
    cluster = past.cluster or base.time or min([state.time, *(each.time for each in (also or {}).values())])
    seen = {**past.seen, writer: state.generation}
    temporary = still_there(past.temporary, marks)
    if for_s:
        temporary |= begun(texts_at(base, changed), past.temporary, mark, state.time, for_s)
    context = Past(seen, past.forgotten, marks, past.older, cluster, lost, temporary, past.possible_losses)
    return state.changed(past=context.bounded())


def joined(current: State, state: State) -> State:
    """Return the state that follows from two: the larger one if it lacks nothing of the other, else a merged one."""
    if current.era != state.era or current.is_strict or state.past is None:
        return rooted(state) if current < state else current
    small, big = sorted((current, state), key=lambda each: (each.order, past_of(each).cluster))
    result = _combined(small, big)
    losses = [past_of(small).possible_losses, past_of(big).possible_losses]
    if _may_have_lost_unlisted(small, big, result, trust_older_releases=True):
        losses.append({small.tag: False})
    return _with_past(result, past_of(result).with_possible_losses(*losses)) if any(losses) else result


def _combined(small: State, big: State) -> State:
    one, other = past_of(small), past_of(big)
    if _are_strangers(one, other):
        return big
    if small != big and other.contains(one):
        past = replace(
            other,
            forgotten=max(one.forgotten, other.forgotten),  # else old messages would come back to life
            cluster=_older_cluster(one, other),
            lost=_still_lost(small, big, big),
        )
        return _with_past(big, past)
    merged, past = _merged(small, big)
    lacks_nothing = merged.text == big.without_stage.text and not _has_ended_stage(small, big)
    # A merged state that absorbed a write of its own generation would pass for that write.
    is_ambiguous = big.generation in past.seen.values() and any(side == big and side.is_merged for side in (small, big))
    if (lacks_nothing and not is_ambiguous) or big.generation >= GENERATION_MAX:
        return _with_past(big, past)
    newest = _newest(past.marks.values())
    told = next((side for side in (big, small) if tells_of(side, newest)), None)
    return _credited(merged, newest, told).changed(generation=Generation(big.generation + 1), past=past)


def contains(current: State, write: State, writer: str) -> bool:
    """Return whether a write has led to a state. Without a past, each larger state counts."""
    if write.past is None or current.past is None:
        return write.generation < current.generation or write == current
    return current.past.has_seen(Mark(write.time, write.generation, writer))


def stands(write: State, writer: str, current: State) -> bool:
    """Return whether nobody who did not know of a write has beaten it, or a part of it.

    Voters decide one write after the other. So in a strict cluster each later write of another node counts as one.
    """
    if write.past is None or current.past is None:
        return write == current or write.origin == current.origin
    key = write.generation, writer
    return leads_to(write, writer, current) and all(each.mark[1:3] != key for each in current.past.lost)


def leads_to(write: State, writer: str, current: State) -> bool:
    """Return whether a state contains a write for sure: the value of an older version may have won whole against it."""
    return current.past is not None and current.past.seen.get(writer, 0) >= write.generation


def as_news(before: State | None, state: State) -> State:
    """Return a state as a node that held `before` records it: a merge is credited to the newest write it brings."""
    if before is None or not state.is_merged:
        return state
    if news := changes_of_others(before, state):
        return credited_to(state, _newest(news.values()))
    if overwritten := past_of(state).lost - past_of(before).lost:
        loser = _newest(each.mark for each in overwritten)
        return _credited(state, loser).changed(message="overwritten by a concurrent write")
    return state.changed(origin="", author="", message="merge")


def credited_to(state: State, mark: Mark) -> State:
    """Return the state with the origin, time and author of the write with this stamp."""
    return state if tells_of(state, mark) else _credited(state, mark)


def tells_of(state: State, mark: Mark) -> bool:
    """Return whether origin, time, author and message of a state are those of the write with this mark."""
    if not state.is_merged:
        return _made(mark, state)
    # A merge that was read from the journal may be credited to an older write (`as_news`).
    return (state.origin, state.author) == (mark.host, mark.author) and _newest(past_of(state).marks.values()) == mark


class Overruled(NamedTuple):
    """A change that was lost, and what stands in its place.

    Attributes:
        lost: see past.py.
        stands: the canonical JSON of the part now; b"" if it is gone.
        by: who has made it so.
    """

    lost: Lost
    stands: bytes
    by: Mark


def overruled(state: State) -> list[Overruled]:
    """Return the changes that were lost against others of the same moment, the newest first."""
    past = past_of(state)
    found = sorted(past.lost, key=lambda each: (each.mark.key, each.path), reverse=True)
    return [Overruled(each, canonical_part(state, each.path), past.mark(each.path)) for each in found]


def canonical_part(state: State, path: Path) -> bytes:
    """Return the canonical JSON of a part; b"" if there is none."""
    part = _part(state.value, path)
    return b"" if part is _ABSENT else canonical(part)


def texts_at(state: State, paths: Iterable[Path]) -> dict[Path, bytes]:
    """Return the content of these registers, in the form that `temporary.restored` takes."""
    return {path: _text(state, path) for path in paths}


def changes_of_others(before: State | None, state: State) -> dict[Path, Mark]:
    """Return who changed which part between two states, the write of the later one apart.

    There are such changes if a node has missed a write, or if two sides were merged.
    """
    if before is None or before.past is None or state.past is None:
        return {}
    known = before.past.marks
    return {path: mark for path, mark in state.past.marks.items() if known.get(path) != mark and not _made(mark, state)}


def is_doubtful(one: State, other: State, result: State) -> bool:
    """Return whether a merge may have lost a change without listing it, even if only to a release without contexts.

    Such a release's concurrent writes look like its sequential ones, so they are logged but are no `possible_losses`.
    """
    if one.past is None or other.past is None or result.past is None:
        return False
    return _may_have_lost_unlisted(min(one, other), max(other, one), result, trust_older_releases=False)


def changed_parts(old: State, new: State) -> list[Path]:
    """Return the parts that differ. With an object that is new or gone, all its members differ too."""
    found = _differences(old.value, new.value)
    return found if is_same(stage_member_of(old.whole), stage_member_of(new.whole)) else [*found, STAGE_PATH]


def credits_between(old: State, new: State) -> dict[Path, Mark]:
    """Return who changed each part that differs between two states. With a whole object go its members."""
    changed = set(changed_parts(old, new)) - {STAGE_PATH}
    past = past_of(new)
    return {
        path: past.mark(path) for path in sorted(changed) if not any(path[:end] in changed for end in range(len(path)))
    }


# Inside ---------------------------------------------------------------------------------------------------------------


def _with_past(state: State, past: Past) -> State:
    return state if past == state.past else state.changed(past=past)


def _newest(marks: Iterable[Mark]) -> Mark:
    return max(marks, key=lambda mark: mark.key, default=_NOBODY)


def _made(mark: Mark, state: State) -> bool:
    """Return whether a stamp is that of the write that made a state. No write makes a merged state."""
    return mark.generation == state.generation and mark.host == state.origin and not state.is_merged


def _credited(state: State, mark: Mark, told: State | None = None) -> State:
    """Return a state with the facts of the write with this mark: those of `told`, or what the mark has of them."""
    if told is not None:
        return state.changed(origin=told.origin, time=told.time, author=told.author, message=told.message)
    return state.changed(origin=mark.host, time=mark.time, author=mark.author, message="")


def _are_strangers(one: Past, other: Past) -> bool:
    return bool(one.cluster and other.cluster) and abs(one.cluster - other.cluster) > BEGINNING_S


def _older_cluster(one: Past, other: Past) -> float:
    return min(one.cluster or other.cluster, other.cluster or one.cluster)


def _has_ended_stage(small: State, big: State) -> bool:
    """Return whether `big` has a stage that the other side has ended or changed without its knowledge."""
    ended = past_of(small).mark(STAGE_PATH)
    return stage_member_of(big.whole) is not None and small != big and not past_of(big).has_seen(ended)


def _merged(small: State, big: State) -> tuple[State, Past]:
    """Return a state with the merged value, and its past."""
    one, other = past_of(small), past_of(big)
    differ = set(_differences(small.value, big.value))
    chosen = {path: _newer(small, big, path) for path in differ | one.marks.keys() | other.marks.keys()}
    merged = State(big.generation, _value(small, big, chosen, differ))
    if len(merged.text) > VALUE_SIZE_MAX:  # as in older versions, the larger state wins whole
        merged, chosen = big.without_stage, dict.fromkeys(chosen, big)
    marks = {path: mark for path, side in chosen.items() if (mark := past_of(side).marks.get(path)) is not None}
    for path in marks:
        if _text(chosen[path], path) and not _text(merged, path):  # it went with the object that it was in
            above = next(path[:end] for end in range(len(path)) if _text(merged, path[:end]) != OBJECT)
            marks[path] = marks.get(above, _NOBODY)
    past = Past(
        seen={writer: max(one.seen.get(writer, 0), other.seen.get(writer, 0)) for writer in {**one.seen, **other.seen}},
        forgotten=max(one.forgotten, other.forgotten),
        marks=marks,
        older=max(one.older, other.older),
        cluster=_older_cluster(one, other),
        lost=_still_lost(small, big, merged) | _newly_lost(small, big, merged),
        temporary=still_there(one.temporary | other.temporary, marks),
    )
    return merged, past.bounded()


def _newer(small: State, big: State, path: Path) -> State:
    """Return the side whose part stands: the one that knew of the other's change, else the one with the later mark."""
    one, other = past_of(small), past_of(big)
    ours, theirs = one.mark(path), other.mark(path)
    here, there = _text(small, path), _text(big, path)
    known = other.has_seen(ours), one.has_seen(theirs)
    if here != there and known[0] != known[1]:
        return big if known[0] else small
    if here != there and known[0] and not (here and there):  # it only went with its object in a merge: it comes back
        return big if there else small
    return small if (ours.key, here) > (theirs.key, there) else big


def _value(small: State, big: State, chosen: Mapping[Path, State], differ: Iterable[Path]) -> Value:
    """Return the value with the chosen parts. What would stand inside something that is no object is left out."""
    touched = {path[:end] for path in differ for end in range(len(path) + 1)}

    def made(path: Path) -> Any:
        part = _part(chosen.get(path, big).value, path)
        if path not in touched or len(path) == DEPTH_MAX or not isinstance(part, dict):
            return part
        sides = (_part(side.value, path) for side in (big, small))
        names = dict.fromkeys(name for side in sides if isinstance(side, dict) for name in side)
        return {name: found for name in names if (found := made((*path, name))) is not _ABSENT}

    whole: Value = made(())
    return whole


def _newly_lost(one: State, other: State, merged: State) -> frozenset[Lost]:
    """Return the changes that one side had, the other did not know of, and the merged value has not."""
    found = []
    for side, rest in ((one, other), (other, one)):
        for path, mark in past_of(side).marks.items():
            if path == STAGE_PATH or past_of(rest).has_seen(mark):
                continue
            if (text := _text(side, path)) not in {_text(merged, path), OBJECT}:
                found.append(Lost(path, text if len(text) <= LOST_SIZE_MAX else None, mark))
    return frozenset(found)


def _still_lost(one: State, other: State, result: State) -> frozenset[Lost]:
    """Return the lost changes of both sides that still count.

    They do not if the value is back, or if the other side knew of the change and has another one since.
    """
    if not (past_of(one).lost or past_of(other).lost):
        return frozenset()
    found: dict[tuple[Path, object], Lost] = {}
    for side, rest in ((past_of(one), past_of(other)), (past_of(other), past_of(one))):
        known = {(each.path, each.mark.key) for each in rest.lost}
        for each in side.lost:
            key = each.path, each.mark.key
            is_news = not rest.has_seen(each.mark) or rest.mark(each.path).key == each.mark.key
            if (is_news or key in known) and _text(result, each.path) != each.text:
                found[key] = max(each, found.get(key, each), key=lambda lost: lost.mark.author)
    return frozenset(found.values())


def _may_have_lost_unlisted(small: State, big: State, result: State, *, trust_older_releases: bool) -> bool:
    """Return whether a merge may have overwritten a change that its result does not list as a conflict.

    That happens beyond the limits on conflicts, stamps and writers, and when two clusters meet.
    """
    one, other, listed = past_of(small), past_of(big), past_of(result).lost
    if not _still_lost(small, big, result) <= listed:
        return True
    heads = [writer for writer, last in one.seen.items() if last == small.generation]
    if heads and all(other.seen.get(writer, 0) >= small.generation for writer in heads) and other.contains(one):
        return False  # the usual case: `small` is an ancestor, and no pruning floor is needed to show it
    return any(
        _is_unaccounted(side, rest, result, trust_floor=trust_older_releases and not rest.has_pruned_writers)
        for side, rest in ((small, other), (big, one))
    )


def _is_unaccounted(side: State, rest: Past, result: State, *, trust_floor: bool) -> bool:
    """Return whether a value of `side` is gone, unlisted, although the other side may not have known of it."""
    past, listed = past_of(side), {(each.path, each.mark.key) for each in past_of(result).lost}
    # A pruning floor proves nothing, except for writes so old that both sides have pruned them.
    floor = rest.forgotten if trust_floor else min(rest.forgotten, past.forgotten)

    def is_unknown(writer: str, generation: int) -> bool:
        return generation > max(floor, rest.seen.get(writer, 0))

    has_pruned_news = any(is_unknown(writer, min(last, past.older)) for writer, last in past.seen.items())
    oldest = min(past.marks.values(), key=lambda mark: mark.key, default=_NOBODY)
    for path in _differences(side.value, result.value):
        if _text(side, path) == OBJECT:
            continue  # its keys are registers of their own
        if (mark := past.marks.get(path)) is not None:
            # Below both floors, a difference is only explained by a newer write of the other side.
            has_diverged = not trust_floor and max(mark.generation, rest.marks.get(path, _NOBODY).generation) <= floor
            if (has_diverged or is_unknown(mark.writer, mark.generation)) and (path, mark.key) not in listed:
                return True
        # Its stamp was pruned. Trust the result only if the other side knew even the oldest remaining stamp, and has
        # a stamp that explains the difference.
        elif has_pruned_news and (is_unknown(oldest.writer, oldest.generation) or path not in rest.marks):
            return True
    return False


def _overlaps(path: Path, changed: Iterable[Path]) -> bool:
    return any(path[: len(each)] == each or each[: len(path)] == path for each in changed)


def _differences(old: Any, new: Any, path: Path = ()) -> list[Path]:
    """Return the parts that differ, and all that stand in an object that is new or gone."""
    if is_same(old, new):
        return []
    if len(path) == DEPTH_MAX or not (isinstance(old, dict) or isinstance(new, dict)):
        return [path]
    here, there = (old if isinstance(old, dict) else {}), (new if isinstance(new, dict) else {})
    found = [] if here is old and there is new else [path]  # of two objects only members differ
    names = here | there
    unequal = {name: None for name in names if here.get(name, _ABSENT) != there.get(name, _ABSENT)}
    # `!=` misses a change from 0 to false. One look at all other members rules that out sooner than one at each.
    for name in unequal if is_same(here | unequal, there | unequal) else names:
        found += _differences(here.get(name, _ABSENT), there.get(name, _ABSENT), (*path, name))
    return found


def _part(value: Any, path: Path) -> Any:
    for name in path:
        if not isinstance(value, dict) or name not in value:
            return _ABSENT
        value = value[name]
    return value


def _text(state: State, path: Path) -> bytes:
    """Return the JSON of a part; b"" if it is not there, and OBJECT if its members are parts of their own."""
    part = _part(state.value, path)
    if part is _ABSENT:
        return b""
    return OBJECT if isinstance(part, dict) and len(path) < DEPTH_MAX else canonical(part)
