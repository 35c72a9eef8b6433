"""Take back a write: find what stood before it, and what that makes of the present value.

Only the node that made a write knows for sure what stood before it: other nodes may have missed states of a quick
succession. So that node is asked. If it is gone, the own history counts, as far as no generation is missing there.

Of a state that was made of two, the newest change is taken back, on whichever side it was made. But its
tag means what the history shows beside that tag: all that the other side has brought to this node.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

from onevalue.common.errors import OneValueError
from onevalue.common.types import Generation
from onevalue.document.paths import (
    MergeConflictError,
    changed_paths,
    find,
    merged,
    path_text,
    text_at,
    with_json,
)
from onevalue.document.values import Value, is_same
from onevalue.store.countdown import Countdown
from onevalue.store.crdt.attribution import credited_to, overruled
from onevalue.store.crdt.overrides import Layers
from onevalue.store.crdt.registers import changed_registers, is_within, register_text, restored
from onevalue.store.crdt.undo_layers import before_newest, changes_overrides, undone
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.records import HISTORY_MAX_LIMIT, HistoryEntry
from onevalue.store.stage import STAGE_PATH, is_same_stage
from onevalue.store.state import ERA_SIZE, State, context_of, generation_of
from onevalue.store.store import Source, Store

CANDIDATES_MAX = 10
"""States that an error offers instead."""

ANY_VALUE = "0" * 16
"""In a tag, in place of the hash of a value that the node does not know."""

QUESTIONS_MAX = 10
"""Questions to other members about one undo. Each may take as long as an exchange."""


@dataclass(frozen=True, slots=True)
class Reversal:
    """What an undo would write.

    Attributes:
        current: the present state. The write must demand this very state (If-Match).
        undoes: the write that is taken back.
        before: the state that stood before that write.
        value: the present value without what that write changed. Later changes of other members stay.
        layers: what to write instead if overrides start or end, which `value` cannot express.
    """

    current: State
    undoes: State
    before: State
    value: Value
    layers: Layers | None = None


class UnknownStateError(OneValueError):
    """The history has no state with this tag."""


class CannotUndoError(OneValueError):
    """A write cannot be taken back by itself.

    Args:
        message: why.
        history: the newest states first, beginning with the present one.
        parts: see below.

    Attributes:
        parts: what takes back the parts of the write that nobody has changed since: their earlier values by path, and
            None for a part that was not there.
        candidates: earlier states whose value can be written instead, the newest first. Each value is there once.
    """

    def __init__(self, message: str, history: Sequence[State], parts: Mapping[str, Value] | None = None) -> None:
        super().__init__(message)
        self.parts = parts or {}
        newest = {_text(state): state for state in reversed(history) if _text(state) != _text(history[0])}
        self.candidates = sorted(newest.values(), reverse=True)[:CANDIDATES_MAX]


class Undo:
    """Proposes what to write to take back a write.

    Args:
        name: name of this node.
        initial: the value at generation 0.
        store: has the present state.
        journal: has the history.
        ask: asks the member of this name what stood before its write with this tag; None if that is not known.
        countdown: knows the remaining time of overrides.
    """

    def __init__(
        self,
        name: str,
        initial: Value,
        store: Store,
        journal: Journal,
        ask: Callable[[str, str], Awaitable[State | None]],
        countdown: Countdown,
    ) -> None:
        self._remaining_s = countdown.remaining_s
        self._name = name
        self._initial = initial
        self._store = store
        self._journal = journal
        self._ask = ask

    async def propose(self, tag: str | None = None) -> Reversal:
        """Return the undo of the write with this tag; without a tag, of the last one that changed the value or a TTL.

        Undoing any stage of the running rollout rolls back all of it. An undo never brings a stage back.

        Raises:
            UnknownStateError: the history has no such state.
            CannotUndoError: it is not known what stood before, or a later write has changed the same part.
            JournalError: the history cannot be read.
        """
        entries = await self._journal.history(HISTORY_MAX_LIMIT)
        current = self._store.current
        # A state that has just been learnt may not be in the journal yet.
        history = [current, *(state for state in layered_line(entries) if state != current)]
        if _means_rollout(tag, history):
            return Reversal(current, current, current.without_stage, current.value)
        if (meeting := _meeting(tag, history, entries)) is not None:
            write, before = meeting
        elif tag in {None, current.tag} and current.is_merged:
            return await self._newest_change(current, history)
        elif tag is None:
            write, before = await self._last_change(current, history)
        else:
            found = next((state for state in history if state.tag == tag), None)
            if found is None:
                raise UnknownStateError(f"the history of this node has no state {tag}; ask the node that wrote it")
            write, before = found, await self._before(found, history)
        return self._reversal(current, write, before, history)

    def _reversal(self, current: State, write: State, before: State, history: Sequence[State]) -> Reversal:
        is_layered = changes_overrides(before, write, current)
        old, new, now = (Layers.of(each) if is_layered else Layers(each.value) for each in (before, write, current))
        try:
            target = _with_shared_objects(old.permanent, new.permanent, now.permanent)
            layers = undone(old, new, now, merged(new.permanent, now.permanent, target), self._remaining_s)
        except MergeConflictError as error:
            what = "the value" if not error.path else path_text(error.path)
            parts = {} if is_layered else _untouched(before.value, write.value, current.value)
            raise CannotUndoError(f"{what} was changed again after {write.tag}", history, parts) from None
        if layers.overrides == now.overrides and is_same(layers.permanent, now.permanent):
            raise CannotUndoError(f"nothing is left of change {write.tag}: it was taken back or overwritten", history)
        return Reversal(current, write, before, layers.visible, layers if is_layered else None)

    async def _newest_change(self, current: State, history: Sequence[State]) -> Reversal:
        """Return what takes back the newest change in a state that was made of two."""
        context = context_of(current)
        if (newest := context.newest) is None:
            raise CannotUndoError("the newest change is not known", history)
        write = f"{newest.generation}-{ANY_VALUE}"
        before = await self._find_before(newest.host, write, history)
        if before is None:
            why = f"it is not known what stood before the newest change, which was made at {newest.host}; ask that node"
            raise CannotUndoError(why, history)
        now = Layers.of(current)
        earlier = Layers.of(before).permanent if context.is_deep else before.value
        changed = changed_registers(earlier, now.permanent, deep=context.is_deep)
        written = (path for path in changed if context.stamp(path).key == newest.key)
        texts = {path: register_text(earlier, path, deep=context.is_deep) for path in written}
        value = restored(now.permanent, texts, deep=context.is_deep)
        # What somebody else had made of a part at the same moment was on all other hosts before this change came.
        for each in reversed(overruled(current)):
            if each.by.key == newest.key and each.lost.text is not None and not each.lost.for_s:
                value = with_json(value, each.lost.path, each.lost.text)
        old = before_newest(before, current, newest, value) if context.is_deep else Layers(value)
        layers = undone(old, now, now, value, self._remaining_s)
        is_layered = bool(old.overrides or now.overrides)
        return Reversal(current, credited_to(current, newest), before, layers.visible, layers if is_layered else None)

    async def _last_change(self, current: State, history: Sequence[State]) -> tuple[State, State]:
        """Return the last write that changed the value, and what stood before it."""
        largest = _largest(history)
        write = current
        for _ in range(QUESTIONS_MAX):
            # Some programs write the same value every minute. To skip such writes, this node need not ask anybody.
            while (older := largest.get(write.count - 1)) is not None and _is_no_change(older, write, current):
                write = older
            before = await self._before(write, history)
            if not _is_no_change(before, write, current):
                return write, before
            write = before
        raise CannotUndoError("it is not known which write changed the value last", history)

    async def _before(self, write: State, history: Sequence[State]) -> State:
        if write.count == 0:
            raise CannotUndoError("nobody has written yet, so there is nothing to undo", history)
        if write.count == 1:  # nodes may have begun with different values, of which the largest won
            return _largest(history).get(0) or State(Generation(0), self._initial)
        before = await self._find_before(write.origin, write.tag, history)
        if before is None:
            raise CannotUndoError(f"it is not known what stood before {write.tag}", history)
        return before

    async def _find_before(self, origin: str, tag: str, history: Sequence[State]) -> State | None:
        before = None if origin == self._name else await self._ask(origin, tag)
        if before is None:
            return state_before(history, tag)
        own = next((state for state in history if state == before), before)
        return before if before.context is not None else before.changed(context=own.context)  # 0.2 sends no overrides


def own_line(history: Sequence[HistoryEntry]) -> list[State]:
    """Return the states that the cluster of this node has had, and none from a copied data folder."""
    return [entry.state for entry in history if entry.source is not Source.COPY]


def layered_line(history: Sequence[HistoryEntry]) -> list[State]:
    """Return the same states, each with the overrides that it had."""
    entries = (entry for entry in history if entry.source is not Source.COPY)
    return [entry.state if entry.layers is None else entry.state.changed(context=entry.layers) for entry in entries]


def state_before(history: Sequence[State], write: str) -> State | None:
    """Return the state that stood before the write with this tag; None if the history lacks one of the two.

    With ANY_VALUE in the tag, any state of its generation counts as that write.
    """
    generation = generation_of(write)
    if all(
        state.tag != write and (state.generation, ANY_VALUE) != (generation, write[-len(ANY_VALUE) :])
        for state in history
    ):
        return None
    return _largest(history).get(generation % ERA_SIZE - 1)


def _means_rollout(tag: str | None, history: Sequence[State]) -> bool:
    """Return whether the write with this tag, or the last change, is a stage of the running rollout."""
    current = history[0]
    if (stage := current.stage) is None or not stage.id:
        return stage is not None and tag in {None, current.tag}
    context = context_of(current)
    if tag is None and current.is_merged and context.newest == context.stamps.get(STAGE_PATH):
        return True
    for state, before in pairwise(history):
        if tag in {None, state.tag}:
            if state.stage is None or state.stage.id != stage.id or not _is_no_change(before, state, current):
                return False
            if not is_same_stage(state.stage, before.stage):
                return True
    return tag in {None, history[-1].tag} and stage.start.generation == history[-1].generation


def _meeting(tag: str | None, history: Sequence[State], entries: Sequence[HistoryEntry]) -> tuple[State, State] | None:
    """Return the state with this tag and what this node held before, if all its changes are those of another side."""
    for state, before in pairwise(history):
        if state.tag == tag:
            entry = next((each for each in entries if each.state == state), None)
            changed = changed_registers(before.value, state.value)
            # The history keeps no pasts. But of a merged state it names the author of each change.
            if changed and (
                state.is_merged or (entry is not None and all(is_within(path, entry.changes) for path in changed))
            ):
                return (state if entry is None else entry.state.changed(context=state.context)), before
    return None


def _is_no_change(before: State, write: State, current: State) -> bool:
    return _text(before) == _text(write) and not changes_overrides(before, write, current)


def _with_shared_objects(before: Value, written: Value, current: Value) -> Value:
    """Return `before` with an empty object for each one that the write created and others have changed since.

    Undo then removes the write's keys from that object, and not the object with everybody's keys.
    """
    if not (isinstance(before, dict) and isinstance(written, dict) and isinstance(current, dict)):
        return before
    objects = (name for name, each in written.items() if isinstance(each, dict) and isinstance(current.get(name), dict))
    return {**{name: {} for name in objects if not is_same(written[name], current[name])}, **before}


def _untouched(before: Value, written: Value, current: Value) -> dict[str, Value]:
    """Return the earlier values of the parts that a write has changed and that stand as it left them, by path."""
    stands = [path for path in changed_paths(before, written) if text_at(path, current) == text_at(path, written)]
    return {path_text(path): find(before, path, None) for path in stands}


def _text(state: State) -> bytes:
    """Return the JSON of the value without a stage."""
    return state.without_stage.text


def _largest(history: Sequence[State]) -> dict[int, State]:
    """Return the largest state of each count of writes."""
    found: dict[int, State] = {}
    for state in history:
        known = found.get(state.count)
        if known is None or known < state:
            found[state.count] = state
    return found
