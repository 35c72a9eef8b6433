"""Derive the causal context that results from a write. The writing node and each gossip receiver compute it alike."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from onevalue.document.paths import Path
from onevalue.document.values import Value, is_same
from onevalue.store.crdt import two_level_ttls
from onevalue.store.crdt.causal import CausalContext
from onevalue.store.crdt.overrides import Layers
from onevalue.store.crdt.registers import (
    asserted,
    changed_registers,
    diff,
    is_within,
    json_at,
    leaves,
    overlay,
    register_of,
    register_text,
    value_at,
)
from onevalue.store.crdt.stamps import TICK_S, Conflict, Override, Stamp, Timer
from onevalue.store.crdt.upgrade import deepened
from onevalue.store.stage import STAGE_PATH, is_same_stage, stage_member_of
from onevalue.store.state import State, context_of


@dataclass(frozen=True, slots=True)
class Intent:
    """The details of a write, other than its new value, that are needed to derive its causal context.

    Attributes:
        named: the paths of leaf keys that count as written even if their values do not change. A two-level context
            ignores them.
        for_s: the write's TTL; 0 for a permanent write.
        expires: the timer that this write expires, if any. The new value then comes from `after_expiry`.
        deepens: whether to convert a two-level context to a deep one first.
        at: on a receiving node, the time of the write's stamp.
        also: on a receiving node, extra stamps that cannot be derived, for example from writes that had no gossip
            event.
        restores: the permanent values and overrides that an undo restores (undo_layers.py). Gossip events cannot carry
            this field.
        sets_stage: whether the write sets the rollout stage itself. Otherwise a running rollout is rebased onto the
            written value.
    """

    named: Collection[Path] = ()
    for_s: float = 0.0
    expires: Timer | None = None
    deepens: bool = False
    at: float | None = None
    also: Mapping[Path, Stamp] = field(default_factory=dict)
    sets_stage: bool = False
    restores: Layers | None = None


PERMANENT: Final = Intent()
SETS_STAGE: Final = Intent(sets_stage=True)


def apply_write(base: State, state: State, writer: str, intent: Intent = PERMANENT) -> State:
    """Return `state` with the causal context of a write on top of `base`. Its generation and time must be set."""
    if intent.deepens:
        base = deepened(base)
    stamp = Stamp(state.time if intent.at is None else intent.at, state.generation, writer, state.author)
    context = (_deep if context_of(base).is_deep else _two_level)(base, state, stamp, intent)
    return state.changed(context=replace(context, versions={**context.versions, writer: state.generation}).bounded())


def intent_of(base: State, state: State, writer: str) -> Intent:
    """Infer a write's `Intent` from its context and an earlier state. Writes in between can distort the result."""
    context, dot = context_of(state), (state.generation, writer)
    stamps = {path: stamp for path, stamp in context.stamps.items() if stamp[1:3] == dot}
    timers = {timer: stamp for timer, stamp in context.timers.items() if timer[:2] == dot}
    time = next((stamp.time for stamp in (*stamps.values(), *timers.values())), state.time)
    intent = Intent(for_s=next((timer.for_s for timer in timers), 0.0), at=None if time == state.time else time)
    if not context.is_deep:
        return intent
    ended = context_of(deepened(base)).overrides - context.overrides
    if ended and not stamps and not timers:
        return Intent(expires=min(ended).timer, deepens=True)
    changed = diff(base.value, state.value)
    overridden = {each.path for each in (*ended, *context.overrides) if each in ended or each.timer in timers}
    registers = {
        path
        for path in stamps
        if path != STAGE_PATH and not any(leaf[: len(path)] == path for leaf in (*changed, *overridden))
    }
    # A flag is no leaf, so any of its own leaves stands for it.
    named = overridden | {next(leaves(value_at(state.value, path), path))[0] for path in registers}
    return replace(intent, named=sorted(path for path in named if not is_within(path, changed)), deepens=True)


def after_expiry(state: State, timer: Timer) -> Value:
    """Return the document without the override that has this timer."""
    context = context_of(state)
    if context.is_deep:
        return Layers.of(state).without(timer).visible
    due = [each for each in context.temporary if each.timer == timer]
    return two_level_ttls.without(state.value, due, context.conflicts)


class _Effect(NamedTuple):
    """The effect of a write on the permanent document and on the temporary overrides.

    Attributes:
        layers: the permanent document and overrides after the write, without the newly added overrides.
        stamped: the registers that the write sets permanently.
        added: the path, content and TTL of each leaf that the write overrides.
    """

    layers: Layers
    stamped: Collection[Path] = ()
    added: Collection[tuple[Path, bytes, float]] = ()


