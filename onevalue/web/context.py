"""The parts of the node that the HTTP routes use. `node/assembly.py` makes them."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from twisted.internet.interfaces import IReactorTime

from onevalue import __version__
from onevalue.common.membership import IMembership
from onevalue.common.metrics import LagFigures
from onevalue.document.values import VALUE_SIZE_DEFAULT
from onevalue.health.applied import Applied
from onevalue.health.fleet import Fleet
from onevalue.health.poller import FleetPoller
from onevalue.health.report import HealthReport
from onevalue.replication import Replicator
from onevalue.replication.signing import Signer
from onevalue.replication.undo import Undo
from onevalue.store.countdown import Countdown
from onevalue.store.journal.journal import Journal
from onevalue.store.store import Store
from onevalue.store.writer import Writer
from onevalue.web.security import Access


@dataclass(frozen=True, kw_only=True)
class Context:
    """The node as its HTTP service sees it.

    Attributes:
        store: the value.
        writer: writes a new value: to the journal first, then to the store.
        replicator: decides about states from other nodes, and knows whether this node is still learning the value.
        membership: the members of the cluster.
        fleet: knows the hosts.
        inquiry: asks the hosts what they hold.
        health: says how the node and its fleet are.
        journal: the value and its history on disk.
        countdown: knows when each TTL is due.
        undo: knows what takes back a write.
        applied: takes what programs on this host say about the value.
        signer: signs statements between nodes, and checks signatures.
        clock: the reactor, for time in the program.
        wall_clock: seconds since 1970, for times that people read.
        name: name of this node.
        version: version of this package.
        started_s: `clock.seconds()` when the node started.
        lag: returns how late the reactor is.
        value_size_max: largest value that may be written here, in bytes of JSON.
        cluster_name: what the live page calls the cluster (`--cluster-name`); "" if not given.
        exposure: returns a sentence for each thing that is open or unencrypted now.
        access: checks tokens.
        host_names: names of this host that browsers may use.
        expects_others: True if this node was started to join others. Then "no other member" means that it is cut off.
        cors_origins: web sites whose pages may read here (`--cors-origin`).
    """

    store: Store
    writer: Writer
    replicator: Replicator
    membership: IMembership
    fleet: Fleet
    inquiry: FleetPoller
    health: HealthReport
    journal: Journal
    countdown: Countdown
    undo: Undo
    applied: Applied
    signer: Signer
    clock: IReactorTime
    wall_clock: Callable[[], float]
    name: str
    version: str = __version__
    started_s: float
    lag: Callable[[], LagFigures]
    value_size_max: int = VALUE_SIZE_DEFAULT
    cluster_name: str = ""
    exposure: Callable[[], Sequence[str]] = tuple
    access: Access = field(default_factory=Access)
    host_names: Sequence[str] = ()
    expects_others: bool = False
    cors_origins: Sequence[str] = ()

    @property
    def now(self) -> float:
        """Seconds of the reactor."""
        return self.clock.seconds()

    @property
    def cluster_size(self) -> int | None:
        """How many hosts there should be, for `ack=majority`; None if nobody has said so (`--cluster-size`)."""
        return self.fleet.cluster_size
