"""Merge concurrent states.

The document is a state-based CRDT: a map of last-writer-wins registers (registers.py), ordered by a hybrid logical
clock, with a layer of overrides above it (overrides.py). A version vector distinguishes concurrent writes from
sequential ones (causal.py). Merging is commutative and idempotent, and replicas converge in any delivery order:

- A key that only one side has written keeps that value.
- If both sides have written it, the later write wins, and the other is listed as a conflict (conflicts.py).
- Removing or replacing an object discards all concurrent changes to its keys. These are listed as conflicts too.

A state of a release before 0.2 has no causal context. The state that sorts higher then replaces the other entirely, as
in that release.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from onevalue.common.types import Generation
from onevalue.document.paths import ABSENT, Path
from onevalue.document.values import Value
from onevalue.store.crdt.attribution import credited_to_newest
from onevalue.store.crdt.causal import CausalContext
from onevalue.store.crdt.conflicts import conflicts_of, may_have_lost_unlisted, new_conflicts, remaining_conflicts
from onevalue.store.crdt.overrides import Layers, merge_overrides
from onevalue.store.crdt.rebasing import has_ended, with_surviving_rollout
from onevalue.store.crdt.registers import (
    OBJECT,
    TWO_LEVELS,
    changed_registers,
    diff,
    is_map,
    register_text,
    value_at,
)
from onevalue.store.crdt.stamps import NO_STAMP, Override, Stamp
from onevalue.store.crdt.two_level_ttls import still_there
from onevalue.store.crdt.upgrade import deepened
from onevalue.store.stage import STAGE_PATH, stage_member_of
from onevalue.store.state import GENERATION_MAX, State, context_of, with_context

BEGINNING_S = 10.0
"""Maximum time between the first writes of two two-level contexts from the same cluster.

States from different clusters are not merged: the state that sorts higher wins.
"""


def merge(current: State, state: State) -> State:
    """Merge two states. Return the higher-sorting state itself if it already includes all changes of the other."""
    if current.era != state.era or current.is_strict or state.context is None:
        return with_context(state) if current < state else current
    small, big = sorted((current, state), key=lambda each: (each.order, *_tie_breakers(context_of(each))))
    losses = [context_of(small).possible_losses, context_of(big).possible_losses]
    if _is_opaque(small, big) or _is_opaque(big, small):
        result = big
    else:
        is_converted = context_of(small).is_deep and not context_of(big).is_deep
        small, big = _alike(small, big)
        result = _combined(small, big, is_converted=is_converted)
    if _may_have_lost(small, big, result, trust_older_releases=True):
        losses.append({small.tag: False})
    return _with_context(result, context_of(result).with_possible_losses(*losses)) if any(losses) else result


def is_doubtful(one: State, other: State, result: State) -> bool:
    """Return whether a merge may have lost a change without listing it as a conflict.

    This includes merges with a state from a release without causal contexts, whose concurrent and sequential writes
    look alike. Those cases are logged, but not added to `possible_losses`.
    """
    if one.context is None or other.context is None or result.context is None:
        return False
    return _may_have_lost(*_alike(min(one, other), max(other, one)), result, trust_older_releases=False)


def contains(current: State, write: State, writer: str) -> bool:
    """Return whether a state includes a write. Without causal contexts, assume that any later generation does."""
    if write.context is None or current.context is None:
        return write.generation < current.generation or write == current
    return current.context.has_seen(Stamp(write.time, write.generation, writer))


def stands(write: State, writer: str, current: State) -> bool:
    """Return whether no concurrent write has overwritten any key of `write`.

    A strict cluster has no concurrent writes, so there any later write by another node counts as overwriting it.
    """
    if write.context is None or current.context is None:
        return write == current or write.origin == current.origin
    key = write.generation, writer
    return leads_to(write, writer, current) and all(each.stamp[1:3] != key for each in current.context.conflicts)


def leads_to(write: State, writer: str, current: State) -> bool:
    """Return whether a state's version vector proves that it includes a write, without relying on the pruning floor."""
    return current.context is not None and current.context.versions.get(writer, 0) >= write.generation


# Whole states ---------------------------------------------------------------------------------------------------------


def _tie_breakers(context: CausalContext) -> tuple[bool, float]:
    return context.is_deep, context.cluster


