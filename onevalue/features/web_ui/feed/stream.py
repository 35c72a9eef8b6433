"""The /v1/live stream, which feeds the web UI.

`LiveFeed` observes the node on behalf of all open tabs, `topics.LiveTopics` builds the events, and `Watchers`
sends them.
"""

import json
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from klein import Klein
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.internet.task import LoopingCall, deferLater
from twisted.python.failure import Failure

from onevalue.common.monitoring.logs import class_log
from onevalue.common.scheduling.scheduler import cancel
from onevalue.document.values import VALUE_SIZE_DEFAULT
from onevalue.features.web_ui.feed.node_links import NodeLinks
from onevalue.features.web_ui.feed.poll_schedule import PollSchedule
from onevalue.features.web_ui.feed.polled_hosts import PolledHosts
from onevalue.features.web_ui.feed.topics import HISTORY_SENT_MAX, LiveTopics, RecentEvents, RecentStates
from onevalue.health.fleet import ALL_POLLED_MAX
from onevalue.health.poller import RESPONSE_TIME_MAX_S
from onevalue.store.journal.records import HistoryEntry
from onevalue.store.state import State
from onevalue.store.store import Change
from onevalue.store.write_search import states_with_overrides
from onevalue.web.access import Access
from onevalue.web.context import Context
from onevalue.web.openapi.builders import TEXT, ref, response
from onevalue.web.router import Level, operation
from onevalue.web.server.request import LimitedRequest
from onevalue.web.views.stale_switches import StaleSwitches
from onevalue.web.watch.event_stream import HEARTBEAT, named_event
from onevalue.web.watch.watchers import Watchers

PREAMBLE = b": what the page at / shows: access, state, hosts, history\n"

BEAT_INTERVAL_S = 1.0
"""The interval between heartbeats on a tab's stream. A tab that misses three says that the node is silent."""

REFRESH_INTERVAL_S = 5.0  # for the topics that can change without an observer being called

PAUSE_S = 0.4  # the minimum interval between two events of a topic

_EVENTS = {kind: ref(f"Live{kind.capitalize()}") for kind in ("access", "state", "hosts", "history")}

Compose = Callable[[], Coroutine[Any, Any, Mapping[str, object]]]
"""Builds an event's JSON object, possibly over several turns of the reactor."""


@dataclass(eq=False, slots=True)
class LiveTopic:
    """A topic of /v1/live. Each event is a full snapshot of the topic, so a slow tab can safely skip some."""

    name: str
    event: bytes = b""
    version: int = 0

    def renew(self, event: bytes) -> None:
        self.event = event
        self.version = self.version + 1


