"""Check a cluster's guarantees against the acknowledged writes, the disks and the recorded reads. Pure: no I/O.

The invariants, from docs/reference/guarantees.md:

- An acknowledged write is on the disk of the node that acknowledged it. Its tag is in that node's history even if
  another write won, unless that disk was lost.
- Each node keeps the largest state that it has seen. The final state is therefore at least as large as every
  acknowledged write, by generation and then value: the newest survives, and the others were overwritten, not lost.
- A node restarts, even after `kill -9`, with at least what it had acknowledged, before it contacts any peer.
- While a node runs, it serves reads and they are monotonic. Replicated states may not have reached its disk when it
  stops; it then receives them again from its peers.
"""

from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass

from tests.drills.records import Reads, Written

DESCRIBED_MAX = 3
"""The maximum number of violations of one kind that are described."""


@dataclass(frozen=True, slots=True)
class Restart:
    """A restart with an intact disk: the generation and value loaded, and the newest acknowledged before."""

    node: str
    held: tuple[int, int]
    acknowledged: tuple[int, int]


@dataclass(frozen=True, slots=True)
class Evidence:
    """Everything recorded during a drill.

    Attributes:
        acknowledged: the writes that any node acknowledged.
        histories: the tags in the history of each node whose disk survived.
        final: the final state of each node.
        restarts: the restarts with an intact disk.
        reads: the reads of each node.
    """

    acknowledged: Sequence[Written]
    histories: Mapping[str, AbstractSet[str]]
    final: Mapping[str, Written]
    restarts: Sequence[Restart]
    reads: Mapping[str, Reads]


def faults(evidence: Evidence) -> list[str]:
    """Return a sentence for each violated guarantee."""
    return [*_disagreement(evidence), *_lost(evidence), *_forgotten(evidence), *_reading(evidence)]


def _disagreement(evidence: Evidence) -> list[str]:
    tags = {name: state.tag for name, state in evidence.final.items()}
    return [] if len(set(tags.values())) == 1 else [f"the nodes do not hold the same state: {tags}"]


def _lost(evidence: Evidence) -> list[str]:
    absent = [
        f"{each.node} acknowledged {each.tag}, which is not on its disk"
        for each in evidence.acknowledged
        if each.node in evidence.histories and each.tag not in evidence.histories[each.node]
    ]
    newest = max(evidence.acknowledged, default=None)
    above = [
        f"{newest.node} acknowledged {newest.tag}, and {name} holds {state.tag}, which is below it"
        for name, state in evidence.final.items()
        if newest is not None and (state.generation, state.value) < (newest.generation, newest.value)
    ]
    return [*_few(absent), *above]


def _forgotten(evidence: Evidence) -> list[str]:
    return [
        f"{each.node} came back with {each.held} (generation, value), and had acknowledged {each.acknowledged}"
        for each in evidence.restarts
        if each.held < each.acknowledged
    ]


def _reading(evidence: Evidence) -> list[str]:
    found = []
    for name, reads in evidence.reads.items():
        found += [f"{name}: {what}" for what in _few([*reads.steps_back, *reads.failures])]
        if not reads.succeeded:
            found.append(f"{name} answered no read at all")
    return found


def _few(sentences: Sequence[str]) -> list[str]:
    more = len(sentences) - DESCRIBED_MAX
    return [*sentences[:DESCRIBED_MAX], *([f"and {more} more of that kind"] if more > 0 else [])]
