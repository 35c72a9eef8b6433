"""Undo a write: find the state that preceded it, and revert its changes by a three-way merge with the current value.

Only a write's origin knows its predecessor for certain, since other nodes may have missed states in a burst, so the
origin is asked. If the origin is gone, the local history is used, provided that no state is missing just before the
write. A write that this node never saw on its own comes from its origin too (write_search.py).

For a merged state, undo reverts the newest change, whichever side made it. Passing the merged state's tag explicitly
instead reverts what the history shows for that tag: everything that the other side brought to this node.
"""

from collections.abc import Awaitable, Callable, Sequence
from itertools import pairwise

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import Generation
from onevalue.document.diffs import MergeConflictError, differences, merged
from onevalue.document.paths import Path, is_within, path_text, text_at, with_keys
from onevalue.document.values import Value, is_same
from onevalue.flags.controls import flag_around
from onevalue.flags.generated_names import describe_rule_at
from onevalue.flags.shapes import SCHEDULE
from onevalue.store.countdown import Countdown
from onevalue.store.crdt.attribution import credited_to, last_write
from onevalue.store.crdt.overrides import Layers
from onevalue.store.crdt.rebasing import overlaps
from onevalue.store.crdt.registers import (
    OBJECT,
    changed_registers,
    json_at,
    overlay,
    register_text,
    restored,
    with_register,
)
from onevalue.store.crdt.stamps import NO_STAMP
from onevalue.store.crdt.undo_layers import before_newest, changes_overrides, covers_override, undone
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.records import HISTORY_MAX_LIMIT, HistoryEntry
from onevalue.store.rollout_stage import STAGE_PATH, is_same_stage
from onevalue.store.state import State, context_of, generation_of
from onevalue.store.store import Store
from onevalue.store.write_search import (
    ANY_VALUE,
    QUERIES_MAX,
    WINDOW_LENGTH,
    WriteSearch,
    has_arrived,
    is_merge_entry,
    largest_by_count,
    newest_stamp,
    state_before,
    states_with_overrides,
)
from onevalue.writing.kinds import is_cancellation
from onevalue.writing.undo.conflict_reports import conflict_reports
from onevalue.writing.undo.later_writes import LaterWrites, keys_of
from onevalue.writing.undo.refusals import CannotUndoError, UnknownStateError, untouched_keys
from onevalue.writing.undo.reversal import Reversal, is_passed_step, is_same_rollout, step_reversal
from onevalue.writing.validation.rule_guards import partly_undone_rule


