"""The row of writes that wait for the disk, with its bounds."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from twisted.internet.defer import Deferred

from onevalue.common.errors import NotDurableError
from onevalue.document.paths import Path
from onevalue.store.crdt.local_writes import PERMANENT, Intent
from onevalue.store.state import State
from onevalue.store.store import Condition

WAITING_WRITES_MAX = 4096
"""Writes that may wait for the disk."""

WAITING_SIZE_MAX = 8 * 1024 * 1024
"""Bytes of canonical JSON of all waiting writes. In memory a value of nested arrays takes over twenty times as much."""


@dataclass(eq=False, slots=True)
class WaitingWrite:
    """A write of a client that waits for the disk.

    Attributes:
        make: return what to write in place of a state. Only the value of the draft counts.
        condition: a demand on that state.
        author: who writes.
        message: why.
        force: write also what the schema refuses.
        size: bytes that count for WAITING_SIZE_MAX.
        intent: its named keys and TTL.
        attempts: how often it may still be made anew if a write of another node supersedes it.
        dismisses: the path at or below which it dismisses conflicts; None for an ordinary write.
        made: the state of an earlier attempt.
        done: fires when it has ended.
    """

    make: Callable[[State], State]
    condition: Condition | None
    author: str
    message: str
    force: bool
    size: int
    intent: Intent = PERMANENT
    attempts: int = 0
    dismisses: Path | None = None
    made: State | None = None
    done: Deferred[State] = field(default_factory=Deferred)


class WaitingWrites:
    """Writes in the order in which they came."""

    def __init__(self) -> None:
        self._writes: deque[WaitingWrite] = deque()
        self._size = 0

    def __len__(self) -> int:
        return len(self._writes)

    def demand_room(self, write: WaitingWrite) -> None:
        """Raise NotDurableError if there is no room for one more."""
        if len(self._writes) >= WAITING_WRITES_MAX:
            raise NotDurableError(f"{WAITING_WRITES_MAX} writes wait for the disk already")
        if self._size + write.size > WAITING_SIZE_MAX:
            raise NotDurableError(f"{self._size} bytes of writes wait for the disk already")

    def append(self, write: WaitingWrite) -> None:
        """Put a write behind all others."""
        self._writes.append(write)
        self._size += write.size

    def take_first(self) -> WaitingWrite:
        """Remove the first write, and return it."""
        write = self._writes.popleft()
        self._size -= write.size
        return write
