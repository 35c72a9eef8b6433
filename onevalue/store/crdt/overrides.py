"""Overrides: writes with a TTL, kept as a layer on top of the permanent document.

Programs read the permanent document with all overrides applied. The layers merge separately: the permanent document
register by register, including values that an override hides, and the overrides as an observed-remove set. An expiry
only removes an override. It records no write stamp, so it never wins against a concurrent write.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple, Self

from onevalue.common.errors import ConflictError, TooLargeError
from onevalue.document.paths import ABSENT, Path, path_text
from onevalue.document.values import VALUE_SIZE_MAX, Value, canonical
from onevalue.store.crdt.causal import OVERRIDES_SIZE_MAX, overrides_to_json
from onevalue.store.crdt.registers import (
    EMPTY_OBJECT,
    Patch,
    asserted,
    diff,
    is_flag,
    is_within,
    json_at,
    overlay,
    register_of,
    value_at,
)
from onevalue.store.crdt.stamps import Override, Timer
from onevalue.store.state import State, context_of

TIMERS_MAX = 128
"""Maximum number of unexpired writes with a TTL; further ones are refused. A merge may exceed this."""

_UNITS = ((86400, "d"), (3600, "h"), (60, "min"))


class Layers(NamedTuple):
    """A document, split into its permanent values and its overrides."""

    permanent: Value
    overrides: frozenset[Override] = frozenset()

    @classmethod
    def of(cls, state: State) -> Self:
        """Split a state's document into its permanent values and its overrides."""
        context = context_of(state)
        return cls(overlay(state.value, context.hidden), context.overrides)

    @property
    def visible(self) -> Value:
        """The document that programs read. A key's newest override wins, and overriding an object hides its keys."""
        order = sorted(self.overrides, key=lambda each: (each.text != EMPTY_OBJECT, each.stamp.key, each.until))
        newest = {each.path: each.text for each in order}
        return overlay(self.permanent, {path: newest[path] for path in sorted(newest, key=len, reverse=True)})

    @property
    def fits(self) -> bool:
        """Whether both layers are within their size limits. If so, no expiry can make the document too large."""
        size = len(canonical(overrides_to_json(self.overrides, with_authors=False))) if self.overrides else 0
        return size <= OVERRIDES_SIZE_MAX and len(canonical(self.permanent)) + size <= VALUE_SIZE_MAX

    def without(self, timer: Timer) -> Self:
        """Return the layers without the overrides of an expired timer."""
        return self._replace(overrides=frozenset(each for each in self.overrides if each.timer != timer))

    def edit(self, document: Value, named: Iterable[Path] = ()) -> tuple[Self, Patch]:
        """Return the layers minus the overrides that a write ends, and the write's changes as a patch.

        Args:
            document: the document that programs read after the write.
            named: leaves that the write sets even if they do not change.
        """
        before = self.visible
        patch = diff(before, document) | {path: json_at(document, path) for path in asserted(document, named)}
        written = {_root_of_change(before, document, path) for path in patch}
        rest = self._replace(overrides=frozenset(each for each in self.overrides if not is_within(each.path, written)))
        return rest, patch | diff(rest.visible, document)


def merge_overrides(one: State, other: State, permanent: Value) -> tuple[Layers, list[Override]]:
    """Return the merged layers of two states, and the overrides that lost against concurrent writes.

    An override has ended if either state once contained it and no longer does.
    """
    kept: dict[tuple[Path, Timer], Override] = {}
    news, losers = list[Override](), list[Override]()
    for side, rest in ((one, other), (other, one)):
        shared = {(each.path, each.timer): each for each in context_of(rest).overrides}
        ours, theirs = Layers.of(side).permanent, Layers.of(rest).permanent
        for each in context_of(side).overrides:
            if (twin := shared.get((each.path, each.timer))) is not None:
                kept[each.path, each.timer] = max(each, twin)  # one of them may lack the author
            elif not context_of(rest).has_seen(each.stamp):
                is_lost = _is_overwritten(each, (side, ours), (rest, theirs), permanent)
                (losers if is_lost else news).append(each)
    layers = Layers(permanent, frozenset([*kept.values(), *news]))
    visible = layers.visible
    flags = {register_of(side.value, each.path) for each in layers.overrides for side in (one, other)}
    valid = (path for path in flags if not _is_broken(one.value, path) and not _is_broken(other.value, path))
    mixed = {path for path in valid if _is_broken(visible, path)}
    unfit = {each for each in layers.overrides if is_within(each.path, mixed)}
    return Layers(permanent, layers.overrides - unfit), [*losers, *unfit]


