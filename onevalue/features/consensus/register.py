"""What a voter of a strict cluster has promised and accepted: the acceptor of CASPaxos (Rystsov, 2018).

In a strict cluster three or more named nodes, the voters, decide each write (docs/strict.md). A voter keeps one row on
its disk, its `Vote`. `answer` is the whole rule of how a voter answers a call. It returns a new vote, and the caller
sends the answer only when that vote is on the disk.

Time is cut into eras. In an open era everybody may write. In a strict one the voters of the era decide, each known by
its name and the id of its disk: a voter that has lost its disk has forgotten its promises, and is a stranger.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple, TypeAlias

from onevalue.store.state import State


class Voter(NamedTuple):
    """A node that votes, with the id of its disk."""

    name: str
    disk: str


@dataclass(frozen=True, slots=True)
class Epoch:
    """What holds until the next era.

    Attributes:
        voters: who decides; none in an open era.
        base: the state with which the era began; None in the first, open era.
    """

    voters: tuple[Voter, ...] = ()
    base: State | None = None

    @property
    def number(self) -> int:
        """The place in the order of eras."""
        return 0 if self.base is None else self.base.era

    @property
    def majority(self) -> int:
        """How many voters must say yes."""
        return len(self.voters) // 2 + 1


@dataclass(frozen=True, slots=True)
class Proposal:
    """What voters accept.

    Attributes:
        state: the new state.
        last: for each proposer, the id of its last round that is contained in the state.
        closes: the voters of the next era. With any, no write may follow this proposal.
    """

    state: State
    last: Mapping[str, str] = field(default_factory=dict)
    closes: tuple[Voter, ...] = ()

    @property
    def next_era(self) -> Epoch:
        """The era that follows once this proposal is chosen."""
        return Epoch(self.closes, self.state.in_next_strict_era())


@dataclass(frozen=True, slots=True)
class Vote:
    """What a voter has promised and accepted in its era. This must be on its disk before it answers.

    Attributes:
        era: the latest era that the voter knows.
        promised: the highest ballot that it has promised.
        ballot: that of the proposal that it has accepted last.
        proposal: the proposal; None if it has accepted none in this era.
    """

    era: Epoch = field(default_factory=Epoch)
    promised: int = 0
    ballot: int = 0
    proposal: Proposal | None = None


@dataclass(frozen=True, slots=True)
class Read:
    """Call: say what you have accepted."""


@dataclass(frozen=True, slots=True)
class Prepare:
    """Call: promise to accept nothing with a lower ballot. `names` are those of `--voters`, to begin a strict era."""

    ballot: int
    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Accept:
    """Call: accept this proposal, and promise the next ballot to the same proposer."""

    ballot: int
    proposal: Proposal
    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class EnterEpoch:
    """Call: a new era has begun."""

    era: Epoch


Call: TypeAlias = Read | Prepare | Accept | EnterEpoch


@dataclass(frozen=True, slots=True)
class VoterReply:
    """What a voter says.

    Attributes:
        yes: whether it has promised or accepted.
        disk: the id of its disk.
        vote: its vote after the call.
        state: the state that its store holds; only in an open era.
        why: why it says no, for people.
    """

    yes: bool
    disk: str
    vote: Vote
    state: State | None = None
    why: str = ""


def answer(vote: Vote, me: Voter, names: tuple[str, ...], held: State, era: int, call: Call) -> tuple[Vote, VoterReply]:
    """Return the vote after a call, and the answer to send when this vote is on the disk.

    Args:
        vote: the vote before.
        me: this voter.
        names: those of `--voters`.
        held: the state that the store of this node holds.
        era: the number of the era that the caller knows.
        call: what the caller asks.
    """
    if isinstance(call, EnterEpoch):
        vote = Vote(call.era) if call.era.number > vote.era.number else vote
        return vote, VoterReply(True, me.disk, vote)
    state = None if vote.era.voters else held
    refusal = _refusal(vote, me, names, era, call)
    if refusal:
        return vote, VoterReply(False, me.disk, vote, state, refusal)
    match call:
        case Prepare(ballot):
            vote = replace(vote, promised=ballot)
        case Accept(ballot, proposal):
            vote = replace(vote, promised=ballot + 1, ballot=ballot, proposal=proposal)
    return vote, VoterReply(True, me.disk, vote, state)


NEW_DISK = "its disk is new, so the others must take it up first"
"""Why a voter that has lost its disk says no."""

OTHER_VOTERS = "it was started with --voters "
"""How the reason begins of a voter that was started with other names. Nodes of all versions know it by these words."""


def _refusal(vote: Vote, me: Voter, names: tuple[str, ...], era: int, call: Call) -> str:
    """Return why a voter says no; "" if it says yes."""
    why = ""
    if era != vote.era.number:
        why = f"it is in era {vote.era.number}, not {era}"
    elif not isinstance(call, Prepare | Accept):
        why = ""
    elif vote.era.voters and me not in vote.era.voters:
        why = NEW_DISK
    elif not vote.era.voters and call.names != names:
        why = f"{OTHER_VOTERS}{','.join(names) or 'nobody'}"
    # A ballot is promised once: so two proposers never both have a majority for it, and ballots need no names.
    elif call.ballot < vote.promised or (call.ballot == vote.promised and isinstance(call, Prepare)):
        why = "it has promised a higher ballot"
    return why
