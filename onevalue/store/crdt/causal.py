"""The causal context of a state: a version vector, a stamp per register, unresolved conflicts and pending TTLs.

A register is a unit of merging, usually one key, and its stamp identifies the last write to it. The contexts of two
states are enough to distinguish concurrent writes from sequential ones (merging.py), without a history or a common
ancestor.

A context is normally *deep*: it has a register for every key. While the cluster has nodes of release 0.2, the context
uses the *two-level* format of that release instead. upgrade.py converts a two-level context into a deep one.
"""

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Self

from onevalue.document.paths import Path
from onevalue.document.values import Value, canonical
from onevalue.store.crdt.registers import TWO_LEVELS, Patch, patch_to_json
from onevalue.store.crdt.stamps import Conflict, Override, Stamp, Temporary, Timer

WRITERS_MAX = 512
"""Maximum number of entries in a version vector.

Each run of a node that writes adds an entry. After an entry is pruned, its writes count as seen.
"""

STAMPS_MAX = 512
"""Maximum number of registers whose stamp a causal context keeps."""

CONFLICTS_MAX = 32
"""Maximum number of conflicts that a causal context lists."""

CONFLICT_SIZE_MAX = 256
"""Maximum bytes of an overwritten value kept in a conflict. A longer one survives only in the hosts' histories."""

POSSIBLE_LOSSES_MAX = 16
"""Maximum number of entries in `CausalContext.possible_losses`. Dismissed entries are pruned first."""

CONTEXT_SIZE_MAX = 160 * 1024
"""Maximum size of a causal context's JSON that every release accepts from a peer, in bytes."""

OVERRIDES_SIZE_MAX = 96 * 1024
"""Maximum bytes of JSON for `overrides`, which are never pruned. With `hidden`, they add at most twice this size."""

PRUNED_SIZE_MAX = 128 * 1024
"""The size in bytes to which a context is pruned.

Author names are not counted, because a gossip event may omit them and all nodes must prune identically.
"""

_ENTRY_OVERHEAD = 64
"""Upper bound on the bytes of numbers and punctuation that one stamp or one writer adds to the JSON."""

_NAME_OVERHEAD = 3
"""Bytes of punctuation around each name in a path."""

DIGEST_LENGTH = 16
"""The length of a causal context's digest, in hex digits."""


