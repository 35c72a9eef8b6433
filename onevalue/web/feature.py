"""What an option brings that the rest of a node can do without (docs/architecture.md, "To add an option").

`node/config.py` names a folder beside the option: its guest. If the option is set, the node imports `feature.py` there,
and calls the function `feature`. Nobody else imports that folder. A guest that must change the journal before the node
reads it also has a function `prepare(config, journal)`.
"""

from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Protocol

from twisted.application.service import Service
from twisted.internet.defer import Deferred, succeed

from onevalue.common.metrics import ClientFigures
from onevalue.document.values import Value

if TYPE_CHECKING:
    from klein import Klein

    from onevalue.web.context import Context
    from onevalue.web.counters import LastChangingWrite, Served, Traffic
    from onevalue.web.openapi.document import Operation
    from onevalue.web.openapi.schemas import Part
    from onevalue.web.views.stale_switches import LeftOff
    from onevalue.web.watch import Watchers
    from onevalue.web.writes import Writes


AnswerCall = Callable[[bytes], Coroutine[Any, Any, bytes]]
"""Returns the answer to a call. Raises JournalError and NotReadyError."""


class Routes(Protocol):
    """HTTP routes."""

    def add_to(self, app: "Klein") -> None:
        """Register the routes on `app`."""


@dataclass(frozen=True, kw_only=True)
class HttpParts:
    """The parts of the HTTP server that routes of guests use.

    Attributes:
        watchers: has the streams, and the reads that wait.
        writes: carries out writes, and answers them.
        traffic: counts connections and requests.
        served: counts answers.
        last_change: knows which write has changed the value last.
        left_off: knows which switches were left off.
    """

    watchers: "Watchers"
    writes: "Writes"
    traffic: "Traffic"
    served: "Served"
    last_change: "LastChangingWrite"
    left_off: "LeftOff"


@dataclass(frozen=True, kw_only=True)
class Description:
    """What /v1/openapi.json says of a guest.

    Attributes:
        operations: its routes.
        schemas: those of their JSON, by name.
        status: the schemas of its members of /v1/status that may be missing.
    """

    operations: "Sequence[Operation]" = ()
    schemas: "Part" = field(default_factory=dict)
    status: "Part" = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class Feature:
    """What a guest brings. It leaves out what it does not have.

    Attributes:
        services: they stop when the node has left its cluster.
        copies: services that keep the value somewhere. They stop after the last write.
        connections_max: connections of the node that its clients may have; HTTP has the others.
        routes: makes its HTTP routes.
        description: returns what clients may know of them.
        warnings: returns what keeps its programs from using a value, a sentence each, without its full stop. It never
            raises.
        calls: answer the signed calls of other nodes, by their path.
        newest: has this node hold the newest write of the whole cluster. Raises NotReadyError if it cannot.
        status: returns its members of /v1/status.
        gauges: returns its metrics: what each means, and its number now, by the name.
        clients: returns the counters of its server, for /v1/status and the metrics.
        exposure: returns a sentence for each thing that it leaves open to other hosts.
        written: returns a Deferred that fires when its copies show the newest state, or soon if they cannot.
        reload: reads its files again, after those of the tokens. It raises ConfigError, and changes nothing, if one is
            wrong.
        kept: what the log says then: "the key stays as it was".
    """

    services: Sequence[Service] = ()
    copies: Sequence[Service] = ()
    connections_max: int = 0
    routes: "Callable[[Context, HttpParts], Sequence[Routes]]" = lambda *_: ()
    description: Callable[[], Description] = Description
    warnings: Callable[[Value], Sequence[str]] | None = None
    calls: Mapping[str, AnswerCall] = field(default_factory=dict)
    newest: Callable[[], Awaitable[object]] | None = None
    status: Callable[[], Mapping[str, object]] = dict
    gauges: Callable[[], Mapping[str, tuple[str, float]]] = dict
    clients: Callable[[], ClientFigures] | None = None
    exposure: Callable[[], Sequence[str]] = tuple
    written: Callable[[], Deferred[Any]] = lambda: succeed(None)
    reload: Callable[[], None] = lambda: None
    kept: str = "one part stays as it was"


def calls_of(features: Iterable[Feature]) -> Mapping[str, AnswerCall]:
    """Return what answers the signed calls of other nodes, by their path."""
    return {path: answer for feature in features for path, answer in feature.calls.items()}