class LiveFeed:
    """Observes the node for all tabs, and polls the hosts while a tab is open.

    While no tab is open, there are no polls, events or timers.
    """

    _log = class_log("onevalue.features.page.feed.stream.LiveFeed")

    def __init__(self, context: Context, watchers: Watchers, stale_switches: StaleSwitches, links: NodeLinks) -> None:
        self._context = context
        self._watchers = watchers
        self._pages = 0
        self._recent = RecentStates(context.fleet)
        self._events = RecentEvents()
        self._schedule = PollSchedule()
        self._polling: Deferred[None] | None = None
        self._next_poll: IDelayedCall | None = None
        topics = LiveTopics(context, self._recent, self._events, stale_switches, links)
        self._count_hosts = topics.hosts
        self._polled = PolledHosts()
        self._state, self._hosts, self._history = map(LiveTopic, ("state", "hosts", "history"))
        self._compose: Mapping[LiveTopic, Compose] = {
            self._state: topics.state,
            self._hosts: self._compose_hosts,
            self._history: topics.history,
        }
        self._heartbeat = LiveTopic("life")  # its events are comments
        self._topics = (*self._compose, self._heartbeat)
        self._touched: dict[LiveTopic, None] = {}
        self._making: Deferred[None] | None = None
        self._beating = LoopingCall(self._beat)
        self._beating.clock = context.clock
        self._refreshing = LoopingCall(self._refresh)
        self._refreshing.clock = context.clock
        self._events.add("started", "this node started", context.wall_clock())
        context.store.observe(self._changed)
        context.store.observe_explanations(self._explained)
        context.membership.observe_members(self._members_changed)
        context.membership.observe_member_events(lambda event: self._add_event(event.kind, event.text))
        context.replicator.observe_ready(self._now_ready)
        context.journal.observe_problem(self._disk_changed)

    def stream(self, request: LimitedRequest, preamble: bytes) -> bytes | Deferred[bytes]:
        """Send the preamble and each topic's newest event, then new events until the client disconnects."""
        ended = self._watchers.stream(request, preamble, self._topics, [0] * len(self._topics))
        if isinstance(ended, Deferred):
            self._pages += 1
            if self._pages == 1:
                self._opened()
            ended.addBoth(self._left)
        return ended

    # Tabs open and close -------------------------------------------------------------------------------------------

    def _opened(self) -> None:
        self._schedule.want(self._context.now)
        self._arm()
        self._touch(self._state)
        self._beating.start(BEAT_INTERVAL_S)
        self._refreshing.start(REFRESH_INTERVAL_S)
        reading = self._context.journal.history(
            HISTORY_SENT_MAX + 1, size_max=(HISTORY_SENT_MAX + 1) * VALUE_SIZE_DEFAULT
        )
        reading.addErrback(lambda _: [])  # the headline reports an unreadable journal
        reading.addCallback(self._remember)

    def _remember(self, entries: Sequence[HistoryEntry]) -> None:
        if self._pages:
            others = {entry.state.tag: entry.changes for entry in entries}
            self._recent.remember([*states_with_overrides(entries), self._context.store.current], others)
            self._touch(self._history)

    def _left[T](self, result: T) -> T:
        self._pages -= 1
        if not self._pages:
            self._beating.stop()
            self._refreshing.stop()
            cancel(self._next_poll)
            self._next_poll = None
            self._touched = {}
            for work in (self._polling, self._making):
                if work is not None:
                    work.cancel()
            for topic in self._topics:
                topic.event = b""
                topic.version = 0
            self._recent.clear()
            self._polled.forget()
        return result

    def _beat(self) -> None:
        self._heartbeat.renew(HEARTBEAT)
        self._watchers.notify()

    def _refresh(self) -> None:
        self._touch(self._hosts)
        if self._context.countdown.due:  # a peer's remainder or a jump of the wall clock may have moved a deadline
            self._touch(self._state)

    # Events ---------------------------------------------------------------------------------------------------------

    def _touch(self, *topics: LiveTopic) -> None:
        """Schedule new events for these topics, if a tab is open."""
        if self._pages:
            self._touched |= dict.fromkeys(topics)
            if self._making is None:
                self._making = Deferred.fromCoroutine(self._make())
                self._making.addErrback(lambda failure: failure.trap(CancelledError)).addCallback(self._made)

    async def _make(self) -> None:
        await deferLater(self._context.clock, 0, lambda: None)
        while self._touched:
            topics = self._touched
            self._touched = {}
            if self._hosts in topics and not self._context.programs.tally().is_settled:
                self._touched[self._hosts] = None  # receipts have no observer
            for topic in topics:
                event = await Deferred.fromCoroutine(self._event_of(topic)).addErrback(self._log_failure, topic)
                if event not in (None, topic.event):
                    topic.renew(event)
            self._watchers.notify()
            await deferLater(self._context.clock, PAUSE_S, lambda: None)

    async def _compose_hosts(self) -> Mapping[str, object]:
        """Count the nodes and programs. While they receive the newest of many writes, repeat the last full count."""
        now = self._context.now
        polled = self._polled.report(now)
        if polled is not None and not self._is_conclusive():
            self._touched[self._hosts] = None  # count again when the writes pause
            return polled
        should_keep = self._polled.is_busy(now) and self._have_all_reported()
        members = self._context.fleet.members()
        report = await self._count_hosts()
        if should_keep:
            self._polled.keep(report, members, now)
        return report

    async def _event_of(self, topic: LiveTopic) -> bytes:
        return named_event(topic.name, json.dumps(await self._compose[topic](), allow_nan=False).encode())

    def _log_failure(self, failure: Failure, topic: LiveTopic) -> None:
        """Log the error, and continue with the other topics."""
        if failure.check(CancelledError) is not None:
            failure.raiseException()
        self._log.failure("cannot build the {topic} event of /v1/live", failure, topic=topic.name)

    def _made(self, _: object) -> None:
        self._making = None

    # Observers of the node ------------------------------------------------------------------------------------------

    def _changed(self, change: Change) -> None:
        if self._pages:
            now = self._context.now
            measured = 1 < len(self._context.fleet.up()) <= ALL_POLLED_MAX
            self._recent.add(change.transition.listed, now, measured=measured, transition=change.transition)
            self._polled.changed(now)
            self._schedule.want(now)
            self._arm()
            self._touch(self._state, self._hosts, self._history)

    def _explained(self, state: State) -> None:
        self._recent.explain(state)
        self._touch(self._state, self._hosts, self._history)

    def _members_changed(self) -> None:
        if self._pages:
            self._polled.forget_unless(self._context.fleet.members())
            self._arm()
            self._touch(self._hosts)

    def _add_event(self, kind: str, text: str) -> None:
        self._polled.forget()
        self._events.add(kind, text, self._context.wall_clock())
        self._touch(self._hosts, self._history)

    def _now_ready(self) -> None:
        self._add_event("ready", f"this node accepts writes: {self._context.replicator.ready_because}")

    def _disk_changed(self) -> None:
        problem = self._context.journal.problem
        if problem is None:
            self._add_event("recovered", "the disk is writable again")
        else:
            self._add_event("disk", f"the disk is not writable: {problem}")

    # Polling the hosts ----------------------------------------------------------------------------------------------

    def _settle(self) -> None:
        if not self._recent.pending:
            return
        others = [member.name for member in self._context.fleet.up() if member.name != self._context.name]
        if self._recent.settle(others, self._context.now):
            self._touch(self._history)

    def _arm(self) -> None:
        """Schedule the next poll of the hosts' states."""
        cancel(self._next_poll)
        at = self._schedule.next_poll(len(self._context.fleet.up()))
        self._next_poll = None
        if at is not None:
            self._next_poll = self._context.clock.callLater(max(0.0, at - self._context.now), self._poll)

    def _poll(self) -> None:
        self._next_poll = None
        self._schedule.asked(self._context.now)
        self._polling = Deferred.fromCoroutine(self._ask())
        self._polling.addErrback(lambda failure: failure.trap(CancelledError)).addCallback(self._poll_ended)

    async def _ask(self) -> None:
        await self._context.poller.ask()
        may_be_outdated = self._polled.is_busy(self._context.now) and not self._is_conclusive()
        if may_be_outdated or not self._context.program_count.total().is_settled:
            self._touch(self._hosts)
            await self._context.poller.settle(RESPONSE_TIME_MAX_S, programs=True)
        if self._polled.is_busy(self._context.now):
            await self._compose_hosts()  # keep the count now, before the next write outdates the responses

    def _is_conclusive(self) -> bool:
        """Return whether no host and no program may still be about to report the current state."""
        return self._have_all_reported() and self._context.program_count.total().is_settled

    def _have_all_reported(self) -> bool:
        """Return whether every node that is up is known to have the current state."""
        hosts = self._context.fleet.hosts()
        return not (hosts.behind or hosts.silent or hosts.ahead)

    def _poll_ended(self, _: object) -> None:
        self._polling = None
        self._settle()
        is_settled = not self._recent.pending and self._context.program_count.total().is_settled
        self._schedule.ended(self._context.now, all_in_sync=is_settled)
        if self._pages:
            self._arm()
            self._touch(self._hosts)


class LiveRoutes:
    app = Klein()

    def __init__(self, feed: LiveFeed, access: Access) -> None:
        self._feed = feed
        self._access = access

    @app.route("/v1/live", methods=["GET"])
    @operation(
        Level.READ,
        "watchNode",
        "Internal: watch the document, the nodes and their history, for the web UI",
        description=(
            "The stream sends `access` once, and the other events whenever they change. Its comments"
            " and refusals are those of /v1/watch."
        ),
        success=response(
            "events: `event` is a kind, `data` its newest object, which replaces the one before",
            {**TEXT, "x-events": _EVENTS},
            "text/event-stream",
        ),
        failures=(503,),
        parameters=("max_stale",),
    )
    def live(self, request: LimitedRequest) -> bytes | Deferred[bytes]:
        """Send the client's permissions once, and then the feed's events."""
        access = self._access
        scope = access.scope_of(request)
        scoped = {} if scope is None else {"scope": scope.describe()}
        client = {
            "author": access.comment_on(request),
            "signed_in": bool(access.tokens) and not access.is_anonymous(request),
        }
        rights = {"write": access.may_write(request), **client, **scoped}
        preamble = PREAMBLE + named_event("access", json.dumps(rights).encode())
        return self._feed.stream(request, preamble)