class Undo:
    """Proposes the write that reverts an earlier one.

    Args:
        ask: given a member and a tag, fetches the state that preceded that write, or None if the member lacks it.
    """

    def __init__(
        self,
        name: str,
        initial: Value,
        store: Store,
        journal: Journal,
        ask: Callable[[str, str], Awaitable[State | None]],
        countdown: Countdown,
        search: WriteSearch,
    ) -> None:
        self._search = search
        self._remaining_s = countdown.remaining_s
        self._name = name
        self._initial = initial
        self._store = store
        self._journal = journal
        self._ask = ask

    async def propose(self, tag: str | None = None, key: Path = ()) -> Reversal:
        """Return how to undo the write with this tag, or by default the last write that changed the value or a TTL.

        Undoing any stage of the running rollout rolls back all of it. An undo never restores a stage.

        With a `key`, the tag names the history entry in which that key last changed. The entry may span several writes,
        and the one that changed the key is undone.

        Raises:
            UnknownStateError: neither the history nor another member has such a state.
            CannotUndoError: the preceding state is unknown, or a later write changed the same key.
            JournalError: the history cannot be read.
        """
        entries = await self._entries()
        if tag is not None:
            try:
                generation = generation_of(tag)
            except RemoteProtocolError:
                raise UnknownStateError(f"there is no state {tag}; `onevalue history` lists the tags") from None
            entries += await self._older(entries, generation)
        current = self._store.current
        # A state that has just arrived may not be in the journal yet.
        history = [current, *(state for state in states_with_overrides(entries) if state != current)]
        if not key and _means_rollout(tag, history):
            return Reversal(current, current, current.without_stage, current.value)
        if (reversal := step_reversal(tag, key, history)) is not None:
            return reversal
        incoming = _incoming_merge(tag, history, entries)
        if incoming is not None and await self._means_merge(*incoming, key, current):
            return self._reversal(*incoming, history, key)
        if tag is not None and key:
            write, before = await self._change_of(key, await self._tagged(tag, history), history, entries)
        elif tag in {None, current.tag} and current.is_merged:
            return await self._newest_change(current, history)
        elif tag is None:
            write, before = await self._last_change(current, history)
        else:
            write = await self._tagged(tag, history)
            before = await self._before(write, history)
            if write not in history and _is_step(before, write, current):
                return Reversal(current, current, current.without_stage, current.value)
        _require_one_write(before, write, history)
        return self._reversal(write, before, history, key)

    async def _means_merge(self, state: State, before: State, key: Path, current: State) -> bool:
        """Return whether to revert what a merge brought to this node, instead of one write."""
        if key:
            return _overwrote_local_change(key, before, current)
        return state.is_merged or await self._search.at_origin(state.origin, state.tag) is None

    async def _tagged(self, tag: str, history: Sequence[State]) -> State:
        found = next((state for state in history if state.tag == tag), None)
        if found is not None:
            return found
        found = await self._search.by_tag(tag, history[0])
        if found is None or found.tag != tag:
            why = f"the history of this node has no state {tag}, and no other node supplied it"
            raise UnknownStateError(f"{why}; ask the node that wrote it")
        if not has_arrived(found, history[0]):
            why = f"{tag} has not reached this node yet; try again, or run undo on {found.origin}"
            raise CannotUndoError(why, history)
        return found

    async def _change_of(
        self, key: Path, listed: State, history: Sequence[State], entries: Sequence[HistoryEntry]
    ) -> tuple[State, State]:
        """Return the last write that changed a key, and its predecessor. The history shows the change at `listed`."""
        stamp = newest_stamp(history[0], key)
        recent = [entry for entry in entries if entry.state >= listed]
        missed = {other.dot for entry in recent for other in entry.changes.values()}
        # The history does not show a later write if the key changed, and changed back, between two entries.
        is_later = stamp.generation > listed.generation
        unknown = f"the write that last changed {path_text(key)} is unknown here; run undo on "
        unknown += stamp.host or "the node that accepted it"
        if stamp.writer and (is_later or stamp.dot in missed):
            write = await self._search.by_stamp(stamp)
            if write is not None:
                before = await self._before(write, history)
                if _changes(key, before, write) or covers_override(history[0], stamp, key):
                    return write, before
            elif is_later:
                raise CannotUndoError(unknown, history)
        # Expiries and the writes of a strict cluster leave no stamps, so step back through the entry's writes.
        write = listed
        for _ in range(QUERIES_MAX):
            try:
                before = await self._before(write, history)
            except CannotUndoError:
                break
            if _changes(key, before, write):
                return write, before
            write = before
        raise CannotUndoError(unknown, history)

    async def _entries(self) -> list[HistoryEntry]:
        """Return the history, including the writes that were committed between its pages."""
        began = self._store.current
        entries = await self._journal.history(HISTORY_MAX_LIMIT)
        if self._store.current == began:
            return entries
        newest = await self._journal.history(self._store.current.generation - began.generation + WINDOW_LENGTH)
        known = {entry.state.tag for entry in newest}
        return newest + [entry for entry in entries if entry.state.tag not in known]

    async def _older(self, newest: Sequence[HistoryEntry], generation: int) -> list[HistoryEntry]:
        """Return the entries up to a generation that `newest` lacks. A read of large values ends early."""
        known = {entry.state.tag for entry in newest}
        window = await self._journal.history(WINDOW_LENGTH, generation)
        return [entry for entry in window if entry.state.tag not in known]

    async def _states_until(self, generation: int, limit: int = WINDOW_LENGTH) -> list[State]:
        return states_with_overrides(await self._journal.history(limit, generation))

    def _reversal(self, write: State, before: State, history: Sequence[State], key: Path) -> Reversal:
        current = history[0]
        has_passed = is_passed_step(before, write, current)
        is_layered = changes_overrides(before, write, current) and not has_passed
        old, new, now = (Layers.of(state) if is_layered else Layers(state.value) for state in (before, write, current))
        later = LaterWrites(write, history)
        try:
            target = _with_shared_objects(old.permanent, new.permanent, now.permanent)
            layers = undone(old, new, now, merged(new.permanent, now.permanent, target), self._remaining_s)
        except MergeConflictError as error:
            what = "the document" if not error.path else path_text(flag_around(current.value, error.path))
            why = f"{what} was changed again after {write.tag}"
        else:
            result = layers if is_layered else _after_permanent_write(current, layers.visible)
            why = "" if has_passed else later.objection(result, key)  # the later write is then the ramp's own
            if layers.overrides == now.overrides and is_same(layers.permanent, now.permanent):
                why = f"change {write.tag} has already been reverted or overwritten"
            if not why:
                _require_whole_rules(before, result, history)
                return Reversal(current, write, before, layers.visible, layers if is_layered else None)
        # No alternative that the error offers may end a kill either.
        written = differences(before.value, write.value)
        reverted = with_keys(current.value, [(change.path, change.old) for change in written])
        result = _after_permanent_write(current, reverted)
        kills = later.standing_kills(result)
        standing = {*later.overwritten_by(result), *keys_of(kills)}
        untouched = {} if is_layered else untouched_keys(written, current.value, standing)
        raise CannotUndoError(why, history, untouched, kills, undoes=write, before=before)

    async def _newest_change(self, current: State, history: Sequence[State]) -> Reversal:
        context = context_of(current)
        if (newest := context.latest) is None:
            raise CannotUndoError("the newest change is not known", history)
        write = f"{newest.generation}-{ANY_VALUE}"
        before = await self._find_before(newest.host, write, history)
        if before is None:
            why = f"the state before the newest change is unknown here; run undo on {newest.host}, which made it"
            raise CannotUndoError(why, history)
        now = Layers.of(current)
        earlier = Layers.of(before).permanent
        changed = changed_registers(earlier, now.permanent)
        written = (path for path in changed if current.view.stamp(path).dot == newest.dot)
        encoded = {path: register_text(earlier, path) for path in written}
        value = restored(now.permanent, encoded)
        # Restore the concurrent changes that it overwrote: those are what the other hosts had before it.
        for report in reversed(conflict_reports(current)):
            if report.by.dot == newest.dot and report.lost.text is not None and not report.lost.for_s:
                value = with_register(value, report.lost.path, report.lost.text)
        old = before_newest(before, current, newest, value)
        layers = undone(old, now, now, value, self._remaining_s)
        if layers.overrides == now.overrides and is_same(layers.permanent, now.permanent):
            raise CannotUndoError("the newest write changed nothing; name a key or a tag", history)
        is_layered = bool(old.overrides or now.overrides)
        _require_whole_rules(before, layers, history)
        return Reversal(current, credited_to(current, newest), before, layers.visible, layers if is_layered else None)

    async def _last_change(self, current: State, history: Sequence[State]) -> tuple[State, State]:
        """Return the last write that changed the value, and its predecessor."""
        largest = largest_by_count(history)
        write = current
        for _ in range(QUERIES_MAX):
            if write.count - 1 not in largest:
                largest = largest_by_count(await self._states_until(write.generation, HISTORY_MAX_LIMIT))
            # Some programs rewrite the same value every minute. Skip such writes without querying their origin.
            while (older := largest.get(write.count - 1)) is not None and _is_no_change(older, write, current):
                write = older
            before = await self._before(write, history)
            if not (_is_no_change(before, write, current) or is_cancellation(write.message)):  # that follows a kill
                return write, before
            write = before
        raise CannotUndoError("cannot determine which write last changed the document", history)

    async def _before(self, write: State, history: Sequence[State]) -> State:
        if write.count == 0:
            raise CannotUndoError("nothing has been written yet, so there is nothing to undo", history)
        if write.count == 1:  # nodes may have had different initial values, and the greatest won
            return largest_by_count(history).get(0) or State(Generation(0), self._initial)
        before = await self._find_before(write.origin, write.tag, history)
        if before is None:
            raise CannotUndoError(f"the state before {write.tag} is unknown", history)
        return before

    async def _find_before(self, origin: str, tag: str, history: Sequence[State]) -> State | None:
        before = None if origin == self._name else await self._ask(origin, tag)
        history = [*history, *await self._states_until(generation_of(tag))]
        if before is None:
            return state_before(history, tag)
        own = next((state for state in history if state == before), before)
        return before if before.context is not None else before.changed(context=own.context)


