"""The route of the flag stream, and what `status` says about the flags that it serves."""

from collections import Counter
from collections.abc import Iterator
from functools import partial

from onevalue.common.problems import Problem
from onevalue.features.flag_stream.events import Feed, FlagEvents
from onevalue.flags.flagd_document import room_problems
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World
from onevalue.web.context import Context
from onevalue.web.cursor_events import Cursors
from onevalue.web.extension import HttpParts
from onevalue.web.openapi.builders import TEXT
from onevalue.web.openapi.components import response
from onevalue.web.program_streams import selector_of
from onevalue.web.router import Level, Route
from onevalue.web.server.request import LimitedRequest
from onevalue.web.state_events import StateTopic


def feature(_config: NodeConfig, _world: World, parts: Parts) -> Feature:
    streams = FlagStreams(parts)
    parts.health.checks.append(streams.problems)
    return Feature(routes=streams.routes)


class FlagStreams:
    """Keeps one `Feed` for each selector that has a stream."""

    def __init__(self, parts: Parts) -> None:
        self._unselected_use = parts.unselected_use
        self._feeds: dict[str, Feed] = {}
        self._stream_counts: Counter[str] = Counter()

    def routes(self, _context: Context, http: HttpParts) -> list[Route]:
        return [
            Route(
                "POST /v1/flags",
                Level.READ,
                lambda request: http.watchers.follow(request, partial(self._open, http.cursors, request)),
                "followFlags",
                "Internal: stream a program's flags and their changes, for the Node.js provider",
                response("the events `flags`, and those of a program's receipts", TEXT, "text/event-stream"),
                (400, 503),
            )
        ]

    def problems(self) -> Iterator[Problem]:
        for feed in self._feeds.values():
            if feed.newest is not None:
                yield from room_problems(feed.newest.entries.document, "Node.js programs", "narrow their `select`")

    def _open(self, cursors: Cursors, request: LimitedRequest, states: StateTopic, *, is_rebuilt: bool) -> FlagEvents:
        selector = selector_of(request)
        feed = self._feeds.get(selector) or Feed(selector, cursors.cluster_name, self._unselected_use.record)
        events = FlagEvents(cursors, states, feed, request, is_rebuilt=is_rebuilt)
        self._feeds[selector] = feed
        self._stream_counts[selector] += 1
        feed.note_use()
        request.notifyFinish().addBoth(events.release).addBoth(self._close, selector)
        return events

    def _close(self, _reason: object, selector: str) -> None:
        self._stream_counts[selector] -= 1
        if not self._stream_counts[selector]:
            del self._stream_counts[selector]
            del self._feeds[selector]
