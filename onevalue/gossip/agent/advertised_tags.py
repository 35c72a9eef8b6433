"""Maintain the tags with which a Serf agent advertises its node's HTTP port, version and cluster name."""

from collections.abc import Callable
from typing import Final

from twisted.logger import Logger, LogLevel

from onevalue import __version__
from onevalue.common.errors import AgentError
from onevalue.common.membership.members import CLUSTER_TAG, HTTP_TAG, UNREACHABLE, VERSION_TAG, Member
from onevalue.gossip.agent import rpc
from onevalue.gossip.agent.client import AgentConnection

TAG_TIMEOUT_S: Final = 10.0  # how long to wait for the agent to list a new tag before setting it again

CONTESTED_MAX: Final = 3
"""The number of times that another client may change the tag in quick succession before this node warns."""

CONTESTED_PAUSE_S: Final = 60.0
"""Changes of the tag that are further apart than this do not add up towards CONTESTED_MAX."""


class AdvertisedTags:
    """Maintains the tags that this node sets on its Serf agent. The agent's other tags are left alone.

    Args:
        http_tag: returns the `http` tag for a node at a given address.

    Attributes:
        problem: why peers cannot find this node by its `http` tag; None if no such problem is known.
    """

    def __init__(self, http_tag: Callable[[str], str], seconds: Callable[[], float], log: Logger) -> None:
        self.problem: str | None = None
        self._http_tag = http_tag
        self._version = {VERSION_TAG: __version__}
        self._seconds = seconds
        self._log = log
        self._set = ""
        self._set_at = float("-inf")
        self._contested = 0
        self._contested_at = float("-inf")

    def begin(self) -> None:
        """Prepare to set a missing tag without delay, since a new connection may lead to a restarted agent."""
        self._set_at = float("-inf")
        self._contested = 0

    async def keep(self, connection: AgentConnection, own: Member, cluster: str = "") -> None:
        """Set this node's tags on the agent if they are wrong or missing. Raise AwayError if the connection is lost.

        Args:
            own: this node's entry in the agent's member list.
            cluster: the value of CLUSTER_TAG; "" for none.
        """
        tag = self._http_tag(own.address)
        now = self._seconds()
        present = own.tags.get(HTTP_TAG)
        has_optional = self._version.items() <= own.tags.items() and own.tags.get(CLUSTER_TAG, "") == cluster
        if present == tag and (has_optional or not self._version):
            if now > self._contested_at + CONTESTED_PAUSE_S:
                self._set_problem(None)
            return
        if now < self._set_at + TAG_TIMEOUT_S:
            return
        if present not in {None, tag} and self._set == tag and self._set_at > float("-inf"):
            self._note_change(now)
        try:
            await self._set_tags(connection, tag, cluster, own)
        except AgentError as error:
            why = f"The Serf agent rejects the tag {HTTP_TAG} ({error}), so other nodes cannot find this node."
            self._set_problem(why)
        else:
            if tag == UNREACHABLE and tag != self._set:
                line = (
                    "other nodes cannot reach this one by HTTP: --http does not listen on the agent's address, {host}"
                )
                self._log.emit(LogLevel.warn, line, host=own.address)
            if self._contested < CONTESTED_MAX:
                self._set_problem(None)
        self._set = tag
        self._set_at = now

    async def _set_tags(self, connection: AgentConnection, http: str, cluster: str, own: Member) -> None:
        """Set the tags. Raise AgentError if the agent rejects the tag `http`."""
        if self._version:
            named = {CLUSTER_TAG: cluster} if cluster else {}
            stale = (CLUSTER_TAG,) if CLUSTER_TAG in own.tags and not cluster else ()
            try:
                await connection.request("tags", rpc.Tags({HTTP_TAG: http, **self._version, **named}, stale))
            except AgentError:
                self._version = {}  # there may be no room beside the agent's other tags
            else:
                return
        await connection.request("tags", rpc.Tags({HTTP_TAG: http}))

    def _note_change(self, now: float) -> None:
        """Record that another client of the agent has changed this node's tag."""
        soon = now < self._contested_at + CONTESTED_PAUSE_S
        self._contested = self._contested + 1 if soon else 1
        self._contested_at = now
        if self._contested >= CONTESTED_MAX:
            self._set_problem(
                f"Another client keeps changing the Serf agent's tag {HTTP_TAG}. Do two nodes share this agent?"
            )

    def _set_problem(self, problem: str | None) -> None:
        if problem is not None and problem != self.problem:
            self._log.error("{problem}", problem=problem)
        self.problem = problem
