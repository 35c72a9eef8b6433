"""What the live page shows: the value, the hosts (`serialize_hosts`), and what happened last.

`LiveTopics` makes a JSON object of each of these three. The other classes keep what it needs: `RecentStates` has the
history, with the time that each state took to reach all hosts, and `RecentEvents` the events. `lookout` feeds them.
"""

from collections import deque
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from math import inf

from twisted.internet.task import deferLater

from onevalue.document.paths import Path
from onevalue.features.page.changes import serialize_change, serialize_stage
from onevalue.health.fleet import Fleet
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.state import State
from onevalue.web.context import Context
from onevalue.web.responses import facts_of
from onevalue.web.views.hosts import serialize_hosts
from onevalue.web.views.merges import serialize_conflicts
from onevalue.web.views.overrides import serialize_overrides
from onevalue.web.views.stale_switches import StaleSwitches

HISTORY_SENT_MAX = 20
"""Newest states that the page lists."""

ANSWER_TIME_MAX_S = 10.0
"""Seconds to wait for a member that does not say since when it has a change: enough for about five questions."""


@dataclass(slots=True)
class RecentState:
    """A state in the history of this node.

    Attributes:
        state: the state.
        measured: the members are asked since when they have the state; False if one did not say.
        spread_s: seconds from the first member that had the state to the last; None if not known (yet).
        differences: from the state before (`changes.serialize_change`); None if they are not made yet.
        others: who has changed which part, if that was not the write of this state.
    """

    state: State
    measured: bool = False
    spread_s: float | None = None
    differences: dict[str, object] | None = None
    others: Mapping[Path, Stamp] = field(default_factory=dict)


class RecentStates:
    """The newest states while a page is open, and how long each took to reach all hosts.

    A host that holds a state of a higher generation counts as one that has the state.

    Args:
        fleet: knows since when each host has its state.
    """

    def __init__(self, fleet: Fleet) -> None:
        self._fleet = fleet
        self._seen: list[
            RecentState
        ] = []  # the newest last, and one more than the page lists, to compare the oldest with
        self._spreads: dict[str, float] = {}  # by tag; this is all that is kept while no page is open
        self._since_s = -inf  # when the newest state came

    def add(self, state: State, now: float, *, measured: bool, others: Mapping[Path, Stamp] | None = None) -> None:
        """Add a state that came now. If `measured`, the members will be asked since when they have it.

        Members answer only for their newest state, so an older one that is still pending is given up.
        """
        self._give_up()
        self._seen = [*self._seen[-HISTORY_SENT_MAX:], RecentState(state, measured, others=others or {})]
        self._since_s = now

    def remember(self, states: Iterable[State], others: Mapping[str, Mapping[Path, Stamp]] | None = None) -> None:
        """Add the older ones of these states, which are those of the journal. `others`: as in Seen, by tag."""
        first = min((seen.state for seen in self._seen), default=None)
        older = sorted({state for state in states if first is None or state < first})
        known = others or {}
        found = [
            RecentState(state, spread_s=self._spreads.get(state.tag), others=known.get(state.tag, {}))
            for state in older
        ]
        self._seen = [*found, *self._seen][-HISTORY_SENT_MAX - 1 :]

    def explain(self, state: State) -> None:
        """Take over author and message of the newest state, which have become known later."""
        if self._seen and self._seen[-1].state == state and not state.is_merged:  # a merge is listed `as_news`
            self._seen[-1].state = state

    def settle(self, others: Collection[str], now: float) -> bool:
        """Try to finish the measurement of the newest state. Return True if that succeeded now, or was given up.

        The measurement is complete when all other hosts have said since when they have the state. It is given up if
        some say nothing for ANSWER_TIME_MAX_S, though no host lacks the state. A node that is alone measures nothing.
        """
        if not others or not self.pending:
            return False
        seen, start_s = self._seen[-1], self._since_s
        heard = [each for each in map(self._fleet.last_response, others) if each is not None]
        since = [each.since for each in heard if each.status.tag == seen.state.tag and each.since is not None]
        if len(since) == len(others):
            seen.spread_s = round(max(start_s, *since) - min(start_s, *since), 4)
            self._spreads = dict([*self._spreads.items(), (seen.state.tag, seen.spread_s)][-HISTORY_SENT_MAX:])
        elif now >= start_s + ANSWER_TIME_MAX_S and all(each.at < start_s or each.holds(seen.state) for each in heard):
            self._give_up()
        return not self.pending

    @property
    def pending(self) -> bool:
        """True while the newest state is measured, and a member has not said yet since when it has the state."""
        return bool(self._seen) and self._seen[-1].measured and self._seen[-1].spread_s is None

    def _give_up(self) -> None:
        """Stop measuring the newest state if it is pending."""
        if self.pending:
            self._seen[-1].measured = False

    def clear(self) -> None:
        """Forget all but how long states took to spread: no page is open any more."""
        self._seen = []

    def compare_one(self) -> bool:
        """Compare a state with the one before, which takes some milliseconds. Return False if all are compared."""
        for before, seen in zip([None, *self._seen], self._seen, strict=False):
            if seen.differences is None:
                seen.differences = serialize_change(None if before is None else before.state, seen.state, seen.others)
                return True
        return False

    def told(self) -> list[dict[str, object]]:
        """Return the states that are compared as the page shows them, the newest first."""
        newest = self._seen[: -HISTORY_SENT_MAX - 1 : -1]
        return [{**facts_of(seen.state), **(seen.differences or {}), "spread_s": seen.spread_s} for seen in newest]


