"""Find the later writes that an undo would overwrite, although the values do not show them.

Ann turns .x off, and then Bob does too, perhaps after someone has turned it on. The value is still Ann's, but an undo
of her write must respect his. A write that was undone or rolled back does not count, so writes can be undone in reverse
order.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain
from typing import NamedTuple

from onevalue.document.paths import Path, find, path_text
from onevalue.document.values import Value
from onevalue.flags.audiences.parents import parent_paths
from onevalue.flags.controls import flag_around
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.kills import off_keys
from onevalue.flags.revivals import revived_flags
from onevalue.flags.shapes import DISABLED_FOR, ENABLED_FOR, WITHOUT, is_inside_segment, name_of
from onevalue.store.crdt.overrides import Layers
from onevalue.store.crdt.rebasing import overlaps
from onevalue.store.crdt.registers import changed_registers, register_of, register_text, restored
from onevalue.store.crdt.stamps import Override, Stamp
from onevalue.store.state import State, context_of
from onevalue.store.write_search import stamps_by_key
from onevalue.writing.kinds import is_reversal


class StandingKill(NamedTuple):
    """A later write that keeps a flag from users.

    Attributes:
        keys: those that the undo must leave alone.
    """

    flag: Path
    stamp: Stamp
    keys: Sequence[Path]


def keys_of(kills: Iterable[StandingKill]) -> set[Path]:
    """Return the keys that an undo must leave alone. Thousands of kills can share the keys of all segments."""
    distinct = {id(kill.keys): kill.keys for kill in kills}
    return set().union(*distinct.values())


class LaterWrites:
    """The writes after `write` that still stand. `history` has this node's states, beginning with the current one."""

    def __init__(self, write: State, history: Sequence[State]) -> None:
        self._write = write
        self._current = history[0]
        self._later = sorted(state for state in history if state.generation > write.generation)
        self._by_origin: dict[tuple[str, int], State] = {
            (state.origin, state.generation): state for state in self._later
        }

    def objection(self, undone: Layers, key: Path) -> str:
        """Say which later write forbids an undo, or return "". The user wants only the changes of `key`."""
        if not self._later:
            return ""
        kills = self.standing_kills(undone)
        if contested := {path for path in keys_of(kills) if overlaps([key], [path])}:
            kill = next(kill for kill in kills if not contested.isdisjoint(kill.keys))
            return f"{self._describe(kill.flag, kill.stamp)}, to keep it from users. Ask them before you change it"
        for path, stamp in self.overwritten_by(undone).items():
            if overlaps([key], [path]):
                return self._describe(flag_around(self._current.value, path), stamp)
        return ""

    def _describe(self, path: Path, stamp: Stamp) -> str:
        later = self._by_origin.get((stamp.host, stamp.generation))
        reason = f" ({later.message})" if later is not None and later.message else ""
        return f"{stamp.author or 'someone'} wrote {path_text(path)} again after {self._write.tag}{reason}"

    def overwritten_by(self, undone: Layers) -> dict[Path, Stamp]:
        """Return the later writes that writing `undone` would overwrite or end, by key."""
        now = Layers.of(self._current)
        ended = sorted(now.overrides - undone.overrides)
        found = {override.path: override.stamp for override in ended if self._is_later(override.stamp)}
        for key in changed_registers(now.permanent, undone.permanent):
            if stamp := self._standing_write_of(key):
                found.setdefault(key, stamp)
        return found

    def _standing_write_of(self, key: Path) -> Stamp | None:
        stamp = self._current.view.stamp(key)
        if not self._is_later(stamp):
            return None
        last = self._by_origin.get((stamp.host, stamp.generation))
        # A rollback's stamp is backdated. Some programs rewrite a document that is a single value every minute.
        may_not_count = not key or stamp.clock or (last is not None and is_reversal(last.message))
        if not may_not_count:
            return stamp
        changes = self._unreverted_changes(key)
        if not changes:
            return None
        return Stamp(changes[-1].time, changes[-1].generation, changes[-1].origin, changes[-1].author)

    def _unreverted_changes(self, key: Path) -> list[State]:
        changes: list[State] = []
        texts = [register_text(self._write.view.permanent, key)]  # before each change, and after the last
        for state in self._later:
            text = register_text(state.view.permanent, key)
            if text == texts[-1]:
                continue
            if is_reversal(state.message) and changes and text == texts[-2]:
                changes.pop()
                texts.pop()
            else:
                changes.append(state)
                texts.append(text)
        return changes

    def standing_kills(self, undone: Layers) -> list[StandingKill]:
        """Return the kills that writing `undone` would end, at once or when the overrides expire."""
        now = Layers.of(self._current)
        kills = self._kills_between(now.visible, undone.visible, undone)
        if now.overrides or undone.overrides:
            kills += self._kills_between(now.permanent, undone.permanent, undone)
        return kills

    def _kills_between(self, old: Value, new: Value, undone: Layers) -> list[StandingKill]:
        written = self._later_keys(old)
        contested = _contested_keys(old, new, written.keys())
        all_keys = [*chain.from_iterable(contested.values())]
        segment_keys = [*filter(is_inside_segment, all_keys)]
        reverted = restored(old, {key: register_text(new, key) for key in all_keys})
        kills = []
        for flag in revived_flags(old, reverted):
            keys = contested.get(flag.name, segment_keys)
            switches = [register_of(old, key) for key in off_keys(flag)]
            if stamp := self._standing_write([*switches, *keys], undone.overrides):
                kills.append(StandingKill(flag.path, stamp, keys))
            for parent in flag.parent_flags:
                kills += self._kills_through(parent, flag, reverted, written, contested)
        return kills

    def _kills_through(
        self,
        parent: ExportedFlag,
        child: ExportedFlag,
        reverted: Value,
        written: Mapping[Path, Sequence[Path]],
        contested: Mapping[str, list[Path]],
    ) -> list[StandingKill]:
        """Either the undo removes a parent that someone has since killed, or it revives one that was since added."""
        if parent.for_everyone:
            return []
        if parent.path not in parent_paths(find(reverted, child.path), child.path):
            killer, keys = parent, contested.get(child.name, [])
            fields = [(*parent.path, field) for field in ("enabled", ENABLED_FOR, DISABLED_FOR)]
        else:
            killer, keys = child, contested.get(parent.name, [])
            fields = [(*child.path, DISABLED_FOR, WITHOUT)]
        evidence = [key for key in written.get(killer.path, ()) if overlaps([key], fields)]
        stamp = self._standing_write(evidence, frozenset()) if keys else None
        return [] if stamp is None else [StandingKill(killer.path, stamp, keys)]

    def _later_keys(self, document: Value) -> dict[Path, list[Path]]:
        """Return the keys that have a later write, by their flag."""
        keys: dict[Path, list[Path]] = {}
        for path, stamp in stamps_by_key(self._current):
            if self._is_later(stamp):
                keys.setdefault(flag_around(document, path), []).append(path)
        return keys

    def _standing_write(self, keys: Sequence[Path], spared: frozenset[Override]) -> Stamp | None:
        for override in sorted(context_of(self._current).overrides - spared):
            if self._is_later(override.stamp) and overlaps([override.path], keys):
                return override.stamp
        for key in keys:
            stamp = self._current.view.stamp(key)
            if self._is_later(stamp) and (not self._is_as_in(self._write, key) or self._standing_write_of(key)):
                return stamp
        return None

    def _is_later(self, stamp: Stamp) -> bool:
        return bool(stamp.writer) and stamp.generation > self._write.generation

    def _is_as_in(self, earlier: State, path: Path) -> bool:
        return register_text(earlier.view.permanent, path) == register_text(self._current.view.permanent, path)


def _contested_keys(old: Value, new: Value, written: Collection[Path]) -> dict[str, list[Path]]:
    """Return the changed keys of the written flags, and of their parents and children.

    They are listed by name, because another key may hide a flag.
    """
    parents = [parent for flag in written for parent in parent_paths(find(old, flag), flag)]
    names = {name_of(flag) for flag in (*written, *parents)}
    contested: dict[str, list[Path]] = {}
    for key in changed_registers(old, new):
        flag = flag_around(old, key)
        if name_of(flag) in names or any(parent in written for parent in parent_paths(find(old, flag), flag)):
            contested.setdefault(name_of(flag), []).append(key)
    return contested
