"""Decide whether a voter's stored vote belongs to this cluster, or was copied from another one with a disk image.

Two clusters can have the same voter names. Paxos would then let the cluster with the higher epoch or ballot overwrite
the other's data. Disk ids are random, however, and an epoch names the disk of each voter: two votes have the same
lineage if they share a disk id. A starting voter compares lineages before it takes part in a round.

The identity of the data directory (store/journal/identity.py) only breaks ties. That identity also changes when a
cluster is renamed or its disks move to new machines, and neither event must cause data loss.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto


@dataclass(frozen=True, slots=True)
class Lineage:
    """What a voter reports about the origin of its vote.

    Attributes:
        disks: the disk ids of this voter and of all voters in its epoch.
        empty: whether the voter has never entered an epoch.
        copied: whether the voter's data directory was last used under another name, in another cluster or on another
            machine.
        has_open_value: whether the voter holds a value written without consensus. If so, the cluster is about to become
            strict.
    """

    disks: tuple[str, ...]
    empty: bool = False
    copied: bool = False
    has_open_value: bool = False


class Verdict(Enum):
    """Whether a starting voter keeps its stored vote, discards it, or waits for more responses."""

    KEEP = auto()
    DISCARD = auto()
    WAIT = auto()


def verdict(own: Lineage, others: Sequence[Lineage], voters: int) -> Verdict:
    """Decide whether to keep or discard the stored vote, given the lineages of the other voters that have responded."""
    majority = voters // 2 + 1
    related = [voter for voter in others if not set(own.disks).isdisjoint(voter.disks)]
    foreign = [voter for voter in others if voter not in related and not voter.empty]
    still_open = sum(voter.has_open_value for voter in others if voter not in related)
    if still_open >= majority or _largest_lineage(own, foreign) >= majority:
        return Verdict.DISCARD
    has_majority = len(related) + 1 >= majority
    if has_majority and not all(voter.copied for voter in (own, *related)):
        return Verdict.KEEP
    if len(others) + 1 < voters:
        return Verdict.WAIT
    if own.copied and not all(voter.copied for voter in foreign):
        return Verdict.DISCARD
    return Verdict.KEEP if has_majority or not foreign else Verdict.WAIT


def _largest_lineage(own: Lineage, foreign: Sequence[Lineage]) -> int:
    """Return the largest number of foreign voters that share a disk id, and count against this voter."""
    voters_by_disk = Counter[str]()
    for voter in foreign:
        if own.copied or not voter.copied:  # copies cannot outvote a directory that has stayed in place
            voters_by_disk.update(set(voter.disks))
    return max(voters_by_disk.values(), default=0)
