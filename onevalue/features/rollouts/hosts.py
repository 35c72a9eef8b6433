"""Query the hosts of a rollout for their current state, and for whether their programs work with that state.

`/v1/fleet` reports only failures, but a rollout needs positive confirmation to proceed.
"""

from collections.abc import Collection

from onevalue.client.nodes import Nodes
from onevalue.client.responses import Document, document_of
from onevalue.common.errors import ClientError, RemoteProtocolError
from onevalue.common.members import EVENT_NAME
from onevalue.features.rollouts.plan import QUERY_TIME_S
from onevalue.health.node_status import HostStatus, decode_host_status

QUERIES_MAX = 3
"""Maximum queries before the first stage, to allow for packet loss. A host that never responds gets the value last."""


def members_of(nodes: Nodes) -> list[Document]:
    found = document_of(nodes.read("/v1/members")).get("members")
    try:
        return [each for each in found or () if each["name"] and each["status"] and each["tags"] is not None]
    except (KeyError, TypeError):
        raise RemoteProtocolError("invalid response: expected a list of members") from None


def query_hosts(nodes: Nodes) -> dict[str, HostStatus]:
    """Query all members, and return the status of each node that responds. This needs a write token."""
    response = nodes.ask("/v1/rollout/hosts", {}, QUERY_TIME_S)
    if response.status == 404:  # a release before 0.3.0, on which `apply` still works
        response = nodes.ask("/v1/query", {"name": EVENT_NAME, "timeout_s": QUERY_TIME_S}, QUERY_TIME_S)
    statuses = document_of(response).get("answers") or ()
    found = {str(each.get("from")): decode_host_status(each.get("payload") or "") for each in statuses}
    return {name: each for name, each in found.items() if each is not None}


def query_hosts_repeatedly(nodes: Nodes, names: Collection[str]) -> dict[str, HostStatus]:
    statuses: dict[str, HostStatus] = {}
    for _ in range(QUERIES_MAX):
        statuses |= query_hosts(nodes)
        if statuses.keys() >= set(names):
            break
    return statuses


def failed_hosts(nodes: Nodes, rollout_id: str) -> list[str]:
    try:
        statuses = query_hosts(nodes)
    except (ClientError, RemoteProtocolError):
        return []
    return sorted(name for name, each in statuses.items() if each.rollout == rollout_id and each.works is False)
