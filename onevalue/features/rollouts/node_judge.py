"""A node's part in judging a rollout.

It probes its programs, and reports its streams to the command. Only while no command is watching does it judge them
itself. It may see just a part of an application then, so it trusts only the rules for a crash loop and a freeze.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from math import inf
from typing import Final, NamedTuple

from onevalue.features.rollouts.news import News, NewsQuery
from onevalue.features.rollouts.older_release import Evidence, Question, group_counts, hosts_followed
from onevalue.features.rollouts.wording import harm_text
from onevalue.programs.judge.harm import Symptom
from onevalue.programs.judge.history import PATIENCE_MAX_S, Terms
from onevalue.programs.judge.verdict import Verdict, verdict_on
from onevalue.programs.probes import Prober
from onevalue.programs.registry import Programs
from onevalue.programs.replicas import by_application, shared_addresses
from onevalue.programs.runs import has_failed, runs_of
from onevalue.programs.stream_changes import ChangeLog, Changes
from onevalue.programs.streams import Application, Stream
from onevalue.programs.trials import Trial
from onevalue.store.stage import Stage
from onevalue.store.store import Change, Store
from onevalue.store.transition import EVERYWHERE

UNWATCHED_AFTER_S: Final = 15.0  # since the command's last query
STREAMS_PER_S: Final = 4000  # judging reads all streams, so with many of them it is repeated less often


class Rejection(NamedTuple):
    """Why the rollout with this `Stage.key` must be rolled back. The text is fit for the history."""

    key: str
    text: str


@dataclass(slots=True)
class _Rollout:
    """A rollout, as far as this run of the node has seen it.

    Attributes:
        first_streams: those at the start of the stage, which can last longer than the table remembers their end.
    """

    stage: Stage
    trial: Trial
    terms: Terms
    ended_s: float = inf
    first_streams: Sequence[Stream] = ()


class NodeJudge:
    """The caller calls `tick` once per TICK_S while `needs_ticks` is true.

    Attributes:
        rejection: the last one. It outlasts its rollout, so that the command can still ask for it.
    """

    def __init__(self, seconds: Callable[[], float], store: Store, programs: Programs) -> None:
        self._log = ChangeLog(store.host, programs, lambda _: True)
        self.rejection: Rejection | None = None
        self._seconds = seconds
        self._store = store
        self._programs = programs
        self._prober = Prober(programs)
        self._rollout: _Rollout | None = None
        self._rolled_back: _Rollout | None = None
        self._queried_s = -inf
        self._watched_id = ""
        self._watched_s = -inf
        self._news_s = -inf
        self._announced_revision = 0
        self._fetched_revision = 0
        self._next_review_s = -inf
        self._follow_stage()
        store.observe(self._state_changed)
        programs.changed.connect(self._stream_changed)

    @property
    def needs_ticks(self) -> bool:
        """Probes begin with the command's first query, to find the programs that are frozen before the change."""
        return self._rollout is not None or self._seconds() - self._queried_s < UNWATCHED_AFTER_S

    def _state_changed(self, change: Change) -> None:
        if self._rollout is not None and change.new.stage is None and change.transition.step != EVERYWHERE:
            self._rolled_back = self._rollout
            self._rolled_back.ended_s = self._seconds()
            for stream in self._programs.table:
                if stream.member == self._store.host and self._mark_victim(stream):
                    self._programs.amend(stream)
        self._follow_stage()

    def _follow_stage(self) -> None:
        current = self._store.current
        stage = current.stage
        if stage is None:
            self._rollout = None
            return
        now = self._seconds()
        if self._rollout is None or self._rollout.stage.key != stage.key:
            self._rollout = _Rollout(stage, Trial(current.value, current.newest), Terms(now, now))
            if not stage.id:  # its key is the hash of the value, which may be tried again
                self.rejection = None
        elif self._rollout.stage.on != stage.on:
            self._rollout.terms = self._rollout.terms._replace(began_s=now)
        if self._rollout.terms.began_s == now:
            self._rollout.first_streams = [stream for stream in self._programs.open if stream.version is not None]
        self._rollout.stage = stage
        self._rollout.trial.record(stage, now)

    def _stream_changed(self, stream: Stream) -> None:
        self._news_s = self._seconds()
        self._mark_victim(stream)

    def _mark_victim(self, stream: Stream) -> bool:
        """Mark a stream that has failed with a change that was rolled back. A slow crash can follow the rollback."""
        rollout = self._rolled_back
        if rollout is None or stream.failed_trial or not has_failed(stream):
            return False
        if self._seconds() - rollout.ended_s > PATIENCE_MAX_S or self._rollout not in (None, rollout):
            self._rolled_back = None
            return False
        if rollout.trial.changed_s(stream) > rollout.ended_s or not rollout.trial.reaches(stream.traits.selector):
            return False
        stream.failed_trial = rollout.trial.digest
        return True

    def tick(self) -> None:
        now = self._seconds()
        self._prober.tick(now)
        rollout = self._rollout
        if rollout is None or now < self._next_review_s or self._harm_of(rollout.stage.key):
            return
        if rollout.stage.key == self._watched_id and now - self._watched_s < UNWATCHED_AFTER_S:
            return
        streams = self._streams(rollout)
        self._next_review_s = now + len(streams) / STREAMS_PER_S
        suspects = set()
        for stream in streams:
            if has_failed(stream) and stream.ended_s >= rollout.terms.first_s:
                suspects.add(stream.application)
        verdicts = self._verdicts(rollout, [stream for stream in streams if stream.application in suspects])
        for application, verdict in verdicts.items():
            if verdict.harm is not None and verdict.harm.symptom is not Symptom.LOSS:
                self.rejection = Rejection(rollout.stage.key, harm_text(application, verdict.harm))

    def _streams(self, rollout: _Rollout) -> list[Stream]:
        return list(dict.fromkeys([*rollout.first_streams, *self._programs.table]))

    def _verdicts(self, rollout: _Rollout, streams: list[Stream]) -> dict[Application, Verdict]:
        now = self._seconds()
        responded_s = self._prober.responded_s(now)
        verdicts = {}
        for application, own in by_application(streams).items():
            if rollout.trial.reaches(application.selector):
                runs = runs_of(own, shared_addresses(own), rollout.trial.changed_s, lambda _: responded_s)
                verdicts[application] = verdict_on(runs, rollout.terms, now)
        return verdicts

    def _harm_of(self, key: str) -> str:
        if self.rejection is None or self.rejection.key != key:
            return ""
        return self.rejection.text

    def _running(self, key: str) -> _Rollout | None:
        if self._rollout is None or self._rollout.stage.key != key:
            return None
        return self._rollout

    def news(self, query: NewsQuery) -> News | None:
        """Respond to the command; None if there is nothing new."""
        now = self._seconds()
        self._queried_s = now
        rollout = self._running(query.rollout_id)
        # A command that cannot fetch this node's streams does not watch its programs.
        if rollout is self._rollout and self._fetched_revision >= self._announced_revision:
            self._watched_id = query.rollout_id
            self._watched_s = now
        if query.within_s and now - self._news_s > query.within_s:
            return None
        self._log.drop_expired(now)
        self._announced_revision = self._log.revision
        return News(
            run=self._programs.run,
            revision=self._log.revision,
            responded_age_s=round(now - self._prober.responded_s(now), 3),
            stage_size=0 if rollout is None else rollout.stage.size,
        )

    def changes_since(self, revision: int) -> Changes:
        """Return the next batch of changes to this node's streams, for the command."""
        changes = self._log.changes_since(revision)
        self._fetched_revision = max(self._fetched_revision, changes.revision)
        return changes

    def evidence(self, question: Question) -> Evidence:
        """Respond to the command of release 0.5, which leaves the search for harm to the nodes."""
        self._queried_s = self._seconds()
        if not question.rollout_id:
            return Evidence(hosts=hosts_followed(self._programs.open))
        harm = self._harm_of(question.rollout_id)
        rollout = self._running(question.rollout_id)
        if rollout is None:
            return Evidence(harm=harm)
        own = [stream for stream in self._streams(rollout) if stream.member == self._store.host]
        return Evidence(len(rollout.stage.on), harm, group_counts(self._verdicts(rollout, own), question.every_s))