EVENTS_MAX = 20
"""Events to keep; the oldest is dropped."""

TEXT_SHOWN_MAX = 300
"""Characters to keep of each text."""


class RecentEvents:
    """The last events, each as the page shows it: time, kind, text, and how often it happened in a row."""

    def __init__(self) -> None:
        self._ring: deque[dict[str, object]] = deque(maxlen=EVENTS_MAX)

    def add(self, kind: str, text: str, wall_time: float) -> None:
        """Add an event, or count it again if it is the same as the last one."""
        times, what = 1, {"kind": kind, "text": text[:TEXT_SHOWN_MAX]}
        if self._ring and self._ring[-1].items() >= what.items():
            times += int(str(self._ring.pop()["times"]))
        self._ring.append({**what, "time": round(wall_time, 3), "times": times})

    def told(self) -> list[dict[str, object]]:
        """Return all events, the newest first."""
        return list(self._ring)[::-1]


VALUE_SENT_SIZE_MAX = 16 * 1024
"""Largest value that is sent to the page, in bytes of JSON. The page reads a larger one from /v1/value."""


class LiveTopics:
    """Makes the JSON object of each topic.

    Args:
        context: the node.
        recent: the newest states.
        member_events: the last events.
        left_off: knows which switches were left off.
    """

    def __init__(
        self, context: Context, recent: RecentStates, member_events: RecentEvents, left_off: StaleSwitches
    ) -> None:
        self._context = context
        self._recent = recent
        self._happenings = member_events
        self._left_off = left_off

    async def state(self) -> dict[str, object]:
        """Return the state and its stage, with the JSON text of the value without it unless that is large.

        A browser would round large integers in JSON, so the value goes as a text.
        """
        state = self._context.store.current
        small = len(state.text) <= VALUE_SENT_SIZE_MAX
        told = {
            **facts_of(state),
            **serialize_stage(state, whole=small),
            "lost": serialize_conflicts(state, as_texts=True),
            "temporary": serialize_overrides(state, self._context.countdown, as_texts=True),
            "left_off": await self._left_off.serialize(),
        }
        return {**told, "text": state.without_stage.text.decode()} if small else told

    async def hosts(self) -> dict[str, object]:
        """Return how the hosts are."""
        return await serialize_hosts(self._context)

    async def history(self) -> dict[str, object]:
        """Return the newest states and events, the newest first."""
        while self._recent.compare_one():
            await deferLater(self._context.clock, 0, lambda: None)
        return {"states": self._recent.told(), "events": self._happenings.told()}


NOTHING_WRONG: Mapping[str, object] = {
    "ready": True,
    "learning": False,
    "last_contact_s": 0.0,
    "journal": {"kind": "", "durable": True, "trouble": None},
    "exposure": [],
    **dict.fromkeys(("not_ready", "isolated", "engine_trouble", "health_score")),
}
"""What a page of the first release also wants to know of its node. Without one of these it fails."""


def serialize_node(context: Context) -> dict[str, object]:
    """Return the event by which a page of the first release sees that it is old: the node has another version."""
    up_s = round(context.now - context.started_s, 1)
    now = round(context.wall_clock(), 3)
    return {"version": context.version, "name": context.name, "now": now, "uptime_s": up_s, **NOTHING_WRONG}
