"""Find the changes that a merge overwrites, so that no acknowledged write is lost silently.

The functions compare permanent values only, so callers must first remove temporary overrides from each state's value.
"""

from collections.abc import Iterable, Iterator

from onevalue.document.paths import ABSENT, Path
from onevalue.store.crdt.causal import CONFLICT_SIZE_MAX, CausalContext
from onevalue.store.crdt.registers import (
    EMPTY_OBJECT,
    OBJECT,
    changed_registers,
    is_within,
    json_at,
    register_text,
    value_at,
)
from onevalue.store.crdt.stamps import NO_STAMP, Conflict, Override, Stamp
from onevalue.store.state import State, context_of

KEYS_LISTED_MAX = 8
"""Maximum number of conflicts listed for one write when the parent object is lost. Above this, only one is listed."""


def new_conflicts(side: State, rest: CausalContext, merged: State) -> Iterator[Conflict]:
    """Yield a conflict for each change of one state that the merge dropped and the other state had not seen."""
    context = context_of(side)
    deep, found = context.is_deep, dict[Path, Stamp]()
    for path in changed_registers(side.value, merged.value, deep=deep):
        stamp = context.recorded(path)
        if stamp is not None and not rest.has_seen(stamp) and register_text(side.value, path, deep=deep) != OBJECT:
            found[path] = stamp
    groups: dict[tuple[Path, Stamp], list[Path]] = {}
    for path, stamp in found.items():
        groups.setdefault((_replaced_object(side, merged, path) if deep else path, stamp), []).append(path)
    for (root, stamp), paths in groups.items():
        if len(paths) > KEYS_LISTED_MAX:
            yield Conflict(root, None, stamp)
        else:
            yield from (_conflict(path, json_at(side.value, path), stamp) for path in paths)


def conflicts_of(overrides: Iterable[Override], merged: State) -> Iterator[Conflict]:
    """Yield a conflict for each of these overwritten overrides, unless it equals the merged permanent value."""
    for each in overrides:
        if each.text not in {EMPTY_OBJECT, json_at(merged.value, each.path)}:  # an object as such is never a conflict
            yield _conflict(each.path, each.text, each.stamp)._replace(for_s=each.for_s)


def remaining_conflicts(one: State, other: State, merged: State) -> frozenset[Conflict]:
    """Return the conflicts of two states, omitting any that either state has resolved or whose value is restored."""
    found: dict[tuple[Path, object], Conflict] = {}
    for side, rest in ((one, other), (other, one)):
        for each in context_of(side).conflicts:
            key, context = (each.path, each.stamp.key), context_of(rest)
            is_open = _is_listed(each.path, each.stamp, context) or not context.has_seen(each.stamp)
            if (is_open or _still_holds(rest, each)) and json_at(merged.value, each.path) != each.text:
                found[key] = max(each, found.get(key, each), key=lambda conflict: conflict.stamp.author)
    return frozenset(found.values())


def may_have_lost_unlisted(small: State, big: State, merged: State, *, trust_older_releases: bool) -> bool:
    """Return whether a merge may have overwritten a change that its result does not list as a conflict.

    That can happen when conflicts, stamps or writers were pruned, or when one state replaces the other entirely.
    """
    one, other = context_of(small), context_of(big)
    if not remaining_conflicts(small, big, merged) <= context_of(merged).conflicts:
        return True
    # The usual case: `small` is an ancestor, and no pruning floor is needed to show it. Its newest write proves that,
    # except for the conflicts and overrides that a merge may have added without a new generation.
    heads = [Stamp(0.0, last, writer) for writer, last in one.versions.items() if last == small.generation]
    stamps = (*(each.stamp for each in one.conflicts), *(each.stamp for each in one.overrides))
    added = [stamp for stamp in stamps if stamp.generation > one.versions_floor]
    is_seen = all(other.versions.get(stamp.writer, 0) >= stamp.generation for stamp in (*heads, *added))
    if heads and is_seen and other.contains(one):
        return False
    return any(
        _is_unaccounted(side, rest, merged, trust_floor=trust_older_releases and not rest.has_pruned_writers)
        for side, rest in ((small, other), (big, one))
    )


