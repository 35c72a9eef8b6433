"""/v1/watch: the event stream of the state."""

from klein import Klein
from twisted.internet.defer import Deferred

from onevalue.web.openapi.builders import FLAG, OBJECT, SECONDS, TEXT, both, described, listed, record, ref, response
from onevalue.web.router import Level, operation
from onevalue.web.server.request import LimitedRequest
from onevalue.web.watch.watchers import HEARTBEAT_INTERVAL_S, Watchers

_FOUNDED = (
    "the time of the cluster's first write or restore. Generations restart when a cluster is rebuilt, so accept a"
    " lower generation if it comes with a later `founded`"
)
_REBUILT = (
    "a strict cluster has neither the state in OneValue-Held nor a later one. Accept the next state, whatever its"
    " generation"
)
_PLACE = (
    "with OneValue-Place, before the first state. The program is a canary, and reads `$rollout.next`, if"
    " `$rollout.canaries` has one of its `replica_ids`. A remote program is also a canary if that list has `*`, or"
    " `@` followed by its `member`. A local program is also a canary if its `member` is in `$rollout.on`. Without"
    " `canaries` or without `replica_ids`, only `on` counts"
)
_EVENTS = {
    "message": both(ref("NodeState"), {}, {"founded": described(SECONDS, _FOUNDED)}),
    "rebuilt": described(OBJECT, _REBUILT),
    "receipts": described(TEXT, "with OneValue-Program, before any state: the `id` for /v1/heartbeat, unquoted"),
    "probe": described(OBJECT, "with OneValue-Program: post the last receipt again"),
    "place": record({"member": TEXT, "replica_ids": listed(TEXT), "is_remote": FLAG}, description=_PLACE),
}
_PROGRAM_HEADERS = (
    "OneValue-Program",
    "OneValue-Process",
    "OneValue-Hostname",
    "OneValue-Pid",
    "OneValue-Entry-Point",
    "OneValue-Select",
    "OneValue-Host",
    "OneValue-Place",
)


class WatchRoutes:
    app = Klein()

    def __init__(self, watchers: Watchers) -> None:
        self._watchers = watchers

    @app.route("/v1/watch", methods=["GET"])
    @operation(
        Level.READ,
        "watchValue",
        "Watch the document: the state, then each change, as server-sent events",
        description=(
            "The stream begins with the current state, unless Last-Event-ID is its tag. A slow client skips"
            " states, and there is no replay. `x-events` describes each kind of event. Programs should add"
            " `local=true`, because a rollout otherwise appears as the key `$rollout`.\n\n"
            f"The node sends a comment every {HEARTBEAT_INTERVAL_S:g} s. If nothing arrives for longer, the node"
            " may be frozen, so connect to another node. A partitioned node keeps sending comments, so add"
            " `max_stale`, or poll /readyz?majority=true.\n\n"
            "After a reconnection, the node may lack writes that you have seen. Ignore a state with a lower"
            " generation, unless `founded` or the event `rebuilt` shows that the cluster was rebuilt. But take every"
            " switch that is off in such a state, because a lagging node can accept a new kill switch.\n\n"
            "A node that is stopping or full responds with 503, as does a starting node to `local=true`. But a"
            " client that accepts `text/event-stream` gets status 200 and an empty stream instead, because"
            " EventSource gives up after any error. So reconnect whenever a stream ends. After a proxy's 502, even"
            " a web page must reconnect by itself.\n\n"
            "The values of the headers that describe a program are percent-encoded."
        ),
        success=response(
            "events: `id` is the tag, `data` the state", {**TEXT, "x-events": _EVENTS}, "text/event-stream"
        ),
        failures=(503,),
        parameters=("Last-Event-ID", "OneValue-Held", "files", "local", "max_stale", *_PROGRAM_HEADERS),
    )
    def watch(self, request: LimitedRequest) -> bytes | Deferred[bytes]:
        return self._watchers.watch(request)

    @app.route("/v1/watch", methods=["POST"])
    @operation(
        Level.READ,
        "watchFromCursor",
        "Internal: the same stream, for a client whose cursor is too long for a header",
        success=response("the events of GET", TEXT, "text/event-stream"),
        failures=(503,),
        parameters=("max_stale",),
    )
    def watch_from_cursor(self, request: LimitedRequest) -> bytes | Deferred[bytes]:
        return self._watchers.watch(request)
