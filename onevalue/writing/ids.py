"""Identify an acknowledged write, so that its client can read it at another node (read-your-writes).

Generations are not a causal order: a node that takes writes of its own passes a write's generation without having it.
So an id also names the writer, and the reader looks that up in its version vector. A strict cluster has no vectors, but
its voters order all writes of an epoch.

Clients treat the text of an id as opaque. They may pass it to any node, also during an upgrade, so its format is fixed.
"""

import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from contextlib import suppress
from typing import Final, NamedTuple, Self

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import GENERATION_MAX
from onevalue.store.state import EPOCH_SIZE, State, context_of

_TEXT: Final = re.compile(r"w([1-9][0-9]{0,18})\.([A-Za-z0-9_-]+)")


class WriteId(NamedTuple):
    """A write's generation, and the run of the node that accepted it (`Store.writer`)."""

    generation: int
    writer: str

    @classmethod
    def parse(cls, text: str) -> Self:
        """Raise RemoteProtocolError if `text` is malformed."""
        found = _TEXT.fullmatch(text)
        if found is not None and int(found[1]) <= GENERATION_MAX:
            padding = "=" * (-len(found[2]) % 4)
            with suppress(ValueError):
                return cls(int(found[1]), urlsafe_b64decode(found[2] + padding).decode())
        raise RemoteProtocolError("expected the write_id from the response to a write")

    @property
    def text(self) -> str:
        """A form that needs no escaping in a URL, a cookie or a shell, whatever the node's name is."""
        writer = urlsafe_b64encode(self.writer.encode()).decode().rstrip("=")
        return f"w{self.generation}.{writer}"

    def is_in(self, state: State) -> bool:
        """Return whether a state certainly includes this write. Another write may still have won its keys."""
        if state.epoch != self.generation // EPOCH_SIZE:
            return False  # an epoch can begin with the state of a node that lacked the write
        if state.is_strict:
            return state.generation >= self.generation
        return context_of(state).lists(self.writer, self.generation)