def _is_opaque(state: State, peer: State) -> bool:
    """Return whether a state cannot be merged with `peer` key by key, so that the larger state replaces the other."""
    ours, theirs = context_of(state), context_of(peer)
    if theirs.is_deep and not ours.is_deep:
        # An old node drops a deep context, and claims all writes up to the generation that it received. Converting
        # that claim before the real context is here would end every override.
        return not ours.versions or ours.versions_floor > peer.generation
    return bool(ours.cluster and theirs.cluster) and abs(ours.cluster - theirs.cluster) > BEGINNING_S


def _alike(one: State, other: State) -> tuple[State, State]:
    """Return both states with the same format of causal context, converting a two-level one to deep if necessary."""
    if context_of(one).is_deep == context_of(other).is_deep:
        return one, other
    return deepened(one, other), deepened(other, one)


def _combined(small: State, big: State, *, is_converted: bool) -> State:
    """Merge two states key by key. `big` is the one that sorts higher.

    A context that was just converted from the two-level format has no deep stamps, even for writes that its state
    contains.
    """
    one, other = context_of(small), context_of(big)
    # An earlier merge can end a rollout without adding a write, so `big` may contain `small` and not know of that.
    if (
        small != big
        and other.contains(one)
        and not is_converted
        and not (other.is_deep and has_ended(small, big.stage))
    ):
        context = replace(
            other,
            versions_floor=max(one.versions_floor, other.versions_floor),  # else old messages would come back to life
            cluster=_older_cluster(one, other),
            conflicts=remaining_conflicts(_permanent(small), _permanent(big), _permanent(big)),
        )
        return _with_context(big, context)
    merged = _merged(small, big)
    context = context_of(merged)
    if context.is_deep:
        merged = with_surviving_rollout(small, big, merged)
    if context.is_deep and any(each.stage is not None and each.stage.id for each in (merged, big)):
        lacks_nothing = merged.text == big.text
    else:  # any other stage survives only as part of `big`
        lacks_nothing = merged.text == big.without_stage.text and not _has_ended_stage(small, big)
    # A merged state that absorbed a write of its own generation would pass for that write.
    is_ambiguous = big.generation in context.versions.values() and any(
        side == big and side.is_merged for side in (small, big)
    )
    if (lacks_nothing and not is_ambiguous) or big.generation >= GENERATION_MAX:
        return _with_context(big, context)
    return credited_to_newest(merged, big, small).changed(generation=Generation(big.generation + 1))


def _may_have_lost(small: State, big: State, result: State, *, trust_older_releases: bool) -> bool:
    states = map(_permanent, (small, big, result))
    return may_have_lost_unlisted(*states, trust_older_releases=trust_older_releases)


def _permanent(state: State) -> State:
    """Return the state with its temporary overrides removed from the value. The causal context is unchanged."""
    if not context_of(state).hidden:
        return state
    return State(state.generation, Layers.of(state).permanent, context=state.context)


def _with_context(state: State, context: CausalContext) -> State:
    return state if context == state.context else state.changed(context=context)


def _older_cluster(one: CausalContext, other: CausalContext) -> float:
    return min(one.cluster or other.cluster, other.cluster or one.cluster)


def _has_ended_stage(small: State, big: State) -> bool:
    """Return whether the larger state has a rollout stage that the smaller one has concurrently ended or changed."""
    ended = context_of(small).stamp(STAGE_PATH)
    return stage_member_of(big.whole) is not None and small != big and not context_of(big).has_seen(ended)


