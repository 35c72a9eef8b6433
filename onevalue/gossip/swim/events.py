"""Events of the SWIM core, in the order in which they happened; `Swim.next_event()` returns them."""

from onevalue.common.frozen import frozen
from onevalue.common.types import Address
from onevalue.gossip.swim.members import MemberRecord
from onevalue.gossip.wire.memberlist_messages import UserState


@frozen
class MemberJoined:
    """A member is alive that was unknown, dead or left (gossip-wire.md 4.5, row 10)."""

    member: MemberRecord


@frozen
class MemberUpdated:
    """The meta of an alive member has changed."""

    member: MemberRecord


@frozen
class MemberSuspected:
    """A member became suspect; `by` is the accuser."""

    member: MemberRecord
    by: str


@frozen
class SuspicionEnded:
    """A suspect has refuted and is alive."""

    member: MemberRecord


@frozen
class MemberGone:
    """A member is dead, or has left; `member.status` says which."""

    member: MemberRecord


@frozen
class NameConflict:
    """A node at another address uses the name of a member; the member table stays as it was."""

    existing: MemberRecord
    addr: bytes
    port: int


@frozen
class Refuted:
    """This node refuted wrong news about itself with a larger incarnation; `by` is the accuser, "" if unknown."""

    by: str


@frozen
class UserMessage:
    """A user message arrived: `body` is a Serf message."""

    body: bytes


@frozen
class UserStateReceived:
    """A push/pull brought this user state; the members of the push/pull are merged already."""

    state: UserState


@frozen
class PacketRefused:
    """A packet has another label, or no key opens it; `reason` is a sentence."""

    source: Address
    reason: str


@frozen
class PushPullDone:
    """A push/pull of this node ended; `error` is None if the answer was merged, else a sentence."""

    request_id: int
    error: str | None


@frozen
class AckReceived:
    """A probe got a direct ack in time, so `rtt_s` is a real round trip (gossip-wire.md 4.3, step 2)."""

    member: MemberRecord
    rtt_s: float
    payload: bytes | None


@frozen
class LeaveSent:
    """The leave of this node was gossiped the full number of times, or no other member is alive."""


SwimEvent = (
    MemberJoined
    | MemberUpdated
    | MemberSuspected
    | SuspicionEnded
    | MemberGone
    | NameConflict
    | Refuted
    | UserMessage
    | UserStateReceived
    | PacketRefused
    | PushPullDone
    | AckReceived
    | LeaveSent
)
