"""The initial sync ("learning"): a starting node rejects writes until it knows its cluster's value.

Otherwise a node that lost its disk would start at generation 0 and acknowledge a write as generation 1. If the cluster
is at generation 1000, that write would be lost.

Learning ends when one of these holds:

- A member that is not itself learning has responded with its state.
- The whole cluster is starting: every join address was dialled, all OneValue members were queried twice, half a second
  apart, and every member that responded is learning too. A member without the `http` tag may be the original Go
  program, which has a state but cannot be queried, so its presence forces the node to wait for the timeout.
- `join_timeout_s` has passed. The node then starts its own cluster.

A node that started empty would then serve no flags beside a cluster that has them. So while it knows a *holder*, a live
member with a document that it lacks, it waits for that member, up to OVERTIME_MAX_S beyond the timeout. The link
may be slow, so in overtime it runs one exchange at a time.

Gossip replays old events to a node that joins, such as the "on" before a kill switch. So the node holds all value
events until the sync has ended. No reader can then get a state that the cluster has left behind from such an event.
"""

from collections import Counter, deque
from collections.abc import Callable, Sequence

from onevalue.common.membership.members import EVENT_NAME, UserEvent
from onevalue.replication.peers import Contact
from onevalue.replication.settings import ReplicationSettings

PARALLEL_MAX = 3
"""The most members that are queried concurrently. The others wait."""

PAUSE_S = 0.5
"""The pause before a member is queried again. Meanwhile that member may get the value from peers that only it knows."""

ROUNDS = 2
"""This node stops waiting for a member after this many failed queries, or responses that the member is starting too.

A single lost response must not hide the member that has the value.
"""

OVERTIME_MAX_S = 60.0
"""How long beyond the join timeout an empty node waits for a holder's document. It then starts without the document."""

DOCUMENT_TRANSFER_SIZE_MIN = 16 * 1024  # an exchange that has moved this many bytes is carrying a document

HELD_EVENTS_MAX = 512  # on overflow the oldest are dropped, and anti-entropy brings their writes


