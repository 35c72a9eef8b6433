"""Settings of gossip and replication, validated on construction.

`SwimSettings` are memberlist's and `SerfSettings` are Serf's; each field's summary ends with its name there.
`SpreadSettings` control replication. LAN, WAN and LOCAL are memberlist's three profiles.
"""

from dataclasses import dataclass, fields
from math import inf

from onevalue.common.errors import ConfigError


@dataclass(frozen=True, slots=True, kw_only=True)
class SwimSettings:
    """memberlist's settings (gossip-wire.md 4.1). The defaults are its LAN profile, but for the departures marked."""

    probe_interval_s: float = 1.0
    """Seconds between two probes, each of one member. ProbeInterval.

    Smaller finds failures sooner and sends more packets.
    """

    probe_timeout_s: float = 0.5
    """Seconds to wait for a direct ack before asking other members to ping. ProbeTimeout.

    It should exceed nearly every round trip. Smaller causes needless indirect pings; larger detects failures later.
    """

    indirect_checks: int = 3
    """How many members are asked to ping a member that did not respond. IndirectChecks.

    Larger means fewer false suspicions and more packets.
    """

    retransmit_mult: int = 4
    """Each message is sent `retransmit_mult * ceil(log10(members + 1))` times. RetransmitMult.

    Larger tolerates more packet loss, and sends more.
    """

    suspicion_mult: int = 4
    """A suspicion lasts at least `suspicion_mult * max(1, log10(members))` probe intervals. SuspicionMult.

    Larger gives slow members more time to refute; smaller detects failures sooner.
    """

    suspicion_max_timeout_mult: int = 6
    """A suspicion that no other member confirms lasts this many times longer. SuspicionMaxTimeoutMult.

    Larger means fewer false alarms by a node with a bad network of its own; smaller finds failures sooner.
    """

    awareness_max_multiplier: int = 8
    """A node that detects its own slowness probes up to this many times more slowly. AwarenessMaxMultiplier.

    Larger means fewer false suspicions by such a node; 1 disables this.
    """

    gossip_interval_s: float = 0.2
    """Seconds between two rounds of gossip. GossipInterval.

    Smaller spreads updates faster and sends more packets.
    """

    gossip_nodes: int = 3
    """Number of random members that get each round of gossip. GossipNodes.

    Larger spreads updates faster and sends more packets.
    """

    gossip_to_the_dead_s: float = 30.0
    """Seconds for which a dead member still gets gossip, so that it can refute. GossipToTheDeadTime.

    Larger recovers more false failures, and sends more packets to dead hosts.
    """

    push_pull_interval_s: float = 30.0
    """Seconds between two exchanges of all state with a random member; more above 32 members. PushPullInterval.

    Smaller repairs sooner what gossip has lost, and costs more traffic.
    """

    dead_node_reclaim_s: float = 1.0
    """Seconds after which the name of a dead member may come back from another address; 0: never. DeadNodeReclaimTime.

    Larger protects the name longer; smaller lets a host that restarts with a new address join sooner.

    DEPARTURE (reclaim): memberlist's default is 0, off, so a restarted host with a new address is refused for hours.
    """

    stream_timeout_s: float = 10.0
    """The timeout of a TCP exchange. TCPTimeout.

    Larger tolerates slower links; smaller notices a dead peer sooner.
    """

    packet_size_max: int = 1400
    """Bytes of UDP payload in a packet that this node builds, from 512 to 65000. UDPBufferSize.

    Larger than the network's MTU, packets are fragmented or lost; smaller, more packets are needed.
    """

    compression: bool = True
    """Whether packets are compressed if that makes them smaller, and short streams always. EnableCompression.

    Without compression gossip takes less processor time and more bytes.
    """

    tcp_pings: bool = True
    """Whether a failed UDP probe is retried by TCP. The inverse of DisableTcpPings.

    Without it, a member whose UDP port is blocked counts as failed.
    """

    def __post_init__(self) -> None:
        for field in fields(self):
            if field.name.endswith("_s") and field.name != "dead_node_reclaim_s":
                _check(self, field.name, 0 < getattr(self, field.name) < inf, "more than 0 seconds")
        _check(self, "probe_timeout_s", self.probe_timeout_s <= self.probe_interval_s, "at most probe_interval_s")
        _check(self, "dead_node_reclaim_s", 0 <= self.dead_node_reclaim_s < inf, "0 (off) or more seconds")
        for name in ("retransmit_mult", "suspicion_mult", "suspicion_max_timeout_mult", "awareness_max_multiplier"):
            _check(self, name, getattr(self, name) >= 1, "1 or more")
        for name in ("indirect_checks", "gossip_nodes"):
            _check(self, name, getattr(self, name) >= 0, "0 or more")
        _check(self, "packet_size_max", 512 <= self.packet_size_max <= 65000, "from 512 to 65000 bytes")


