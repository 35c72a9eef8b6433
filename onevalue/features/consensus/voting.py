"""The vote of this node, and its calls to the other voters of a strict cluster.

`register` has the rules of a voter. A vote is on the disk before an answer leaves.
"""

from collections.abc import Callable, Sequence
from typing import Protocol

from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.errors import ConflictError, JournalError, NotReadyError, RemoteProtocolError
from onevalue.features.consensus import register
from onevalue.features.consensus.messages import IncomingCall, decode_answer, encode_call, vote_in, vote_text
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
    """How this node reaches the others."""

    def call(self, name: str, body: bytes, *, once: bool = False) -> "Deferred[bytes]":
        """Send a call to a member, and fire with its answer.

        Fail with ConnectError if the member has not got it, and with NotReadyError if it has refused to do anything.

        `once`: the call does harm if it is made again, so its connection must not be an old one.
        """

    def is_present(self, name: str) -> bool:
        """Return whether gossip calls the member alive."""


class Voting:
    """Answers as a voter, and asks all voters.

    Args:
        reactor: clock and delayed calls.
        name: name of this node.
        names: those of `--voters`.
        store: gets the state with which each era begins.
        journal: keeps the vote.
        calls: how to reach the others.
        new_id: returns 16 random hex digits.
        entered: called with each new era.
        accepted: called when this voter has accepted what its store has not reached.

    Attributes:
        vote: what this voter has promised and accepted.
        me: this voter.
        answering: for each voter that was asked, whether it has answered the last time.
        strangers: voters that do not count, and why: their disk is new, or they know other voters; for people.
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
        self.answering: dict[str, bool] = {}
        self.strangers: list[str] = []
        self._reactor = reactor
        self._store = store
        self._journal = journal
        self._calls = calls
        self._entered = entered
        self._accepted = accepted
        kept = journal.contents.vote
        disk, self.vote = vote_in(kept) if kept else (new_id(), Vote())
        self.me = Voter(name, disk)
        self._row = DeferredLock()  # a voter answers one call after the other

    def reload(self) -> None:
        """Take the disk id and vote from the journal again, after a foreign vote was discarded."""
        disk, self.vote = vote_in(self._journal.contents.vote)
        self.me = Voter(self.me.name, disk)
        self._entered(self.vote.era)

    @property
    def is_unfinished(self) -> bool:
        """Whether this voter has accepted what its store has not reached."""
        proposal = self.vote.proposal
        return proposal is not None and not proposal.state <= self._store.current

    @property
    def can_decide(self) -> bool:
        """Whether this voter and a majority have answered when they were last asked."""
        answers = [self.answering.get(name, True) for name in self.names]
        return self.answering.get(self.me.name, True) and sum(answers) > len(answers) // 2

    def answer(self, era: int, call: Call) -> Deferred[VoterReply]:
        """Answer as a voter. The result fails with JournalError if the disk has not taken the vote."""
        # A second Deferred for the caller: to cancel it does not end the writing of the vote.
        told: Deferred[VoterReply] = Deferred()
        Deferred.fromCoroutine(self._answer(era, call)).chainDeferred(told)
        return told

    async def _answer(self, era: int, call: Call) -> VoterReply:
        if self._journal.refusal is not None:  # or calls would pile up while the disk hangs
            raise JournalError(self._journal.refusal)
        await self._row.acquire()
        try:
            held = self._store.current
            vote, answer = register.answer(self.vote, self.me, self.names, held, era, call)
            if vote != self.vote:
                await self._journal.save_vote(vote_text(self.me.disk, vote))
                before, self.vote = self.vote, vote
                if vote.era.number != before.era.number:
                    self._enter(vote.era)
        finally:  # not at once: if many calls wait, each would end within the one before
            self._reactor.callLater(0, self._row.release)
        if self.is_unfinished:
            self._accepted()
        return answer

    def _enter(self, era: Epoch) -> None:
        names = ", ".join(voter.name for voter in era.voters) or "nobody"
        self._log.info("era {era} begins; its voters: {names}", era=era.number, names=names)
        assert era.base is not None, "each era but the first begins with a state"
        self._store.merge(era.base, Source.VOTE)
        self._entered(era)

    def ask_all(self, question: QuorumCall) -> Deferred[dict[str, VoterReply]]:
        """Ask all voters. The result fires when enough have said yes, or no more can. A look waits for all."""
        answers: dict[str, VoterReply] = {}
        left = len(self.names)
        enough: Deferred[dict[str, VoterReply]] = Deferred()

        def answered(result: VoterReply | Failure, name: str) -> None:
            nonlocal left
            left -= 1
            self.answering[name] = not isinstance(result, Failure)
            if not isinstance(result, Failure):
                answers[name] = result
            whys = {each: answer.why for each, answer in answers.items()}
            self.strangers = [
                f"{each}: {why}" for each, why in whys.items() if why.startswith((NEW_DISK, OTHER_VOTERS))
            ]
            yes = sum(answer.yes for answer in answers.values())
            known = yes >= question.needed or yes + left < question.needed
            if not enough.called and (left == 0 or (known and not isinstance(question.call, Read))):
                enough.callback(answers)

        for name in self.names:
            self._ask(name, question.era, question.call).addBoth(answered, name).addErrback(self.log_bug)
        return enough

    def _ask(self, name: str, era: Epoch, call: Call) -> Deferred[VoterReply]:
        """Ask one voter, which may be this node."""
        if name == self.me.name:
            asked = self.answer(era.number, call)
        else:
            asked = Deferred.fromCoroutine(self._ask_other(name, era, call))
        return asked.addTimeout(CALL_TIME_MAX_S, self._reactor)

    async def _ask_other(self, name: str, era: Epoch, call: Call) -> VoterReply:
        """Ask another voter. Bring the side up that is in an older era."""
        answer = decode_answer(
            await self._calls.call(name, encode_call(IncomingCall(self.me.name, era.number, call))), era
        )
        if answer.vote.era.number > self.vote.era.number:
            await self.answer(answer.vote.era.number, EnterEpoch(answer.vote.era))
        elif answer.vote.era.number < era.number and not isinstance(call, EnterEpoch):
            await self._calls.call(name, encode_call(IncomingCall(self.me.name, era.number, EnterEpoch(era))))
        return answer

    def log_bug(self, failure: Failure) -> None:
        """Log a failure, unless it is one of a network, a disk or another node."""
        if failure.check(JournalError, RemoteProtocolError, ConflictError, NotReadyError) is None:
            self._log.failure("A fault while deciding", failure=failure)
