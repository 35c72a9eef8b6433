"""Drafts of what clients want to write. Here, and only here, a value is refused because it is too large.

A draft is a state whose generation is still open. It keeps its canonical JSON, so that this is made only once.
"""

from onevalue.common.types import Generation
from onevalue.document.values import (
    VALUE_SIZE_DEFAULT,
    VALUE_SIZE_MAX,
    Value,
    parse_json,
    refuse_far_too_large,
    require_length,
)
from onevalue.store.state import State


class Drafts:
    """Makes drafts of the values of clients.

    Args:
        size_max: bytes of canonical JSON of the largest value that clients may write at this node. A way back, which is
            forced, may bring back any value.
    """

    def __init__(self, size_max: int = VALUE_SIZE_DEFAULT) -> None:
        self.size_max = size_max

    def read(self, text: bytes, *, force: bool = False) -> State:
        """Read the JSON text of a value.

        Raises:
            TooLargeError: the value is too large. If it is so by far, the text is not parsed.
            RemoteProtocolError: as `parse_json`.
        """
        refuse_far_too_large(text, VALUE_SIZE_MAX if force else self.size_max)
        return self.of(parse_json(text), force=force)

    def of(self, value: "Value | State", *, force: bool = False) -> State:
        """Return the draft of a value; a draft stays as it is. Raise TooLargeError if the value is too large."""
        draft = value if isinstance(value, State) else State(Generation(0), value)
        require_length(draft.text, VALUE_SIZE_MAX if force else self.size_max)
        return draft

    def of_change(self, value: Value, base: State, *, force: bool = False) -> State:
        """Return the draft of what a change has made of `base`.

        That may be above the limit already, as another node may have a larger one. A switch in it must work here, too.
        """
        return self.of(value, force=force or len(base.without_stage.text) > self.size_max)
