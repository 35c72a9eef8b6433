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
    related = [each for each in others if not set(own.disks).isdisjoint(each.disks)]
    foreign = [each for each in others if each not in related and not each.empty]
    # Copies cannot outvote a directory that has stayed in place.
    against = Counter(disk for each in foreign if own.copied or not each.copied for disk in dict.fromkeys(each.disks))
    still_open = sum(each.has_open_value for each in others if each not in related)
    if max([still_open, *against.values()]) >= majority:
        return Verdict.DISCARD
    has_majority = len(related) + 1 >= majority
    if has_majority and not all(each.copied for each in (own, *related)):
        return Verdict.KEEP
    if len(others) + 1 < voters:
        return Verdict.WAIT
    if own.copied and not all(each.copied for each in foreign):
        return Verdict.DISCARD
    return Verdict.KEEP if has_majority or not foreign else Verdict.WAIT
