"""Basic types: counters, addresses, the reactor and the random source.

There are four counters, and mypy keeps them apart: the generation of the value, the incarnation of a member, the
sequence number of a probe, and the Lamport time of an intent, event or query.
"""

from collections.abc import MutableSequence, Sequence
from typing import Any, NewType, Protocol

HTTP_PORT_DEFAULT = 8080
GOSSIP_PORT_DEFAULT = 7946

Generation = NewType("Generation", int)  # 0 .. 2**63-1, of the value
Incarnation = NewType("Incarnation", int)  # 0 .. 2**32-1, of a member
SequenceNumber = NewType("SequenceNumber", int)  # 0 .. 2**32-1, of a probe
LamportTime = NewType("LamportTime", int)  # 0 .. 2**64-1, of an intent, event or query

GENERATION_MAX = Generation(2**63 - 1)  # A state with a higher generation is malformed.

type Reactor = Any  # Twisted's reactor provides many interfaces, and no single type has them all

Address = tuple[str, int]  # numeric host as text (IPv4 or IPv6, never a name), port

PORT_DIGITS_MAX = 5


def port_number(text: str) -> int | None:
    """Parse a port from 0 to 65535 in ASCII digits. Return None for anything else."""
    if not (text.isascii() and text.isdecimal() and len(text) <= PORT_DIGITS_MAX):
        return None
    port = int(text)
    return port if port < 65536 else None


def host_port(host: str, port: int) -> str:
    """Format HOST:PORT, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


class Rng(Protocol):
    """The part of `random.Random` that this package uses. It is always passed in, so that a run can be repeated."""

    def random(self) -> float: ...

    def uniform(self, a: float, b: float) -> float: ...

    def randrange(self, stop: int, /) -> int: ...

    def sample[T](self, population: Sequence[T], k: int) -> list[T]:
        """Return k different elements in random order. k is at most the length."""
        ...

    def shuffle[T](self, x: MutableSequence[T]) -> None: ...
