"""Delta-encode a value, so that a small change to a large document fits in a gossip event.

The format extends JSON merge patch (RFC 7396), which can neither store null nor change part of an array:

    {"key": PATCH}            patch keys of an object
    null                      remove the key
    [VALUE]                   replace with VALUE, which is taken literally
    [START, COUNT, ITEMS]     replace COUNT elements of an array, from index START, with the array ITEMS
    any other scalar          replace with that scalar

A receiver verifies the result against the tag in the event, so a wrong patch or a wrong base costs only a fetch.
"""

from collections import deque
from dataclasses import dataclass
from enum import Enum, auto

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import Generation
from onevalue.document.diffs import differing_names
from onevalue.document.values import VALUE_SIZE_MAX, Value, is_same
from onevalue.replication.delta_bases import DeltaBase, KnownBases
from onevalue.store.splicing import spliced_json
from onevalue.store.state import State
from onevalue.store.store import Source, Store

PATCHES_KEPT_MAX = 8
"""The maximum number of patches kept until the state that they apply to arrives, since events can be reordered."""


@dataclass(frozen=True, slots=True)
class Patched:
    """A value event that carries a patch.

    Attributes:
        header: the resulting state without its value: generation, origin, time, author and message.
        patch: turns the value of the base (an earlier state) into the new value.
        basis: names the base, and determines the causal context. None in a strict cluster, which has no context.
        after: the tag of the base in a strict cluster.
    """

    tag: str
    header: State
    patch: Value
    basis: DeltaBase | None
    after: str = ""

    @property
    def generation(self) -> Generation:
        return self.header.generation

    @property
    def holder(self) -> str:
        """The member from which the state can be fetched."""
        return self.header.origin

    def applied_to(self, base: State) -> State | None:
        """Return the resulting state, without a context; None if the patch does not produce the announced tag."""
        try:
            value = apply_patch(base.whole, self.patch)
        except RemoteProtocolError:
            return None
        state = self.header.with_value(value, spliced_json(base.text, base.whole, value))
        return state if state.tag == self.tag and len(state.text) <= VALUE_SIZE_MAX else None


class PatchResult(Enum):
    NEWEST = auto()  # the patch changed the store or produced its current state, and no later patch is known
    SUPERSEDED = auto()  # the patch was applied, but a later state is known
    KEPT = auto()  # the patch was kept for later, because the state that it applies to is missing
    WRONG = auto()  # the patch did not produce the announced tag


class IncomingPatches:
    """Applies received patches to the store, and keeps up to PATCHES_KEPT_MAX that arrived before their base state."""

    def __init__(self, store: Store, bases: KnownBases) -> None:
        self._store = store
        self._bases = bases
        self._kept: deque[Patched] = deque(maxlen=PATCHES_KEPT_MAX)

    def receive(self, patched: Patched) -> PatchResult:
        """Merge the state that a patch produces, or keep the patch if its base state is missing. Then call `retry`."""
        base = self._base_of(patched)
        if base is None:
            self._kept.append(patched)
            return PatchResult.KEPT
        state = patched.applied_to(base)
        if state is not None and patched.basis is not None:
            state = self._bases.derived(state, patched.basis)
        if state is None:
            return PatchResult.WRONG
        is_news = self._store.merge(state, Source.EVENT) or state == self._store.current
        is_last = all(kept.generation <= patched.generation for kept in self._kept)
        return PatchResult.NEWEST if is_news and is_last else PatchResult.SUPERSEDED

    def retry(self) -> None:
        """Apply the kept patches whose base state has now arrived. Do not call this from an observer of the store."""
        while ready := next((kept for kept in self._kept if self._base_of(kept) is not None), None):
            self._kept.remove(ready)
            self.receive(ready)  # if it is wrong, the fetch that was scheduled on its arrival goes ahead

    def _base_of(self, patched: Patched) -> State | None:
        if patched.basis is not None:
            return self._bases.base_of(patched.basis)
        return self._store.current if self._store.current.tag == patched.after else None


def make_patch(old: Value, new: Value) -> Value:
    """Return a patch that turns `old` into `new`. The patch is nested at least as deeply as any value that it adds."""
    match old, new:
        case dict(), dict():
            return {
                key: make_patch(old.get(key), new[key]) if key in new else None
                for key in differing_names(new, old)
                if key not in old or key not in new or not is_same(old[key], new[key])
            }
        case list(), list():
            start = _common_prefix(old, new)
            end = _common_prefix(old[start:][::-1], new[start:][::-1])
            return [start, len(old) - start - end, new[start : len(new) - end]]
        case _:
            return [new] if new is None or isinstance(new, dict | list) else new


def apply_patch(old: Value, patch: Value) -> Value:
    """Return `old` with a patch applied. Neither argument is modified.

    Raises:
        RemoteProtocolError: the patch is malformed, or was made for a value of another shape.
    """
    match patch, old:
        case dict(), dict():
            changed = {key: apply_patch(old.get(key), change) for key, change in patch.items() if change is not None}
            return {key: value for key, value in old.items() if key not in patch or key in changed} | changed
        case [int(start), int(count), list(items)], list():
            return [*old[:start], *items, *old[start + count :]]
        case [value], _:
            return value
        case str() | int() | float(), _:
            return patch
        case _:
            raise RemoteProtocolError("the patch does not match its base")


def _common_prefix(one: list[Value], other: list[Value]) -> int:
    pairs = enumerate(zip(one, other, strict=False))
    return next((index for index, pair in pairs if not is_same(*pair)), min(len(one), len(other)))
