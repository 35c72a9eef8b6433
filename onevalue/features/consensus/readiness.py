"""Poll the voters, and report whether consensus is available. If it is not, report the cause and the remedy."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from twisted.logger import Logger

from onevalue.features.consensus.register import Read, Voter
from onevalue.features.consensus.rounds import QuorumCall
from onevalue.features.consensus.voting import Voting
from onevalue.store.store import Store

POLL_INTERVAL_S = 10.0  # the interval at which voters are polled for failures and new disks
POLL_FAST_S = 1.0  # the interval while an epoch is starting or a voter is unresponsive


@dataclass(frozen=True, slots=True)
class Messages:
    """The wording that differs between messages about `--voters` and messages about `--task-voters`.

    Attributes:
        what: the noun for what the voters decide, such as "writes".
        option: the option that lists the voters.
        reset: instructions for starting over without the voters' data.
        stored: the noun for the data that a voter stores.
        remove: what to remove from a data directory to discard the stored data.
    """

    what: str = "writes"
    option: str = "--voters"
    reset: str = "--forget-voters"
    stored: str = "vote"
    remove: str = "everything"


WRITES = Messages()  # the wording for messages about the voters that decide writes (`--voters`)


class Readiness:
    """A node's view of the voters' health.

    Attributes:
        unverified: returns why the stored vote might belong to another cluster, or None once the vote is verified.
    """

    _log = Logger()

    def __init__(self, voting: Voting, store: Store, messages: Messages) -> None:
        self.emptied: list[str] = []
        self.never_voted = False
        self.unverified: Callable[[], str | None] = lambda: None
        self._votes = voting.me.name in voting.names
        self._voting = voting
        self._store = store
        self._messages = messages
        self._logged_ready = True
        self._settled = False  # all responding voters are in the same strict epoch
        self._polled_s = 0.0

    def is_poll_due(self, now: float) -> bool:
        if self.unverified():
            self._log_change()
            return False
        stable = self._settled and all(self._voting.responding.values())
        return not stable or now >= self._polled_s + POLL_INTERVAL_S

    async def poll(self, now: float) -> tuple[tuple[Voter, ...], bool]:
        """Return this epoch's voters with their current disks, and whether all voters responded."""
        count = len(self._voting.names)
        self._polled_s = now
        replies = await self._voting.call_all(QuorumCall(Read(), count, self._voting.vote.epoch))
        epoch = self._voting.vote.epoch
        disks = {name: reply.disk for name, reply in replies.items() if reply.vote.epoch.number == epoch.number}
        voters = tuple(Voter(voter.name, disks.get(voter.name, voter.disk)) for voter in epoch.voters)
        self.emptied = [voter.name for voter in voters if voter not in epoch.voters]
        never_voted = not epoch.voters and len(disks) == count
        is_about_to_start = never_voted and not self.never_voted  # if that fails, the next poll logs why
        self.never_voted = never_voted
        if not is_about_to_start:
            self._log_change()
        # A voter that replies from another epoch has only just learned of this one.
        self._settled = bool(epoch.voters) and len(disks) == len(replies)
        return voters, len(replies) == count

    @property
    def not_ready(self) -> str | None:
        """Why consensus is unavailable on this node, or None."""
        return self.unverified() or self._why_undecidable()

    def _why_undecidable(self) -> str | None:
        option = self._messages.option
        reset = self._messages.reset
        names = self._voting.names
        voters = [voter.name for voter in self._voting.vote.epoch.voters]
        if not self._store.current.is_strict:
            silent = [f"{name} is not responding" for name in self.silent if self._votes]
            who = "; ".join(self.mismatches + silent) or f"{', '.join(names)} must be running"
            return f"consensus has not started: {who}. All nodes need the same {option}, and a reachable HTTP port"
        if self.never_voted:
            return f"this cluster had other voters, or all have lost their disks. Start over: {reset}"
        if voters and set(voters) != set(names):
            return f"the voters are {','.join(voters)}: restart this node with the same {option} as the others"
        down = [name for name in names if not self._voting.is_present(name)]
        emptied = [name for name in self.emptied if name not in down]
        short = len(names) // 2 + 1 - (len(names) - len(down) - len(emptied))
        if short <= 0:
            return None
        lost = f"{', '.join(emptied)} came back without data"
        if len(down) < short:
            return f"most voters have lost their disks: {lost}. Start over from one that still has its data: {reset}"
        who = f"{short} of {', '.join(down)}" if len(down) > short else ", ".join(down)
        return f"no majority of the voters is up: {who} must come back{' with data, as ' + lost if emptied else ''}"

    @property
    def mismatches(self) -> list[str]:
        """The rejections from voters that have a new disk or a different voter list."""
        return [why.replace(WRITES.option, self._messages.option) for why in self._voting.mismatches]

    @property
    def silent(self) -> list[str]:
        """The voters that did not respond when last called. On a voter, this includes any not yet called."""
        return [name for name in self._voting.names if self._voting.responding.get(name, not self._votes) is False]

    def problems(self) -> list[str]:
        return [f"{name} is not responding" for name in self.silent] + self.mismatches

    def status(self) -> Mapping[str, object]:
        """Return the section for /v1/status. A non-voter reports what it knows from gossip."""
        responds = self._voting.responding.get if self._votes else self._voting.is_present
        return {
            "voters": [{"name": name, "answers": responds(name)} for name in self._voting.names],
            "era": self._voting.vote.epoch.number if self._votes else self._store.current.epoch,
            "not_ready": self.not_ready,
        }

    def _log_change(self) -> None:
        why = self.not_ready
        if self._logged_ready != (why is None):
            self._logged_ready = why is None
            if why is None:
                self._log.info("consensus is available for {what}", what=self._messages.what)
            else:
                self._log.warn("{what} are unavailable: {why}", what=self._messages.what, why=why)
