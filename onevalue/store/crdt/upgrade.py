"""Convert the two-level causal context of release 0.2 into a deep one. The visible document does not change."""

from dataclasses import replace

from onevalue.store.crdt import two_level_ttls
from onevalue.store.crdt.overrides import Layers
from onevalue.store.crdt.registers import TWO_LEVELS, diff, json_at, overlay
from onevalue.store.crdt.stamps import Override
from onevalue.store.state import State, context_of


def deepened(state: State, peer: State | None = None) -> State:
    """Return a state with a deep context.

    Args:
        state: the state to convert; returned unchanged if its context is already deep.
        peer: the other state of the upcoming merge, which has a deep context.
    """
    context = context_of(state)
    if context.is_deep:
        return state
    permanent = two_level_ttls.without(state.value, context.temporary, context.conflicts)
    ttls = {each.path: each for each in context.temporary}
    overrides = frozenset(
        Override(leaf, text, context.stamp(ttl.path), ttl.until, ttl.for_s)
        for leaf, text in diff(permanent, state.value).items()
        if (ttl := ttls.get(leaf[:2]) or ttls.get(leaf[:1]) or ttls.get(())) is not None
    )
    if peer is not None and (flattened := _flattened_overrides(state, peer)):
        beneath, patch = Layers(Layers.of(peer).permanent, flattened).edit(permanent)
        permanent, overrides = overlay(beneath.permanent, patch), overrides | beneath.overrides
    deep = replace(
        context,
        is_deep=True,
        cluster=0.0,
        stamps={path: stamp for path, stamp in context.stamps.items() if len(path) < TWO_LEVELS},
        inherited={path: stamp for path, stamp in context.stamps.items() if len(path) == TWO_LEVELS},
        latest=context.newest,
        conflicts=frozenset(each for each in context.conflicts if json_at(permanent, each.path) != each.text),
        temporary=frozenset(),
        overrides=overrides,
        hidden=diff(state.value, permanent),
    )
    return state.changed(context=deep)


def _flattened_overrides(state: State, peer: State) -> frozenset[Override]:
    """Return the peer's overrides that an old node received as ordinary values, without their causal context."""
    floor = context_of(state).versions_floor
    return frozenset(each for each in context_of(peer).overrides if each.stamp.generation <= floor)
