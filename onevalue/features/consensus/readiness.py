"""Say whether the voters of a strict cluster can decide, and if not, why, and what to do."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from twisted.logger import Logger

from onevalue.features.consensus.voting import Voting
from onevalue.store.store import Store


@dataclass(frozen=True, slots=True)
class Messages:
    """What people are told.

    Attributes:
        what: what the voters decide.
        option: names the voters.
        anew: how to begin again without what they knew.
        stored: what a voter stores.
        remove: what to remove from a data directory to discard that.
    """

    what: str = "writes"
    option: str = "--voters"
    anew: str = "--forget-voters"
    stored: str = "vote"
    remove: str = "everything"


WRITES = Messages()
"""Of a strict cluster."""


class Readiness:
    """What a node knows about the voters.

    Args:
        name: name of this node.
        voting: its vote, and its calls to the voters.
        store: holds the state that is known here.
        is_present: returns whether gossip calls a node alive.
        words: for messages.

    Attributes:
        emptied: voters with a new disk, as the last look at them has found.
        never_voted: whether the last look has found that no voter has ever voted.
        unverified: returns why this voter's stored vote may be another cluster's; None if it takes part in rounds.
    """

    _log = Logger()

    def __init__(
        self, name: str, voting: Voting, store: Store, is_present: Callable[[str], bool], words: Messages
    ) -> None:
        self.emptied: list[str] = []
        self.never_voted = False
        self.unverified: Callable[[], str | None] = lambda: None
        self._votes = name in voting.names
        self._voting = voting
        self._store = store
        self._is_present = is_present
        self._words = words
        self._told_ready = True  # as the log says

    @property
    def not_ready(self) -> str | None:
        """Why this node cannot have the voters decide; None if it can."""
        return self.unverified() or self._why_undecidable()

    def _why_undecidable(self) -> str | None:
        option, anew = self._words.option, self._words.anew
        names, voters = self._voting.names, [voter.name for voter in self._voting.vote.era.voters]
        if not self._store.current.is_strict:
            silent = [f"{name} does not answer" for name in self.silent if self._votes]
            who = "; ".join(self.strangers + silent) or f"{', '.join(names)} must be there"
            return (
                f"the voters have not begun: {who}. All nodes need the same {option}, and an HTTP port for the others"
            )
        if self.never_voted:
            return f"this cluster had other voters, or all have lost their disks. Begin anew: {anew}"
        if voters and set(voters) != set(names):
            return f"the voters are {','.join(voters)}: restart this node with the same {option} as the others"
        away = [name for name in names if not self._is_present(name)]
        emptied = [name for name in self.emptied if name not in away]
        short = len(names) // 2 + 1 - (len(names) - len(away) - len(emptied))
        if short <= 0:
            return None
        lost = f"{', '.join(emptied)} came back without data"
        if len(away) < short:
            return f"most voters have lost their disks: {lost}. Begin anew from one that has its data: {anew}"
        who = f"{short} of {', '.join(away)}" if len(away) > short else ", ".join(away)
        return f"no majority of the voters is there: {who} must come back{' with data, as ' + lost if emptied else ''}"

    @property
    def strangers(self) -> list[str]:
        """Why voters say no that have a new disk, or were started with other names."""
        return [why.replace(WRITES.option, self._words.option) for why in self._voting.strangers]

    @property
    def silent(self) -> list[str]:
        """The voters that have not answered this one's last call. Other nodes know only whom they have asked."""
        return [name for name in self._voting.names if self._voting.answering.get(name, not self._votes) is False]

    def status(self) -> Mapping[str, object]:
        """Return what /v1/status shows. A node that does not vote tells what it knows by gossip."""
        answers = self._voting.answering.get if self._votes else self._is_present
        return {
            "voters": [{"name": name, "answers": answers(name)} for name in self._voting.names],
            "era": self._voting.vote.era.number if self._votes else self._store.current.era,
            "not_ready": self.not_ready,
        }

    def log_change(self) -> None:
        """Log when the voters stop deciding, and when they go on."""
        why = self.not_ready
        if self._told_ready != (why is None):
            self._told_ready = why is None
            if why is None:
                self._log.info("the voters decide {what}", what=self._words.what)
            else:
                self._log.warn("no {what}: {why}", what=self._words.what, why=why)
