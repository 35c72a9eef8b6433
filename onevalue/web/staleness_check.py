"""The check behind the parameter `max_stale` of a read or a stream."""

from dataclasses import dataclass

from twisted.internet.interfaces import IReactorTime
from twisted.web.iweb import IRequest

from onevalue.common.membership.interface import IMembership
from onevalue.common.membership.members import Status
from onevalue.common.protocol.limits import STALE_MAX_S
from onevalue.health.report import HealthReport
from onevalue.replication import Replicator
from onevalue.web.requests import seconds
from onevalue.web.responses import ProblemError


def stale_max_s_of(request: IRequest) -> float | None:
    return seconds(request.args, "max_stale", 0.0, STALE_MAX_S)


@dataclass(frozen=True, kw_only=True)
class StalenessCheck:
    name: str
    clock: IReactorTime
    replicator: Replicator
    membership: IMembership
    health: HealthReport

    def require_contact(self, stale_max_s: float | None) -> None:
        """Raise ProblemError (503) if this node's last contact with another member is older than `stale_max_s`.

        Also raise if the node has been unable to fetch a newer state for that long. A single-node cluster always
        passes.
        """
        if stale_max_s is None:
            return
        replicator = self.replicator
        now = self.clock.seconds()
        missed = replicator.missed
        if missed is not None and now - missed.since_s > stale_max_s and replicator.is_present(missed.holder):
            why = f"this node cannot fetch generation {missed.generation} from {missed.holder}"
            raise ProblemError(503, f"{why}; try another node")
        contact_s = self.membership.last_contact_s()
        if (contact_s is not None and contact_s <= stale_max_s) or self._is_alone():
            return
        contact = "has had no contact with another node yet"
        if contact_s is not None:
            contact = f"last had contact with another node {contact_s:.3f} s ago"
        raise ProblemError(503, f"this node {contact}; try another node", extras={"last_contact_s": contact_s})

    def _is_alone(self) -> bool:
        """Return whether this node was not started to join others, and every other member it knows has left."""
        if self.membership.problem() is not None:  # then the member list may be outdated
            return False
        others = (member for member in self.membership.members() if member.name != self.name)
        return all(member.status is Status.LEFT for member in others) and not self.health.expects_others()
