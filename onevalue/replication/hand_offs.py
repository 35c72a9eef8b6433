"""Hand-offs: a client carries its write to the nodes that the write's own node cannot reach.

A node needs seconds to notice a partition, and never notices a link that drops only large packets. So a write is judged
by whether it got out:

1. A client with several URLs says how far its write must spread (`Reach`).
2. The node queries its peers. If too few have the write after SPREAD_TIME_S, the response includes the signed state.
3. The client posts that to its other URLs (client/writes/hand_off.py). Those nodes merge it like any state, and
   announce it.

The write is not repeated, so it has one stamp, one TTL and one audit entry, and conflicts with nothing. Merging is
idempotent, so a replay changes nothing.

A signed state is `SIGNATURE.PAYLOAD`. The payload is JSON, compressed with zlib and then encoded as base64.
"""

import base64
import zlib
from collections.abc import Callable
from dataclasses import asdict, dataclass

from onevalue.common.errors import NotReadyError, RemoteProtocolError
from onevalue.common.protocol.hand_offs import SPREAD_TIME_S, Reach
from onevalue.common.protocol.limits import ACK_TIMEOUT_MAX_S
from onevalue.document.values import TEXT_SIZE_MAX, Value, canonical, object_text, require_few_items
from onevalue.replication.acknowledgements import Confirmed, Quorum
from onevalue.replication.core import Replicator
from onevalue.replication.sync_messages import load_json
from onevalue.replication.trust.cluster_name import ClusterName
from onevalue.replication.trust.signing import Signer
from onevalue.store.countdown import Countdown, Remainders, remainders_from_json
from onevalue.store.crdt.causal_parser import seconds_from_json
from onevalue.store.state import State, context_of, state_from_json
from onevalue.store.store import Store

COUNTED_MAX = 9
"""A write that has reached this many nodes needs no hand-off. Each costs a request, so a large fleet is sampled."""

AGE_MAX_S = 300.0
"""The oldest signed state that a node accepts. A much older one could revive a key whose tombstone has been pruned.

Two wall clocks decide the age, so this is as generous as the health check of clocks.
"""

LAST_ACKS_TIME_S = 1.0
"""How long a write still waits for its acknowledgements, if the hand-off has used up their timeout."""

PAYLOAD_SIZE_MAX = TEXT_SIZE_MAX  # of the JSON. No request may have more


class HandOffError(RemoteProtocolError):
    """A signed state has expired, or does not belong to this node's document."""


@dataclass(frozen=True, slots=True)
class HandOff:
    """The content of a signed state.

    Attributes:
        state: the state that the write produced.
        writer: the id in causal contexts of the node that accepted the write.
        cluster: that node's `ClusterName.token`.
        clock: that node's wall clock when it signed.
        quorum: the acknowledgements that the write's client still awaits, if any.
    """

    state: State
    writer: str
    cluster: str
    clock: float
    remainders: Remainders
    quorum: Quorum | None


