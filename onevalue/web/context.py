"""The components of the node that the HTTP routes use. `tap.py` builds them."""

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
from onevalue.store.countdown import Countdown
from onevalue.store.journal.journal import Journal
from onevalue.store.store import Store
from onevalue.store.undo import Undo
from onevalue.store.writer import Writer
from onevalue.web.access import Access


@dataclass(frozen=True, kw_only=True)
class Context:
    """The dependencies of the HTTP routes.

    Attributes:
        store: holds the current state.
        writer: validates a write and commits it to the journal, then to the store.
        replicator: exchanges states with other nodes, and knows whether this node is still catching up.
        membership: the cluster's members.
        fleet: tracks the condition of each host.
        inquiry: polls the hosts for their state.
        health: reports the health of the node and the fleet.
        journal: the state and its history on disk.
        countdown: knows when each TTL is due.
        undo: computes the inverse of a write.
        applied: collects the reports of local programs on whether they could apply the value.
        signer: signs and verifies messages between nodes.
        clock: the reactor, for timeouts.
        wall_clock: seconds since the epoch, for times that people read.
        name: this node's name.
        version: this package's version.
        started_s: `clock.seconds()` when the node started.
        lag: returns the reactor's lag.
        value_size_max: the largest value that this node accepts, in bytes of JSON.
        cluster_name: `--cluster-name`, or "".
        exposure: returns a warning for each interface that is currently unauthenticated or unencrypted.
        access: checks tokens.
        host_names: the names of this host that browsers may use.
        expects_others: whether the node was started to join others. If so, having no peer indicates a partition.
        cors_origins: the sites whose pages may read from this node (`--cors-origin`).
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
        """The reactor's time in seconds."""
        return self.clock.seconds()

    @property
    def cluster_size(self) -> int | None:
        """The expected number of hosts, for `ack=majority`; None without `--cluster-size`."""
        return self.fleet.cluster_size
