"""Apply the value events that carry a patch (document/patches.py).

A receiver verifies the result before anyone sees it, so a wrong patch or a wrong base costs only a fetch. Hashing a
megabyte takes milliseconds, so the event of a large document has a checksum of the edit. If that matches, the receiver
has the same bytes as the writer, and adopts the writer's tag. Otherwise it computes the tag itself.
"""

from collections import deque
from dataclasses import dataclass, replace
from enum import Enum, auto

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import Generation
from onevalue.document.hashing import edit_checksum
from onevalue.document.patches import apply_patch
from onevalue.document.values import WHOLE_SIZE_MAX, Value
from onevalue.replication.delta_bases import DeltaBase, KnownBases
from onevalue.store.crdt.registers import changed_registers
from onevalue.store.state import State
from onevalue.store.store import Source, Store

PATCHES_KEPT_MAX = 8
"""The maximum number of patches kept until the state that they apply to arrives, since events can be reordered.

On overflow, the oldest is dropped.
"""

DIVERGED_KEYS_MAX = 1000
"""If a patch's base lacks more of this node's changes, the sender's state is fetched instead.

A merge costs as much as the two states differ. While the sender lacks a large write, a merge for each of its patches
would leave this node no time to send that write. One fetch brings all of the sender's writes.
"""


@dataclass(frozen=True, slots=True)
class Patched:
    """A value event that carries a patch.

    Attributes:
        header: the resulting state without its value: generation, origin, time, author and message.
        patch: turns the value of the base (an earlier state) into the new value.
        basis: names the base, and determines the causal context. None in a strict cluster, which has no context.
        after: the tag of the base in a strict cluster.
        checksum: the writer's `patch_checksum`, or "".
    """

    tag: str
    header: State
    patch: Value
    basis: DeltaBase | None
    after: str = ""
    checksum: str = ""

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
        state = replace(self.header, whole=value)
        if len(state.text) > WHOLE_SIZE_MAX:
            return None
        if self.checksum and self.checksum == patch_checksum(base, state.text, self.tag):
            _, _, value_tag = self.tag.partition("-")
            return state.with_value_tag(value_tag)
        return state if state.tag == self.tag else None


def patch_checksum(base: State, text: bytes, tag: str) -> str:
    """Return a checksum of the statement that an edit of `base` has this JSON and this tag; "" if there is none."""
    return edit_checksum(base.text, text, f"{base.tag} {tag}")


class PatchResult(Enum):
    NEWEST = auto()  # the patch changed the store or produced its current state, and no later patch is known
    SUPERSEDED = auto()  # the patch was applied, but a later state is known
    KEPT = auto()  # the patch was kept for later, because the state that it applies to is missing
    WRONG = auto()  # the patch did not produce the announced tag
    DIVERGED = auto()  # the patch was dropped, because its base differs from this node's state in too many keys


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
        if len(changed_registers(base.value, self._store.current.value)) > DIVERGED_KEYS_MAX:
            return PatchResult.DIVERGED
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
            self.receive(ready)  # if that fails, the fetch that was scheduled on its arrival goes ahead

    def _base_of(self, patched: Patched) -> State | None:
        if patched.basis is not None:
            return self._bases.base_of(patched.basis)
        return self._store.current if self._store.current.tag == patched.after else None
