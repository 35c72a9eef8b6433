"""Ask the hosts of a rollout what they hold, and whether a program there works with it.

`/v1/fleet` says only where one has failed. A rollout goes on only where one has said that it works.
"""

from collections.abc import Collection

from onevalue.client.nodes import Nodes
from onevalue.client.responses import Document, document_of
from onevalue.common.errors import ClientError, RemoteProtocolError
from onevalue.common.members import EVENT_NAME
from onevalue.health.node_status import HostStatus, decode_host_status

QUERY_TIME_S = 2.0
"""Seconds in which the members answer a question."""

QUESTIONS_MAX = 3
"""How often all members are asked before the first stage. Packets get lost, and who is silent gets the value last."""


def members_of(nodes: Nodes) -> list[Document]:
    """Return the members of the cluster. Raise RemoteProtocolError if the answer is none."""
    found = document_of(nodes.read("/v1/members")).get("members")
    try:
        return [each for each in found or () if each["name"] and each["status"] and each["tags"] is not None]
    except (KeyError, TypeError):
        raise RemoteProtocolError("the answer is no list of members") from None


def ask(nodes: Nodes) -> dict[str, HostStatus]:
    """Ask all members what they hold. Return the answers of those that know rollouts, by name. Raise as `Nodes.ask`."""
    question = {"name": EVENT_NAME, "timeout_s": QUERY_TIME_S}
    answers = document_of(nodes.ask("/v1/query", question, QUERY_TIME_S)).get("answers") or ()
    found = {str(each.get("from")): decode_host_status(each.get("payload") or "") for each in answers}
    return {name: each for name, each in found.items() if each is not None and each.knows_stages}


def ask_often(nodes: Nodes, names: Collection[str]) -> dict[str, HostStatus]:
    """Ask until all of these members have answered, or QUESTIONS_MAX times."""
    answers: dict[str, HostStatus] = {}
    for _ in range(QUESTIONS_MAX):
        answers |= ask(nodes)
        if answers.keys() >= set(names):
            break
    return answers


def failed_hosts(nodes: Nodes, rollout_id: str) -> list[str]:
    """Return the hosts on which this rollout has failed, as far as they respond."""
    try:
        answers = ask(nodes)
    except (ClientError, RemoteProtocolError):
        return []
    return sorted(name for name, each in answers.items() if each.rollout == rollout_id and each.works is False)