def _conflict(path: Path, text: bytes, stamp: Stamp) -> Conflict:
    return Conflict(path, text if len(text) <= CONFLICT_SIZE_MAX else None, stamp)


def _replaced_object(side: State, merged: State, path: Path) -> Path:
    """Return the outermost ancestor of `path` that is missing or not a map in either document, or else `path`."""
    above = (path[:end] for end in range(len(path)))
    maps = OBJECT, OBJECT
    return next(
        (each for each in above if (register_text(side.value, each), register_text(merged.value, each)) != maps), path
    )


def _is_listed(path: Path, stamp: Stamp, context: CausalContext) -> bool:
    """Return whether a context lists this change as a conflict, by itself or as part of an enclosing object."""
    return any(
        each.path == path or (context.is_deep and each.text is None and is_within(path, {each.path}))
        for each in context.conflicts
        if each.stamp.key == stamp.key
    )


def _still_holds(side: State, conflict: Conflict) -> bool:
    """Return whether a state still contains a conflict's overwritten change, and so has not resolved the conflict."""
    context, path, key = context_of(side), conflict.path, conflict.stamp.key
    if context.stamp(path).key == key or any((each.path, each.stamp.key) == (path, key) for each in context.overrides):
        return True
    is_object = context.is_deep and conflict.text is None
    inside = changed_registers(ABSENT, value_at(side.value, path), path) if is_object else ()
    return any(context.stamp(each).key == key for each in inside)


def _is_unaccounted(side: State, rest: CausalContext, merged: State, *, trust_floor: bool) -> bool:
    """Return whether the merge silently dropped a value from one state that the other state may not have seen."""
    context, result = context_of(side), context_of(merged)
    # A pruning floor proves nothing, except for writes so old that both sides have pruned them.
    floor = rest.versions_floor if trust_floor else min(rest.versions_floor, context.versions_floor)

    def is_unknown(stamp: Stamp, floor: int = floor) -> bool:
        return stamp.generation > max(floor, rest.versions.get(stamp.writer, 0))

    def is_gone(path: Path, text: bytes | None, stamp: Stamp) -> bool:
        return json_at(merged.value, path) != text and not _is_listed(path, stamp, result)

    # A floor makes an override look ended, and a conflict resolved.
    kept = {(each.path, each.timer) for each in result.overrides}
    ended = (each for each in context.overrides if (each.path, each.timer) not in kept and each.text != EMPTY_OBJECT)
    if any(is_gone(*each[:3]) and is_unknown(each.stamp, floor if trust_floor else 0) for each in ended):
        return True
    if any(is_gone(*each[:3]) and is_unknown(each.stamp) for each in context.conflicts):
        return True
    pruned = (Stamp(0.0, min(last, context.stamps_floor), writer) for writer, last in context.versions.items())
    has_pruned_news = any(map(is_unknown, pruned))
    # Without its writer either, nothing shows whether the other side knew of a write whose stamp was pruned.
    is_blind = not trust_floor and min(context.stamps_floor, context.versions_floor) > 0 and not rest.contains(context)
    order = (lambda stamp: (stamp.generation, stamp.key)) if context.is_deep else (lambda stamp: stamp.key)
    oldest = min(context.stamps.values(), key=order, default=NO_STAMP)
    for path in changed_registers(side.value, merged.value, deep=context.is_deep):
        if register_text(side.value, path, deep=context.is_deep) == OBJECT:
            continue  # its keys are registers of their own
        if (stamp := context.recorded(path)) is not None:
            # Below both floors, a difference is only explained by a newer write of the other side.
            has_diverged = not trust_floor and max(stamp.generation, (rest.recorded(path) or stamp).generation) <= floor
            if (has_diverged or is_unknown(stamp)) and not _is_listed(path, stamp, result):
                return True
        # Its stamp was pruned. Trust the result only if the other side knew even the oldest remaining stamp, and has
        # a stamp that explains the difference.
        elif (has_pruned_news and is_unknown(oldest)) or ((has_pruned_news or is_blind) and not rest.recorded(path)):
            return True
    return False