@dataclass(frozen=True, slots=True)
class CausalContext:
    """The metadata that records which writes a state contains, so that it can be merged with concurrent states.

    Attributes:
        versions: the version vector: the generation of each writer's last write that the state contains.
        versions_floor: the generation up to which all writes count as seen, whatever `versions` says.
        stamps: the last permanent write of each register, including removals.
        stamps_floor: the latest generation at which a register without a stamp can have been written.
        cluster: two-level only: the time of the cluster's first write; 0.0 before it.
        conflicts: overwritten changes that nobody has dismissed or resolved by writing the key.
        temporary: two-level only: the registers that have a TTL.
        possible_losses: merges that may have overwritten changes without listing them as conflicts. Each key is the tag
            of the merge's lower state, and the value says whether the warning was dismissed. Dismissed entries stay, so
            that a lagging node cannot repeat the warning.
        is_deep: whether every key has its own register. The attributes below are empty in a two-level context.
        inherited: the stamps of second-level keys from before the conversion to a deep context. Each also applies to
            the nested keys that have no stamp of their own.
        overrides: the layer of writes with a TTL.
        hidden: the patch that restores the permanent values which the overrides hide.
        latest: the stamp of the newest write that named a key. It cannot be derived, because the largest stamp may just
            come from a fast clock.
    """

    versions: Mapping[str, int] = field(default_factory=dict)
    versions_floor: int = 0
    stamps: Mapping[Path, Stamp] = field(default_factory=dict)
    stamps_floor: int = 0
    cluster: float = 0.0
    conflicts: frozenset[Conflict] = frozenset()
    temporary: frozenset[Temporary] = frozenset()
    possible_losses: Mapping[str, bool] = field(default_factory=dict)
    is_deep: bool = False
    inherited: Mapping[Path, Stamp] = field(default_factory=dict)
    overrides: frozenset[Override] = frozenset()
    hidden: Patch = field(default_factory=dict)
    latest: Stamp | None = None

    # Causality --------------------------------------------------------------------------------------------------------

    def has_seen(self, stamp: Stamp) -> bool:
        """Return whether the state contains the write with this stamp."""
        return self._has(stamp.writer, stamp.generation)

    def contains(self, other: Self) -> bool:
        """Return whether this context includes every write that another context includes."""
        return all(self._has(writer, last) for writer, last in other.versions.items())

    def _has(self, writer: str, generation: int) -> bool:
        return generation <= self.versions_floor or generation <= self.versions.get(writer, 0)

    def recorded(self, path: Path) -> Stamp | None:
        """Return the stamp of a register; None if it was pruned or the register was never written."""
        return self.stamps.get(path) or self.inherited.get(path[:TWO_LEVELS])

    def stamp(self, path: Path) -> Stamp:
        """Return a register's stamp. If none is recorded, return one without a writer, at generation `stamps_floor`."""
        return self.recorded(path) or Stamp(0.0, self.stamps_floor, "")

    @property
    def newest(self) -> Stamp | None:
        """The stamp of the newest write that named a key; None if there is none."""
        return self.latest or max(self.stamps.values(), key=lambda stamp: stamp.key, default=None)

    @property
    def timers(self) -> dict[Timer, Stamp]:
        """The pending TTLs, each with the stamp of its write."""
        timers = {each.timer: self.stamp(each.path) for each in self.temporary}
        return timers | {each.timer: each.stamp for each in self.overrides}

    # Conflicts --------------------------------------------------------------------------------------------------------

    @property
    def possibly_lost(self) -> list[str]:
        """The tags in `possible_losses` that nobody has dismissed."""
        return sorted(tag for tag, dismissed in self.possible_losses.items() if not dismissed)

    def dismissed(self, path: Path) -> Self:
        """Return the context without the conflicts at or below `path`. An empty path also dismisses possible losses."""
        conflicts = frozenset(each for each in self.conflicts if each.path[: len(path)] != path)
        losses = self.possible_losses if path else dict.fromkeys(self.possible_losses, True)
        return replace(self, conflicts=conflicts, possible_losses=losses)

    def with_possible_losses(self, *others: Mapping[str, bool]) -> Self:
        """Return the context with these entries added to `possible_losses`. Dismissed entries stay dismissed."""
        losses = dict(self.possible_losses)
        for tag, dismissed in (item for other in others for item in other.items()):
            losses[tag] = dismissed or losses.get(tag, False)
        newest = sorted(losses, key=lambda tag: (not losses[tag], len(tag), tag), reverse=True)[:POSSIBLE_LOSSES_MAX]
        return replace(self, possible_losses={tag: losses[tag] for tag in newest})

    # Pruning ----------------------------------------------------------------------------------------------------------

    @property
    def has_pruned_writers(self) -> bool:
        """Whether pruning may have raised `versions_floor`. Otherwise only a state without a context raised it."""
        return len(self.versions) >= WRITERS_MAX // 4  # pruning by size or of equal generations leaves fewer

    def bounded(self) -> Self:
        """Return the context pruned to its limits on entries and bytes, oldest entries first."""
        seen, parts = len(self.versions), len(self.stamps) + len(self.inherited)
        lost, temporary = len(self.conflicts), len(self.temporary)
        if seen > WRITERS_MAX or parts > STAMPS_MAX or lost > CONFLICTS_MAX:
            return self._pruned(seen=WRITERS_MAX, parts=STAMPS_MAX, lost=CONFLICTS_MAX, temporary=temporary).bounded()
        if self._is_clearly_small():
            return self
        counts = {"seen": seen, "parts": parts, "lost": lost, "temporary": temporary}
        sizes = {name: len(canonical(each)) for name, each in self.to_json(with_authors=False).items()}
        sizes["parts"] = sizes.get("parts", 0) + sizes.get("inherited", 0)
        if sum(sizes.get(name, 0) for name in counts) <= PRUNED_SIZE_MAX:
            return self
        largest = max(counts, key=lambda name: sizes.get(name, 0))
        return self._pruned(**{**counts, largest: counts[largest] * 7 // 8}).bounded()

    def _is_clearly_small(self) -> bool:
        """Return whether a cheap upper bound on the size is within the limit. This runs for every write."""
        names = [*chain.from_iterable(self.stamps), *chain.from_iterable(self.inherited)]
        writers = [stamp.writer for stamp in chain(self.stamps.values(), self.inherited.values())]
        size = len(canonical("".join(chain(self.versions, names, writers))))
        size += _ENTRY_OVERHEAD * (len(self.versions) + len(writers)) + _NAME_OVERHEAD * len(names)
        if self.conflicts or self.temporary:
            size += len(canonical(CausalContext(conflicts=self.conflicts, temporary=self.temporary).to_json()))
        return size <= PRUNED_SIZE_MAX

    def _pruned(self, *, seen: int, parts: int, lost: int, temporary: int) -> Self:
        """Return the context cut to these numbers of writers (`seen`), stamps (`parts`), conflicts and TTLs."""
        versions, versions_floor = self.versions, self.versions_floor
        if len(versions) > seen:
            versions_floor = max(versions_floor, sorted(versions.values(), reverse=True)[seen])
            versions = {writer: last for writer, last in versions.items() if last > versions_floor}
        ttls = sorted(self.temporary, key=lambda each: (sum(map(len, each.path)), each))[:temporary]
        expiring = {each.path for each in ttls}  # without its stamp, such a TTL would end

        def age(stamp: Stamp, path: Path) -> tuple[object, ...]:
            return (stamp.generation, stamp.key, -len(path), path) if self.is_deep else (stamp.key, path)

        # An inherited stamp goes before all others, or it would stand in for a newer one that was pruned.
        entries = [(True, path, stamp) for path, stamp in self.stamps.items()]
        entries += [(False, path, stamp) for path, stamp in self.inherited.items()]
        entries.sort(key=lambda each: (each[0], each[1] in expiring, age(each[2], each[1])), reverse=True)
        conflicts = sorted(self.conflicts, key=lambda each: age(each.stamp, each.path), reverse=True)[:lost]
        return replace(
            self,
            versions=versions,
            versions_floor=versions_floor,
            stamps={path: stamp for is_own, path, stamp in entries[:parts] if is_own},
            inherited={path: stamp for is_own, path, stamp in entries[:parts] if not is_own},
            stamps_floor=max([self.stamps_floor, *(stamp.generation for _, _, stamp in entries[parts:])]),
            conflicts=frozenset(conflicts),
            temporary=frozenset(ttls),
        )

    # Serialization; causal_parser.py is the inverse -------------------------------------------------------------------

    def encoded(self) -> bytes:
        """Return the context as canonical JSON. Authors are omitted if the result would be too large for peers."""
        text = canonical(self.to_json())
        return text if len(text) <= CONTEXT_SIZE_MAX else canonical(self.to_json(with_authors=False))

    def digest(self, tag: str) -> str:
        """Return 16 hex digits that identify this context together with the state's tag. Authors are not hashed.

        Dismissed `possible_losses` are not hashed either: earlier releases drop that field, and would never agree on a
        digest again.
        """
        fields = self.to_json(with_authors=False)
        fields.pop("possible_losses", None)
        text = canonical([tag, fields, *self.possibly_lost])
        return hashlib.sha256(text).hexdigest()[:DIGEST_LENGTH]

    def to_json(self, *, with_authors: bool = True) -> dict[str, Value]:
        """Return the context as a JSON object, without empty fields."""
        conflicts = sorted(self.conflicts, key=lambda each: (each.path, each.stamp.key))
        fields: dict[str, Value] = {
            "cluster": self.cluster,
            "deep": self.is_deep,
            "forgotten": self.versions_floor,
            "hidden": patch_to_json(self.hidden),
            "inherited": stamps_to_json(self.inherited, with_authors=with_authors),
            "latest": None if self.latest is None else _stamp_json(self.latest, with_authors),
            "lost": [_conflict_json(each, with_authors) for each in conflicts],
            "older": self.stamps_floor,
            "overrides": overrides_to_json(self.overrides, with_authors=with_authors),
            "parts": stamps_to_json(self.stamps, with_authors=with_authors),
            "possible_losses": dict(self.possible_losses),
            "seen": dict(self.versions),
            "temporary": [[[*each.path], each.before.decode(), *each[2:]] for each in sorted(self.temporary)],
        }
        return {name: each for name, each in fields.items() if each}


def stamps_to_json(stamps: Mapping[Path, Stamp], *, with_authors: bool = True) -> list[Value]:
    """Serialize stamps, with one entry for all paths of a write."""
    writes: dict[Stamp | tuple[float, int, str], list[Path]] = {}
    for path, stamp in stamps.items():
        writes.setdefault(stamp if with_authors else stamp.key, []).append(path)
    return [
        [*_stamp_json(Stamp(*stamp), with_authors), [[*path] for path in sorted(writes[stamp])]]
        for stamp in sorted(writes)
    ]


def overrides_to_json(overrides: Iterable[Override], *, with_authors: bool = True) -> list[Value]:
    """Serialize overrides, with one entry for all leaves of a write."""
    writes: dict[tuple[Stamp, float, float], dict[Path, bytes]] = {}
    for each in overrides:
        stamp = each.stamp if with_authors else Stamp(*each.stamp.key)
        writes.setdefault((stamp, each.until, each.for_s), {})[each.path] = each.text
    return [
        [_stamp_json(stamp, with_authors), until, for_s, patch_to_json(patch)]
        for (stamp, until, for_s), patch in sorted(writes.items())
    ]


def _conflict_json(conflict: Conflict, with_author: bool) -> Value:
    path, text, stamp, for_s = conflict
    fields: list[Value] = [[*path], None if text is None else text.decode(), _stamp_json(stamp, with_author)]
    return [*fields, for_s] if for_s else fields


def _stamp_json(stamp: Stamp, with_author: bool) -> list[Value]:
    return [*stamp] if with_author and stamp.author else [*stamp.key]
