"""Find the members whose state this node lacks and cannot fetch, although they respond to probes.

A link that loses only large packets passes the probes, so gossip suspects nobody, and may lose every announcement of a
write. But a probe's ack is small, and has the digest of the member's state (digest_comparison.py).

A member that is merely behind does not count, because its digest is that of a state which this node has had.
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass

UNFETCHED_AFTER_S = 2.0  # an unknown digest starts an exchange at once, which normally takes milliseconds


@dataclass(slots=True)
class _Lacked:
    ack_digest: bytes
    since_s: float
    has_failed: bool = False


class UnfetchedStates:
    """Keeps at most two records for each member.

    Args:
        own_digests: returns the digests of this node's recent states.
    """

    def __init__(self, own_digests: Callable[[], Iterable[bytes]]) -> None:
        self._own_digests = own_digests
        self._lacked: dict[str, _Lacked] = {}
        self._last_known: dict[str, bytes] = {}  # a member that is stuck outlasts the recent states

    def holders(self, now: float) -> set[str]:
        overdue = {name for name, lacked in self._lacked.items() if now - lacked.since_s >= UNFETCHED_AFTER_S}
        return {name for name in overdue if not self._has_had(self._lacked[name].ack_digest)}

    def compared(self, name: str, ack_digest: bytes, now: float) -> None:
        lacked = self._lacked.get(name)
        if ack_digest == self._last_known.get(name) or self._has_had(ack_digest):
            self._last_known[name] = ack_digest
            self._caught_up_with(name)
        elif lacked is None or self._has_had(lacked.ack_digest):  # gossip may deliver what exchanges cannot
            self._lacked[name] = _Lacked(ack_digest, now)

    def received(self, name: str, *, has_state: bool) -> None:
        """Record a sync message. After a failure, one without a state proves nothing, because it is small."""
        lacked = self._lacked.get(name)
        if lacked is not None and (has_state or not lacked.has_failed):
            self._caught_up_with(name)

    def failed(self, name: str) -> None:
        if name in self._lacked:
            self._lacked[name].has_failed = True

    def keep(self, names: Collection[str]) -> None:
        """Forget all members but these."""
        self._lacked = {name: self._lacked[name] for name in names if name in self._lacked}
        self._last_known = {name: self._last_known[name] for name in names if name in self._last_known}

    def _caught_up_with(self, name: str) -> None:
        lacked = self._lacked.pop(name, None)
        if lacked is not None and lacked.has_failed:
            self._lacked.clear()  # the link has recovered, and probing all of a large fleet again would take minutes

    def _has_had(self, ack_digest: bytes) -> bool:
        return any(ack_digest.startswith(own) for own in self._own_digests())  # the features' digests follow
