"""Make one state of two that did not know of each other, so that no acknowledged change is lost.

A value has parts: its members, and the members of those. Each state knows who changed each part last, and which writes
it contains (causal.py). So all nodes come to the same result by themselves, in whatever order states reach them:

- A part that only one side has changed stands.
- If both sides have, the later change stands, and the past of the result names the other one as lost.

A state of an older version has no past. The larger value wins whole then, as in that version.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from onevalue.common.types import Generation
from onevalue.store.causal import CONFLICT_SIZE_MAX, DEPTH_MAX, CausalContext, Conflict, Stamp
from onevalue.store.json_parts import Path
from onevalue.store.json_values import VALUE_SIZE_MAX, Value, canonical, is_same
from onevalue.store.stage import STAGE_PATH, stage_member_of
from onevalue.store.state import GENERATION_MAX, State
from onevalue.store.temporary import OBJECT, begun, still_there

BEGINNING_S = 10.0
"""The hosts of a new cluster make their first writes within so many seconds. Otherwise they are two clusters that have
met: staging and production, say. Their values are never mixed.
"""

_ABSENT: Final[Any] = object()  # in place of a part that is not there
_NOBODY: Final = Stamp(0.0, 0, "")


def with_context(state: State) -> State:
    """Return a state that has a past. One of an older version counts as containing all writes up to its generation."""
    if state.context is not None or state.is_strict:
        return state
    return state.changed(context=CausalContext(versions_floor=state.generation, stamps_floor=state.generation))


def context_of(state: State) -> CausalContext:
    """Return the past of a state, as `rooted` has it; an empty one for a state that voters have decided."""
    context = with_context(state).context
    return CausalContext() if context is None else context


def apply_write(
    base: State,
    state: State,
    writer: str,
    also: Mapping[Path, Stamp] | None = None,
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
    context = context_of(base)
    stamp = Stamp(context.time_after(state.time) if at is None else at, state.generation, writer, state.author)
    changed = set(changed_parts(base, state))
    lost = context.conflicts and frozenset(
        each for each in context.conflicts if not _overlaps(each.path, changed) and _text(state, each.path) != each.text
    )
    stamps = {**context.stamps, **dict.fromkeys(changed, stamp), **(also or {})}
    cluster = context.cluster or base.time or min([state.time, *(each.time for each in (also or {}).values())])
    seen = {**context.versions, writer: state.generation}
    temporary = still_there(context.temporary, stamps)
    if for_s:
        temporary |= begun(texts_at(base, changed), context.temporary, stamp, state.time, for_s)
    context = CausalContext(
        seen, context.versions_floor, stamps, context.stamps_floor, cluster, lost, temporary, context.possible_losses
    )
    return state.changed(context=context.bounded())


def merge(current: State, state: State) -> State:
    """Return the state that follows from two: the larger one if it lacks nothing of the other, else a merged one."""
    if current.era != state.era or current.is_strict or state.context is None:
        return with_context(state) if current < state else current
    small, big = sorted((current, state), key=lambda each: (each.order, context_of(each).cluster))
    result = _combined(small, big)
    losses = [context_of(small).possible_losses, context_of(big).possible_losses]
    if _may_have_lost_unlisted(small, big, result, trust_older_releases=True):
        losses.append({small.tag: False})
    return _with_context(result, context_of(result).with_possible_losses(*losses)) if any(losses) else result


def _combined(small: State, big: State) -> State:
    one, other = context_of(small), context_of(big)
    if _are_strangers(one, other):
        return big
    if small != big and other.contains(one):
        context = replace(
            other,
            versions_floor=max(one.versions_floor, other.versions_floor),  # else old messages would come back to life
            cluster=_older_cluster(one, other),
            conflicts=_still_lost(small, big, big),
        )
        return _with_context(big, context)
    merged, context = _merged(small, big)
    lacks_nothing = merged.text == big.without_stage.text and not _has_ended_stage(small, big)
    # A merged state that absorbed a write of its own generation would pass for that write.
    is_ambiguous = big.generation in context.versions.values() and any(
        side == big and side.is_merged for side in (small, big)
    )
    if (lacks_nothing and not is_ambiguous) or big.generation >= GENERATION_MAX:
        return _with_context(big, context)
    newest = _newest(context.stamps.values())
    told = next((side for side in (big, small) if tells_of(side, newest)), None)
    return _credited(merged, newest, told).changed(generation=Generation(big.generation + 1), context=context)


def contains(current: State, write: State, writer: str) -> bool:
    """Return whether a write has led to a state. Without a past, each larger state counts."""
    if write.context is None or current.context is None:
        return write.generation < current.generation or write == current
    return current.context.has_seen(Stamp(write.time, write.generation, writer))


def stands(write: State, writer: str, current: State) -> bool:
    """Return whether nobody who did not know of a write has beaten it, or a part of it.

    Voters decide one write after the other. So in a strict cluster each later write of another node counts as one.
    """
    if write.context is None or current.context is None:
        return write == current or write.origin == current.origin
    key = write.generation, writer
    return leads_to(write, writer, current) and all(each.stamp[1:3] != key for each in current.context.conflicts)


def leads_to(write: State, writer: str, current: State) -> bool:
    """Return whether a state contains a write for sure: the value of an older version may have won whole against it."""
    return current.context is not None and current.context.versions.get(writer, 0) >= write.generation


def as_news(before: State | None, state: State) -> State:
    """Return a state as a node that held `before` records it: a merge is credited to the newest write it brings."""
    if before is None or not state.is_merged:
        return state
    if news := changes_of_others(before, state):
        return credited_to(state, _newest(news.values()))
    if overwritten := context_of(state).conflicts - context_of(before).conflicts:
        loser = _newest(each.stamp for each in overwritten)
        return _credited(state, loser).changed(message="overwritten by a concurrent write")
    return state.changed(origin="", author="", message="merge")


def credited_to(state: State, stamp: Stamp) -> State:
    """Return the state with the origin, time and author of the write with this stamp."""
    return state if tells_of(state, stamp) else _credited(state, stamp)


def tells_of(state: State, stamp: Stamp) -> bool:
    """Return whether origin, time, author and message of a state are those of the write with this mark."""
    if not state.is_merged:
        return _made(stamp, state)
    # A merge that was read from the journal may be credited to an older write (`as_news`).
    return (state.origin, state.author) == (stamp.host, stamp.author) and _newest(
        context_of(state).stamps.values()
    ) == stamp


class Overruled(NamedTuple):
    """A change that was lost, and what stands in its place.

    Attributes:
        lost: see causal.py.
        stands: the canonical JSON of the part now; b"" if it is gone.
        by: who has made it so.
    """

    lost: Conflict
    stands: bytes
    by: Stamp


def overruled(state: State) -> list[Overruled]:
    """Return the changes that were lost against others of the same moment, the newest first."""
    context = context_of(state)
    found = sorted(context.conflicts, key=lambda each: (each.stamp.key, each.path), reverse=True)
    return [Overruled(each, canonical_part(state, each.path), context.stamp(each.path)) for each in found]


def canonical_part(state: State, path: Path) -> bytes:
    """Return the canonical JSON of a part; b"" if there is none."""
    part = _part(state.value, path)
    return b"" if part is _ABSENT else canonical(part)


def texts_at(state: State, paths: Iterable[Path]) -> dict[Path, bytes]:
    """Return the content of these registers, in the form that `temporary.restored` takes."""
    return {path: _text(state, path) for path in paths}


def changes_of_others(before: State | None, state: State) -> dict[Path, Stamp]:
    """Return who changed which part between two states, the write of the later one apart.

    There are such changes if a node has missed a write, or if two sides were merged.
    """
    if before is None or before.context is None or state.context is None:
        return {}
    known = before.context.stamps
    return {
        path: stamp
        for path, stamp in state.context.stamps.items()
        if known.get(path) != stamp and not _made(stamp, state)
    }


def is_doubtful(one: State, other: State, result: State) -> bool:
    """Return whether a merge may have lost a change without listing it, even if only to a release without contexts.

    Such a release's concurrent writes look like its sequential ones, so they are logged but are no `possible_losses`.
    """
    if one.context is None or other.context is None or result.context is None:
        return False
    return _may_have_lost_unlisted(min(one, other), max(other, one), result, trust_older_releases=False)


def changed_parts(old: State, new: State) -> list[Path]:
    """Return the parts that differ. With an object that is new or gone, all its members differ too."""
    found = _differences(old.value, new.value)
    return found if is_same(stage_member_of(old.whole), stage_member_of(new.whole)) else [*found, STAGE_PATH]


def credits_between(old: State, new: State) -> dict[Path, Stamp]:
    """Return who changed each part that differs between two states. With a whole object go its members."""
    changed = set(changed_parts(old, new)) - {STAGE_PATH}
    context = context_of(new)
    return {
        path: context.stamp(path)
        for path in sorted(changed)
        if not any(path[:end] in changed for end in range(len(path)))
    }


# Inside ---------------------------------------------------------------------------------------------------------------


def _with_context(state: State, context: CausalContext) -> State:
    return state if context == state.context else state.changed(context=context)


def _newest(stamps: Iterable[Stamp]) -> Stamp:
    return max(stamps, key=lambda stamp: stamp.key, default=_NOBODY)


def _made(stamp: Stamp, state: State) -> bool:
    """Return whether a stamp is that of the write that made a state. No write makes a merged state."""
    return stamp.generation == state.generation and stamp.host == state.origin and not state.is_merged


def _credited(state: State, stamp: Stamp, told: State | None = None) -> State:
    """Return a state with the facts of the write with this mark: those of `told`, or what the mark has of them."""
    if told is not None:
        return state.changed(origin=told.origin, time=told.time, author=told.author, message=told.message)
    return state.changed(origin=stamp.host, time=stamp.time, author=stamp.author, message="")


def _are_strangers(one: CausalContext, other: CausalContext) -> bool:
    return bool(one.cluster and other.cluster) and abs(one.cluster - other.cluster) > BEGINNING_S


def _older_cluster(one: CausalContext, other: CausalContext) -> float:
    return min(one.cluster or other.cluster, other.cluster or one.cluster)


def _has_ended_stage(small: State, big: State) -> bool:
    """Return whether `big` has a stage that the other side has ended or changed without its knowledge."""
    ended = context_of(small).stamp(STAGE_PATH)
    return stage_member_of(big.whole) is not None and small != big and not context_of(big).has_seen(ended)


def _merged(small: State, big: State) -> tuple[State, CausalContext]:
    """Return a state with the merged value, and its past."""
    one, other = context_of(small), context_of(big)
    differ = set(_differences(small.value, big.value))
    chosen = {path: _newer(small, big, path) for path in differ | one.stamps.keys() | other.stamps.keys()}
    merged = State(big.generation, _value(small, big, chosen, differ))
    if len(merged.text) > VALUE_SIZE_MAX:  # as in older versions, the larger state wins whole
        merged, chosen = big.without_stage, dict.fromkeys(chosen, big)
    stamps = {path: stamp for path, side in chosen.items() if (stamp := context_of(side).stamps.get(path)) is not None}
    for path in stamps:
        if _text(chosen[path], path) and not _text(merged, path):  # it went with the object that it was in
            above = next(path[:end] for end in range(len(path)) if _text(merged, path[:end]) != OBJECT)
            stamps[path] = stamps.get(above, _NOBODY)
    context = CausalContext(
        versions={
            writer: max(one.versions.get(writer, 0), other.versions.get(writer, 0))
            for writer in {**one.versions, **other.versions}
        },
        versions_floor=max(one.versions_floor, other.versions_floor),
        stamps=stamps,
        stamps_floor=max(one.stamps_floor, other.stamps_floor),
        cluster=_older_cluster(one, other),
        conflicts=_still_lost(small, big, merged) | _newly_lost(small, big, merged),
        temporary=still_there(one.temporary | other.temporary, stamps),
    )
    return merged, context.bounded()


def _newer(small: State, big: State, path: Path) -> State:
    """Return the side whose part stands: the one that knew of the other's change, else the one with the later mark."""
    one, other = context_of(small), context_of(big)
    ours, theirs = one.stamp(path), other.stamp(path)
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


