"""The topics that the web UI's event stream carries: the state, the hosts, and recent history.

`LiveTopics` builds a JSON object for each. `RecentStates` keeps the history and each state's replication time.
`RecentEvents` keeps the events. `live_feed` updates both.
"""

from collections import deque
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from math import inf

from twisted.internet.task import deferLater

from onevalue.document.paths import Path
from onevalue.features.web_ui.feed.change_json import serialize_change, serialize_stage
from onevalue.features.web_ui.feed.node_links import NodeLinks
from onevalue.health.fleet import Fleet, LastResponse
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.state import State
from onevalue.store.transition import Transition, shared_transition
from onevalue.web.context import Context
from onevalue.web.responses import facts_of
from onevalue.web.views.dropped_raises import serialize_dropped_raises
from onevalue.web.views.hosts import MEMBERS_LISTED_MAX, serialize_hosts
from onevalue.web.views.merges import serialize_conflicts
from onevalue.web.views.overrides import serialize_overrides
from onevalue.web.views.stale_switches import StaleSwitches

HISTORY_SENT_MAX = 20  # Older states are omitted.

RESPONSE_TIME_MAX_S = 10.0  # how long to wait for a member to report when it received a change: about five polls


@dataclass(slots=True)
class RecentState:
    """A state in this node's history.

    Attributes:
        measured: whether the replication time is known or being measured; False if a member did not report.
        spread_s: the replication time: seconds between the first and the last member receiving the state; None if
            unknown.
        differences: the diff from the previous state (`changes.serialize_change`); None until computed.
        others: for a merge, the stamp of the write behind each key that another write changed.
    """

    state: State
    measured: bool = False
    spread_s: float | None = None
    differences: dict[str, object] | None = None
    others: Mapping[Path, Stamp] = field(default_factory=dict)
    transition: Transition | None = None  # held until `compare_one`, which then reuses what the log has computed


class RecentStates:
    """Keeps the most recent states while a tab is open, and measures how long each took to reach all hosts.

    A host with a higher generation counts as having the state.
    """

    def __init__(self, fleet: Fleet) -> None:
        self._fleet = fleet
        # Newest last. It has one more than the web UI lists, as the base of the oldest diff.
        self._seen: list[RecentState] = []
        self._spreads: dict[str, float] = {}  # by tag; the only thing kept while no tab is open
        self._since_s = -inf  # when the newest state arrived

    def add(self, state: State, now: float, *, measured: bool, transition: Transition | None = None) -> None:
        """Add a state that has just arrived. If `measured` is set, members will be asked when they received it.

        Members report only their newest state, so a pending measurement of an older one is abandoned.
        """
        self._give_up()
        added = RecentState(state, measured, others=transition.others if transition else {}, transition=transition)
        self._seen = [*self._seen[-HISTORY_SENT_MAX:], added]
        self._since_s = now

    def remember(self, states: Iterable[State], others: Mapping[str, Mapping[Path, Stamp]] | None = None) -> None:
        """Add states from the journal that predate those already listed. `others` maps tags to `RecentState.others`."""
        first = min((seen.state for seen in self._seen), default=None)
        older = sorted({state for state in states if first is None or state < first})
        known = others or {}
        found = [
            RecentState(state, spread_s=self._spreads.get(state.tag), others=known.get(state.tag, {}))
            for state in older
        ]
        self._seen = [*found, *self._seen][-HISTORY_SENT_MAX - 1 :]

    def explain(self, state: State) -> None:
        """Fill in the newest state's author and message, which arrived after the state itself."""
        if self._seen and self._seen[-1].state == state and not state.is_merged:  # see `Transition.listed`
            self._seen[-1].state = state

    def settle(self, others: Collection[str], now: float) -> bool:
        """Try to finish measuring the newest state's replication time.

        Return True if this call completed or abandoned the measurement.

        The measurement is complete once all other hosts have reported their time of receipt. It is abandoned if some
        hosts are silent for RESPONSE_TIME_MAX_S although no host is known to be behind. A single node measures nothing.
        """
        if not others or not self.pending:
            return False
        seen = self._seen[-1]
        start_s = self._since_s
        reports = [report for report in map(self._fleet.last_response, others) if report is not None]
        since = [report.since for report in reports if report.status.tag == seen.state.tag and report.since is not None]
        if len(since) == len(others):
            seen.spread_s = round(max(start_s, *since) - min(start_s, *since), 4)
            self._spreads = dict([*self._spreads.items(), (seen.state.tag, seen.spread_s)][-HISTORY_SENT_MAX:])
        elif now >= start_s + RESPONSE_TIME_MAX_S and not any(self._is_behind(report) for report in reports):
            self._give_up()
        return not self.pending

    def _is_behind(self, report: LastResponse) -> bool:
        """Return whether a host has said that it lacks the newest state, and may still receive it."""
        newest = self._seen[-1].state
        return report.at >= self._since_s and report.status.tag != newest.tag and report.generation <= newest.generation

    @property
    def pending(self) -> bool:
        """Whether the measurement of the newest state's replication time is still waiting for a member's report."""
        return bool(self._seen) and self._seen[-1].measured and self._seen[-1].spread_s is None

    def _give_up(self) -> None:
        if self.pending:
            self._seen[-1].measured = False

    def clear(self) -> None:
        """Forget everything but the replication times, because no tab is open."""
        self._seen = []

    def compare_one(self) -> bool:
        """Compute one missing diff, which takes a few milliseconds. Return False if none was missing."""
        for before, seen in zip([None, *self._seen], self._seen, strict=False):
            if seen.differences is None:
                transition = shared_transition(None if before is None else before.state, seen.state)
                seen.differences = serialize_change(transition, seen.others)
                seen.transition = None
                return True
        return False

    def serialize(self) -> list[dict[str, object]]:
        """Serialize the states, newest first."""
        newest = self._seen[: -HISTORY_SENT_MAX - 1 : -1]
        return [{**facts_of(seen.state), **(seen.differences or {}), "spread_s": seen.spread_s} for seen in newest]