@dataclass(frozen=True, slots=True, kw_only=True)
class SerfSettings:
    """Serf's settings (gossip-wire.md 5.12). The last two are OneValue's own."""

    broadcast_timeout_s: float = 3.0
    """Seconds that a leave waits for its intent to be gossiped, and again for its dead message. BroadcastTimeout.

    Larger informs more members that the leave was intentional; smaller stops the node sooner.

    DEPARTURE (leave-time): Serf waits 5 s, but a stopping node has a budget of 3 s for each.
    """

    leave_propagate_delay_s: float = 1.0
    """Seconds for which a node keeps responding after it has left. LeavePropagateDelay.

    Larger lets the leave reach more members first; smaller stops the node sooner.
    """

    reap_interval_s: float = 15.0
    """Seconds between two searches for members to forget. ReapInterval.

    Smaller forgets them closer to their time, and costs more work.
    """

    reconnect_interval_s: float = 30.0
    """Seconds between two attempts to reach a failed member. ReconnectInterval.

    Smaller finds a member that is back sooner, and dials dead hosts more often.
    """

    reconnect_timeout_s: float = 24 * 3600.0
    """Seconds after which a failed member is forgotten. ReconnectTimeout.

    Larger finds members again after longer outages; smaller clears the list of members sooner.
    """

    tombstone_timeout_s: float = 24 * 3600.0
    """Seconds after which a member that left is forgotten. TombstoneTimeout.

    Larger shows it in the list of members for longer; smaller clears the list sooner.
    """

    recent_intent_timeout_s: float = 300.0
    """Seconds for which a join or leave intent of an unknown member is kept. RecentIntentTimeout.

    Larger tolerates more delay between the intent and the alive message; smaller takes less memory.
    """

    user_event_size_max: int = 512
    """Bytes of a user event of this node, name and payload, and also encoded; from 64 to 9216. UserEventSizeLimit.

    Larger carries more, in packets that the network may split or lose.
    """

    flap_timeout_s: float = 60.0
    """Seconds after its failure within which a member that is back counts as flapping. FlapTimeout.

    Larger counts more members in `serf_flaps`; nothing else depends on it.
    """

    query_timeout_mult: int = 16
    """By default a query lasts `query_timeout_mult * ceil(log10(members + 1))` gossip intervals. QueryTimeoutMult.

    Larger waits for slower responses; smaller gives up sooner on a silent member.
    """

    query_size_max: int = 1024
    """Bytes of a query of this node, encoded; from 256 to 9216. QuerySizeLimit.

    Larger carries more, in packets that the network may split or lose.
    """

    query_response_size_max: int = 1024
    """Bytes of an encoded query response, including a relay header; from 256 to 9216. QueryResponseSizeLimit.

    Larger carries more, in packets that the network may fragment or lose.
    """

    join_retry_min_s: float = 0.25
    """The first delay before a join address is redialled. It then doubles each time.

    Smaller joins sooner when a cluster starts; larger sends less to hosts that are not up yet.

    DEPARTURE (dial-for-ever): Serf gives up.
    """

    join_retry_max_s: float = 30.0
    """Seconds up to which that pause grows. A join address is dialled until it leads to an alive member.

    After that, this is the interval at which a DNS name is resolved again.

    Smaller joins sooner after a long outage; larger sends less to dead hosts.
    """

    def __post_init__(self) -> None:
        for field in fields(self):
            if field.name.endswith("_s"):
                _check(self, field.name, 0 < getattr(self, field.name) < inf, "more than 0 seconds")
        at_least_min = self.join_retry_max_s >= self.join_retry_min_s
        _check(self, "join_retry_max_s", at_least_min, "at least join_retry_min_s")
        _check(self, "query_timeout_mult", self.query_timeout_mult >= 1, "1 or more")
        for name in ("query_size_max", "query_response_size_max"):
            _check(self, name, 256 <= getattr(self, name) <= 9216, "from 256 to 9216 bytes")
        _check(self, "user_event_size_max", 64 <= self.user_event_size_max <= 9216, "from 64 to 9216 bytes")


