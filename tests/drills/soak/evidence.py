"""What the drill has done and observed. All times are from `time.monotonic`, and threads only append."""

from collections import Counter
from dataclasses import dataclass, field
from enum import Enum

RECONNECT_TIME_MAX_S = 40.0  # after a partition, members try to reach each other every 30 s


class Outcome(Enum):
    ACKNOWLEDGED = "acknowledged"
    REPLICATED = "acknowledged with ack=2"
    REJECTED = "rejected"
    UNKNOWN = "outcome unknown"


class FaultKind(Enum):
    RESTART = "graceful restarts"
    KILL = "kills"
    LOST_DISK = "lost disks"
    PARTITION = "partitions"


class Language(Enum):
    PYTHON = "Python"
    NODE = "Node.js"


class ReleaseKind(Enum):
    ROLLOUT = "rollout"
    RAMP = "ramp"


@dataclass(frozen=True, slots=True)
class Release:
    """One command and its exit status. A bad release's check always fails. `canary` is a rollout's first node."""

    kind: ReleaseKind
    key: str
    is_bad: bool
    canary: str | None
    status: int
    begun_s: float
    ended_s: float
    last_message: str


@dataclass(frozen=True, slots=True)
class Write:
    """One request to set one key. `run` counts the starts of `node`."""

    key: str
    value: int | bool
    node: str
    run: int
    sent_s: float
    outcome: Outcome

    @property
    def is_acknowledged(self):
        return self.outcome in {Outcome.ACKNOWLEDGED, Outcome.REPLICATED}


@dataclass(frozen=True, slots=True)
class Fault:
    """A fault lasts until its node is ready again, or until the smaller side, `nodes`, is reachable again."""

    kind: FaultKind
    nodes: frozenset[str]
    begun_s: float
    ended_s: float

    def overlaps(self, from_s, until_s):
        recovered_s = self.ended_s
        if self.kind is FaultKind.PARTITION:
            recovered_s += RECONNECT_TIME_MAX_S
        return self.begun_s <= until_s and from_s <= recovered_s


@dataclass(frozen=True, slots=True)
class Read:
    """A program saw a key change. `value` is None if the key vanished."""

    key: str
    value: int | bool | None
    at_s: float


@dataclass(slots=True)
class Program:
    """A watch, and the nodes that it may connect to. A program that is not remote runs on its only node's host.

    Attributes:
        highest: for the key of each release, the highest value that the program has ever read.
    """

    name: str
    nodes: frozenset[str]
    is_remote: bool = False
    language: Language = Language.PYTHON
    reads: list[Read] = field(default_factory=list)
    highest: dict[str, int] = field(default_factory=dict)
    final: dict = field(default_factory=dict)


@dataclass(slots=True)
class Tab:
    """A browser that polls the public port of one node.

    Attributes:
        values: the public keys that it has now.
        polls: the number of responses by their status. None counts the polls without a response.
    """

    node: str
    values: dict = field(default_factory=dict)
    reads: list[Read] = field(default_factory=list)
    polls: Counter = field(default_factory=Counter)


@dataclass(frozen=True, slots=True)
class Receipt:
    """`programs` of `/v1/fleet` after a write, and the programs that still read an older value after that response."""

    write: Write
    at_s: float
    count: dict
    lagging: frozenset[str]

    @property
    def confirms_all(self):
        """Whether the count is complete, and says that all connected programs have the value."""
        return self.count["have"] == self.count["connected"] and not self.count["incomplete"]


@dataclass(slots=True)
class Evidence:
    """Everything that the checker needs.

    Attributes:
        writes: those of one key are in the order in which they were sent.
        repairs: the operator's writes after `final` was recorded. They repeat its values.
        conflicts: the key and the overwritten value of each conflict that a node reported.
        possible_losses: when each tag in `possibly_lost` was first seen.
        final: the keys of each node, after the last fault.
        final_releases: the key of each release, at the first node.
        damaged: the nodes and programs whose whole document in the end is not what those keys predict.
        final_count: `programs` of `/v1/fleet` in the end.
        final_alarms: the problems for which `onevalue status --check` would fail in the end.
        failures: nodes that crashed, hung or logged an internal error, and errors of the drill's own threads.
    """

    node_count: int
    initial: dict = field(default_factory=dict)
    writes: list[Write] = field(default_factory=list)
    repairs: list[Write] = field(default_factory=list)
    releases: list[Release] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)
    programs: list[Program] = field(default_factory=list)
    tabs: list[Tab] = field(default_factory=list)
    receipts: list[Receipt] = field(default_factory=list)
    conflicts: set[tuple] = field(default_factory=set)
    possible_losses: dict[str, float] = field(default_factory=dict)
    final: dict[str, dict] = field(default_factory=dict)
    final_releases: dict[str, int] = field(default_factory=dict)
    damaged: list[str] = field(default_factory=list)
    final_count: dict | None = None
    final_alarms: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)

    @property
    def final_keys(self):
        """The keys of the first node. The checker verifies that the others agree."""
        return next(iter(self.final.values()), {})

    @property
    def writer_count(self):
        return len({(write.node, write.run) for write in self.writes if write.is_acknowledged})

    def note_losses(self, status, now_s):
        """Record the conflicts and possible losses in a response of `/v1/status`."""
        for conflict in status["lost"]:
            self.conflicts.add((".".join(conflict["names"]), conflict.get("value")))
        for tag in status["possibly_lost"]:
            self.possible_losses.setdefault(tag, now_s)
