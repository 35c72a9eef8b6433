"""What accompanies a write from the client's request to the commit."""

from dataclasses import dataclass, replace
from typing import Self

from onevalue.store.authorization import Authorizer
from onevalue.store.store import Condition


@dataclass(frozen=True, slots=True)
class WriteOptions:
    """Who makes a write, why, and on what terms.

    Attributes:
        force: skip the guards, the schema and the size limit. The state's message mentions a schema violation.
        for_s: the changed keys revert after this many seconds. Strict clusters do not support it.
    """

    condition: Condition | None = None
    author: str = ""
    message: str = ""
    force: bool = False
    for_s: float = 0.0
    authorizer: Authorizer | None = None

    @property
    def permitted(self) -> Self:
        """The options without `force` if the client is restricted, since such a client may not force a new value."""
        return replace(self, force=False) if self.force and self.authorizer is not None else self


DEFAULTS = WriteOptions()
