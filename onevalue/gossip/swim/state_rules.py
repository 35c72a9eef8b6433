"""Which news about a member is accepted: the state rules of gossip-wire.md 4.5 (memberlist's state.go).

`transition_for_alive`, `transition_for_suspect` and `transition_for_dead` return a verdict, which states.py carries
out. The larger incarnation wins. At equal incarnations suspect and dead beat alive. Only the member itself raises its
incarnation, so only the member itself can refute.

The row numbers in comments are those of the table in 4.5.
"""

from enum import Enum
from typing import Final

from onevalue.common.types import Incarnation
from onevalue.gossip.swim.members import MemberRecord
from onevalue.gossip.wire.memberlist_messages import Alive, Dead, NodeStatus, Suspect

INCARNATION_MAX: Final = Incarnation(2**31)
"""News with a larger incarnation is ignored as forged: one refutation a second would take 68 years to get here.

DEPARTURE (incarnation-max): memberlist accepts all 32 bits. There a member that is called dead with incarnation 2^32 -
1 cannot refute: its counter wraps around to 0, and all members ignore that.
"""


class Transition(Enum):
    """What to do with news about a member."""

    IGNORE = "the news is old, impossible, or nothing new"
    CONFLICT = "a node at another address uses the name of a member"
    CONFIRM = "one more member accuses a suspect"
    REFUTE = "the news is about this node, and wrong"
    ACCEPT = "the news is new: apply it and gossip it on"


def may_reclaim(known: MemberRecord, reclaim_s: float, now: float) -> bool:
    """Return whether another address may take over the name (row 5): the member left, or was dead for `reclaim_s`."""
    if known.status is NodeStatus.LEFT:
        return True
    return known.status is NodeStatus.DEAD and 0 < reclaim_s < now - known.changed


def transition_for_alive(
    known: MemberRecord | None, news: Alive, *, local: bool, own: bool, leaving: bool, reclaim: bool
) -> Transition:
    """Return the verdict on an alive message.

    Args:
        known: the present record of the name, or None.
        news: the message; its port is not 0.
        local: the message is about this node.
        own: this node made the message itself, at its start or with new meta.
        leaving: this node is leaving or has left.
        reclaim: another address may take over the name (`may_reclaim`).
    """
    if (local and leaving) or news.incarnation > INCARNATION_MAX or not _versions_make_sense(known, news.vsn):
        return Transition.IGNORE  # rows 1 and 2
    if known is None:  # row 4: an unknown node counts as dead with incarnation 0, which row 7 compares
        # DEPARTURE (incarnation-0): memberlist remembers the node even if row 7 then drops the message.
        return Transition.ACCEPT if news.incarnation > 0 else Transition.IGNORE
    moved = (news.addr, news.port) != (known.addr, known.port)
    if moved and not reclaim:  # rows 5 and 6
        return Transition.CONFLICT
    if local:
        return _judge_alive_local(known, news, own=own)
    if not moved and news.incarnation <= known.incarnation:  # row 7
        return Transition.IGNORE
    return Transition.ACCEPT  # row 9c


def _judge_alive_local(known: MemberRecord, news: Alive, *, own: bool) -> Transition:
    if own:
        return Transition.ACCEPT
    if news.incarnation < known.incarnation:  # row 8
        return Transition.IGNORE
    same = (news.incarnation, news.meta, news.vsn) == (known.incarnation, known.meta, known.vsn)
    return Transition.IGNORE if same else Transition.REFUTE  # rows 9a and 9b


def _versions_make_sense(known: MemberRecord | None, vsn: bytes) -> bool:
    if len(vsn) < 3:
        # DEPARTURE (no-versions): memberlist accepts a node without versions, and then every push/pull that contains
        # the node fails. A known node keeps the versions that it had.
        return known is not None
    return 0 < vsn[0] <= vsn[1]


def transition_for_suspect(known: MemberRecord | None, news: Suspect, *, local: bool, suspected: bool) -> Transition:
    """Return the verdict on a suspect message.

    Args:
        known: the present record of the name, or None.
        news: the message.
        local: the message is about this node.
        suspected: the suspicion timer of the member runs.
    """
    if known is None or not known.incarnation <= news.incarnation <= INCARNATION_MAX:
        return Transition.IGNORE
    if suspected:
        return Transition.CONFIRM
    if known.status is not NodeStatus.ALIVE:
        return Transition.IGNORE
    return Transition.REFUTE if local else Transition.ACCEPT


def transition_for_dead(known: MemberRecord | None, news: Dead, *, local: bool, leaving: bool) -> Transition:
    """Return the verdict on a dead message; `local`: the message is about this node, which may be `leaving`."""
    if known is None or not known.incarnation <= news.incarnation <= INCARNATION_MAX or known.is_gone:
        return Transition.IGNORE
    return Transition.REFUTE if local and not leaving else Transition.ACCEPT


def next_incarnation(own: Incarnation, accused: Incarnation) -> Incarnation:
    """Return the incarnation with which to refute: larger than both, or 1 if that would exceed INCARNATION_MAX.

    Only forged news leads to 1. The other members then ignore this node until they have forgotten it as dead, which
    takes `gossip_to_the_dead_s`; after that they accept it again.
    """
    above = max(own, accused) + 1
    return Incarnation(above if above <= INCARNATION_MAX else 1)
