"""Query the hosts of a rollout for their current state, and for whether their programs work with that state.

`/v1/fleet` reports only failures, but a rollout needs positive confirmation to proceed.
"""

from collections.abc import Callable, Collection, Iterable
from typing import NamedTuple, TypeVar

from onevalue.client.nodes import Nodes
from onevalue.client.responses import Document, document_of
from onevalue.common.errors import ClientError, RemoteProtocolError
from onevalue.common.members import EVENT_NAME
from onevalue.features.rollouts.evidence import Evidence, Question, decode_evidence
from onevalue.features.rollouts.plan import FAILS, QUERY_TIME_S
from onevalue.health.node_status import HostStatus, decode_host_status

QUERIES_MAX = 3
"""Maximum queries before the first stage, to allow for packet loss. A host that never responds gets the value last."""

_T = TypeVar("_T")


class Replies(NamedTuple):
    """The responses of the members, by name."""

    statuses: dict[str, HostStatus]
    evidence: dict[str, Evidence]


def members_of(nodes: Nodes) -> list[Document]:
    """Return the cluster's members. Raise RemoteProtocolError if the response is invalid."""
    found = document_of(nodes.read("/v1/members")).get("members")
    try:
        return [member for member in found or () if member["name"] and member["status"] and member["tags"] is not None]
    except (KeyError, TypeError):
        raise RemoteProtocolError("invalid response: expected a list of members") from None


def query_hosts(nodes: Nodes, question: Question | None = None) -> Replies:
    """Query all members. This needs a write token. A node before release 0.5 ignores the question."""
    body = {} if question is None else {"id": question.rollout_id or None, "every_s": question.every_s}
    response = nodes.ask("/v1/rollout/hosts", body, QUERY_TIME_S)
    if response.status == 404:  # a release before 0.3.0, on which `apply` still works
        response = nodes.ask("/v1/query", {"name": EVENT_NAME, "timeout_s": QUERY_TIME_S}, QUERY_TIME_S)
    document = document_of(response)
    return Replies(
        _decoded(document.get("answers") or (), decode_host_status),
        _decoded(document.get("programs") or (), decode_evidence),
    )


def _decoded(replies: Iterable[Document], decode: Callable[[str], _T | None]) -> dict[str, _T]:
    found = {str(reply.get("from")): decode(reply.get("payload") or "") for reply in replies}
    return {name: decoded for name, decoded in found.items() if decoded is not None}


def query_before_rollout(nodes: Nodes, names: Collection[str], *, needs_evidence: bool) -> Replies:
    replies = Replies({}, {})
    for _ in range(QUERIES_MAX):
        more = query_hosts(nodes, Question("", 0))
        replies.statuses.update(more.statuses)
        replies.evidence.update(more.evidence)
        lacks_evidence = needs_evidence and replies.evidence and not replies.evidence.keys() >= set(names)
        if replies.statuses.keys() >= set(names) and not lacks_evidence:
            break
    return replies


def failure_of(nodes: Nodes, rollout_id: str) -> str:
    """Return why a node has rolled this rollout back; "" if none says that it has."""
    try:
        replies = query_hosts(nodes, Question(rollout_id, 0))
    except (ClientError, RemoteProtocolError):
        return ""
    for name, status in sorted(replies.statuses.items()):
        if status.rollout == rollout_id and status.works is False:
            return f"{name} {FAILS}"
    return next((evidence.harm for evidence in replies.evidence.values() if evidence.harm), "")
