"""Members, user events, queries and their results, as plain records for all rooms."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Final, NamedTuple, Protocol

from onevalue.common.types import Address

HTTP_TAG = "http"
"""Name of the Serf tag that says where a member serves HTTP: `http:8080`, for example."""

VERSION_TAG = "ov"
"""Name of the Serf tag that says which version of OneValue a member runs. Releases before 0.2.0 have none."""

CALLS_TAG = "ov-calls"
"""Name of the Serf tag of members that take the calls of other nodes at the port of gossip. Older nodes and Serf agents
have none.
"""

CALLS_AT_GOSSIP = (CALLS_TAG, "gossip")
"""That tag with its value."""

KEYS_TAG = "ov-keys"
"""Name of the Serf tag of members that merge by key at any depth."""

MERGES_BY_KEY = (KEYS_TAG, "1")
"""That tag with its value."""

CLUSTER_TAG = "ov-cluster"
"""Name of the Serf tag with a member's cluster name (replication/cluster_name.py)."""

UNREACHABLE = "-"
"""Value of this tag if other members cannot reach its HTTP service."""

EVENT_NAME = "onevalue"
"""Name of the Serf user events that carry the value."""


class Status(Enum):
    """The status of a member, in Serf's words. memberlist says "dead" for failed."""

    ALIVE = "alive"
    LEAVING = "leaving"
    LEFT = "left"
    FAILED = "failed"


PRESENT: Final = (Status.ALIVE, Status.LEAVING)
"""Statuses of members that still answer."""


@dataclass(frozen=True, slots=True)
class Member:
    """A member as this node sees it now.

    Attributes:
        name: unique in the cluster.
        address: numeric IPv4 or IPv6 host, without brackets.
        port: port of gossip, UDP and TCP.
        status: Serf's word.
        suspect: the member is alive, but under suspicion.
        tags: Serf's tags; see HTTP_TAG and VERSION_TAG.
    """

    name: str
    address: str
    port: int
    status: Status
    suspect: bool
    tags: Mapping[str, str]

    @property
    def gossip_address(self) -> Address:
        """Host and port of gossip."""
        return self.address, self.port

    @property
    def is_present(self) -> bool:
        """Whether the member is alive or leaving."""
        return self.status in PRESENT


class Candidate(NamedTuple):
    """A node that gossip reports as a member."""

    name: str
    address: str
    tags: Mapping[str, str]


class MemberFilter(Protocol):
    """Keeps the members of other clusters out. Each reason that it returns begins with OTHER_CLUSTER.

    Attributes:
        tag: the value of CLUSTER_TAG for this node; "" for none. It may change.
    """

    tag: str

    def refuse_member(self, member: Candidate) -> str | None:
        """Return why another node must not be a member; None if it may."""

    def refuse_members(self, members: Sequence[Candidate]) -> str | None:
        """Return why a whole member list must be ignored; None if `refuse_member` decides about each entry."""


OTHER_CLUSTER = "belongs to another cluster"
"""The start of what is said of a node with another cluster name."""

NOT_JOINED = "has not joined"
HAS_LEFT = "has left"
NOT_FOUND = "cannot be found: no address is known by this name"
"""What is said of a host that `--join` names, if nobody there has another key or label."""


def reported_version(tags: Mapping[str, str]) -> str | None:
    """Return the version of OneValue that a member with these tags runs; None if it runs another program."""
    return tags.get(VERSION_TAG, "before 0.2.0" if HTTP_TAG in tags else None)


def older_members(members: Iterable[Member]) -> list[str]:
    """Return the names of those that are present and run a release before 0.2.0."""
    return [m.name for m in members if m.is_present and HTTP_TAG in m.tags and VERSION_TAG not in m.tags]


def all_merge_by_key(members: Iterable[Member], lost: Iterable[Member]) -> bool:
    """Return whether no known node, whatever its status, runs a release before 0.3.

    Serf agents do not count. But the tags of a lost member may be unknown, so it counts unless it has KEYS_TAG.
    """
    return all(KEYS_TAG in each.tags for each in (*(m for m in members if HTTP_TAG in m.tags), *lost))


def count_by_status(members: Iterable[Member]) -> dict[Status, int]:
    """Return the number of members of each status."""
    statuses = [member.status for member in members]
    return {status: statuses.count(status) for status in Status}  # a Counter would hash thousands of enums, slowly


@dataclass(frozen=True, slots=True)
class MemberEvent:
    """News about members, for people: the live page shows them.

    Attributes:
        kind: a word, such as "failed".
        text: a sentence or clause.
        name: the member concerned, "" if none.
    """

    kind: str
    text: str
    name: str = ""


@dataclass(frozen=True, slots=True)
class QueryRequest:
    """A Serf query to the members.

    Attributes:
        name: name of the query.
        payload: any bytes.
        nodes: ask only the members with these names; empty: all.
        tags: ask only members whose tags contain a match of these RE2 expressions, by tag.
        ack: members confirm that they have received the query.
        relay_factor: number of other members through which each answer is sent as well.
        timeout_s: how long to wait for answers; None: as long as suits the size of the cluster.
        expected: the query ends after so many answers; None: when all members that it asks have answered, if they can
            be counted soon.
    """

    name: str
    payload: bytes = b""
    nodes: Sequence[str] = ()
    tags: Mapping[str, str] = field(default_factory=dict)
    ack: bool = False
    relay_factor: int = 0
    timeout_s: float | None = None
    expected: int | None = None


@dataclass(frozen=True, slots=True)
class QueryResult:
    """The answers to a query, in the order of arrival.

    Attributes:
        acks: names of the members that confirmed the query.
        answers: name of the member and payload, for each answer.
        times: when each answer came, in seconds of the reactor.
    """

    acks: Sequence[str]
    answers: Sequence[tuple[str, bytes]]
    times: Sequence[float] = field(default=(), compare=False)


@dataclass(frozen=True, slots=True)
class KeyResult:
    """The members' answers to a request about keys. It holds fingerprints only, and no key.

    Attributes:
        nodes: number of members that were alive when the request began.
        answers: number of members that answered.
        errors: number of answers that refused.
        messages: what members had to say, by name.
        keys: number of members that have each key; empty unless keys were listed.
        primary_keys: number of members that encrypt with each key.
    """

    nodes: int
    answers: int
    errors: int
    messages: Mapping[str, str]
    keys: Mapping[str, int]
    primary_keys: Mapping[str, int]

    @property
    def complete(self) -> bool:
        """Whether all members that were alive have done what was asked."""
        return self.errors == 0 and self.answers >= self.nodes


@dataclass(frozen=True, slots=True)
class UserEvent:
    """A Serf user event that reached this node.

    Attributes:
        name: name of the event.
        payload: as sent.
        raw: the Serf message, from its id byte on. To relay the event, send these bytes.
        relay_wanted: the event came as gossip, and the engine has not gossiped it on: an observer must decide.
        ltime: Lamport time of the event; 0 if the engine does not tell.
        by_push_pull: the event came by push/pull, so it may be old.
    """

    name: str
    payload: bytes
    raw: bytes
    relay_wanted: bool
    ltime: int = 0
    by_push_pull: bool = field(default=False, compare=False)
