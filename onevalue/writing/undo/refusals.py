"""Why an undo is refused, and what the user can write instead."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import islice

from onevalue.common.errors import OneValueError
from onevalue.document.diffs import Difference
from onevalue.document.paths import ABSENT, Path, find, is_within, path_text
from onevalue.document.values import Value, is_same
from onevalue.store.crdt.registers import register_text
from onevalue.store.state import State
from onevalue.writing.undo.later_writes import StandingKill, keys_of

CANDIDATES_MAX = 10  # the most states that an error suggests as alternatives


class UnknownStateError(OneValueError):
    """The history has no state with this tag."""


class CannotUndoError(OneValueError):
    """A write cannot be reverted automatically.

    Args:
        history: this node's states, newest first, beginning with the current state.

    Attributes:
        untouched: the previous value of each key that the write changed and no later write touched, by path. The
            value is None if the key did not exist, or was null.
        states: the write as "undoes", and its predecessor as "before", if there are untouched keys.
        killed: the flags that a later write keeps from users.
        candidates: earlier states with distinct values that can be written instead, newest first. None ends a kill.
    """

    def __init__(
        self,
        message: str,
        history: Sequence[State],
        untouched: Mapping[str, Value] | None = None,
        kills: Sequence[StandingKill] = (),
        **states: State,
    ) -> None:
        super().__init__(message)
        self.untouched = untouched or {}
        self.states = states if untouched else {}
        self.killed = sorted({kill.flag for kill in kills})
        newest = {state.without_stage.text: state for state in reversed(history)}
        del newest[history[0].without_stage.text]
        kept = {key: register_text(history[0].value, key) for key in keys_of(kills)}
        harmless = (state for state in sorted(newest.values(), reverse=True) if _has_all(state.value, kept))
        self.candidates = list(islice(harmless, CANDIDATES_MAX))


def _has_all(document: Value, texts: Mapping[Path, object]) -> bool:
    return all(register_text(document, key) == text for key, text in texts.items())


def untouched_keys(written: Iterable[Difference], current: Value, standing: Collection[Path]) -> dict[str, Value]:
    """Return the previous value of each key that a write changed and no later write changed or repeated, by path."""
    parents = {key[:end] for key in standing for end in range(len(key))}
    untouched = {}
    for path, old, new in written:
        if is_same(find(current, path), new) and not (path in parents or is_within(path, standing)):
            untouched[path_text(path)] = None if old is ABSENT else old
    return untouched