@dataclass(frozen=True, slots=True, kw_only=True)
class HandOffs:
    """A node's side of hand-offs: when to offer a signed state, and whether to accept one.

    Attributes:
        node_count: returns the number of nodes that the cluster should have, including those that are down.
    """

    store: Store
    replicator: Replicator
    countdown: Countdown
    signer: Signer
    cluster: ClusterName
    wall_clock: Callable[[], float]
    node_count: Callable[[], int]

    def await_spread(self, written: State, reach: Reach, until: float, done: Callable[[bool], None]) -> None:
        """Call `done` by the time `until`, with whether the client should hand this local write off."""
        count = self.node_count()
        needed = min(count if reach is Reach.ALL else count // 2 + 1, COUNTED_MAX)

        def counted(spread: Confirmed) -> None:
            done(spread.held < spread.needed and spread.winner is None)

        if needed < 2 or written.is_strict or not context_of(written).founded:  # no node would accept it
            done(False)
        else:
            self.replicator.await_spread(written, needed, until, counted)

    def sign(self, written: State, quorum: Quorum | None = None) -> str | None:
        """Return the signed state of a local write; None if it is too large for a request."""
        fields = {
            "state": written.json_with_context,
            "writer": canonical(self.store.writer),
            "cluster": canonical(self.cluster.token),
            "clock": canonical(max(0.0, self.wall_clock())),
            "remainders": canonical(dict(self.countdown.remainders())),
            "quorum": canonical(None if quorum is None else asdict(quorum)),
        }
        text = object_text(fields)
        if len(text) > PAYLOAD_SIZE_MAX:
            return None
        payload = base64.b64encode(zlib.compress(text, zlib.Z_BEST_SPEED))
        return f"{self.signer.sign_hand_off(payload)}.{payload.decode()}"

    def receive(self, signed_state: str, now: float) -> HandOff:
        """Merge a signed state and its TTLs. The sender is a client, so this is no contact with a peer.

        Raises:
            UndecipherableError: the signature is missing or wrong.
            RemoteProtocolError: the signed state is malformed, or has too many items.
            NotReadyError: this node is in its initial sync.
            HandOffError: the state has expired, or does not belong to this node's document.
        """
        signature, _, encoded = signed_state.partition(".")
        payload = encoded.encode(errors="replace")
        self.signer.check_hand_off(signature or None, payload)
        if self.replicator.learning:
            raise NotReadyError("this node is still in its initial sync", self.replicator.retry_after_s(now))
        hand_off = _decode(payload, is_signed=self.signer.requires_signatures)
        if refusal := self._refusal(hand_off) or self.replicator.receive_hand_off(hand_off.state, now):
            raise HandOffError(refusal)
        self.countdown.shorten(hand_off.remainders)
        return hand_off

    def acks_time_s(self, hand_off: HandOff, quorum: Quorum) -> float:
        """Return how much longer a write that was handed off may wait for its acknowledgements."""
        used_s = SPREAD_TIME_S + max(0.0, self.wall_clock() - hand_off.clock)
        return max(quorum.timeout_s - used_s, min(quorum.timeout_s, LAST_ACKS_TIME_S))

    def _refusal(self, hand_off: HandOff) -> str | None:
        current = self.store.current
        founded = context_of(current).founded
        if abs(self.wall_clock() - hand_off.clock) > AGE_MAX_S:
            return f"the hand-off has expired, or two nodes' clocks differ by more than {AGE_MAX_S:g} s"
        if current.is_strict or hand_off.state.epoch != current.epoch:
            return "only one of the two nodes has switched to or from voters"
        if not founded:
            return "this node cannot tell yet which cluster its document belongs to"
        if context_of(hand_off.state).founded != founded or not self.cluster.accepts_token(hand_off.cluster):
            return "the write was made in another cluster, or on the other side of a restore"
        return None


def _decode(payload: bytes, *, is_signed: bool) -> HandOff:
    inflater = zlib.decompressobj()
    try:
        text = inflater.decompress(base64.b64decode(payload, validate=True), PAYLOAD_SIZE_MAX)
    except ValueError, zlib.error:
        raise RemoteProtocolError("the signed state is not compressed JSON in base64") from None
    if not inflater.eof:
        raise RemoteProtocolError(f"the signed state is truncated, or has more than {PAYLOAD_SIZE_MAX} bytes")
    if not is_signed:  # anybody can compress millions of items into 11 KB, and parsing them takes seconds
        require_few_items(text, PAYLOAD_SIZE_MAX)
    match load_json(text, "a signed state"):
        case {
            "state": state,
            "writer": str(writer),
            "cluster": str(cluster),
            "clock": clock,
            "remainders": remainders,
            "quorum": quorum,
        }:
            return HandOff(
                state_from_json(state),
                writer,
                cluster,
                seconds_from_json(clock),
                remainders_from_json(remainders),
                _quorum_from_json(quorum),
            )
    raise RemoteProtocolError("a field of the signed state is missing")


def _quorum_from_json(obj: Value) -> Quorum | None:
    match obj:
        case None:
            return None
        case {"nodes": int(nodes), "by_all": bool(by_all), "timeout_s": timeout_s}:
            return Quorum(nodes, by_all, min(seconds_from_json(timeout_s), ACK_TIMEOUT_MAX_S))
    raise RemoteProtocolError("the quorum of the signed state is malformed")
