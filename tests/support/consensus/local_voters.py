"""A stand-in for the voters of a strict cluster."""

from onevalue.common.types import Generation
from onevalue.store.store import Source


class LocalVoters:
    not_ready = None

    def __init__(self, store):
        self._store = store

    async def write(self, draft, _condition):
        current = self._store.current
        base = current if current.is_strict else current.in_next_strict_epoch()
        self._store.merge(draft.changed(generation=Generation(base.generation + 1)), Source.VOTE)
        return self._store.current

    async def change(self, make, condition):
        return await self.write(make(self._store.current), condition)
