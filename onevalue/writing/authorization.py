"""The interface through which the writer checks whether a client may make a write."""

from collections.abc import Mapping
from typing import Protocol

from onevalue.common.errors import ForbiddenError
from onevalue.document.paths import Path
from onevalue.store.crdt.local_writes import Intent
from onevalue.store.state import State


class Authorizer(Protocol):
    """Restricts the writes of one client. A write without an authorizer is unrestricted."""

    def check(self, base: State, state: State, intent: Intent) -> None:
        """Raise ForbiddenError unless the client may make the write that turns `base` into `state`."""

    def covers(self, path: Path) -> bool:
        """Return whether this key is in the client's scope."""

    def describe(self) -> Mapping[str, object]:
        """Return what the client may write, as JSON."""


class Unauthorized:
    """The authorizer of a client whose token became invalid while its request was in progress."""

    def check(self, _base: State, _state: State, _intent: Intent) -> None:
        raise ForbiddenError("the token is not valid any more")

    def covers(self, _path: Path) -> bool:
        return False

    def describe(self) -> Mapping[str, object]:
        return {}
