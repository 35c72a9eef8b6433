"""Settings of replication, validated on construction."""

from dataclasses import dataclass
from math import inf

from onevalue.common.errors import check_setting


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicationSettings:
    members_to_notify: int = 2
    """Number of random members with which each round of anti-entropy exchanges states, from 0 to 64.

    A larger value repairs missed values sooner and costs more requests; 0 leaves the repair to other nodes.
    """

    join_timeout_s: float = 5.0
    """The maximum time for which a starting node rejects writes while it waits for the cluster's value.

    A larger value avoids more writes on an outdated value; smaller makes a node without a cluster ready sooner.
    """

    plain_member_retry_s: float = 60.0
    """Seconds between two HTTP attempts to a member without the `http` tag, which may be the original Go program.

    The interval no longer applies once the member responds like the Go program. A smaller value finds such a node
    sooner; a larger one sends less to Serf agents.
    """

    encrypted: bool = False
    """Whether traffic to the gossip port is encrypted.

    If so, a member without the `http` tag must be a Serf agent, since the original Go program has no keys. If not,
    members that serve HTTPS are called by HTTPS.
    """

    tie_patience_s: float = 5.0
    """Seconds before this node raises its generation, when the original Go program has another value at the same one.

    A larger value writes fewer new generations; smaller ends the disagreement sooner.
    """

    events_per_s: float = 5.0
    """Value events per second that this node originates, on average. Small clusters allow more (event_rate.py).

    A higher rate spreads frequent changes faster; a lower rate keeps gossip free for other updates.
    """

    events_burst: int = 5
    """Value events that this node can originate in a burst before `events_per_s` applies. Small clusters allow more.

    A larger value spreads a quick series of writes without delay; smaller keeps the traffic even.
    """

    direct_members_max: int = 100
    """The most members to which a writer sends a value event directly. Larger clusters use a two-level relay tree.

    All copies should leave at once, and a thousand take 0.5 s at `direct_copies_per_s`. Larger saves a hop; smaller
    reduces the origin's load.
    """

    direct_copies_per_s: float = 2000.0
    """The maximum number of value event copies per second that this node sends directly to members.

    A larger value spreads faster in large clusters; smaller protects the network from bursts.
    """

    def __post_init__(self) -> None:
        check_setting(self, "members_to_notify", 0 <= self.members_to_notify <= 64, "from 0 to 64")
        for name in (
            "join_timeout_s",
            "plain_member_retry_s",
            "tie_patience_s",
            "events_per_s",
            "direct_copies_per_s",
        ):
            check_setting(self, name, 0 < getattr(self, name) < inf, "more than 0")
        for name in ("events_burst", "direct_members_max"):
            check_setting(self, name, getattr(self, name) >= 1, "1 or more")