def _after_permanent_write(current: State, value: Value) -> Layers:
    if not context_of(current).overrides:
        return Layers(value)
    rest, patch = Layers.of(current).edit(value)
    return Layers(overlay(rest.permanent, patch), rest.overrides)


def _require_whole_rules(before: State, undone: Layers, history: Sequence[State]) -> None:
    if rule := partly_undone_rule(Layers.of(before), Layers.of(history[0]), undone):
        why = f"that would leave only a part of {describe_rule_at(rule)}, which matches more users; edit or remove it"
        raise CannotUndoError(why, history)


def _require_one_write(before: State, write: State, history: Sequence[State]) -> None:
    """Raise CannotUndoError if the stamps show that an earlier write made one of the changes between two states."""
    now = history[0].view
    written = Layers.of(write).permanent
    for path in changed_registers(Layers.of(before).permanent, written):
        stamp = now.context.stamps.get(path, NO_STAMP)
        is_earlier = bool(stamp.writer) and stamp.generation < write.generation
        if not is_earlier:
            continue
        text = register_text(written, path)
        if text != OBJECT and text == register_text(now.permanent, path):
            key = path_text(flag_around(history[0].value, path))
            why = f"cannot separate {write.tag} from another write of {key}, made on {stamp.host}"
            raise CannotUndoError(why, history)


