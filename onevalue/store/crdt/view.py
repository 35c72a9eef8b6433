"""A state as the merge reads it."""

from typing import NamedTuple, Self

from onevalue.document.paths import ABSENT, Path
from onevalue.document.values import Value
from onevalue.store.crdt.causal import CausalContext
from onevalue.store.crdt.registers import overlay, value_at
from onevalue.store.crdt.stamps import NO_STAMP, Stamp


class View(NamedTuple):
    """A causal context with its two documents: the permanent one, and the visible one that has the overrides."""

    context: CausalContext
    permanent: Value
    visible: Value

    @classmethod
    def of(cls, context: CausalContext, visible: Value) -> Self:
        return cls(context, overlay(visible, context.hidden), visible)

    def stamp(self, path: Path) -> Stamp:
        """Return the stamp of a key of the permanent document. A missing key has its tombstone, or NO_STAMP."""
        stamps = self.context.stamps
        return stamps.get(path) or (NO_STAMP if value_at(self.permanent, path) is ABSENT else stamps.nearest(path))