class Learning:
    """Runs the initial sync ("learning"): decides which members to ask for the value, and when to stop.

    Args:
        ended: called at the end, with the events that were held, and the time.
    """

    def __init__(self, settings: ReplicationSettings, ended: Callable[[Sequence[UserEvent], float], None]) -> None:
        self._timeout_s = settings.join_timeout_s
        self._ended = ended
        self._until: float | None = None
        self._addresses_tried = False
        self._responses: dict[str, int] = {}  # how often each member reported that it is learning
        self._silent: dict[str, int] = {}  # consecutive failures of each member
        self._not_before: dict[str, float] = {}  # when each member may be queried again
        self._started_empty = False
        self._holders: set[str] = set()
        self._transferred: Counter[str] = Counter()  # the bytes of the running exchange with each member
        self._held_events: deque[UserEvent] = deque(maxlen=HELD_EVENTS_MAX)
        self._has_timed_out = False
        self.is_overtime = False
        self.ended_because: str = "there is no other node to learn from"

    @property
    def active(self) -> bool:
        """Whether the node is still in its initial sync ("learning"), and so rejects writes."""
        return self._until is not None

    @property
    def is_joining(self) -> bool:
        """Whether the cluster may have a document that this node has never seen. That can outlast the timeout."""
        return self.active or self._has_timed_out

    @property
    def deadline(self) -> float | None:
        """When the initial sync times out; None if it has ended."""
        if self._until is not None and self.is_overtime:
            return self._until + OVERTIME_MAX_S
        return self._until

    @property
    def holder(self) -> str | None:
        """A member whose document this empty node is waiting for, if any."""
        return min(self._holders, default=None)

    def retry_after_s(self, now: float) -> float:
        """Return the seconds until the join timeout; 0 in overtime, since the document may arrive at any moment."""
        return 0.0 if self._until is None else max(0.0, self._until - now)

    def start(self, now: float, *, is_empty: bool) -> None:
        """Start the initial sync, during which the node rejects writes."""
        self._until = now + self._timeout_s
        self._started_empty = is_empty  # a starting member may bring an old state, which must not end the wait

    def postpone(self, now: float) -> None:
        """Restart the timeout of the running initial sync."""
        self._until = now + self._timeout_s

    def hold(self, events: Sequence[UserEvent]) -> None:
        self._held_events.extend(event for event in events if event.name == EVENT_NAME)

    def compared(self, name: str, now: float, *, is_holder: bool) -> None:
        """Record whether a member has a document that this node lacks."""
        if is_holder and self.active and self._started_empty:
            self._holders.add(name)
        elif self.is_overtime and self._holders == {name}:
            self._end(f"this node has the same document as {name}", now)
        else:
            self._holders.discard(name)

    def transferred(self, name: str, size: int) -> None:
        """Record that the running exchange with a member has moved `size` more bytes."""
        if self.active and self._started_empty:
            self._transferred[name] += size
            if self._transferred[name] >= DOCUMENT_TRANSFER_SIZE_MIN:
                self._holders.add(name)

    def addresses_tried(self, now: float, *, no_peers: bool) -> None:
        """Record that every join address has been dialled. `no_peers` means that they all lead to this node."""
        self._addresses_tried = True
        if no_peers and self.active:
            self._end("all join addresses are this node's own", now)

    def choose_targets(self, contacts: Sequence[Contact], in_flight: int, now: float) -> list[Contact]:
        """Choose which of these idle members to query now, given `in_flight` queries in progress."""
        due = [c for c in contacts if self._wants(c) and now >= self._not_before.get(c.name, now)]
        if self.is_overtime:  # take turns, so that silent members cannot hide the one that responds
            due.sort(key=lambda contact: self._not_before.get(contact.name, 0.0))
        return due[: max(0, self._parallel_max - in_flight)]

    def next_query_at(self, contacts: Sequence[Contact], in_flight: int) -> float | None:
        """Return when to query one of these idle members; None if a response must arrive first."""
        if in_flight >= self._parallel_max:
            return None
        return min(
            (self._not_before[c.name] for c in contacts if self._wants(c) and c.name in self._not_before), default=None
        )

    def responded(self, contact: Contact, *, learning: bool, is_empty: bool, now: float) -> None:
        """Record that a member responded with its state. `learning` means that it is still starting up too."""
        self._silent.pop(contact.name, None)
        if not self.active:
            self._has_timed_out = False
            return
        self._holders.discard(contact.name)
        del self._transferred[contact.name]
        lacks_awaited_document = is_empty and bool(self._holders)
        if not learning and not lacks_awaited_document:
            self._end(f"{contact.name} responded", now)
        else:
            self._responses[contact.name] = self._responses.get(contact.name, 0) + 1
            self._not_before[contact.name] = now + PAUSE_S

    def failed(self, contact: Contact, now: float) -> None:
        """Record a failed query. After ROUNDS consecutive failures, the initial sync can end without that member."""
        if self.active:
            del self._transferred[contact.name]
            self._silent[contact.name] = self._silent.get(contact.name, 0) + 1
            self._not_before[contact.name] = now + PAUSE_S

    def check(self, contacts: Sequence[Contact], now: float, *, others: bool) -> None:
        """End the initial sync if the whole cluster is starting, or on timeout.

        `contacts` are all OneValue members. `others` says whether any member may be the original Go program.
        """
        if self._until is None:
            return
        self._holders.intersection_update(contact.name for contact in contacts)
        if self._holders:
            self.is_overtime = now >= self._until
            if now >= self._until + OVERTIME_MAX_S:
                self._has_timed_out = True
                self._end(f"the document of {self.holder} did not arrive in time, so this node starts without it", now)
            return
        reachable = [c for c in contacts if self._silent.get(c.name, 0) < ROUNDS]
        all_learning = reachable and all(self._responses.get(c.name, 0) >= ROUNDS for c in reachable)
        if self._addresses_tried and all_learning and not others:
            self._end("all reachable members are starting too", now)
        elif now >= self._until:
            self._has_timed_out = True
            self._end("no member that knows the value responded in time, so this node starts its own cluster", now)

    @property
    def _parallel_max(self) -> int:
        return 1 if self.is_overtime else PARALLEL_MAX

    def _wants(self, contact: Contact) -> bool:
        if contact.name in self._holders:
            return True
        return contact.name in self._silent or self._responses.get(contact.name, 0) < ROUNDS

    def _end(self, why: str, now: float) -> None:
        self._until = None
        self.ended_because = why
        self.is_overtime = False
        self._holders.clear()
        self._transferred.clear()
        self._responses.clear()
        self._silent.clear()
        self._not_before.clear()
        held_events = list(self._held_events)
        self._held_events.clear()
        self._ended(held_events, now)
