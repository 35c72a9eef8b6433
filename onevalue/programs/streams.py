"""The record of one stream from a member to a program. Times are in this node's monotonic clock."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from math import inf
from typing import Final

REMEMBERED_S: Final = 900.0
"""How long an ended stream is kept. A program that has been missing for longer may have been removed on purpose."""

NAME_SIZE_MAX: Final = 48

Label = tuple[str, str]
"""A program's name and address. Many programs can share one."""


class Ending(StrEnum):
    """How a stream ended. After any ending but CLOSED the program may still run, so it is missing."""

    CLOSED = "closed"  # by the program, or by its kernel when it exited
    ENDED = "ended"  # by the member, which was stopping or no longer accepted the token
    DROPPED = "dropped"  # by the member, which had no room for another program that does not read
    SILENT = "silent"  # the program's host stopped responding
    FAILED = "failed"  # the member failed, or became unreachable


@dataclass(slots=True, eq=False)
class Version:
    """One value of this host. A program that confirmed it has been behind since it was superseded.

    Attributes:
        tag: the tag of the newest state with this value; "" for the version of a program that has confirmed none.
    """

    superseded_s: float = inf
    tag: str = ""


@dataclass(slots=True, eq=False, kw_only=True)
class Stream:
    """What all members know of a stream.

    Attributes:
        id: unique among all members and their restarts.
        address: the program's IP address; "" if it is on the member's host.
        process: the random id that our clients send with each of their streams; "" for other programs.
        tag: the tag of the last state that the program confirmed, once the stream has ended; "" if unknown.
        refused_s: when this node first sent the program's next stream away (minority.py). It is not shared.
    """

    id: str
    member: str
    name: str
    address: str
    process: str = ""
    began_s: float
    ended_s: float = inf
    ending: Ending | None = None
    tag: str = ""
    refused_s: float = inf

    @property
    def label(self) -> Label:
        return self.name, self.address

    @property
    def host(self) -> str:
        return self.address or self.member

    @property
    def program(self) -> str:
        """Such as "api on 10.2.0.7"."""
        return f"{self.name} on {self.host}"


@dataclass(slots=True, eq=False, kw_only=True)
class OwnStream(Stream):
    """A stream of this node, with what only this node knows of it.

    Attributes:
        version: the last that the program confirmed; None until it is known to send receipts.
        responded_s: when it last confirmed anything.
        selector: that of a flagd provider; None if the program gets the whole document.
        stage_host: the host whose rollout stage the program reads; "" if unknown.
        probe: asks the program to confirm its version again. It must not raise.
        kept: the keys in which the program has had writes that this node lacks, since `kept_since_s`.
    """

    version: Version | None = None
    responded_s: float = -inf
    selector: str | None = None
    stage_host: str = ""
    probe: Callable[[], object] | None = None
    kept: str = ""
    kept_since_s: float = inf
