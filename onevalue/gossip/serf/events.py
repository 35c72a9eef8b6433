"""Events of the Serf core, in the order in which they happened; `Serf.next_event()` returns them.

Some events of SWIM are passed on as they are: see `SerfEvent`.
"""

from collections import Counter
from dataclasses import dataclass, field

from onevalue.common.members import UserEvent
from onevalue.gossip.serf.members import SerfMember
from onevalue.gossip.swim.events import MemberSuspected, NameConflict, PacketRefused, Refuted, SuspicionEnded
from onevalue.gossip.wire.serf_messages import Query


@dataclass(frozen=True, slots=True)
class MemberJoin:
    """A member is alive that was unknown, failed or left. `failed_s`: seconds since it failed, None if it had not."""

    member: SerfMember
    failed_s: float | None = None


@dataclass(frozen=True, slots=True)
class MemberLeave:
    """A member has left gracefully, or a failed member was marked as left (force-leave)."""

    member: SerfMember


@dataclass(frozen=True, slots=True)
class MemberFailed:
    """A member is gone without a leave intent."""

    member: SerfMember


@dataclass(frozen=True, slots=True)
class MemberUpdate:
    """The tags of a member have changed."""

    member: SerfMember


@dataclass(frozen=True, slots=True)
class MemberReap:
    """A member was forgotten."""

    member: SerfMember


@dataclass(frozen=True, slots=True)
class UserEvents:
    """New user events: one that came as gossip, or those of one push/pull, oldest first."""

    events: tuple[UserEvent, ...]


@dataclass(frozen=True, slots=True)
class JoinDone:
    """A join has ended; `error` is None if the answer was merged, else a sentence."""

    request_id: int
    error: str | None


@dataclass(frozen=True, slots=True)
class LeaveDone:
    """The graceful leave is over; the node may stop."""


@dataclass(frozen=True, slots=True)
class ReceivedQuery:
    """A query that concerns this node; answers are accepted until `deadline`, in the seconds of `now`."""

    query: Query
    deadline: float

    @property
    def name(self) -> str:
        """Name of the query."""
        return self.query.name

    @property
    def payload(self) -> bytes:
        """Payload of the query."""
        return self.query.payload


@dataclass(frozen=True, slots=True)
class QueryReceived:
    """A query arrived whose filters match this node, perhaps one of its own; `Serf.respond` answers it."""

    received: ReceivedQuery


@dataclass(frozen=True, slots=True)
class QueryAcked:
    """A member has acked a query of this node."""

    request_id: int
    sender: str


@dataclass(frozen=True, slots=True)
class QueryAnswered:
    """A member has answered a query of this node."""

    request_id: int
    sender: str
    payload: bytes = field(repr=False)  # may have keys


@dataclass(frozen=True, slots=True)
class QueryDone:
    """A query of this node has ended; no more acks or answers follow."""

    request_id: int


@dataclass(frozen=True, slots=True)
class KeyringChange:
    """The keyring changes: save these keys, the primary one first, then call `Serf.keyring_kept` with this id."""

    change_id: int
    keys: tuple[bytes, ...] = field(repr=False)


@dataclass(slots=True)
class KeyOutcome:
    """The answers of the members to a request about keys so far; `keys.add_answer` adds one.

    Attributes:
        nodes: number of alive members when the request began.
        answers: number of members that answered.
        errors: number of members that refused.
        messages: messages of members, by member name.
        keys: number of members that have each key, by the key in base64; empty unless keys were listed.
        primary_keys: number of members that have each key as their primary one.
    """

    nodes: int
    answers: int = 0
    errors: int = 0
    messages: dict[str, str] = field(default_factory=dict)
    keys: Counter[str] = field(default_factory=Counter, repr=False)
    primary_keys: Counter[str] = field(default_factory=Counter, repr=False)


SerfEvent = (
    MemberJoin
    | MemberLeave
    | MemberFailed
    | MemberUpdate
    | MemberReap
    | MemberSuspected
    | SuspicionEnded
    | NameConflict
    | Refuted
    | PacketRefused
    | UserEvents
    | JoinDone
    | LeaveDone
    | QueryReceived
    | QueryAcked
    | QueryAnswered
    | QueryDone
    | KeyringChange
)
