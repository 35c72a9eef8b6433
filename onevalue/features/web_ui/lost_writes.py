"""Find a write of the web UI in the history, after its response was lost.

Only the response has a write's id. So a state is taken for the write if it is newer than what the user had seen, and
has the write's author, reason, effect and duration. A colleague's kill for an hour is not the user's permanent one.
"""

import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Self

from twisted.internet.defer import TimeoutError as LateError
from twisted.internet.interfaces import IReactorTime

from onevalue.common.errors import InputError, JournalError
from onevalue.common.scheduling.work_budget import WorkBudget
from onevalue.document.paths import ABSENT, patched
from onevalue.document.values import VALUE_SIZE_MAX, Value, is_same, parse_value
from onevalue.flags.switching import with_switches
from onevalue.store.countdown import timer_id
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.records import HISTORY_READ_SIZE_MAX
from onevalue.store.state import State, context_of
from onevalue.web.key_facts.last_writes import READ_TIME_MAX_S
from onevalue.writing.kinds import without_marks

STATES_SEARCHED_MAX = 50  # the generations after the one that the user had seen
MESSAGE_COMPARED_LENGTH = 40  # the node truncates a long reason to append the duration


@dataclass(frozen=True, slots=True, kw_only=True)
class LostWrite:
    """What the web UI has sent.

    Attributes:
        since: the generation that the user had seen.
        for_s: 0 for a permanent write.
        extends: whether the node has added `for_s` to the time that was left.
        patch: ABSENT unless the write is a merge patch. Likewise `document`, which replaces the whole.
        ends: the `timer_id` of the override that the write ends, if it does.
    """

    since: int
    author: str
    message: str
    for_s: float
    extends: bool
    patch: Any
    document: Any
    ends: str

    @classmethod
    def parse(cls, text: str, token_author: str) -> Self:
        """The patch and the document are strings of JSON, because a browser would round large integers."""
        defaults = {"author": "", "message": "", "for": 0, "extends": False, "patch": "", "document": "", "ends": ""}
        with suppress(ValueError, TypeError, RecursionError):
            match {**defaults, **json.loads(text)}:
                case {
                    "since": int(since),
                    "author": str(author),
                    "message": str(message),
                    "for": int() | float() as for_s,
                    "extends": bool(extends),
                    "patch": str(patch),
                    "document": str(document),
                    "ends": str(ends),
                }:
                    return cls(
                        since=since,
                        author=token_author or author,
                        message=message,
                        for_s=for_s,
                        extends=extends,
                        patch=_parsed(patch),
                        document=_parsed(document),
                        ends=ends,
                    )
        raise InputError("text must be a JSON object that describes a write")

    def has_made(self, state: State) -> bool:
        if state.generation <= self.since or state.author != self.author:
            return False
        if not without_marks(state.message).startswith(without_marks(self.message)[:MESSAGE_COMPARED_LENGTH]):
            return False
        if self.document is not ABSENT:
            return is_same(state.value, self.document)
        if self.patch is not ABSENT:
            return _includes(state.value, self.patch)
        return bool(self.ends or self.message)  # the node has computed an undo, whose reason says which

    def fits_overrides(self, current: State) -> bool:
        """The history has no overrides, so a duration is compared with the current ones."""
        timers = {override.timer for override in context_of(current).overrides}
        if self.ends:
            return self.ends not in map(timer_id, timers)
        if self.for_s:
            ttls = [timer.for_s for timer in timers if timer.generation > self.since]
            return max(ttls, default=0) >= self.for_s if self.extends else self.for_s in ttls
        if self.patch is ABSENT or not _includes(current.value, self.patch):
            return True
        return _includes(current.view.permanent, self.patch)


class LostWrites:
    def __init__(self, clock: IReactorTime, journal: Journal) -> None:
        self._clock = clock
        self._journal = journal

    async def find(self, write: LostWrite, current: State, new_budget: Callable[[], WorkBudget]) -> State | None:
        """Return the state that a write has made, or None if this node knows of none. May raise OverBudgetError."""
        if not 0 <= write.since < current.generation:
            return None
        states = await self._states_after(write.since, current)
        with new_budget().enforced():  # only now, because the node has done other work during the read
            if not write.fits_overrides(current):
                return None
            return next(filter(write.has_made, states), None)

    async def _states_after(self, generation: int, current: State) -> list[State]:
        """Return the oldest first. While the disk hangs, only the current state is known."""
        with suppress(JournalError, LateError):
            await self._journal.when_durable(current).addTimeout(READ_TIME_MAX_S, self._clock)
            last = min(current.generation, generation + STATES_SEARCHED_MAX)
            read = self._journal.history(last - generation, last, HISTORY_READ_SIZE_MAX)
            entries = await read.addTimeout(READ_TIME_MAX_S, self._clock)
            return [*(entry.state for entry in reversed(entries)), current]
        return [current]


def _parsed(text: str) -> Any:
    return parse_value(text.encode(), VALUE_SIZE_MAX) if text else ABSENT


def _includes(document: Value, patch: Value) -> bool:
    return is_same(patched(document, with_switches(patch, document, document)), document)
