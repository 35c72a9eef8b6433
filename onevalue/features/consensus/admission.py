"""Keep a starting voter out of consensus until its stored vote is known to belong to this cluster (see lineage.py)."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from twisted.application.service import Service
from twisted.internet.defer import CancelledError, Deferred, DeferredList
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from onevalue.common.errors import JournalError
from onevalue.document.values import canonical
from onevalue.features.consensus.lineage import Lineage, Verdict, verdict
from onevalue.features.consensus.messages import IncomingCall, decode_reply, decode_vote, encode_reply, encode_vote
from onevalue.features.consensus.readiness import Messages
from onevalue.features.consensus.register import Epoch, Read, Vote, VoterReply
from onevalue.features.consensus.voting import Calls
from onevalue.replication.feature_calls import CALL_TIME_MAX_S, RESPONSE_SIZE_MAX
from onevalue.replication.sync_messages import load_json
from onevalue.store.journal.journal import Journal

LINEAGE_CALL = b'{"ask":"lineage",'
"""Prefix of a call that asks where a voter's vote comes from.

The rest of the call is an ordinary read (`look`) from epoch 0.
"""

RETRY_S = 0.5  # delay between attempts to determine whether the stored vote belongs to this cluster


class VoterAdmission(Service):
    """Asks the other voters whether this node's stored vote belongs to their cluster.

    A vote from another cluster is discarded, as if the disk had been lost.

    Args:
        admitted: called once, when the voter can take part. The argument says whether the stored vote was kept.
            `journal.contents` then has the vote to use.

    Attributes:
        pending: why this voter is not voting yet; None once it has been admitted.
    """

    _log = Logger()

    def __init__(  # noqa: PLR0913  # all keyword-only; the simulator supplies each dependency
        self,
        *,
        reactor: IReactorTime,
        name: str,
        voters: Sequence[str],
        journal: Journal,
        calls: Calls,
        new_id: Callable[[], str],
        copied: bool,
        admitted: Callable[[bool], None],
        messages: Messages,
        can_discard: Callable[[], bool] = lambda: True,
    ) -> None:
        self._reactor = reactor
        self._name = name
        self._others = [voter for voter in voters if voter != name]
        self._journal = journal
        self._calls = calls
        self._new_id = new_id
        self._admitted = admitted
        self._messages = messages
        self._can_discard = can_discard
        disk, vote = decode_vote(journal.contents.vote) if journal.contents.vote else ("", Vote())
        self._own = _lineage(disk, vote, copied=copied)
        self._checking: Deferred[None] | None = None
        self.pending = None if self._own.empty else self._why(self._others)

    def startService(self) -> None:
        """Query the other voters until it is clear whether to keep or discard the stored vote."""
        super().startService()
        if self.pending is None:
            self._admitted(True)
        else:
            self._checking = Deferred.fromCoroutine(self._check())
            self._checking.addErrback(lambda failure: failure.trap(CancelledError) and None)

    def stopService(self) -> None:
        super().stopService()
        if self._checking is not None:
            self._checking.cancel()

    def respond(self, disk: str, vote: Vote) -> bytes:
        """Return the response to another voter's query, given this voter's current disk id and vote."""
        body = encode_reply(VoterReply(False, disk, Vote(vote.epoch)), IncomingCall(self._name, 0, Read()))
        return b'{"copied":true,' + body[1:] if self._own.copied and self.pending else body

    async def query(self, name: str) -> Lineage:
        """Ask a member where its vote comes from. Raise as `Calls.call` does if it is unreachable or is not a voter."""
        call = self._calls.call(name, canonical({"ask": "lineage", "do": "look", "era": 0, "name": self._name}))
        body = await call.addTimeout(CALL_TIME_MAX_S, self._reactor)
        response = decode_reply(body, Epoch())
        fields = load_json(body, "a response", RESPONSE_SIZE_MAX)
        found = _lineage(response.disk, response.vote, copied=isinstance(fields, dict) and fields.get("copied") is True)
        held = response.state or response.vote.epoch.base
        return replace(found, has_open_value=held is not None and held.generation > 0 and not held.is_strict)

    async def _check(self) -> None:
        while self.running:
            queries = [Deferred.fromCoroutine(self.query(name)) for name in self._others]
            results = await DeferredList(queries, consumeErrors=True)
            found = {name: result for name, (ok, result) in zip(self._others, results, strict=True) if ok}
            decided = verdict(self._own, list(found.values()), len(self._others) + 1)
            if self.running and (decided is Verdict.KEEP or (decided is Verdict.DISCARD and self._can_discard())):
                with suppress(JournalError):  # the journal logs it, and the next attempt may succeed
                    if decided is Verdict.DISCARD:
                        await self._discard()
                    self.pending = None
                    self._admitted(decided is Verdict.KEEP)
                    return
            self.pending = self._why([name for name in self._others if name not in found])
            if self.running:
                await deferLater(self._reactor, RETRY_S)

    async def _discard(self) -> None:
        empty = encode_vote(self._new_id(), Vote())
        await self._journal.save_vote(empty)
        self._journal.contents = replace(self._journal.contents, vote=empty)
        self._log.warn(
            "discarded the {what} in the data directory: it belongs to another cluster", what=self._messages.stored
        )

    def _why(self, missing: Sequence[str]) -> str:
        stored = self._messages.stored
        remove = self._messages.remove
        if missing:
            return f"{self._name} cannot verify its {stored} until more voters respond: {', '.join(missing)}"
        return (
            f"{self._name} and another voter hold {stored}s of different clusters. On the host that was built from a"
            f" copy, stop the node and remove {remove} from its data directory"
        )


def _lineage(disk: str, vote: Vote, *, copied: bool) -> Lineage:
    return Lineage((disk, *(voter.disk for voter in vote.epoch.voters)), not vote.epoch.voters, copied)
