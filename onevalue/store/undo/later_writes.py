"""Find the later writes that an undo would overwrite, although the values do not show them.

Ann turns .x off, and then Bob does too. Bob's write changes only the key's stamp, but an undo of Ann's must respect it.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from itertools import chain
from typing import NamedTuple

from onevalue.document.paths import Path, path_text
from onevalue.document.values import Value
from onevalue.flags.controls import flag_around
from onevalue.flags.kills import off_keys, revived_flags
from onevalue.flags.shapes import is_inside_segment, name_of
from onevalue.store.crdt.overrides import Layers
from onevalue.store.crdt.rebasing import overlaps
from onevalue.store.crdt.registers import changed_registers, register_of, register_text, restored
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.state import State, context_of
from onevalue.store.undo.write_search import stamps_by_key


class StandingKill(NamedTuple):
    """A later write that keeps a flag from users.

    Attributes:
        keys: those that the undo must leave alone.
    """

    flag: Path
    stamp: Stamp
    keys: Sequence[Path]

    def survives(self, current: State, other: State) -> bool:
        """Return whether writing the value of another state would leave these keys as they are."""
        return all(register_text(other.value, key) == register_text(current.value, key) for key in self.keys)


class LaterWrites:
    """The writes after `write` that `current` still has.

    Args:
        states_until: reads the last few states up to a generation.
    """

    def __init__(self, write: State, current: State, states_until: Callable[[int], Awaitable[list[State]]]) -> None:
        self._write = write
        self._current = current
        self._states_until = states_until
        self._predecessors: dict[int, State] = {}

    async def objection(self, undone: Layers, reverted: Iterable[Path], key: Path) -> str:
        """Say which later write forbids an undo, or return "". The user wants only the changes of `key`."""
        for kill in await self.standing_kills(undone):
            if overlaps([key], kill.keys):
                return f"{self._describe(kill.flag, kill.stamp)}, to keep it from users. Ask them before you change it"
        path = await self._reasserted_key(reverted)
        return "" if path is None else self._describe(path, self._current.view.stamp(path))

    def _describe(self, path: Path, stamp: Stamp) -> str:
        return f"{stamp.author or 'someone'} wrote {path_text(path)} again after {self._write.tag}"

    async def _reasserted_key(self, paths: Iterable[Path]) -> Path | None:
        """Return one of these keys that a later write has named without changing it.

        A write that changed the key back has undone the one before it, so writes can be undone in reverse order.
        Neither a rollback counts, nor rewriting a document that is a single value: some programs do that every minute.
        """
        for path in paths:
            stamp = self._current.view.stamp(path)
            if not path or stamp.clock or not self._is_later(stamp):
                continue
            if self._is_as_in(await self._predecessor(stamp), path):
                return path
        return None

    async def standing_kills(self, undone: Layers) -> list[StandingKill]:
        """Return the kills that writing `undone` would end, at once or when the overrides expire."""
        now = Layers.of(self._current)
        kills = await self._kills_between(now.visible, undone.visible, undone)
        if now.overrides or undone.overrides:
            kills += await self._kills_between(now.permanent, undone.permanent, undone)
        return kills

    async def _kills_between(self, old: Value, new: Value, undone: Layers) -> list[StandingKill]:
        contested = self._contested_keys(old, new)
        all_keys = [*chain.from_iterable(contested.values())]
        segment_keys = [*filter(is_inside_segment, all_keys)]
        reverted = restored(old, {key: register_text(new, key) for key in all_keys})
        kills = []
        for flag in revived_flags(old, reverted):
            keys = contested.get(flag.name, segment_keys)
            switches = [register_of(old, key) for key in off_keys(flag)]
            if stamp := await self._standing_write([*switches, *keys], undone):
                kills.append(StandingKill(flag.path, stamp, keys))
        return kills

    def _contested_keys(self, old: Value, new: Value) -> dict[str, list[Path]]:
        """Return the changed keys of the flags that have a later write, by name: another key may hide a flag."""
        names = set()
        for path, stamp in stamps_by_key(self._current):
            if self._is_later(stamp):
                names.add(name_of(flag_around(old, path)))
        contested: dict[str, list[Path]] = {}
        for key in changed_registers(old, new):
            name = name_of(flag_around(old, key))
            if name in names:
                contested.setdefault(name, []).append(key)
        return contested

    async def _standing_write(self, keys: Sequence[Path], undone: Layers) -> Stamp | None:
        for override in sorted(context_of(self._current).overrides - undone.overrides):
            if self._is_later(override.stamp) and overlaps([override.path], keys):
                return override.stamp
        for key in keys:
            stamp = self._current.view.stamp(key)
            if self._is_later(stamp) and (not self._is_as_in(self._write, key) or await self._reasserted_key([key])):
                return stamp
        return None

    def _is_later(self, stamp: Stamp) -> bool:
        return bool(stamp.writer) and stamp.generation > self._write.generation

    def _is_as_in(self, earlier: State, path: Path) -> bool:
        return register_text(earlier.view.permanent, path) == register_text(self._current.view.permanent, path)

    async def _predecessor(self, stamp: Stamp) -> State:
        if stamp.generation not in self._predecessors:
            earlier = await self._states_until(stamp.generation - 1)
            since = [state for state in earlier if state.generation > self._write.generation]
            self._predecessors[stamp.generation] = max(since, default=self._write)
        return self._predecessors[stamp.generation]
