"""The replication core without I/O: the test advances time and collects the outgoing messages.

`turn` does what the broadcaster does in one reactor turn, and checks two invariants. No turn schedules another at the
same time, so the I/O shell cannot spin. All pending output was announced by a wake-up or by the deadline known to the
shell, so a shell that sleeps until then is never late.
"""

from collections.abc import Mapping
from random import Random

from onevalue.common.membership.members import Member, Status
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.replication import Replicator, Rumour
from onevalue.replication.settings import ReplicationSettings
from onevalue.replication.sync_messages import Exchange, SyncMessage
from onevalue.replication.trust.cluster_name import ClusterName
from onevalue.store.crdt.local_writes import apply_write
from onevalue.store.state import State
from onevalue.store.store import Source, Store

TURNS_MAX = 10_000


def state(generation: int, value: Value = 0) -> State:
    return State(Generation(generation), value)


def member(
    name: str, http: str | None = "http:8080", status: Status = Status.ALIVE, address: str = "10.0.0.1"
) -> Member:
    tags: Mapping[str, str] = {} if http is None else {"http": http}
    return Member(name, address, 7946, status, suspect=False, tags=tags)


def members(count: int) -> list[Member]:
    return [member(f"m{number:05}") for number in range(count)]


class Node:
    """The store and replication core of one node, at the time `now`."""

    def __init__(
        self,
        name: str = "me",
        *,
        initial: State | None = None,
        settings: ReplicationSettings | None = None,
        seed: int = 1,
        cluster: ClusterName | None = None,
    ) -> None:
        self.now = 1.7e9  # as large as the seconds of a reactor: floats are coarse there
        self.store = Store(initial or state(0, 42), name)
        self.replicator = Replicator(
            name=name, store=self.store, settings=settings or ReplicationSettings(), rng=Random(seed), cluster=cluster
        )
        self.replicator.wakeups.connect(self._woken)
        self.wakes = 0
        self._wakes_seen = 0
        self._deadline: float | None = None  # what a shell would wait for
        self.under_way: dict[str, Exchange] = {}
        self.asked: list[tuple[float, str]] = []
        self.sources: list[Source] = []
        self.rumours: list[tuple[float, Rumour]] = []
        self.raised: list[tuple[float, State]] = []
        self.store.observe(lambda change: self.sources.append(change.source))

    def _woken(self) -> None:
        self.wakes += 1

    # The world

    def start(self, *, has_peers: bool = True) -> None:
        self.replicator.start(self.now, has_peers=has_peers)
        self.set_peers()

    def set_peers(self, *others: Member) -> None:
        all_members = sorted([*others, member(self.replicator.name)], key=lambda one: one.name)
        self.replicator.members_changed(all_members, self.now)
        self.turn()

    def write(self, value: Value) -> None:
        """Write a value, which is durable immediately."""
        above = Generation(self.store.current.generation + 1)
        written = State(above, value, self.replicator.name, time=self.now)
        self.store.merge(apply_write(self.store.current, written, self.store.writer), Source.SET)

    def respond(self, name: str, held: State | None, *, learning: bool = False) -> None:
        """Respond for a member. With None, respond as the original program does."""
        message = None if held is None else SyncMessage(name, learning, held)
        self.replicator.responded(self.under_way.pop(name), message, self.now)
        self.turn()

    def fail(self, name: str) -> None:
        self.replicator.failed(self.under_way.pop(name), self.now)
        self.turn()

    def round(self) -> list[str]:
        """Run a round of anti-entropy, and return the members that it contacts."""
        before = len(self.asked)
        self.replicator.round(self.now)
        self.turn()
        return [name for _, name in self.asked[before:]]

    # The shell

    def turn(self) -> None:
        """Run one turn of the shell: pull all outputs, and check that the next deadline is in the future."""
        wakes = self.wakes
        expected = wakes > self._wakes_seen or (self._deadline is not None and self._deadline <= self.now)
        pulled = len(self.asked) + len(self.raised)
        self.replicator.handle_timer(self.now)
        if expected:  # else none, as in a shell: a token may be there a little before its time
            self.rumours += [(self.now, rumour) for rumour in self.replicator.rumours_to_send(self.now)]
        for exchange in self.replicator.exchanges_to_start():
            assert exchange.contact.name not in self.under_way, "two exchanges with one member"
            self.under_way[exchange.contact.name] = exchange
            self.asked.append((self.now, exchange.contact.name))
        self.raised += [(self.now, one) for one in self.replicator.writes_to_make(self.now)]
        assert self.wakes == wakes, "pulling wakes the one who pulls"
        deadline = self.replicator.next_deadline()
        assert deadline is None or deadline > self.now, "what was due is still due"
        if not expected:
            assert pulled == len(self.asked) + len(self.raised), "nobody woke the shell for this"
            assert deadline is None or (self._deadline or deadline + 1) <= deadline, "this deadline was never announced"
        self._wakes_seen, self._deadline = wakes, deadline

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        for _ in range(TURNS_MAX):
            deadline = self.replicator.next_deadline()
            if deadline is None or deadline > end:
                break
            self.now = deadline
            self.turn()
        else:
            raise AssertionError("busy without end")
        self.now = end
        self.turn()
