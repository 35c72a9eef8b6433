"""Replicate the ledger: push each change to all hosts, and reconcile with any peer whose ledger has another hash.

Hashes travel in probe acks and sync messages, so a host that missed a push catches up within seconds. Request and
response have the same form, `{"entries": {DIGEST: TEXT}, "hashes": {BUCKET: HASH}}`. A push has no `hashes`.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from twisted.application.service import Service
from twisted.internet.defer import Deferred, DeferredList, DeferredSemaphore
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.errors import NotReadyError, RemoteProtocolError
from onevalue.common.monitoring.log_text import shown
from onevalue.common.monitoring.logs import LimitedLog
from onevalue.common.scheduling.deferreds import InFlight, error_text
from onevalue.document.values import canonical
from onevalue.features.tokens.ledger import Entries, parse_entries
from onevalue.features.tokens.registry import FEATURE, Registry
from onevalue.replication.feature_calls import MemberCalls
from onevalue.replication.sync_messages import SyncMessage, load_json

PATH = "/peer/tokens"

CALL_TIME_MAX_S = 2.0  # the deadline of one call
PUSH_TIME_MAX_S = 15.0
"""The deadline of a push to all hosts. The remaining hosts count as unreached."""

PUSHES_MAX = 64
"""Concurrent calls of all pushes. The others wait."""

RECONCILIATIONS_MAX = 4  # Concurrent reconciliations. A skipped one starts again at the next sync message.
ROUNDS_MAX = 256  # calls in one reconciliation
NEEDS_KEY = (
    "tokens need a cluster key, or anyone could create them. Give all nodes --key-file (docs/operations/security.md)"
)


class LedgerSync(Service):
    name = "token-sync"
    _log = Logger(namespace="onevalue.features.tokens")

    def __init__(self, reactor: IReactorTime, registry: Registry, calls: MemberCalls) -> None:
        self._reactor = reactor
        self._registry = registry
        self._calls = calls
        self._in_flight = InFlight()
        self._pushes = DeferredSemaphore(PUSHES_MAX)
        self._reconciling: dict[str, bool] = {}  # by peer: whether it began during the initial sync
        self._failures = LimitedLog(self._log, reactor.seconds)

    @property
    def not_ready(self) -> str | None:
        """Why a starting node refuses writes: it may have missed a revocation. None once it has caught up."""
        return "this node is still learning the cluster's tokens" if any(self._reconciling.values()) else None

    def stopService(self) -> Deferred[Any]:
        """Cancel all calls, and fire when they have ended."""
        super().stopService()
        return DeferredList(self._in_flight.cancel())

    async def push(self, entries: Entries, hosts: Sequence[str]) -> list[str]:
        """Send entries to these hosts. Return the hosts that did not confirm that they have stored them."""
        responses = await self._call_all(hosts, {"entries": entries})
        return [host for host in hosts if host not in responses]

    async def out_of_sync(self, hosts: Sequence[str]) -> list[str]:
        """Return those of these hosts that did not confirm that they have the same ledger as this node."""
        hashes = self._registry.ledger.hashes()
        responses = await self._call_all(hosts, {"entries": {}, "hashes": hashes})
        return [host for host in hosts if responses.get(host) != hashes]

    async def catch_up(self, hosts: Sequence[str]) -> None:
        """Reconcile with each of these hosts that responds with another ledger."""
        request = {"entries": {}, "hashes": self._registry.ledger.hashes()}
        for host, hashes in (await self._call_all(hosts, request)).items():
            if hashes != self._registry.ledger.hashes():
                await Deferred.fromCoroutine(self._reconcile(host)).addErrback(self._failed, host)

    def compare(self, message: SyncMessage) -> None:
        """Reconcile with the sender of a sync message if its ledger differs."""
        peer = message.name
        differs = message.digests.get(FEATURE, "") != self._registry.ledger.hash
        has_room = peer not in self._reconciling and len(self._reconciling) < RECONCILIATIONS_MAX
        if differs and has_room and self.running and self._registry.is_enabled:
            self._reconciling[peer] = self._calls.replicator.learning
            reconciling = Deferred.fromCoroutine(self._reconcile(peer)).addErrback(self._failed, peer)
            self._in_flight.add(reconciling.addBoth(lambda _: self._reconciling.pop(peer)))

    async def receive(self, body: bytes) -> bytes:
        """Merge a peer's entries, and respond once they are on disk with those that the peer may lack."""
        if not self._registry.is_enabled:
            raise NotReadyError(NEEDS_KEY, 60.0)
        entries, hashes = _parse(body)
        if entries:
            error = await self._registry.merge(entries)
            if error is not None and hashes is None:
                raise error  # a push must not count as stored
        ledger = self._registry.ledger
        if hashes is None:
            return canonical({"entries": {}})
        return canonical({"entries": {**ledger.differing(hashes, entries.items())}, "hashes": {**ledger.hashes()}})

    async def _reconcile(self, peer: str) -> None:
        ledger = self._registry.ledger
        sending: Entries = {}
        for _ in range(ROUNDS_MAX):
            before = ledger.hash, sending
            entries, hashes = await self._call(peer, {"entries": sending, "hashes": ledger.hashes()})
            if entries:
                self._registry.merge(entries)
            sending = ledger.differing(hashes or {}, entries.items())
            if hashes == ledger.hashes() or before == (ledger.hash, sending):  # equal, or a bound prevents progress
                return

    async def _call_all(self, hosts: Sequence[str], request: Mapping[str, Any]) -> dict[str, Mapping[str, str] | None]:
        """Send a request to these hosts. Return the `hashes` of each one that responded."""
        calls = [
            self._pushes.run(self._call, host, request).addTimeout(PUSH_TIME_MAX_S, self._reactor) for host in hosts
        ]
        results = await DeferredList(calls, consumeErrors=True)
        return {host: response[1] for host, (responded, response) in zip(hosts, results, strict=True) if responded}

    def _call(self, peer: str, request: Mapping[str, Any]) -> Deferred[tuple[Entries, Mapping[str, str] | None]]:
        calling = self._calls.call(peer, canonical(dict(request)), once=True)
        return calling.addTimeout(CALL_TIME_MAX_S, self._reactor).addCallback(_parse)

    def _failed(self, failure: Failure, peer: str) -> None:
        if self.running:
            self._failures.info(
                "cannot sync tokens with {peer}: {why}", peer=shown(peer), why=error_text(failure.value)
            )


def _parse(body: bytes) -> tuple[Entries, Mapping[str, str] | None]:
    message = load_json(body, "a message about tokens")
    if not isinstance(message, dict) or not isinstance(hashes := message.get("hashes"), dict | None):
        raise RemoteProtocolError("a message about tokens must be an object with entries and hashes")
    entries = parse_entries(message.get("entries"))
    return entries, None if hashes is None else {bucket: str(digest) for bucket, digest in hashes.items()}