def ttl_note(for_s: float) -> str:
    """Describe a TTL for the message of a write: `for 1 h`."""
    length, unit = next((each for each in _UNITS if for_s % each[0] == 0), (1, "s"))
    return f"for {for_s / length:g} {unit}"


def check_limits(state: State, *, adds_timer: bool) -> None:
    """Raise TooLargeError if the state after a write has too many or too large overrides."""
    if adds_timer and len(context_of(state).timers) > TIMERS_MAX:
        raise TooLargeError(f"cannot use a TTL: {TIMERS_MAX} are pending already. End one, or write without a TTL")
    if context_of(state).overrides and not Layers.of(state).fits:
        raise TooLargeError(
            f"overrides are limited to {OVERRIDES_SIZE_MAX} bytes, and overrides plus the permanent document to"
            f" {VALUE_SIZE_MAX} bytes. End an override, or write without a TTL"
        )


def check_flags(base: State, state: State) -> None:
    """Raise ConflictError if a write leaves a feature flag that would become invalid when an override expires."""
    if not context_of(state).overrides:
        return
    before, after = Layers.of(base).permanent, Layers.of(state).permanent
    for path in sorted({register_of(state.value, each.path) for each in context_of(state).overrides}):
        is_changed = json_at(before, path) != json_at(after, path)
        if is_changed and _is_valid_flag(state.value, path) and not _is_valid_flag(after, path):
            raise ConflictError(
                f"the flag {path_text(path)} would be invalid once its override expires. Set the overridden fields in"
                " the same write, or wait for the expiry"
            )


class Revert(NamedTuple):
    """What will happen to a key when an override expires.

    Attributes:
        path: the key's path. An object that the override created counts as one key.
        text: the canonical JSON to which the key reverts; b"" if the key will be removed.
        override: one of the overridden leaves at or below the key.
    """

    path: Path
    text: bytes
    override: Override


def reverts(layers: Layers, deadline: Callable[[Timer], float]) -> Iterator[Revert]:
    """Yield the effect of each expiry, in the order of their deadlines."""
    for timer in sorted({each.timer for each in layers.overrides}, key=lambda timer: (deadline(timer), timer)):
        due = sorted(each for each in layers.overrides if each.timer == timer)
        before, layers = layers.visible, layers.without(timer)
        after = layers.visible
        for path, override in {_root_of_change(after, before, each.path): each for each in due}.items():
            yield Revert(path, json_at(after, path), override)


def _is_object(document: Value, path: Path) -> bool:
    return isinstance(value_at(document, path), dict)


def _prefixes(path: Path) -> list[Path]:
    return [path[:end] for end in range(len(path) + 1)]


def _root_of_change(old: Value, new: Value, leaf: Path) -> Path:
    """Return the outermost ancestor of `leaf` that is missing or a non-object in either document, or else `leaf`."""
    return next((path for path in _prefixes(leaf) if not (_is_object(old, path) and _is_object(new, path))), leaf)


def _is_overwritten(override: Override, ours: tuple[State, Value], theirs: tuple[State, Value], merged: Value) -> bool:
    """Return whether an override loses against a concurrent permanent write.

    Args:
        override: an override that only one side of the merge has seen.
        ours: the state and permanent document of the side that has the override.
        theirs: the other side's state and permanent document.
        merged: the merged permanent document.
    """
    path = _root_of_change(merged, merged, override.path)
    if _is_object(merged, path) and override.text == EMPTY_OBJECT:
        return False
    if path != override.path and _is_object(ours[1], path):
        return True  # its object was removed, and takes all concurrent changes with it
    register = register_of(merged, override.path)
    stamps = [context_of(theirs[0]).stamp(each) for each in _prefixes(register)[min(len(path), len(register)) :]]
    if all(stamp.key < override.stamp.key or context_of(ours[0]).has_seen(stamp) for stamp in stamps):
        return False
    # A flag has one stamp for all its fields, so only their values show whether the later write concerned this one.
    is_same_flag, is_same_field = (json_at(ours[1], each) == json_at(theirs[1], each) for each in (register, path))
    return register == override.path or is_same_flag or not is_same_field


def _is_valid_flag(document: Value, path: Path) -> bool:
    return is_flag(value_at(document, path), path) and not _is_broken(document, path)


def _is_broken(document: Value, path: Path) -> bool:
    """Return whether a key is a flag whose default variant does not exist."""
    if not is_flag(flag := value_at(document, path), path):
        return False
    default = flag.get("defaultVariant", ABSENT)
    return isinstance(default, str) and bool(default) and default not in flag["variants"]
