"""What the client of a write asks for besides the value: conditions, `force`, `for`, `ack`, `timeout`, `author`...

The functions raise ProblemError (400) if what they read is malformed. The routes call them in different order, and
clients hear of the first fault.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from twisted.web.iweb import IRequest

from onevalue.common.limits import (
    ACK_TIMEOUT_MAX_S,
    ACK_TIMEOUT_MIN_S,
    ACK_TIMEOUT_S,
    ACK_WORDS,
    ACKS_MAX,
    FOR_MAX_S,
    FOR_MIN_S,
)
from onevalue.common.members import Member, older_members
from onevalue.store.state import AUTHOR_SIZE_MAX, MESSAGE_SIZE_MAX, author_named
from onevalue.store.store import Condition
from onevalue.web.requests import is_true, note, seconds, tags_of, word_or_integer
from onevalue.web.responses import ProblemError
from onevalue.web.security import Access

TAG_LENGTH_MAX = 64
"""Characters of a tag in a condition. A state's tag has 36 at most."""


def condition_of(request: IRequest) -> Condition | None:
    """Return what If-Match and If-None-Match demand of the state that a write replaces; None if nothing.

    Of a longer tag than states have, the beginning is enough: it does not match either.
    """
    match, none_match = tags_of(request, "If-Match"), tags_of(request, "If-None-Match")
    if none_match == ["*"]:
        return Condition(no_state=True)
    if match in (None, ["*"]) and none_match is None:
        return None
    # RFC 9110, 13.1.1: a weak tag never matches in If-Match. It keeps its W/ here, which no state's tag has.
    strong = None if match is None or match == ["*"] else tuple(each.strip('"')[:TAG_LENGTH_MAX] for each in match)
    return Condition(strong, tuple(each.removeprefix("W/").strip('"')[:TAG_LENGTH_MAX] for each in none_match or ()))


def forced(request: IRequest) -> bool:
    """Return whether a write is to be made although schema or size limit refuse its value: `force=true`."""
    return is_true(request.args, "force")


def credit_of(request: IRequest, access: Access) -> tuple[str, str]:
    """Return author and message of a write. The author is the comment of the token, if that has one."""
    author = author_named(access.comment_on(request)) or note(request.args, "author", AUTHOR_SIZE_MAX)
    return author, note(request.args, "message", MESSAGE_SIZE_MAX)


def lasting_s(request: IRequest, members: Callable[[], Iterable[Member]], *, strict: bool) -> float:
    """Return after how many seconds a change is to go back by itself: `for`. 0.0 if it is to stay.

    Args:
        request: the write.
        members: returns the members of the cluster. One of an older version would keep the change for ever.
        strict: voters decide. Only they would know the deadline.
    """
    for_s = seconds(request.args, "for", FOR_MIN_S, FOR_MAX_S)
    if for_s is None:
        return 0.0
    if strict:
        raise ProblemError(
            409, "voters decide here, and no change goes back by itself: write without for=, and again later"
        )
    if old := older_members(members()):
        why = f"{old[0]} runs an older version, which would not take the change back: upgrade it, or write without for="
        raise ProblemError(409, why)
    return for_s


@dataclass(frozen=True, slots=True)
class Quorum:
    """The nodes that must hold a write before the client gets its answer.

    Attributes:
        nodes: how many, this node included.
        by_all: all members that are alive must hold the write, whatever `nodes` says.
        timeout_s: how long the client waits for them.
    """

    nodes: int
    by_all: bool
    timeout_s: float


def quorum_of(request: IRequest, cluster_size: int | None) -> Quorum | None:
    """Return what the parameters `ack` and `timeout` ask for; None if this node is enough."""
    timeout_s = seconds(request.args, "timeout", ACK_TIMEOUT_MIN_S, ACK_TIMEOUT_MAX_S) or ACK_TIMEOUT_S
    ack = word_or_integer(request.args, "ack", ACK_WORDS, ACKS_MAX)
    if ack == "all":
        return Quorum(1, True, timeout_s)
    if ack == "majority":
        if cluster_size is None:
            raise ProblemError(400, "ack=majority needs nodes that run with --cluster-size N; ack=all needs no option")
        ack = cluster_size // 2 + 1
    return None if ack is None or ack == 1 else Quorum(int(ack), False, timeout_s)