def _effect(before: Layers, value: Value, intent: Intent) -> _Effect:
    if intent.expires is not None:
        return _Effect(before.without(intent.expires))
    if (target := intent.restores) is not None:
        recreated = target.overrides - before.overrides
        return _Effect(
            Layers(target.permanent, target.overrides - recreated),
            changed_registers(before.permanent, target.permanent),
            [(each.path, each.text, each.for_s) for each in recreated],
        )
    if before.overrides or intent.for_s:
        rest, patch = before.edit(value, intent.named)
        if intent.for_s:
            return _Effect(rest, added=[(path, text, intent.for_s) for path, text in patch.items()])
        after = Layers(overlay(rest.permanent, patch), rest.overrides)
        named = [*patch, *(each.path for each in before.overrides - rest.overrides)]
    else:  # most writes; this is only faster
        after, named = Layers(value), asserted(value, intent.named)
    changed = changed_registers(before.permanent, after.permanent)
    return _Effect(after, [*changed, *(register_of(after.permanent, path) for path in named)])


def _deep(base: State, state: State, stamp: Stamp, intent: Intent) -> CausalContext:
    context = context_of(base)
    effect = _effect(Layers.of(base), state.value, intent)
    layers, stamped = effect.layers, set(effect.stamped)
    written = stamped | {register_of(state.value, path) for path, _, _ in effect.added}
    if not is_same_stage(base.stage, state.stage):
        stamped.update(_stage_change(base, state))
    if intent.at is None:
        if intent.sets_stage and written and base.stage is not None and base.stage.id:
            # A promotion must lose to concurrent writes of its keys: they would have ended the rollout.
            stamp = stamp._replace(time=min(stamp.time, base.stage.start.time))
        older = [context.stamp(path) for path in stamped | written]
        older += [each.stamp for each in context.overrides - layers.overrides]
        stamp = stamp._replace(time=_after(stamp.time, older))
    added = {Override(path, text, stamp, state.time + for_s, for_s) for path, text, for_s in effect.added}
    stamps = {**dict.fromkeys(stamped, stamp), **intent.also}
    return replace(
        context,
        stamps={**context.stamps, **stamps},
        overrides=layers.overrides | added,
        hidden=diff(state.value, layers.permanent),
        conflicts=frozenset(
            each
            for each in _unresolved(context.conflicts, written | intent.also.keys())
            if json_at(layers.permanent, each.path) != each.text
        ),
        latest=stamp if added else max(stamps.values(), key=lambda each: each.generation, default=context.latest),
    )


def _two_level(base: State, state: State, stamp: Stamp, intent: Intent) -> CausalContext:
    """Derive a write's context exactly as release 0.2 does, because nodes of that release compare context digests."""
    context, also = context_of(base), intent.also
    if due := [each.path for each in context.temporary if each.timer == intent.expires]:
        # Only just after the override, so that any concurrent write wins.
        stamp = stamp._replace(time=max(context.stamp(path).time for path in due) + TICK_S / 2)
        also = dict.fromkeys(due, stamp)
    elif intent.at is None:
        stamp = stamp._replace(time=_after(stamp.time, context.stamps.values()))
    changed = {*changed_registers(base.value, state.value, deep=False), *_stage_change(base, state)}
    stamps = {**context.stamps, **dict.fromkeys(changed, stamp), **also}
    ttls = two_level_ttls.still_there(context.temporary, stamps)
    if intent.for_s:
        before = {path: register_text(base.value, path, deep=False) for path in changed}
        ttls |= two_level_ttls.begun(before, context.temporary, stamp, state.time, intent.for_s)
    return replace(
        context,
        stamps=stamps,
        temporary=ttls,
        cluster=context.cluster or base.time or min([state.time, *(each.time for each in also.values())]),
        conflicts=frozenset(
            each
            for each in _unresolved(context.conflicts, changed)
            if register_text(state.value, each.path, deep=False) != each.text
        ),
    )


def _stage_change(base: State, state: State) -> list[Path]:
    return [] if is_same(stage_member_of(base.whole), stage_member_of(state.whole)) else [STAGE_PATH]


def _after(clock: float, stamps: Iterable[Stamp]) -> float:
    """Return the clock's time, or a time just after the newest of these stamps if that is later."""
    return max(clock, max([stamp.time for stamp in stamps], default=0.0) + TICK_S)


def _unresolved(conflicts: Iterable[Conflict], written: Collection[Path]) -> Iterable[Conflict]:
    """Return the conflicts that a write leaves open, because their paths do not overlap any written register."""
    return (
        each
        for each in conflicts
        if not is_within(each.path, written) and not any(path[: len(each.path)] == each.path for path in written)
    )