@dataclass(frozen=True, slots=True, kw_only=True)
class SpreadSettings:
    """Settings of replication (docs/internals.md, "Replication")."""

    members_to_notify: int = 2
    """Number of random members with which each round of anti-entropy exchanges states, from 0 to 64.

    Larger repairs missed values sooner and costs more requests; 0 leaves the repair to other nodes.
    """

    join_timeout_s: float = 5.0
    """Seconds for which a node that starts refuses writes while no member has sent it the value of the cluster.

    Larger avoids more writes on an outdated value; smaller makes a node without a cluster ready sooner.
    """

    plain_member_retry_s: float = 60.0
    """Seconds between two HTTP attempts to a member without the `http` tag.

    They end when it responds like the original program. Smaller finds such a node sooner; larger sends less to Serf
    agents.
    """

    encrypted: bool = False
    """Whether traffic to the gossip port is encrypted.

    If so, a member without the `http` tag must be a Serf agent, since the original program has no keys. If not, members
    that serve HTTPS are called by HTTPS.
    """

    tie_patience_s: float = 5.0
    """Seconds for which an original program may push another value of our generation before we raise ours.

    Larger writes fewer new generations; smaller ends the disagreement sooner.
    """

    events_per_s: float = 5.0
    """Value events per second that this node originates, on average.

    Larger spreads a value that changes often faster; smaller keeps gossip free for other updates.
    """

    events_burst: int = 5
    """Value events that this node may originate at once before `events_per_s` holds.

    Larger spreads some quick writes without delay; smaller keeps the traffic even.
    """

    direct_members_max: int = 100
    """The most members to which the origin sends a value event directly. In a larger cluster, slice heads relay it.

    All copies should leave at once, and a thousand take 0.5 s at `direct_copies_per_s`. Larger saves a hop; smaller
    reduces the origin's load.
    """

    direct_copies_per_s: float = 2000.0
    """Copies of value events per second that this node sends directly to members, at most.

    Larger spreads faster in large clusters; smaller protects the network from bursts.
    """

    def __post_init__(self) -> None:
        _check(self, "members_to_notify", 0 <= self.members_to_notify <= 64, "from 0 to 64")
        for name in (
            "join_timeout_s",
            "plain_member_retry_s",
            "tie_patience_s",
            "events_per_s",
            "direct_copies_per_s",
        ):
            _check(self, name, 0 < getattr(self, name) < inf, "more than 0")
        for name in ("events_burst", "direct_members_max"):
            _check(self, name, getattr(self, name) >= 1, "1 or more")


def _check(settings: object, name: str, ok: bool, want: str) -> None:
    if not ok:
        raise ConfigError(f"{name} must be {want}, not {getattr(settings, name)!r}")


LAN = SwimSettings()
WAN = SwimSettings(
    probe_interval_s=5.0,
    probe_timeout_s=3.0,
    suspicion_mult=6,
    push_pull_interval_s=60.0,
    gossip_interval_s=0.5,
    gossip_nodes=4,
    gossip_to_the_dead_s=60.0,
    stream_timeout_s=30.0,
)
LOCAL = SwimSettings(
    probe_timeout_s=0.2,
    indirect_checks=1,
    retransmit_mult=2,
    suspicion_mult=3,
    push_pull_interval_s=15.0,
    gossip_interval_s=0.1,
    gossip_to_the_dead_s=15.0,
    stream_timeout_s=1.0,
)
