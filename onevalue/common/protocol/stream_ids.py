"""The ids in programs' heartbeats. An id names the member that it is meant for, so any member can forward it there."""

_SEPARATOR = "@member:"  # a script's own id may well contain a plain @

MOVED = "moved"
"""The `state` of a stream's last receipt, if its program now follows another node."""


def addressed_id(token: str, member: str) -> str:
    return f"{token}{_SEPARATOR}{member}"


def member_of(identifier: str) -> str:
    """Return the member that an id names; "" if it names none."""
    return identifier.partition(_SEPARATOR)[2]
