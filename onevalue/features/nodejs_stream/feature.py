"""The route of the flag stream, and what `status` says about the flags that it serves."""

from collections import Counter
from collections.abc import Iterator
from functools import partial

from klein import Klein
from twisted.internet.defer import Deferred

from onevalue.common.monitoring.problems import Problem
from onevalue.features.nodejs_stream.entries import InlinedEntries
from onevalue.features.nodejs_stream.events import Feed, FeedKey, FlagEvents
from onevalue.flags.export.flagd_document import room_problems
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


def feature(_config: NodeConfig, _runtime: Runtime, parts: Parts) -> Feature:
    streams = FlagStreams(parts)
    return Feature(
        routes=lambda _, http: [FlagStreamRoutes(streams, http.watchers, http.cursors)], checks=[streams.problems]
    )


class FlagStreams:
    """Keeps one `Feed` for each selector that has a stream."""

    def __init__(self, parts: Parts) -> None:
        self._flagd_selectors = parts.flagd_selectors
        self._feeds: dict[FeedKey, Feed] = {}
        self._stream_counts: Counter[FeedKey] = Counter()

    def problems(self) -> Iterator[Problem]:
        for feed in self._feeds.values():
            if feed.newest is not None and isinstance(feed.newest.entries, InlinedEntries):
                document = feed.newest.entries.document
                yield from room_problems(document, "Node.js programs with 0.14's provider", "upgrade onevalue-provider")

    def open(self, cursors: Cursors, request: LimitedRequest, states: StateTopic, *, is_rebuilt: bool) -> FlagEvents:
        key = FeedKey(selector_of(request), is_inlined=request.getHeader(b"OneValue-Shared-Rules") != b"1")
        feed = self._feeds.get(key) or Feed(key, cursors.cluster_name, self._flagd_selectors.record)
        events = FlagEvents(cursors, states, feed, request, is_rebuilt=is_rebuilt)
        self._feeds[key] = feed
        self._stream_counts[key] += 1
        feed.note_use()
        request.notifyFinish().addBoth(events.release).addBoth(self._close, key)
        return events

    def _close(self, _reason: object, key: FeedKey) -> None:
        self._stream_counts[key] -= 1
        if not self._stream_counts[key]:
            del self._stream_counts[key]
            del self._feeds[key]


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
