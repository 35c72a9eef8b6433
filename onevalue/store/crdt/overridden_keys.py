"""Apply a write that has nothing to do with the pending overrides, at a cost that does not depend on their number.

Such a write changes the permanent document exactly as it changes the visible one. So the overrides stay as they are,
and so do the values that they hide.
"""

from collections.abc import Sequence
from functools import cached_property, lru_cache
from typing import Any

from onevalue.document.diffs import differing_names
from onevalue.document.paths import ABSENT, Path
from onevalue.store.crdt.registers import has_object
from onevalue.store.crdt.stamps import Override, stacks_of
from onevalue.store.crdt.view import View


class OverriddenKeys:
    """Where a set of overrides lies in the document.

    Attributes:
        paths: the overridden leaves.
        ancestors: the keys above them, including the root.
    """

    def __init__(self, overrides: frozenset[Override]) -> None:
        self._stacks = stacks_of(overrides)
        self.paths = self._stacks.keys()
        self.ancestors = {path[:end] for path in self.paths for end in range(len(path))}

    @cached_property
    def _within(self) -> dict[Path, list[Override]]:
        found: dict[Path, list[Override]] = {}
        for path, stack in self._stacks.items():
            for end in range(len(path) + 1):
                found.setdefault(path[:end], []).extend(stack)
        return found

    def within(self, key: Path) -> Sequence[Override]:
        """Return the overrides at or below a key."""
        return self._within.get(key, ())

    def over(self, key: Path) -> list[Override]:
        """Return the overrides at or above a key."""
        return [override for end in range(len(key) + 1) for override in self._stacks.get(key[:end], ())]

    def around(self, key: Path) -> list[Override]:
        """Return the overrides at, above or below a key, sorted."""
        return sorted({*self.over(key), *self.within(key)})

    def is_beside(self, leaf: Path, view: View) -> bool:
        """Return whether a leaf branches off from the overridden keys in an object that both documents have."""
        for end in range(len(leaf) + 1):
            path = leaf[:end]
            if path in self.paths:
                return False
            if path not in self.ancestors:
                return True
            if not (has_object(view.permanent, path) and has_object(view.visible, path)):
                return False
        return False

    def with_same_change(self, permanent: Any, old: Any, new: Any, path: Path = ()) -> Any:
        """Change the permanent document as the visible one has changed. Each changed leaf must be `is_beside`.

        The result shares all that it can with both `permanent` and `new`.
        """
        if path in self.paths:
            return permanent
        if path not in self.ancestors:
            return new
        if not all(isinstance(side, dict) for side in (permanent, old, new)):
            return permanent
        result = dict(permanent)
        for name in differing_names(new, old):
            own, before, after = (side.get(name, ABSENT) for side in (permanent, old, new))
            result[name] = self.with_same_change(own, before, after, (*path, name))
            if result[name] is ABSENT:
                del result[name]
        return result


overridden_keys = lru_cache(maxsize=4)(OverriddenKeys)
