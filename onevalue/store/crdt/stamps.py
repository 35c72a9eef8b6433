"""The records that a causal context consists of: stamps, conflicts and TTLs."""

from typing import NamedTuple

from onevalue.document.paths import Path

TICK_S = 0.001
"""Minimum time in seconds by which a stamp is later than the stamps that it overwrites."""


class Stamp(NamedTuple):
    """Identifies a write, and orders concurrent ones: the larger stamp wins.

    Attributes:
        time: a hybrid logical clock, in seconds since 1970. It follows the writer's clock, but is always later than the
            stamps that the write overwrites.
        generation: the generation of the state that the write produced.
        writer: identifies the node and its current run, since a node that has lost its disk may use a generation twice.
        author: who made the write; "" if unknown.
    """

    time: float
    generation: int
    writer: str
    author: str = ""

    @property
    def key(self) -> tuple[float, int, str]:
        """The sort key. It excludes the author, because a full gossip event omits the author."""
        return self[:3]

    @property
    def host(self) -> str:
        """The name of the node that accepted the write."""
        return _host_of(self.writer)


NO_STAMP = Stamp(0.0, 0, "")


class Conflict(NamedTuple):
    """A change that a concurrent write has overwritten.

    Attributes:
        path: the key's path.
        text: the canonical JSON of the overwritten value; b"" for a removal, None if it is too long to keep.
        stamp: the stamp of the overwritten change.
        for_s: the TTL of the overwritten change; 0 for a permanent change, and always 0 in a two-level context.
    """

    path: Path
    text: bytes | None
    stamp: Stamp
    for_s: float = 0.0


class Timer(NamedTuple):
    """The TTL of one write. All keys of that write expire together.

    Attributes:
        generation: the write's generation.
        writer: the id of the node, and of its run, that accepted the write.
        until: the deadline, in seconds since 1970 by the writer's clock.
        for_s: the TTL.
    """

    generation: int
    writer: str
    until: float
    for_s: float

    @property
    def host(self) -> str:
        """The name of the node that accepted the write."""
        return _host_of(self.writer)


class Override(NamedTuple):
    """One leaf of a write with a TTL, in a deep context (overrides.py).

    Attributes:
        path: the path of the leaf, which may be a field of a flag.
        text: the leaf's canonical JSON, as in a `registers.Patch`.
        stamp: the write's stamp.
        until: the deadline, in seconds since 1970 by the writer's clock.
        for_s: the TTL in seconds.
    """

    path: Path
    text: bytes
    stamp: Stamp
    until: float
    for_s: float

    @property
    def timer(self) -> Timer:
        """The timer of the write that this entry belongs to."""
        return Timer(self.stamp.generation, self.stamp.writer, self.until, self.for_s)


class Temporary(NamedTuple):
    """One register of a write with a TTL, in a two-level context (two_level_ttls.py).

    Attributes:
        path: the register's path.
        before: the content to which the register reverts, as `registers.register_text` returns it.
        until: the deadline, in seconds since 1970 by the writer's clock.
        for_s: the TTL in seconds.
        generation: the write's generation. The TTL ends when the register gets another stamp.
        writer: the id of the node, and of its run, that accepted the write.
    """

    path: Path
    before: bytes
    until: float
    for_s: float
    generation: int
    writer: str

    @property
    def timer(self) -> Timer:
        """The timer of the write that this entry belongs to."""
        return Timer(self.generation, self.writer, self.until, self.for_s)

    @property
    def host(self) -> str:
        """The name of the node that accepted the write."""
        return _host_of(self.writer)

    def is_of(self, stamp: Stamp) -> bool:
        """Return whether this entry was created by the write with this stamp."""
        return (self.generation, self.writer) == stamp[1:3]


def _host_of(writer: str) -> str:
    return writer.rpartition("~")[0] or writer
