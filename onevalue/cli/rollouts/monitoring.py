"""How the command watches the programs of a rollout or ramp: the requests and messages around its judge."""

import time
from collections.abc import Callable, Collection, Sequence
from typing import Final, Protocol

from onevalue.cli.rollouts.fleet_judge import FleetJudge, Objection
from onevalue.cli.rollouts.hosts import QUERIES_MAX, fetch_streams, query_updates
from onevalue.cli.subcommand import CommandError, UsageError
from onevalue.client.blocking.nodes import Nodes
from onevalue.common.errors import ClientError, RefusedError, RemoteProtocolError
from onevalue.common.text.escaping import escape_controls
from onevalue.features.rollouts.selections import Selection
from onevalue.features.rollouts.stream_updates import UpdateQuery, query_during_stage
from onevalue.features.rollouts.wording import ignore_option, stage_text
from onevalue.programs.judge.exemptions import Exemption

BASELINE_S: Final = 1.0  # time for the nodes to probe their programs before the first stage
REFUSED_PAUSE_S: Final = 15.0  # before the command tries again to add canaries

_UNNOTICED: Final = (
    "a failure would go unnoticed: no program in the first stage receives the change and sends receipts, or reports"
    " its result (as `onevalue watch --exec` does). Add a health check: --check ./healthy.sh"
)


class StageWrites(Protocol):
    """How a rollout or ramp writes its stages.

    Attributes:
        needs_rollback: whether a write may have been made, and the run has not finished.
    """

    run_id: str
    needs_rollback: bool

    def begin(self, stage: Selection, message: str, canaries: Collection[str], /) -> None:
        """Give the change to a stage and these canaries."""


class ProgramMonitor:
    """Judges the programs of the whole fleet, chooses the canaries, and has the stages written.

    Attributes:
        stage: the current one; empty before the first.
    """

    def __init__(
        self, nodes: Nodes, writes: StageWrites, judge: FleetJudge, hosts: Collection[str], say: Callable[[str], None]
    ) -> None:
        self.stage = Selection()
        self._nodes = nodes
        self._writes = writes
        self._judge = judge
        self._hosts = set(hosts)
        self._say = say
        self._finished: set[str] = set()
        self._next_addition_s = 0.0

    @property
    def change_id(self) -> str:
        return self.stage.change_id(self._writes.run_id)

    def survey(self) -> None:
        """Take the first look. No stage waits for a node that sends no streams now. Raise as `_fetch_all` does."""
        if unreported := self._fetch_all():
            self._hosts.difference_update(unreported)
            self._say(
                escape_controls(f"Not judged: the programs of {' '.join(unreported)}, which sent no list of them")
            )

    def _fetch_all(self) -> list[str]:
        """Fetch all streams, and return the hosts that have not sent theirs.

        Raises:
            CommandError: this change has already taken an application down.
        """
        began_s = time.monotonic()
        for _ in range(QUERIES_MAX):
            self._poll(UpdateQuery(self.change_id))
            unreported = self._judge.streams.unreported(self._hosts, began_s)
            if not unreported:
                break
        for application in self._judge.still_harmed():
            raise CommandError(
                f"{application.name} stopped in the last rollout of this value, and is still down. Nothing was written."
                f" Start it, or roll out another value. If it is a job, add {ignore_option(application.name)}"
            )
        return unreported

    def _poll(self, query: UpdateQuery) -> None:
        streams = self._judge.streams
        queried_s = time.monotonic()
        streams.receive_updates(query, query_updates(self._nodes, query), queried_s)
        fetch_streams(self._nodes, streams)
        self._judge.review(time.monotonic())

    def _try_poll(self, query: UpdateQuery) -> bool:
        """Return whether the node responded. If not, the stage lacks proof until it does."""
        try:
            self._poll(query)
        except ClientError, RemoteProtocolError:
            return False
        return True

    def sizes(self) -> Collection[int]:
        """Return the number of replicas of each application that has remote programs."""
        return self._judge.sizes()

    def require_witnesses(self, first: Selection, reporting: frozenset[str]) -> None:
        """Raise UsageError unless a check, a report or a program can prove the first stage."""
        if self._judge.has_checks or not reporting.isdisjoint(first.on) or self._judge.would_be_tried(first):
            return
        for name in sorted(self._hosts):
            if self._judge.would_be_tried(Selection((name,))):  # a load balancer can leave a node without programs
                raise UsageError(
                    escape_controls(f"{_UNNOTICED}. Or begin --stages with {name}, which has such a program")
                )
        raise UsageError(_UNNOTICED)

    def start(self) -> None:
        """Take the last look before the first stage."""
        judge = self._judge
        names = {application.name for application in judge.verdicts}
        for name in sorted(set(judge.ignored) - names):
            self._say(f"onevalue: warning: --ignore: no program named {escape_controls(name)} receives the change")
        if judge.verdicts:
            time.sleep(BASELINE_S)
            self._fetch_all()
        for sentence in judge.blind_spots():
            self._say(sentence)

    def begin(self, stage: Selection, message: str) -> None:
        judge = self._judge
        self.stage = stage
        judge.begin(stage, time.monotonic())
        self._writes.begin(stage, message, judge.canaries)
        self._add_canaries()
        self._describe_stage()

    def _describe_stage(self) -> None:
        noun = "Stage" if self.stage.percent is None else "Step"
        if text := stage_text(self._judge.terms.number, self._judge.verdicts, noun):
            self._say(text)

    def _add_canaries(self) -> bool:
        judge = self._judge
        more = judge.more_canaries()
        now = time.monotonic()
        if not more or now < self._next_addition_s:
            return False
        try:
            self._writes.begin(self.stage, "rollout: more canaries", judge.canaries.union(more))
        except RefusedError:  # the token's pace, or no room. The stage goes on with the canaries that it has
            self._next_addition_s = now + REFUSED_PAUSE_S
            return False
        judge.add(more, now)
        return True

    def watch(self) -> Objection | None:
        """Look at the programs while a stage runs, and return any harm."""
        if not self._try_poll(query_during_stage(self.change_id, len(self._hosts))):
            return None
        return self._act()

    def _act(self) -> Objection | None:
        if harm := self._judge.harm():
            return harm
        for application, verdict in self._judge.verdicts.items():
            if verdict.exemption is Exemption.FINISHED and application.name not in self._finished:
                self._finished.add(application.name)
                self._say(f"Not judged: {application.name}, {verdict.exemption}")
        if self._add_canaries():
            self._describe_stage()
        return None

    def conclude(self, left: Collection[str], *, needs_witness: bool) -> tuple[Objection | None, Objection | None]:
        """Look at the programs when a stage is due. Return any harm, and why the stage has not passed."""
        self._judge.left = left
        if not self._try_poll(UpdateQuery(self.change_id)):
            return None, Objection("the node does not report on the programs")
        harm = self._act()
        return harm, self._judge.missing_proof(self._hosts, time.monotonic(), needs_witness=needs_witness)

    def canary_words(self) -> Sequence[str]:
        return self._judge.canary_words()
