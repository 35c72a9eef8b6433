"""The route of the flag stream."""

from collections import Counter
from functools import partial

from klein import Klein
from twisted.internet.defer import Deferred

from onevalue.features.nodejs_stream.events import Feed, FlagEvents
from onevalue.node.assembly import Parts
from onevalue.node.feature import Feature
from onevalue.node.options.config import NodeConfig
from onevalue.node.runtime import Runtime
from onevalue.web.openapi.builders import TEXT, response
from onevalue.web.router import Level, operation
from onevalue.web.server.request import LimitedRequest
from onevalue.web.watch.cursor_events import Cursors
from onevalue.web.watch.program_streams import selector_of
from onevalue.web.watch.state_events import StateTopic
from onevalue.web.watch.watchers import Watchers


def feature(_config: NodeConfig, _runtime: Runtime, _parts: Parts) -> Feature:
    streams = FlagStreams()
    return Feature(routes=lambda _, http: [FlagStreamRoutes(streams, http.watchers, http.cursors)])


class FlagStreams:
    """Keeps one `Feed` for each selector that has a stream."""

    def __init__(self) -> None:
        self._feeds: dict[str, Feed] = {}
        self._stream_counts: Counter[str] = Counter()

    def open(self, cursors: Cursors, request: LimitedRequest, states: StateTopic, *, is_rebuilt: bool) -> FlagEvents:
        selector = selector_of(request)
        feed = self._feeds.get(selector) or Feed(selector, cursors.cluster_name)
        events = FlagEvents(cursors, states, feed, request, is_rebuilt=is_rebuilt)
        self._feeds[selector] = feed
        self._stream_counts[selector] += 1
        request.notifyFinish().addBoth(events.release).addBoth(self._close, selector)
        return events

    def _close(self, _reason: object, selector: str) -> None:
        self._stream_counts[selector] -= 1
        if not self._stream_counts[selector]:
            del self._stream_counts[selector]
            del self._feeds[selector]


class FlagStreamRoutes:
    app = Klein()

    def __init__(self, streams: FlagStreams, watchers: Watchers, cursors: Cursors) -> None:
        self._streams = streams
        self._watchers = watchers
        self._cursors = cursors

    @app.route("/v1/flags", methods=["POST"])
    @operation(
        Level.READ,
        "followFlags",
        "Internal: stream a program's flags and their changes, for the Node.js provider",
        success=response("the events `flags`, and those of a program's receipts", TEXT, "text/event-stream"),
        failures=(400, 503),
        parameters=("max_stale",),
    )
    def follow(self, request: LimitedRequest) -> bytes | Deferred[bytes]:
        return self._watchers.follow(request, partial(self._streams.open, self._cursors, request))
