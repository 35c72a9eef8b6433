"""An immutable mapping whose versions share most of their entries, so that an update need not copy them all."""

from collections.abc import ItemsView, Iterator, KeysView, Mapping, ValuesView
from math import isqrt
from typing import Self, overload


class LayeredMap[K, V](Mapping[K, V]):
    """A shared dict, and a small one with the changes to it, in which None removes a key. Any thread may read it."""

    def __init__(self, entries: Mapping[K, V] | None = None) -> None:
        self._shared = dict(entries or {})
        self._changes: dict[K, V | None] = {}

    def with_changes(self, changes: Mapping[K, V | None]) -> Self:
        result: Self = type(self)()
        result._shared = self._shared
        result._changes = {**self._changes, **changes}
        # Every update copies the changes, and flattening copies all entries. The square root balances the two.
        if len(result._changes) > isqrt(len(self._shared)):
            result._shared = result.flat()
            result._changes = {}
        return result

    @overload
    def get(self, key: K, /) -> V | None: ...
    @overload
    def get[D](self, key: K, default: D, /) -> V | D: ...
    def get(self, key: K, default: object = None, /) -> object:
        if key not in self._changes:
            return self._shared.get(key, default)
        value = self._changes[key]
        return default if value is None else value

    def __getitem__(self, key: K) -> V:
        value = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    def __contains__(self, key: object) -> bool:
        return self.get(key) is not None  # type: ignore[arg-type]  # a key of another type is just absent

    def __len__(self) -> int:
        replaced = self._changes.keys() & self._shared.keys()
        written = [value for value in self._changes.values() if value is not None]
        return len(self._shared) - len(replaced) + len(written)

    def __iter__(self) -> Iterator[K]:
        return iter(self.flat())

    def keys(self) -> KeysView[K]:
        return self.flat().keys()

    def values(self) -> ValuesView[V]:
        return self.flat().values()

    def items(self) -> ItemsView[K, V]:
        return self.flat().items()

    def __eq__(self, other: object) -> bool:
        if isinstance(other, LayeredMap) and self._shared is other._shared and self._changes == other._changes:
            return True
        return self.flat() == other

    __hash__ = None  # type: ignore[assignment]  # as for a dict

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.flat()})"

    def flat(self) -> dict[K, V]:
        """Return all entries. The result may be shared, so do not modify it."""
        if not self._changes:
            return self._shared
        entries = self._shared.copy()
        for key, value in self._changes.items():
            if value is None:
                entries.pop(key, None)
            else:
                entries[key] = value
        return entries