def _overwrote_local_change(key: Path, before: State, current: State) -> bool:
    """Return whether one write has changed a key since `before`, and overwrote a concurrent change of that state.

    An undo then restores that change, such as a kill switch, and not the older value that the write's origin had.
    """
    dot = newest_stamp(current, key).dot
    changed = [path for path in changed_registers(before.value, current.value) if overlaps([key], [path])]
    if any(last_write(current, path).dot != dot for path in changed):
        return False
    for report in conflict_reports(current):
        lost = report.lost
        if overlaps(changed, [lost.path]) and lost.text in {None, json_at(before.value, lost.path)}:
            return True
    return False


def _is_step(before: State, write: State, current: State) -> bool:
    """Return whether a write only started or advanced the running rollout."""
    is_new_stage = is_same_rollout(write, current) and not is_same_stage(write.stage, before.stage)
    return is_new_stage and _is_no_change(before, write, current)


def _means_rollout(tag: str | None, history: Sequence[State]) -> bool:
    """Return whether the write with this tag (by default the last change) is a step of the running rollout."""
    current = history[0]
    stage = current.stage
    if stage is None:
        return False
    context = context_of(current)
    if tag is None and current.is_merged and context.latest == context.stamps.get(STAGE_PATH):
        return True
    for state, before in pairwise(history):
        if tag in {None, state.tag}:
            if state.stage is None or state.stage.id != stage.id or not _is_no_change(before, state, current):
                return False
            if not is_same_stage(state.stage, before.stage):
                return True
    return tag in {None, history[-1].tag} and stage.start.generation == history[-1].generation


def _incoming_merge(
    tag: str | None, history: Sequence[State], entries: Sequence[HistoryEntry]
) -> tuple[State, State] | None:
    """Return the tagged state and its predecessor in the local history, if the state has only other nodes' changes."""
    for state, before in pairwise(history):
        if state.tag == tag:
            entry = next((candidate for candidate in entries if candidate.state == state), None)
            changed = changed_registers(before.value, state.value)
            is_foreign = (
                entry is not None and is_merge_entry(entry) and all(is_within(path, entry.changes) for path in changed)
            )
            if changed and (state.is_merged or is_foreign):
                return (state if entry is None else entry.state.changed(context=state.context)), before
    return None


def _changes(key: Path, before: State, write: State) -> bool:
    """A node drops a raise after the kill that is meant, unless the key is the schedule itself."""
    if is_cancellation(write.message) and SCHEDULE not in key:
        return False
    return text_at(key, before.value) != text_at(key, write.value)


def _is_no_change(before: State, write: State, current: State) -> bool:
    return before.without_stage.text == write.without_stage.text and not changes_overrides(before, write, current)


def _with_shared_objects(before: Value, written: Value, current: Value) -> Value:
    """Return `before`, plus an empty object wherever the write created an object that later writes have changed.

    Undo then removes the write's keys from that object, instead of removing the whole object along with other writers'
    keys.
    """
    if not (isinstance(before, dict) and isinstance(written, dict) and isinstance(current, dict)):
        return before
    objects = (
        name for name, value in written.items() if isinstance(value, dict) and isinstance(current.get(name), dict)
    )
    return {**{name: {} for name in objects if not is_same(written[name], current[name])}, **before}
