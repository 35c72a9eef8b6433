"""Respond to status queries, in the format of `node_status.py`."""

from collections.abc import Callable

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.members import EVENT_NAME
from onevalue.common.membership import IMembership
from onevalue.health.applied import Applied
from onevalue.health.fleet import FOLLOWING_S
from onevalue.health.node_status import PROBLEM_QUERY_NAME, encode_host_status
from onevalue.health.report import HealthReport
from onevalue.replication.core import Replicator
from onevalue.store.journal.journal import Journal
from onevalue.store.reports import fails_on
from onevalue.store.state import generation_of
from onevalue.store.store import Change, Store


class StatusResponder:
    """Reports this node's state and its age, the host's problems, and the last report of a local program."""

    def __init__(
        self,
        *,
        seconds: Callable[[], float],
        membership: IMembership,
        store: Store,
        replicator: Replicator,
        applied: Applied,
        journal: Journal,
        health: HealthReport,
    ) -> None:
        self._seconds = seconds
        self._store = store
        self._replicator = replicator
        self._applied = applied
        self._journal = journal
        self._health = health
        self._since_s = seconds()
        store.observe(self._changed)
        membership.answer_query(EVENT_NAME, self.answer)
        membership.answer_query(PROBLEM_QUERY_NAME, self.answer_problem_query)

    def _changed(self, _change: Change) -> None:
        self._since_s = self._seconds()

    def answer(self, _payload: bytes) -> bytes:
        """Return this node's status."""
        return encode_host_status(
            self._store.current,
            learning=self._replicator.learning,
            held_s=self._seconds() - self._since_s,
            report=self._applied.report,
            problem=self._journal.problem,
            warning=self._health.warning(),
            rollout=self._applied.rollout_id,
            works=None if self._applied.verdict is None else self._applied.verdict.ok,
            digests={name: digest for each in self._health.digests for name, digest in each().items()},
        )

    def answer_problem_query(self, payload: bytes) -> bytes:
        """Return this node's status if it has a problem or its state's tag differs from `payload`; otherwise b""."""
        current, report = self._store.current, self._applied.report
        has_problem = self._journal.problem or self._health.warning() or fails_on(current, self._store.host, report)
        return self.answer(payload) if has_problem or self._differs(payload.decode("ascii", "replace")) else b""

    def _differs(self, tag: str) -> bool:
        current = self._store.current
        try:
            is_ahead = generation_of(tag) < current.generation
        except RemoteProtocolError:
            return False
        # A write may have overtaken the query, which briefly puts all hosts ahead. That is not a problem.
        return self._seconds() - self._since_s >= FOLLOWING_S if is_ahead else tag != current.tag