def _newly_lost(one: State, other: State, merged: State) -> frozenset[Conflict]:
    """Return the changes that one side had, the other did not know of, and the merged value has not."""
    found = []
    for side, rest in ((one, other), (other, one)):
        for path, stamp in context_of(side).stamps.items():
            if path == STAGE_PATH or context_of(rest).has_seen(stamp):
                continue
            if (text := _text(side, path)) not in {_text(merged, path), OBJECT}:
                found.append(Conflict(path, text if len(text) <= CONFLICT_SIZE_MAX else None, stamp))
    return frozenset(found)


def _still_lost(one: State, other: State, result: State) -> frozenset[Conflict]:
    """Return the lost changes of both sides that still count.

    They do not if the value is back, or if the other side knew of the change and has another one since.
    """
    if not (context_of(one).conflicts or context_of(other).conflicts):
        return frozenset()
    found: dict[tuple[Path, object], Conflict] = {}
    for side, rest in ((context_of(one), context_of(other)), (context_of(other), context_of(one))):
        known = {(each.path, each.stamp.key) for each in rest.conflicts}
        for each in side.conflicts:
            key = each.path, each.stamp.key
            is_news = not rest.has_seen(each.stamp) or rest.stamp(each.path).key == each.stamp.key
            if (is_news or key in known) and _text(result, each.path) != each.text:
                found[key] = max(each, found.get(key, each), key=lambda lost: lost.stamp.author)
    return frozenset(found.values())


