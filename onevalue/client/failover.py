"""Failover: choose the next node when one fails, without making a write twice.

A read goes on to the next node after any failure. A write goes on only in two cases:

- The node has certainly not written: there was no connection, or the node answered with 503.
- The write names the state that it replaces (`If-Match: TAG`). Then a second write does no harm: the same value on the
  same state makes the same new state on every node.

`read` and `write` are generators, so that the command and the Twisted client can share them. A generator yields the URL
to ask, gets the outcome by `send`, and returns the answer that counts.
"""

import json
import re
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TypeAlias

from onevalue.client.responses import Reading, Response, explanation, problem_of, reading_of
from onevalue.common.errors import OutcomeOpenError, RemoteProtocolError, UnreachableError
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.store.state import State

TAG = re.compile(r"([0-9]{1,19})-[0-9a-f]{16}")
"""Tag of a state: its generation, a dash, and a hash of its value."""


@dataclass(frozen=True)
class Request:
    """A request to any node.

    `path` begins with a slash and includes the query. `has_ttl` marks a write that only nodes with TTL support may get.
    """

    method: str
    path: str
    body: bytes | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    has_ttl: bool = False


@dataclass(frozen=True)
class NotSent:
    """Outcome: there was no connection, so the node has not got the request."""

    reason: str


@dataclass(frozen=True)
class Lost:
    """Outcome: the node may have got the request, but no complete answer came back."""

    reason: str


Outcome: TypeAlias = Response | NotSent | Lost
Plan: TypeAlias = Generator[str, Outcome, Response]


def read(urls: Sequence[str]) -> Plan:
    """Ask one node after the other until one answers with a status below 500.

    Raises:
        UnreachableError: no node did. The message has the reason for each.
    """
    tried: list[str] = []
    for url in urls:
        outcome = yield url
        if isinstance(outcome, Response) and outcome.status < 500:
            return outcome
        tried.append(f"{url}: {_reason(outcome)}")
    raise UnreachableError("; ".join(tried))


def write(
    urls: Sequence[str], proposed: State | None = None, *, confirmed: bool = False, deed: str = "it was written"
) -> Plan:
    """Ask one node after the other until one has written, or has refused.

    Args:
        urls: URLs of the nodes.
        proposed: the state that this write makes on any node (`proposed_state`); None if that depends on the node.
        confirmed: True if the writer also wants other nodes to have the write on their disks (`?ack=`).
        deed: words for the message of OutcomeOpenError: "whether it was written is not known".

    Raises:
        UnreachableError: no node took the write. Nothing was written.
        OutcomeOpenError: a node may have written. If the document of the error has `written`, the write was made, but
            it is not known whether enough nodes have it.
    """
    tried: list[str] = []
    is_open = False
    for url in urls:
        outcome = yield url
        tried.append(f"{url}: {_reason(outcome)}")
        if isinstance(outcome, Response) and _is_final(outcome):
            if not is_open or outcome.status == 200 or "written" in problem_of(outcome):
                return outcome
            # An earlier node may have written, and this one refuses because of that write: then all is well. But in a
            # strict cluster one writer wins, and nothing tells whether it was this one or another with the same value.
            made = _conflicting(outcome)
            if made is not None and made.state == proposed and not made.state.is_strict:
                if not confirmed:
                    return Response(200, f'"{made.tag}"', json.dumps(made.document).encode())
                why = "it was written, but whether enough nodes hold it is not known: " + "; ".join(tried)
                raise OutcomeOpenError(why, document={"written": made.document})
        if not isinstance(outcome, NotSent) and not (isinstance(outcome, Response) and outcome.status == 503):
            is_open = True
            if proposed is None:
                break
    if is_open:
        raise OutcomeOpenError(f"whether {deed} is not known: " + "; ".join(tried))
    raise UnreachableError("; ".join(tried))


def ttl_refusal(url: str, status: Outcome) -> Outcome | None:
    """Return the outcome of a write with a TTL that must not be sent to a node; None if it may be sent.

    Releases before 0.2.0 ignore `?for=` and would keep the change indefinitely. `status` is the outcome of
    GET /v1/status at this node.
    """
    if not isinstance(status, Response) or status.status >= 500:
        return NotSent(_reason(status))
    if status.status != 200:
        return status
    if "temporary" in problem_of(status):
        return None
    detail = f"cannot use --for: {url} runs a release that would never revert the change. Upgrade it, or omit --for"
    return Response(409, None, json.dumps({"detail": detail}).encode())


def proposed_state(if_match: str | None, value: Value) -> State | None:
    """Return the state that a write of `value` with this `If-Match` makes; None without a tag, or with `*`."""
    match = TAG.fullmatch(if_match or "")
    return None if match is None else State(Generation(int(match[1]) + 1), value)


def _is_final(answer: Response) -> bool:
    """Return whether the node has decided. Status 504 counts if it is the node's own, and not that of a proxy."""
    if answer.status == 504:
        problem = problem_of(answer)
        return "written" in problem or "answers" in problem
    return answer.status < 500


def _conflicting(answer: Response) -> Reading | None:
    """Return the state that made the node's condition fail; None if the answer has no such state."""
    if answer.status != 412:
        return None
    try:
        return reading_of(problem_of(answer).get("current"))
    except RemoteProtocolError:
        return None


def _reason(outcome: Outcome) -> str:
    return explanation(outcome) if isinstance(outcome, Response) else outcome.reason
