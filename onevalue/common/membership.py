"""What the rest of the node may ask of its membership engine: who the members are, and to send them something.

There are two engines: the embedded one in gossip/service.py, which is the default, and an external Serf agent in
gossip/agent/engine.py.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from twisted.application.service import IService
from twisted.internet.defer import Deferred
from zope.interface import Attribute, Interface

from onevalue.common.members import (
    KeyResult,
    Member,
    MemberEvent,
    MemberFilter,
    QueryRequest,
    QueryResult,
    UserEvent,
)
from onevalue.common.metrics import Histogram


@dataclass(frozen=True, slots=True, kw_only=True)
class EngineFigures:
    """Measurements of an engine, for metrics. An engine leaves out what it does not know.

    Attributes:
        health_score: awareness of Lifeguard; 0 is best, and larger if this node is slow.
        counters: counts since the start, by name.
        queues: number of waiting messages, by queue.
        packets: direction (in, out), kind, number of packets and bytes of UDP payload, since the start.
        round_trips: seconds from a direct ping to its ack.
        agent_connected: whether the external agent is connected; None for the embedded engine.
    """

    health_score: int | None = None
    counters: Mapping[str, int] = field(default_factory=dict)
    queues: Mapping[str, int] = field(default_factory=dict)
    packets: Sequence[tuple[str, str, int, int]] = ()
    round_trips: Histogram | None = None
    agent_connected: bool | None = None


class IMembership(Interface):
    """A membership engine. Call all methods in the reactor's thread."""

    local_name: str = Attribute("The name of this node.")

    def members() -> Sequence[Member]:
        """Return all known members, this node among them, sorted by name."""

    def lost() -> Sequence[Member]:
        """Return the members that were forgotten, but that this node still tries to reach. Their status is failed."""

    def absent() -> Mapping[str, str]:
        """Return who should be there and is not, each with what is wrong: `{"web-3": "has not joined"}`.

        A host of `--join` that is no member is named as people typed it, without the default port, and a member that
        has left by its name. A failed or lost member is named only if its messages cannot be read: it "has another
        key", for example. An engine that joins nobody itself returns nothing.
        """

    def namesakes() -> Mapping[str, Sequence[str]]:
        """Return the names that several machines use now, each with all their addresses, without the default port."""

    def last_contact_s() -> float | None:
        """Return the seconds since any other member was heard; None if there is no other."""

    def exchanged(name: str) -> None:
        """Note that a member has just answered over HTTP, for an engine that does not hear members itself."""

    def compare_held(held: Callable[[], bytes], heard: Callable[[str, bytes], None]) -> None:
        """Say what `held` returns in each ack, and call `heard` with the name and the word of each member that acks.

        An engine that does not probe the members itself does nothing.
        """

    def problem() -> str | None:
        """Return why the engine cannot work now, as a sentence; None if it can."""

    def unreached() -> str | None:
        """Return a sentence if this node and others cannot reach each other at the addresses that they advertise."""

    def observe_members(observer: Callable[[], None]) -> None:
        """Call `observer` after each change of the members. It must not raise."""

    def observe_events(observer: Callable[[Sequence[UserEvent]], None]) -> None:
        """Call `observer` with user events as they arrive: one that came as gossip, or all of one push/pull."""

    def observe_member_events(observer: Callable[[MemberEvent], None]) -> None:
        """Call `observer` with news about members. It must not raise."""

    def observe_addresses_tried(observer: Callable[[bool], None]) -> None:
        """Call `observer` once, when all join addresses were dialled; at once if that is so already.

        The argument is True if all addresses are this node's own, so that there is nobody to join.
        """

    def send_value_event(payload: bytes, direct: Sequence[Member]) -> None:
        """Send a value event of this node: at once to the members in `direct`, and to all by gossip."""

    def relay_value_event(raw: bytes, direct: Sequence[Member]) -> None:
        """Send on the value event of another node, as the same bytes."""

    def copy_value_event(direct: Sequence[Member], raw: bytes | None = None) -> None:
        """Send the value event `raw`, by default the newest one, to some more members directly."""

    def send_event(name: str, payload: bytes, coalesce: bool) -> Deferred[None]:
        """Send a user event of this node by gossip.

        The result fails with LocalProtocolError if the event is too large; nothing was sent then.
        """

    def query(request: QueryRequest) -> Deferred[QueryResult]:
        """Ask members. The result fires when all have answered, or the time is up. Cancelling it ends the query.

        This raises, or the result fails with, LocalProtocolError if the request is invalid; nothing was sent then.
        """

    def answer_query(name: str, answer: Callable[[bytes], bytes]) -> None:
        """Answer the queries of this name: `answer` makes an answer from the payload. It must not raise.

        An empty answer is not sent.
        """

    def change_keys(action: str, key: bytes, relay_factor: int) -> Deferred[KeyResult]:
        """Have all members install, use, remove or list keys: these are the actions.

        The result fires when all have answered, or after a time. This raises, or the result fails with,
        LocalProtocolError if the request is invalid; nothing was sent then.
        """

    def force_leave(name: str, prune: bool) -> Deferred[None]:
        """Mark a failed member as left; with `prune` forget it.

        The result fails with LocalProtocolError if the member is this node, or the engine cannot do it now.
        """

    def rtt_s(one: str, other: str) -> float | None:
        """Estimate the round trip between two members in seconds; None while too little is known."""

    def join(addresses: Sequence[str]) -> Deferred[int]:
        """Join by these addresses. The result is the number of addresses that answered a push/pull."""

    def clocks() -> tuple[int, int, int]:
        """Return the Lamport times to go on from after a restart: member, event, query."""

    def status() -> Mapping[str, object]:
        """Return what /v1/status shows of the engine: counters, queue lengths, health."""

    def figures() -> EngineFigures:
        """Return what metrics show of the engine."""


class IEngine(IMembership, IService):
    """A membership engine as a service. The node is a member from its start to its stop."""

    def filter_members(member_filter: MemberFilter) -> None:
        """Advertise the filter's current tag, and ignore the members that it refuses. Call this before the start."""

    def exposure() -> Sequence[str]:
        """Return a sentence for each port or service that the engine itself opens to other hosts."""