def _may_have_lost_unlisted(small: State, big: State, result: State, *, trust_older_releases: bool) -> bool:
    """Return whether a merge may have overwritten a change that its result does not list as a conflict.

    That happens beyond the limits on conflicts, stamps and writers, and when two clusters meet.
    """
    one, other, listed = context_of(small), context_of(big), context_of(result).conflicts
    if not _still_lost(small, big, result) <= listed:
        return True
    heads = [writer for writer, last in one.versions.items() if last == small.generation]
    if heads and all(other.versions.get(writer, 0) >= small.generation for writer in heads) and other.contains(one):
        return False  # the usual case: `small` is an ancestor, and no pruning floor is needed to show it
    return any(
        _is_unaccounted(side, rest, result, trust_floor=trust_older_releases and not rest.has_pruned_writers)
        for side, rest in ((small, other), (big, one))
    )


def _is_unaccounted(side: State, rest: CausalContext, result: State, *, trust_floor: bool) -> bool:
    """Return whether a value of `side` is gone, unlisted, although the other side may not have known of it."""
    context, listed = context_of(side), {(each.path, each.stamp.key) for each in context_of(result).conflicts}
    # A pruning floor proves nothing, except for writes so old that both sides have pruned them.
    floor = rest.versions_floor if trust_floor else min(rest.versions_floor, context.versions_floor)

    def is_unknown(writer: str, generation: int) -> bool:
        return generation > max(floor, rest.versions.get(writer, 0))

    has_pruned_news = any(
        is_unknown(writer, min(last, context.stamps_floor)) for writer, last in context.versions.items()
    )
    oldest = min(context.stamps.values(), key=lambda stamp: stamp.key, default=_NOBODY)
    for path in _differences(side.value, result.value):
        if _text(side, path) == OBJECT:
            continue  # its keys are registers of their own
        if (stamp := context.stamps.get(path)) is not None:
            # Below both floors, a difference is only explained by a newer write of the other side.
            has_diverged = not trust_floor and max(stamp.generation, rest.stamps.get(path, _NOBODY).generation) <= floor
            if (has_diverged or is_unknown(stamp.writer, stamp.generation)) and (path, stamp.key) not in listed:
                return True
        # Its stamp was pruned. Trust the result only if the other side knew even the oldest remaining stamp, and has
        # a stamp that explains the difference.
        elif has_pruned_news and (is_unknown(oldest.writer, oldest.generation) or path not in rest.stamps):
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
