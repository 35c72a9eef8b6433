"""The stream /v1/live with what the live page shows.

`LiveFeed` observes the node for all open pages, and has new events made (`facts.LiveTopics`). `watch.Watchers` sends
them.
"""

import json
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from klein import Klein
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.internet.task import LoopingCall, deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.scheduler import cancel
from onevalue.features.page.poll_schedule import Survey
from onevalue.features.page.topics import HISTORY_SENT_MAX, LiveTopics, RecentEvents, RecentStates, serialize_node
from onevalue.health.fleet import ALL_ASKED_MAX
from onevalue.replication.undo import own_line
from onevalue.store.crdt.attribution import as_news, changes_of_others
from onevalue.store.journal.records import HistoryEntry
from onevalue.store.state import State
from onevalue.store.store import Change
from onevalue.web.context import Context
from onevalue.web.event_stream import HEARTBEAT, named_event
from onevalue.web.server.request import LimitedRequest
from onevalue.web.views.stale_switches import StaleSwitches
from onevalue.web.watch import Watchers

T = TypeVar("T")

PREAMBLE = b": what the page at / shows: access, state, hosts, history\n"

BEAT_INTERVAL_S = 5.0
"""Seconds between two signs of life on the stream of a page. A page that misses two of them connects again."""

PAUSE_S = 0.4
"""Seconds between two events of a topic at least."""


Compose = Callable[[], Coroutine[Any, Any, Mapping[str, object]]]
"""Makes the JSON object of an event, perhaps in several turns of the reactor."""


@dataclass(eq=False, slots=True)
class LiveTopic:
    """A topic of /v1/live. Its event holds everything about the topic, so a slow page may miss some of them."""

    name: str
    event: bytes = b""
    version: int = 0

    def renew(self, event: bytes) -> None:
        """Take over a new event."""
        self.event, self.version = event, self.version + 1


