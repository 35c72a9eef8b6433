"""The past of a state: which writes it contains, who changed each part last, and which changes were lost on the way.

With the pasts of two states, a node tells a later change from one that was made at the same moment (merging.py). It
needs no history for that, and no state that both sides have known.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import field, replace
from itertools import chain
from typing import NamedTuple

from onevalue.common.errors import RemoteProtocolError
from onevalue.lib.frozen import frozen
from onevalue.store.json_parts import Path
from onevalue.store.json_values import Value, canonical, is_integer

WRITERS_MAX = 512
"""Writers that a past remembers. Each start of a node that writes is one; the writes of older ones count as seen."""

STAMPS_MAX = 512
"""Parts of which a past remembers who changed them last."""

CONFLICTS_MAX = 32
"""Lost changes that a past remembers."""

CONFLICT_SIZE_MAX = 256
"""Bytes of a lost value. A longer one is only in the history of the hosts that had it."""

POSSIBLE_LOSSES_MAX = 16
"""Possible losses that a context remembers. Dismissed ones are pruned first."""

TAG_LENGTH_MAX = 36
"""Characters of a state's tag."""

TEMPORARY_MAX = 32
"""Keys with a TTL above which a write with a TTL is refused. A merge may exceed this."""

TEMPORARY_SIZE_MAX = 24 * 1024
"""The same limit in bytes of their JSON. Below a quarter of PRUNED_SIZE_MAX they are never pruned."""

BEFORE_SIZE_MAX = 256
"""Bytes of the value to which such a change goes back."""

CONTEXT_SIZE_MAX = 160 * 1024
"""Bytes of a causal context's JSON that every release accepts from a peer."""

PRUNED_SIZE_MAX = 128 * 1024
"""Bytes to which a context is pruned. Authors do not count: an event may lack them, and all nodes must prune alike."""

_ENTRY_OVERHEAD = 64
"""Upper bound on the bytes of numbers and punctuation that one stamp or one writer adds to the JSON."""

DIGEST_LENGTH = 16
"""Hex digits of a digest."""

TICK_S = 0.001
"""Seconds from the newest change that a write builds on to the write, at least."""

DEPTH_MAX = 2
"""Names in the path of a part. What lies deeper is never mixed: it belongs to its part."""

GENERATION_MAX = 2**63 - 1


class Stamp(NamedTuple):
    """Who changed a part. Of two changes that did not know of each other, the one with the larger mark stands.

    Attributes:
        time: of the write, in seconds since 1970: later than all marks that it builds on, whatever the clock says. So
            it may be ahead of the time that the state has for people.
        generation: that the write led to.
        writer: the node, and which of its starts: a node that has lost its disk may use a generation twice.
        author: who wrote; "" if unknown.
    """

    time: float
    generation: int
    writer: str
    author: str = ""

    @property
    def key(self) -> tuple[float, int, str]:
        """All but the author, whom an event may have had no room for."""
        return self[:3]

    @property
    def host(self) -> str:
        """The name of the node."""
        return _host_of(self.writer)


class Conflict(NamedTuple):
    """A change that lost against another one, which did not know of it.

    Attributes:
        path: of the part.
        text: the canonical JSON of its lost value; b"" if the part was removed, None if the value is too long.
        stamp: who made the change.
    """

    path: Path
    text: bytes | None
    stamp: Stamp


