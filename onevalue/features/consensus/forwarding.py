"""Leader selection, and both ends of the call that forwards operations to the leader.

The leader is the first available voter in name order. It only avoids contention; safety does not depend on it. A write
is never forwarded twice, and each call carries a single-use nonce (`turn`), so a replayed call has no effect.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from twisted.internet.defer import Deferred, DeferredList
from twisted.internet.error import ConnectError
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from onevalue.common.errors import NotReadyError
from onevalue.common.scheduling.deferreds import error_text
from onevalue.features.consensus.messages import Forwarded, decode_outcomes, encode_forwarded, encode_outcomes
from onevalue.features.consensus.operations import FORWARD_TIME_MAX_S, Operations, Waiting
from onevalue.features.consensus.rounds import Operation, OperationResult
from onevalue.features.consensus.voting import Calls, Voting
from onevalue.store.state import State
from onevalue.store.store import Store

SKIPPED_S = 5.0
"""How long a voter is skipped after forwarding to it has failed.

Detecting a failure can take a second, which leaves a write time to try several others.
"""

NONCES_MAX = 4096  # Maximum number of members whose nonce a voter remembers. An evicted member simply forwards again.


@dataclass(kw_only=True, eq=False)
class Forwarder:
    reactor: IReactorTime
    voting: Voting
    calls: Calls
    store: Store
    operations: Operations
    new_id: Callable[[], str]
    _log = Logger()

    def __post_init__(self) -> None:
        self._skipped: dict[str, float] = {}  # until when each failed voter is skipped
        self._expected_nonces: dict[str, str] = {}  # per member: the nonce that it must send next
        self._nonces: dict[str, str] = {}  # per voter: the nonce that we must send next

    @property
    def leader(self) -> str:
        """The first voter, in name order, that gossip reports as alive and that responded when last called."""
        now = self.reactor.seconds()
        for name in self.voting.names:
            replies = self.voting.is_present(name) and self.voting.responding.get(name, True)
            if replies and self._skipped.get(name, now) <= now:
                return name
        return self.voting.names[0]

    async def forward(self) -> tuple[dict[Waiting, OperationResult | Exception], State] | None:
        """Forward pending operations. Return their outcomes and the leader's state; None if the call failed."""
        name = self.leader
        waiting = self.operations.batch_to_forward()
        forwarded = Forwarded(
            self.voting.me.name, self._nonces.get(name, ""), [pending.operation for pending in waiting]
        )
        try:
            calling = self.calls.call(name, encode_forwarded(forwarded), once=True)
            response = await calling.addTimeout(FORWARD_TIME_MAX_S, self.reactor)
            self._nonces[name], outcomes, current = decode_outcomes(response, forwarded.operations)
        except Exception as error:  # noqa: BLE001  # whatever the error, never forward a write twice
            self._log.debug("forwarding to {name} failed: {why}", name=name, why=error_text(error))
            self._skipped[name] = self.reactor.seconds() + SKIPPED_S
            if isinstance(error, ConnectError | NotReadyError):  # not delivered, or rejected without effect
                self.operations.mark_undelivered(waiting)
            else:
                for pending in waiting:
                    self.operations.give_up(pending)
            return None
        if outcomes is None:  # the voter rejected our nonce and did nothing
            self.operations.mark_undelivered(waiting)
            return {}, current
        return dict(zip(waiting, outcomes, strict=True)), current

    async def serve(self, forwarded: Forwarded, submit: Callable[[Operation], Deferred[OperationResult]]) -> bytes:
        expected = self._expected_nonces.pop(forwarded.name, None)
        turn = self.new_id()
        self._expected_nonces[forwarded.name] = turn
        if len(self._expected_nonces) > NONCES_MAX:
            del self._expected_nonces[next(iter(self._expected_nonces))]
        if forwarded.turn != expected:
            return encode_outcomes(turn, None, self.store.current)
        # A disconnect cancels all of them, since the other node's clients will retry elsewhere.
        ended: Sequence[tuple[bool, Any]] = await DeferredList(map(submit, forwarded.operations), consumeErrors=True)
        return encode_outcomes(turn, [result if ok else result.value for ok, result in ended], self.store.current)
