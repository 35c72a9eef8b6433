"""This node's acceptor, and its calls to the other voters.

The acceptor's rules are in `register`. A vote is always on disk before the reply is sent.
"""

from collections.abc import Callable, Sequence
from typing import Protocol

from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.errors import ConflictError, JournalError, NotReadyError, RemoteProtocolError
from onevalue.features.consensus import register
from onevalue.features.consensus.messages import IncomingCall, decode_reply, decode_vote, encode_call, encode_vote
from onevalue.features.consensus.register import (
    NEW_DISK,
    OTHER_VOTERS,
    Call,
    EnterEpoch,
    Epoch,
    Read,
    Vote,
    Voter,
    VoterReply,
)
from onevalue.features.consensus.rounds import QuorumCall
from onevalue.replication.feature_calls import CALL_TIME_MAX_S
from onevalue.store.journal.journal import Journal
from onevalue.store.store import Source, Store


class Calls(Protocol):
    def call(self, name: str, body: bytes, *, once: bool = False) -> Deferred[bytes]:
        """Send a call to a member, and fire with its response.

        Fails with ConnectError if the call was not delivered, and with NotReadyError if it was rejected without effect.
        If `once` is set, the call is not idempotent and must use a new connection.
        """

    def is_present(self, name: str) -> bool:
        """Return whether the member is alive according to gossip."""


class Voting:
    """Serves calls as an acceptor, and broadcasts calls to all voters.

    Args:
        accepted: called when this voter has accepted a proposal that is ahead of its store.

    Attributes:
        responding: for each voter called so far, whether the last call to it succeeded.
        mismatches: a message for each voter that cannot vote, because of a new disk or a different voter list.
    """

    _log = Logger()

    def __init__(
        self,
        *,
        reactor: IReactorTime,
        name: str,
        names: Sequence[str],
        store: Store,
        journal: Journal,
        calls: Calls,
        new_id: Callable[[], str],
        entered: Callable[[Epoch], None],
        accepted: Callable[[], None],
    ) -> None:
        self.names = tuple(sorted(names))
        self.responding: dict[str, bool] = {}
        self.mismatches: list[str] = []
        self._reactor = reactor
        self._store = store
        self._journal = journal
        self._calls = calls
        self._entered = entered
        self._accepted = accepted
        kept = journal.contents.vote
        disk, self.vote = decode_vote(kept) if kept else (new_id(), Vote())
        self.me = Voter(name, disk)
        self._lock = DeferredLock()  # the acceptor handles one call at a time

    def reload(self) -> None:
        """Reload the disk id and vote from the journal, after a vote from another cluster was discarded."""
        disk, self.vote = decode_vote(self._journal.contents.vote)
        self.me = Voter(self.me.name, disk)
        self._entered(self.vote.epoch)

    @property
    def is_unfinished(self) -> bool:
        """Whether this voter has accepted a proposal that is newer than the state in its store."""
        proposal = self.vote.proposal
        return proposal is not None and not proposal.state <= self._store.current

    @property
    def can_decide(self) -> bool:
        """Whether a majority of the voters, including this node, responded when last called."""
        replies = [self.responding.get(name, True) for name in self.names]
        return self.responding.get(self.me.name, True) and sum(replies) > len(replies) // 2

    def is_present(self, name: str) -> bool:
        return name == self.me.name or self._calls.is_present(name)

    def handle(self, epoch: int, call: Call) -> Deferred[VoterReply]:
        """Handle a call as an acceptor. Fails with JournalError if the vote could not be saved."""
        # Return a separate Deferred, so that cancelling it does not interrupt saving the vote.
        result: Deferred[VoterReply] = Deferred()
        Deferred.fromCoroutine(self._handle(epoch, call)).chainDeferred(result)
        return result

    async def _handle(self, epoch: int, call: Call) -> VoterReply:
        if self._journal.refusal is not None:  # otherwise calls would pile up while the disk hangs
            raise JournalError(self._journal.refusal)
        await self._lock.acquire()
        try:
            held = self._store.current
            vote, reply = register.handle_call(self.vote, self.me, self.names, held, epoch, call)
            if vote != self.vote:
                await self._journal.save_vote(encode_vote(self.me.disk, vote))
                before, self.vote = self.vote, vote
                if vote.epoch.number != before.epoch.number:
                    self._enter(vote.epoch)
        finally:  # release later, or a long queue of calls would recurse
            self._reactor.callLater(0, self._lock.release)
        if self.is_unfinished:
            self._accepted()
        return reply

    def _enter(self, epoch: Epoch) -> None:
        names = ", ".join(voter.name for voter in epoch.voters) or "none"
        self._log.info("epoch {epoch} started with voters: {names}", epoch=epoch.number, names=names)
        assert epoch.base is not None, "every epoch but the first has a base state"
        self._store.merge(epoch.base, Source.VOTE)
        self._entered(epoch)

    def call_all(self, request: QuorumCall) -> Deferred[dict[str, VoterReply]]:
        """Call all voters, and fire once a quorum is reached or impossible. A `Read` waits for every voter."""
        replies: dict[str, VoterReply] = {}
        left = len(self.names)
        enough: Deferred[dict[str, VoterReply]] = Deferred()

        def on_reply(result: VoterReply | Failure, name: str) -> None:
            nonlocal left
            left -= 1
            self.responding[name] = not isinstance(result, Failure)
            if not isinstance(result, Failure):
                replies[name] = result
            reasons = {voter: reply.why for voter, reply in replies.items()}
            self.mismatches = [
                f"{voter}: {why}" for voter, why in reasons.items() if why.startswith((NEW_DISK, OTHER_VOTERS))
            ]
            yes = sum(reply.yes for reply in replies.values())
            known = yes >= request.needed or yes + left < request.needed
            if not enough.called and (left == 0 or (known and not isinstance(request.call, Read))):
                enough.callback(replies)

        for name in self.names:
            self._call(name, request.epoch, request.call).addBoth(on_reply, name).addErrback(self.log_bug)
        return enough

    def _call(self, name: str, epoch: Epoch, call: Call) -> Deferred[VoterReply]:
        if name == self.me.name:
            pending = self.handle(epoch.number, call)
        else:
            pending = Deferred.fromCoroutine(self._call_remote(name, epoch, call))
        return pending.addTimeout(CALL_TIME_MAX_S, self._reactor)

    async def _call_remote(self, name: str, epoch: Epoch, call: Call) -> VoterReply:
        """Call another voter. If the epochs differ, bring the side that is behind up to date."""
        reply = decode_reply(
            await self._calls.call(name, encode_call(IncomingCall(self.me.name, epoch.number, call))), epoch
        )
        if reply.vote.epoch.number > self.vote.epoch.number:
            await self.handle(reply.vote.epoch.number, EnterEpoch(reply.vote.epoch))
        elif reply.vote.epoch.number < epoch.number and not isinstance(call, EnterEpoch):
            await self._calls.call(name, encode_call(IncomingCall(self.me.name, epoch.number, EnterEpoch(epoch))))
        return reply

    def log_bug(self, failure: Failure) -> None:
        """Log a failure, unless it is an expected error from the network, the disk or another node."""
        if failure.check(JournalError, RemoteProtocolError, ConflictError, NotReadyError) is None:
            self._log.failure("Unexpected error in a consensus round", failure=failure)