class Timer(NamedTuple):
    """The TTL of one write. All keys of that write expire together.

    Attributes:
        generation: of the write.
        writer: see Stamp.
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


class Temporary(NamedTuple):
    """A change for a while: a part that goes back by itself, unless somebody changes it before (onevalue/temporary).

    Attributes:
        path: of the part.
        before: the canonical JSON of the value to which it goes back; b"" if the part was not there.
        until: when, in seconds since 1970 by the clock of the node that took the change.
        for_s: seconds from the change until then.
        generation: that of the mark of the part, as long as nobody else has changed it.
        writer: the same.
    """

    path: Path
    before: bytes
    until: float
    for_s: float
    generation: int
    writer: str

    @property
    def host(self) -> str:
        """The name of the node that took the change."""
        return _host_of(self.writer)

    @property
    def timer(self) -> Timer:
        """Its TTL."""
        return Timer(self.generation, self.writer, self.until, self.for_s)

    def is_of(self, stamp: Stamp) -> bool:
        """Return whether this change has the mark."""
        return (self.generation, self.writer) == stamp[1:3]


@frozen
class CausalContext:
    """See the module.

    Attributes:
        versions: the generation of the last write of each writer that the state contains.
        versions_floor: writes up to this generation count as seen, if `seen` does not name their writer.
        stamps: who changed each part last, also if the part was removed.
        stamps_floor: a part without a mark was changed at this generation, or before.
        cluster: when the first write of the cluster was made; 0.0 before that.
        conflicts: the lost changes that nobody has answered by a later change of the same part.
        temporary: the parts that go back by themselves.
        possible_losses: merges that may have overwritten changes which `lost` does not list, by the tag of the smaller
            state. True once dismissed; the entry stays, so that a lagging node cannot raise it again.
    """

    versions: Mapping[str, int] = field(default_factory=dict)
    versions_floor: int = 0
    stamps: Mapping[Path, Stamp] = field(default_factory=dict)
    stamps_floor: int = 0
    cluster: float = 0.0
    conflicts: frozenset[Conflict] = frozenset()
    temporary: frozenset[Temporary] = frozenset()
    possible_losses: Mapping[str, bool] = field(default_factory=dict)

    @property
    def timers(self) -> dict[Timer, Stamp]:
        """The pending TTLs, each with the stamp of its write."""
        return {each.timer: self.stamp(each.path) for each in self.temporary}

    @property
    def possibly_lost(self) -> list[str]:
        """The tags in `possible_losses` that nobody has dismissed."""
        return sorted(tag for tag, dismissed in self.possible_losses.items() if not dismissed)

    @property
    def has_pruned_writers(self) -> bool:
        """Whether `forgotten` may come from pruning. Otherwise it comes from a state of a release without contexts."""
        return len(self.versions) >= WRITERS_MAX // 4  # pruning by size or of equal generations leaves fewer

    def dismissed(self, path: Path) -> "CausalContext":
        """Return the context without the conflicts at or below `path`. The empty path includes possible losses."""
        lost = frozenset(each for each in self.conflicts if each.path[: len(path)] != path)
        losses = self.possible_losses if path else dict.fromkeys(self.possible_losses, True)
        return replace(self, conflicts=lost, possible_losses=losses)

    def with_possible_losses(self, *others: Mapping[str, bool]) -> "CausalContext":
        """Return the context with the union of its own and these possible losses. A dismissal wins."""
        losses = dict(self.possible_losses)
        for tag, dismissed in (item for other in others for item in other.items()):
            losses[tag] = dismissed or losses.get(tag, False)
        newest = sorted(losses, key=lambda tag: (not losses[tag], len(tag), tag), reverse=True)[:POSSIBLE_LOSSES_MAX]
        return replace(self, possible_losses={tag: losses[tag] for tag in newest})

    def has_seen(self, stamp: Stamp) -> bool:
        """Return whether the state contains the write with this mark."""
        return self._has(stamp.writer, stamp.generation)

    def contains(self, other: "CausalContext") -> bool:
        """Return whether the state contains all writes of another one."""
        return all(self._has(writer, last) for writer, last in other.versions.items())

    def _has(self, writer: str, generation: int) -> bool:
        return generation <= self.versions_floor or generation <= self.versions.get(writer, 0)

    def stamp(self, path: Path) -> Stamp:
        """Return who changed a part last."""
        return self.stamps.get(path) or Stamp(0.0, self.stamps_floor, "")

    def time_after(self, clock: float) -> float:
        """Return the time of the next mark: that of the clock, or just after the newest mark if that is later."""
        return max(clock, max([stamp.time for stamp in self.stamps.values()], default=0.0) + TICK_S)

    def bounded(self) -> "CausalContext":
        """Return the context pruned to its limits on entries and bytes, oldest entries first."""
        seen, parts, lost, temporary = len(self.versions), len(self.stamps), len(self.conflicts), len(self.temporary)
        if seen > WRITERS_MAX or parts > STAMPS_MAX or lost > CONFLICTS_MAX:
            return self._pruned(seen=WRITERS_MAX, parts=STAMPS_MAX, lost=CONFLICTS_MAX, temporary=temporary).bounded()
        if self._is_clearly_small():
            return self
        counts = {"seen": seen, "parts": parts, "lost": lost, "temporary": temporary}
        sizes = {name: len(canonical(each)) for name, each in self.to_json(with_authors=False).items()}
        if sum(sizes.get(name, 0) for name in counts) <= PRUNED_SIZE_MAX:
            return self
        largest = max(counts, key=lambda name: sizes.get(name, 0))
        return self._pruned(**{**counts, largest: counts[largest] * 7 // 8}).bounded()

    def _is_clearly_small(self) -> bool:
        """Return whether a cheap upper bound on the size is within the limit. This runs for every write."""
        strings = chain(
            self.versions, chain.from_iterable(self.stamps), [stamp.writer for stamp in self.stamps.values()]
        )
        size = len(canonical("".join(strings))) + _ENTRY_OVERHEAD * (len(self.versions) + len(self.stamps))
        if self.conflicts or self.temporary:
            size += len(canonical(CausalContext(conflicts=self.conflicts, temporary=self.temporary).to_json()))
        return size <= PRUNED_SIZE_MAX

    def _pruned(self, *, seen: int, parts: int, lost: int, temporary: int) -> "CausalContext":
        """Return the context with at most so many entries of each kind, named as in its JSON."""
        writers, versions_floor, stamps, older = self.versions, self.versions_floor, self.stamps, self.stamps_floor
        if len(writers) > seen:
            versions_floor = max(versions_floor, sorted(writers.values(), reverse=True)[seen])
            writers = {writer: last for writer, last in writers.items() if last > versions_floor}
        ttls = sorted(self.temporary, key=lambda each: (sum(map(len, each.path)), each))[:temporary]
        if len(stamps) > parts:
            expiring = {each.path for each in ttls}  # without its stamp, an override would become permanent
            order = sorted(stamps, key=lambda path: (path in expiring, stamps[path].key, path), reverse=True)
            older = max(older, *(stamps[path].generation for path in order[parts:]))
            stamps = {path: stamps[path] for path in order[:parts]}
        conflicts = sorted(self.conflicts, key=lambda each: (each.stamp.key, each.path), reverse=True)[:lost]
        return replace(
            self,
            versions=writers,
            versions_floor=versions_floor,
            stamps=stamps,
            stamps_floor=older,
            conflicts=frozenset(conflicts),
            temporary=frozenset(ttls),
        )

    def encoded(self) -> bytes:
        """Return the canonical JSON, without the authors if they would make it larger than peers accept."""
        text = canonical(self.to_json())
        return text if len(text) <= CONTEXT_SIZE_MAX else canonical(self.to_json(with_authors=False))

    def digest(self, tag: str) -> str:
        """Return 16 hex digits that identify this context of the state `tag`. Authors do not count.

        Neither do dismissed possible losses: earlier releases drop the field, and would never agree on a digest again.
        """
        fields = self.to_json(with_authors=False)
        fields.pop("possible_losses", None)
        text = canonical([tag, fields, *self.possibly_lost])
        return hashlib.sha256(text).hexdigest()[:DIGEST_LENGTH]

    def to_json(self, *, with_authors: bool = True) -> dict[str, Value]:
        """Return the past as a JSON object. What is empty is left out."""

        def told(stamp: Stamp) -> list[Value]:
            return [*stamp] if with_authors and stamp.author else [*stamp.key]

        by_mark: dict[Stamp | tuple[float, int, str], list[Path]] = {}
        for path, stamp in self.stamps.items():
            by_mark.setdefault(stamp if with_authors else stamp.key, []).append(path)
        parts: list[Value] = [
            [*told(Stamp(*stamp)), [[*path] for path in sorted(by_mark[stamp])]] for stamp in sorted(by_mark)
        ]
        lost: list[Value] = [
            [[*each.path], None if each.text is None else each.text.decode(), told(each.stamp)]
            for each in sorted(self.conflicts, key=lambda each: (each.path, each.stamp.key))
        ]
        members: dict[str, Value] = {
            "cluster": self.cluster,
            "forgotten": self.versions_floor,
            "lost": lost,
            "older": self.stamps_floor,
            "parts": parts,
            "possible_losses": dict(self.possible_losses),
            "seen": dict(self.versions),
            "temporary": [[[*each.path], each.before.decode(), *each[2:]] for each in sorted(self.temporary)],
        }
        return {name: member for name, member in members.items() if member}


def context_from_json(obj: object) -> CausalContext:
    """Read what `Past.to_json` has made, at another node.

    Raises:
        RemoteProtocolError: it is malformed.
    """
    try:
        match obj:
            case dict():
                stamps = {_path(path): _mark(*stamp) for *stamp, paths in obj.get("parts", ()) for path in paths}
                lost = frozenset(
                    Conflict(_path(path), None if text is None else _text(text).encode(), _mark(*stamp))
                    for path, text, stamp in obj.get("lost", ())
                )
                temporary = frozenset(_temporary(*each) for each in obj.get("temporary", ()))
                seen = {_text(writer): _count(last) for writer, last in obj.get("seen", {}).items()}
                floors = _count(obj.get("forgotten", 0)), _count(obj.get("older", 0))
                begun = seconds_from_json(obj.get("cluster", 0.0))
                losses = {_tag(tag): dismissed is True for tag, dismissed in obj.get("possible_losses", {}).items()}
                context = CausalContext(seen, floors[0], stamps, floors[1], begun, lost, temporary)
                return context.bounded().with_possible_losses(losses)
    except (TypeError, ValueError, AttributeError, RemoteProtocolError) as error:
        raise RemoteProtocolError(f"the past of a state is malformed: {error}") from None
    raise RemoteProtocolError("the past of a state is a JSON object")


def _host_of(writer: str) -> str:
    return writer.rpartition("~")[0] or writer


def _mark(time: object, generation: object, writer: object, author: object = "") -> Stamp:
    return Stamp(seconds_from_json(time), _count(generation), _text(writer), _text(author))


def _temporary(
    path: object, before: object, until: object, for_s: object, generation: object, writer: object
) -> Temporary:
    old = _text(before).encode()
    return Temporary(
        _path(path), old, seconds_from_json(until), seconds_from_json(for_s), _count(generation), _text(writer)
    )


def _path(obj: object) -> Path:
    if not isinstance(obj, list) or len(obj) > DEPTH_MAX:
        raise ValueError("a path is a list of names")
    return tuple(map(_text, obj))


def _text(obj: object) -> str:
    if not isinstance(obj, str):
        raise TypeError("a name is a text")
    obj.encode()  # raises for half a surrogate pair
    return obj


def _tag(obj: object) -> str:
    if len(text := _text(obj)) > TAG_LENGTH_MAX:
        raise ValueError(f"a tag has at most {TAG_LENGTH_MAX} characters")
    return text


def _count(obj: object) -> int:
    if not is_integer(obj) or not 0 <= obj <= GENERATION_MAX:
        raise ValueError("a generation is an integer")
    return obj


def seconds_from_json(obj: object) -> float:
    """Read a time, or a number of seconds. Raise RemoteProtocolError if it is none."""
    if isinstance(obj, bool) or not isinstance(obj, int | float) or not 0 <= obj < 2**53:
        raise RemoteProtocolError("a time is a number of seconds")
    return float(obj)