def _merged(small: State, big: State) -> State:
    """Return the merged document and causal context, at the generation of the larger state."""
    one, other = context_of(small), context_of(big)
    ours, theirs = _permanent(small), _permanent(big)
    differ = set(changed_registers(ours.value, theirs.value, deep=other.is_deep))
    chosen = {path: _winner(ours, theirs, path) for path in differ | one.stamps.keys() | other.stamps.keys()}
    layers, losers = merge_overrides(small, big, _document(ours, theirs, chosen, differ))
    if not layers.fits:
        layers, losers, chosen = Layers.of(big), _unseen_overrides(one, other), dict.fromkeys(chosen, theirs)
    permanent, visible = State(big.generation, layers.permanent), layers.visible
    inherited = {path: _later(one.inherited, other.inherited, path) for path in {**one.inherited, **other.inherited}}
    stamps = _stamps(chosen, layers.permanent)
    stamps = {path: stamp for path, stamp in stamps.items() if inherited.get(path[:TWO_LEVELS]) != stamp}
    context = CausalContext(
        versions={
            writer: max(one.versions.get(writer, 0), other.versions.get(writer, 0))
            for writer in {**one.versions, **other.versions}
        },
        versions_floor=max(one.versions_floor, other.versions_floor),
        stamps=stamps,
        stamps_floor=max(one.stamps_floor, other.stamps_floor),
        cluster=_older_cluster(one, other),
        conflicts=remaining_conflicts(ours, theirs, permanent).union(
            new_conflicts(ours, other, permanent),
            new_conflicts(theirs, one, permanent),
            conflicts_of(losers, permanent),
        ),
        temporary=still_there(one.temporary | other.temporary, stamps),
        is_deep=other.is_deep,
        inherited=inherited,
        overrides=layers.overrides,
        hidden=diff(visible, layers.permanent),
        latest=_latest(one, other),
    )
    return State(big.generation, visible, context=context.bounded())


def _unseen_overrides(side: CausalContext, rest: CausalContext) -> list[Override]:
    return [each for each in side.overrides if not rest.has_seen(each.stamp)]


def _later(one: Mapping[Path, Stamp], other: Mapping[Path, Stamp], path: Path) -> Stamp:
    return max(one.get(path, NO_STAMP), other.get(path, NO_STAMP))


def _latest(one: CausalContext, other: CausalContext) -> Stamp | None:
    """Return the stamp of the newest write in two contexts. Times are compared only if the writes are concurrent."""
    heads = [
        (not rest.has_seen(side.latest), side.latest) for side, rest in ((one, other), (other, one)) if side.latest
    ]
    return max(heads)[1] if heads else None


# Registers ------------------------------------------------------------------------------------------------------------


def _text(state: State, path: Path) -> bytes:
    return register_text(state.value, path, deep=context_of(state).is_deep)


def _winner(small: State, big: State, path: Path) -> State:
    """Return the state that wins a register. A state wins if it has seen the other's write; else last write wins."""
    one, other = context_of(small), context_of(big)
    ours, theirs = one.stamp(path), other.stamp(path)
    here, there = _text(small, path), _text(big, path)
    seen = other.has_seen(ours), one.has_seen(theirs)
    if here != there:
        if seen[0] != seen[1]:
            return big if seen[0] else small
        if seen[0] and not (here and there):  # dropped with its parent in an earlier merge, never deleted itself
            return big if there else small
        if not path and other.is_deep and OBJECT in {here, there} and one.versions.keys().isdisjoint(other.versions):
            return big if there == OBJECT else small  # a stray host's scalar must not replace a fleet's document
    return small if (ours.key, here) > (theirs.key, there) else big


def _document(small: State, big: State, chosen: Mapping[Path, State], differ: Iterable[Path]) -> Value:
    """Build the merged document from the winning registers, dropping those whose parent is not a map."""
    touched = {path[:end] for path in differ for end in range(len(path) + 1)}
    deep = context_of(big).is_deep

    def assemble(path: Path, holders: Iterable[State]) -> Any:
        winner = chosen.get(path, big)
        value = value_at(winner.value, path) if any(side is winner for side in holders) else ABSENT
        if path not in touched or not is_map(value, path, deep=deep):
            return value
        holders = [side for side in holders if is_map(value_at(side.value, path), path, deep=deep)]
        names = dict.fromkeys(name for side in holders for name in value_at(side.value, path))
        return {name: found for name in names if (found := assemble((*path, name), holders)) is not ABSENT}

    document: Value = assemble((), (big, small))
    return document


def _stamps(chosen: Mapping[Path, State], document: Value) -> dict[Path, Stamp]:
    """Return the stamps of the winning registers. A register dropped with its parent gets the parent's stamp."""
    stamps = {path: stamp for path, side in chosen.items() if (stamp := context_of(side).recorded(path)) is not None}
    for path in stamps:
        deep = context_of(chosen[path]).is_deep
        if _text(chosen[path], path) and not register_text(document, path, deep=deep):
            parents = (path[:end] for end in range(len(path)))
            parent = next(each for each in parents if register_text(document, each, deep=deep) != OBJECT)
            stamps[path] = stamps.get(parent, NO_STAMP)
    return stamps