class LiveFeed:
    """GET /v1/live. Observes the node for all pages, and has the hosts asked what they hold while a page is open.

    With no page open, nothing is asked, made or timed.

    Args:
        context: the node.
        watchers: has the streams to the pages.
    """

    _log = Logger(namespace="onevalue.web")

    def __init__(self, context: Context, watchers: Watchers, left_off: StaleSwitches) -> None:
        self._context = context
        self._watchers = watchers
        self._pages = 0
        self._recent = RecentStates(context.fleet)
        self._happenings = RecentEvents()
        self._survey = Survey()
        self._asking: Deferred[None] | None = None
        self._next_question: IDelayedCall | None = None
        facts = LiveTopics(context, self._recent, self._happenings, left_off)
        self._state, self._hosts, self._history = map(LiveTopic, ("state", "hosts", "history"))
        self._compose: Mapping[LiveTopic, Compose] = {
            self._state: facts.state,
            self._hosts: facts.hosts,
            self._history: facts.history,
        }
        self._life = LiveTopic("life")  # its events are comments
        self._topics = (*self._compose, self._life)
        self._touched: dict[LiveTopic, None] = {}
        self._making: Deferred[None] | None = None
        self._beating = LoopingCall(self._beat)
        self._beating.clock = context.clock
        self._happenings.add("started", "this node started", context.wall_clock())
        context.store.observe(self._changed)
        context.store.observe_explanations(self._explained)
        context.membership.observe_members(self._members_changed)
        context.membership.observe_member_events(lambda happening: self._happened(happening.kind, happening.text))
        context.replicator.observe_ready(self._now_ready)
        context.journal.observe_problem(self._disk_changed)

    def add_to(self, app: Klein) -> None:
        """Register the route on `app`."""
        app.route("/v1/live", methods=["GET"])(self.live)

    def live(self, request: LimitedRequest) -> bytes | Deferred[bytes]:
        """Send what the client may do, the newest event of each topic, then each new one, until the client is gone."""
        access = self._context.access
        once = {
            "access": {"write": access.may_write(request), "author": access.comment_on(request)},
            "node": serialize_node(self._context),
        }
        preamble = PREAMBLE + b"".join(named_event(kind, json.dumps(told).encode()) for kind, told in once.items())
        ended = self._watchers.stream(request, preamble, self._topics, [0] * len(self._topics))
        if isinstance(ended, Deferred):
            self._pages += 1
            if self._pages == 1:
                self._opened()
            ended.addBoth(self._left)
        return ended

    # Pages open and close -------------------------------------------------------------------------------------------

    def _opened(self) -> None:
        self._survey.want(self._context.now)
        self._arm()
        self._touch(self._state)
        self._beating.start(BEAT_INTERVAL_S)
        reading = self._context.journal.history(HISTORY_SENT_MAX + 1)
        reading.addErrback(lambda _: [])  # if it cannot be read, the headline says so
        reading.addCallback(self._remember)

    def _remember(self, entries: Sequence[HistoryEntry]) -> None:
        if self._pages:
            others = {entry.state.tag: entry.changes for entry in entries}
            self._recent.remember([*own_line(entries), self._context.store.current], others)
            self._touch(self._history)

    def _left(self, result: T) -> T:
        self._pages -= 1
        if not self._pages:
            self._beating.stop()
            cancel(self._next_question)
            self._next_question = None
            self._touched = {}
            for work in (self._asking, self._making):
                if work is not None:
                    work.cancel()
            for topic in self._topics:
                topic.event, topic.version = b"", 0
            self._recent.clear()
        return result

    def _beat(self) -> None:
        """Show the pages that this node is alive, and what changes without a call of an observer."""
        self._life.renew(HEARTBEAT)
        self._watchers.notify()
        self._touch(self._hosts)
        if self._context.countdown.due:  # a peer's remainder or a jump of the wall clock may have moved a deadline
            self._touch(self._state)

    # Events ---------------------------------------------------------------------------------------------------------

    def _touch(self, *topics: LiveTopic) -> None:
        """Make new events of these topics soon, if a page is open."""
        if self._pages:
            self._touched |= dict.fromkeys(topics)
            if self._making is None:
                self._making = Deferred.fromCoroutine(self._make())
                self._making.addErrback(lambda failure: failure.trap(CancelledError)).addCallback(self._made)

    async def _make(self) -> None:
        await deferLater(self._context.clock, 0, lambda: None)
        while self._touched:
            topics, self._touched = self._touched, {}
            for topic in topics:
                event = await Deferred.fromCoroutine(self._event_of(topic)).addErrback(self._not_told, topic)
                if event not in (None, topic.event):
                    topic.renew(event)
            self._watchers.notify()
            await deferLater(self._context.clock, PAUSE_S, lambda: None)

    async def _event_of(self, topic: LiveTopic) -> bytes:
        return named_event(topic.name, json.dumps(await self._compose[topic](), allow_nan=False).encode())

    def _not_told(self, failure: Failure, topic: LiveTopic) -> None:
        """Log the error, and go on with the other topics."""
        if failure.check(CancelledError) is not None:
            failure.raiseException()
        self._log.failure("telling of {topic} failed, and goes on", failure, topic=topic.name)

    def _made(self, _: object) -> None:
        self._making = None

    # Observers of the node ------------------------------------------------------------------------------------------

    def _changed(self, change: Change) -> None:
        if self._pages:
            now = self._context.now
            measured = 1 < len(self._context.fleet.up()) <= ALL_ASKED_MAX
            others = changes_of_others(change.old, change.new)
            self._recent.add(as_news(change.old, change.new), now, measured=measured, others=others)
            self._survey.want(now)
            self._arm()
            self._touch(self._state, self._hosts, self._history)

    def _explained(self, state: State) -> None:
        self._recent.explain(state)
        self._touch(self._state, self._hosts, self._history)

    def _members_changed(self) -> None:
        if self._pages:
            self._arm()
            self._touch(self._hosts)

    def _happened(self, kind: str, text: str) -> None:
        self._happenings.add(kind, text, self._context.wall_clock())
        self._touch(self._hosts, self._history)

    def _now_ready(self) -> None:
        self._happened("ready", f"this node takes writes: {self._context.replicator.ready_because}")

    def _disk_changed(self) -> None:
        problem = self._context.journal.problem
        if problem is None:
            self._happened("recovered", "the disk takes writes again")
        else:
            self._happened("disk", f"the disk does not take writes: {problem}")

    # Questions to the hosts ----------------------------------------------------------------------------------------

    def _settle(self) -> None:
        if not self._recent.pending:
            return
        others = [member.name for member in self._context.fleet.up() if member.name != self._context.name]
        if self._recent.settle(others, self._context.now):
            self._touch(self._history)

    def _arm(self) -> None:
        """Set the delayed call for the next question."""
        cancel(self._next_question)
        at = self._survey.next_question(len(self._context.fleet.up()))
        self._next_question = (
            None if at is None else self._context.clock.callLater(max(0.0, at - self._context.now), self._ask)
        )

    def _ask(self) -> None:
        self._next_question = None
        self._survey.asked(self._context.now)
        self._asking = self._context.inquiry.ask()
        self._asking.addErrback(lambda failure: failure.trap(CancelledError)).addCallback(self._over)

    def _over(self, _: object) -> None:
        """Note that the question is over, and plan the next one."""
        self._asking = None
        self._settle()
        self._survey.ended(self._context.now, all_hold_it=not self._recent.pending)
        if self._pages:
            self._arm()
            self._touch(self._hosts)
