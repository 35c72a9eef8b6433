"""The value as clients of Redis see it: a database of one key."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

from onevalue.common.errors import OneValueError
from onevalue.common.scheduler import Scheduler
from onevalue.common.secret_files import Tokens
from onevalue.document.values import bare_text
from onevalue.features.redis.resp import Reply
from onevalue.store.state import State
from onevalue.store.store import Store
from onevalue.store.writer import Writer
from onevalue.web.last_change import LastChange

KEYS: Final = (b"value", b"onevalue")
"""The names of the value, as a key and as a channel. The first one is listed."""


class RefusalError(OneValueError):
    """The answer is an error. The message begins with the word that tells programs its kind."""


@dataclass(kw_only=True)
class Database:
    """The node as clients of Redis see it: a database of one key.

    Attributes:
        store: the value.
        writer: makes writes durable, then visible.
        turns: leaves half of the time for all but large values.
        tokens: returns the valid tokens; None if everybody may read and write.
        version: of this package.
        listeners: the clients that hear of changes.
        requests: their number since the start, by command.
        sessions: number of clients since the start.
        last_change: of the value.
    """

    store: Store
    writer: Writer
    turns: Scheduler
    tokens: Callable[[], Tokens | None]
    version: str
    listeners: dict[Any, None] = field(default_factory=dict)
    requests: Counter[str] = field(default_factory=Counter)
    sessions: int = 0
    last_change: LastChange = field(init=False)

    def __post_init__(self) -> None:
        self.last_change = LastChange(self.store)
        self._text: tuple[State, bytes] | None = None
        self._members: tuple[State, dict[bytes, Reply]] | None = None

    @property
    def text(self) -> bytes:
        """The value: a text without quotes, all else as JSON."""
        state = self.store.here
        if self._text is None or self._text[0] is not state:
            self._text = state, bare_text(state.value)
        return self._text[1]

    @property
    def members(self) -> dict[bytes, Reply]:
        """The members of the value, in the form of `text`. Raise RefusalError if the value is no object."""
        state = self.store.here
        if self._members is None or self._members[0] is not state:
            if not isinstance(state.value, dict):
                raise RefusalError("WRONGTYPE the value is no JSON object, so it has no fields")
            self._members = state, {name.encode(): bare_text(each) for name, each in state.value.items()}
        return self._members[1]
