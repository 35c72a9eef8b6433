"""Clients of a node: `Client` for Twisted programs, `Nodes` for all others, and the command `onevalue` in `command/`.

    from onevalue.client import Client

`Client` and `Watched` are loaded at their first use, because the command must start without Twisted.
"""

from typing import TYPE_CHECKING

from onevalue.client.responses import Reading
from onevalue.common.errors import (
    ClientError,
    ConditionFailedError,
    OutcomeOpenError,
    OvertakenError,
    RefusedError,
    RemoteProtocolError,
    UnconfirmedError,
    UnfitValueError,
    UnreachableError,
)

if TYPE_CHECKING:
    from onevalue.client.api import Client
    from onevalue.client.watched_value import Watched

__all__ = [
    "Client",
    "ClientError",
    "ConditionFailedError",
    "OutcomeOpenError",
    "OvertakenError",
    "Reading",
    "RefusedError",
    "RemoteProtocolError",
    "UnconfirmedError",
    "UnfitValueError",
    "UnreachableError",
    "Watched",
]


def __getattr__(name: str) -> object:
    """Load `Client` or `Watched`."""
    if name not in {"Client", "Watched"}:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from onevalue.client import api  # noqa: PLC0415  # Twisted takes long to load

    return getattr(api, name)
