"""The acceptor of CASPaxos (Rystsov, 2018), as a pure function.

In a strict cluster, three or more named nodes, the voters, decide each write (docs/extras/consensus.md). A voter's only
persistent state is its `Vote`. `handle_call` returns the new vote and a reply, and the caller must make the vote
durable before it sends the reply.

The set of voters is fixed for an epoch (`era` in fields and JSON). In an open epoch any node may write. In a strict
epoch each voter is identified by its name and a disk id. A voter that has lost its disk has forgotten its promises, and
cannot vote until the next epoch.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from onevalue.store.state import State


class Voter(NamedTuple):
    name: str
    disk: str


@dataclass(frozen=True, slots=True)
class Epoch:
    """A period with a fixed set of voters.

    Attributes:
        voters: the voters of the epoch; empty in an open epoch, in which any node may write without consensus.
        base: the state at the start of the epoch; None in the first epoch, which is open.
    """

    voters: tuple[Voter, ...] = ()
    base: State | None = None

    @property
    def number(self) -> int:
        return 0 if self.base is None else self.base.epoch

    @property
    def majority(self) -> int:
        return len(self.voters) // 2 + 1


@dataclass(frozen=True, slots=True)
class Proposal:
    """The value that voters accept.

    Attributes:
        last: for each proposer, the id of the latest round whose writes are included in the state.
        closes: the voters of the next epoch, if this proposal ends the current epoch; otherwise empty. No write can
            follow such a proposal in the same epoch.
    """

    state: State
    last: Mapping[str, str] = field(default_factory=dict)
    closes: tuple[Voter, ...] = ()

    @property
    def next_epoch(self) -> Epoch:
        return Epoch(self.closes, self.state.in_next_strict_epoch())


@dataclass(frozen=True, slots=True)
class Vote:
    """A voter's persistent acceptor state, which must be on disk before the voter replies.

    Attributes:
        epoch: the latest consensus epoch (*era* on the wire and on disk) that the voter knows.
        proposal: the last proposal that the voter accepted in this epoch, if any.
    """

    epoch: Epoch = field(default_factory=Epoch)
    promised: int = 0
    ballot: int = 0
    proposal: Proposal | None = None


@dataclass(frozen=True, slots=True)
class Read:
    """A request for the voter's current vote."""


@dataclass(frozen=True, slots=True)
class Prepare:
    """Paxos phase 1: a request to reject lower ballots from now on.

    `names` is the caller's `--voters` list. A strict epoch starts only if the voters have the same list.
    """

    ballot: int
    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Accept:
    """Phase 2: a request to accept this proposal, and to promise the next ballot to the same proposer."""

    ballot: int
    proposal: Proposal
    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class EnterEpoch:
    """A notification that a new epoch has started."""

    epoch: Epoch


type Call = Read | Prepare | Accept | EnterEpoch


@dataclass(frozen=True, slots=True)
class VoterReply:
    """A voter's reply to a call.

    Attributes:
        state: the state in the voter's store; sent only in an epoch without voters.
    """

    yes: bool
    disk: str
    vote: Vote
    state: State | None = None
    why: str = ""


def handle_call(
    vote: Vote, me: Voter, names: tuple[str, ...], held: State, epoch: int, call: Call
) -> tuple[Vote, VoterReply]:
    """Return the vote after a call, and the reply to send once that vote is on disk."""
    if isinstance(call, EnterEpoch):
        vote = Vote(call.epoch) if call.epoch.number > vote.epoch.number else vote
        return vote, VoterReply(True, me.disk, vote)
    state = None if vote.epoch.voters else held
    refusal = _refusal(vote, me, names, epoch, call)
    if refusal:
        return vote, VoterReply(False, me.disk, vote, state, refusal)
    match call:
        case Prepare(ballot):
            vote = replace(vote, promised=ballot)
        case Accept(ballot, proposal):
            vote = replace(vote, promised=ballot + 1, ballot=ballot, proposal=proposal)
    return vote, VoterReply(True, me.disk, vote, state)


NEW_DISK = "its disk is new, so the others must take it up first"
"""The rejection from a voter that has lost its disk. Other nodes match this string."""

OTHER_VOTERS = "it was started with --voters "
"""Prefix of the rejection from a voter with a different voter list. Nodes of all releases match this string."""


def _refusal(vote: Vote, me: Voter, names: tuple[str, ...], epoch: int, call: Call) -> str:
    """Return the reason for rejecting a call, or "" to grant it."""
    why = ""
    if epoch != vote.epoch.number:
        why = f"it is in epoch {vote.epoch.number}, not {epoch}"
    elif not isinstance(call, Prepare | Accept):
        why = ""
    elif vote.epoch.voters and me not in vote.epoch.voters:
        why = NEW_DISK
    elif not vote.epoch.voters and call.names != names:
        why = f"{OTHER_VOTERS}{','.join(names) or 'nobody'}"
    # Each ballot is promised only once, so two proposers cannot both win it, and ballots need no proposer id.
    elif call.ballot < vote.promised or (call.ballot == vote.promised and isinstance(call, Prepare)):
        why = "it has promised a higher ballot"
    return why