EVENTS_MAX = 20  # Older events are dropped.

TEXT_SHOWN_MAX = 300  # An event is truncated to this many characters.


class RecentEvents:
    """A ring buffer of recent events, each with its time, kind, text, and number of consecutive repeats."""

    def __init__(self) -> None:
        self._ring: deque[dict[str, object]] = deque(maxlen=EVENTS_MAX)

    def add(self, kind: str, text: str, wall_time: float) -> None:
        """Add an event, or count it again if it is the same as the last one."""
        times = 1
        what = {"kind": kind, "text": text[:TEXT_SHOWN_MAX]}
        if self._ring and self._ring[-1].items() >= what.items():
            times += int(str(self._ring.pop()["times"]))
        self._ring.append({**what, "time": round(wall_time, 3), "times": times})

    def serialize(self) -> list[dict[str, object]]:
        """Return all events, the newest first."""
        return list(self._ring)[::-1]


VALUE_SENT_SIZE_MAX = 16 * 1024
"""Largest value that is sent to the web UI, in bytes of JSON. The web UI reads a larger one from /v1/value."""


class LiveTopics:
    def __init__(
        self,
        context: Context,
        recent: RecentStates,
        member_events: RecentEvents,
        stale_switches: StaleSwitches,
        links: NodeLinks,
    ) -> None:
        self._context = context
        self._recent = recent
        self._events = member_events
        self._stale_switches = stale_switches
        self._links = links

    async def state(self) -> dict[str, object]:
        """Return the state's metadata, its rollout, and the value without the rollout. A large value is omitted.

        The value is sent as a JSON-encoded string, because a browser would round large integers.
        """
        state = self._context.store.current
        small = len(state.text) <= VALUE_SENT_SIZE_MAX
        fields = {
            **facts_of(state),
            **serialize_stage(state, whole=small),
            "has_keys": isinstance(state.value, dict),
            "lost": serialize_conflicts(state, as_strings=True),
            "temporary": serialize_overrides(state, self._context.countdown, as_strings=True),
            "dropped_raises": serialize_dropped_raises(state),
            "left_off": await self._stale_switches.serialize(),
        }
        return {**fields, "text": state.without_stage.text.decode()} if small else fields

    async def hosts(self) -> dict[str, object]:
        """Return the health of the hosts, and the generation of the state with which they were compared."""
        generation = self._context.store.current.generation
        hosts = await serialize_hosts(self._context)
        lacking = self._context.program_count.lacking()
        faulty = [index for index, program in enumerate(lacking) if program.has_fault]
        ended = [index for index, program in enumerate(lacking) if program.has_ended]
        return {
            **hosts,
            "generation": generation,
            "faulty_programs": faulty,
            "ended_programs": ended,
            "lacks_majority": self._context.health.fitness().lacks_majority,
            "links": self._serialize_links(),
        }

    def _serialize_links(self) -> dict[str, str]:
        members = self._context.fleet.members()
        if len(members) > MEMBERS_LISTED_MAX:  # such a fleet has a node on each host, and no names for them
            return {}
        return self._links.urls(members, self._context.membership.join_names())

    async def history(self) -> dict[str, object]:
        while self._recent.compare_one():
            await deferLater(self._context.clock, 0, lambda: None)
        return {"states": self._recent.serialize(), "events": self._events.serialize()}
