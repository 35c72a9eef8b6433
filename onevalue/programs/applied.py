"""Track whether a program on this host has applied the value.

`onevalue watch --exec` reports each run. Other members get the last report by a query (`node_status.py`).
"""

from collections.abc import Callable

from onevalue.common.signals import Signal
from onevalue.programs.progress import STUCK_AFTER_S
from onevalue.programs.reports import Report
from onevalue.store.store import Change, Store

SILENT_S = 10.0
"""If a new value goes unreported for this long, the local program counts as exited, and its report is dropped."""

SERVED_TAGS_MAX = 16_384
"""How many versions of a rollout's new value a node remembers. A report about an older version is ignored."""


class Applied:
    """Keeps the last report from a program on this host, and whether the current rollout has worked here.

    Writes to other keys change the tag of a rollout's new value, possibly faster than a program can apply it. A report
    therefore counts for the rollout if it names any value that this host has served during the rollout.

    Attributes:
        report: the last report; None before the first, and when the program has exited.
        rollout_id: the id of the rollout that includes this host, or of the last rollout if that failed here; else "".
        verdict: the first failure with the rollout's new value, or else the last success; None without a report.
    """

    def __init__(self, *, seconds: Callable[[], float], store: Store) -> None:
        self.report: Report | None = None
        self.rollout_id = ""
        self.verdict: Report | None = None
        self._seconds = seconds
        self._store = store
        self._reported: Signal[[]] = Signal(store.on_error)
        self._read = store.here.value_tag  # tag of the value that programs here read
        self._since_s = seconds()
        self._unreported_since_s: float | None = None  # the first change after the last report
        self._stage_key = ""
        self._served: dict[str, None] = {}  # oldest first
        self._follow_stage()
        store.observe(self._changed)

    @property
    def failure(self) -> Report | None:
        """The report of a local program that failed to apply the current rollout; None if there is none."""
        if not self._stage_key or self.verdict is None or self.verdict.ok:
            return None
        return self.verdict

    def observe(self, observer: Callable[[], object]) -> None:
        """Call `observer` whenever a program reports whether it has applied the value."""
        self._reported.connect(observer)

    def take(self, report: Report) -> None:
        """Store a program's new report, replacing the previous one."""
        self.report = report
        self._unreported_since_s = None
        self._update_verdict()
        self._reported.send()

    def _changed(self, _change: Change) -> None:
        now = self._seconds()
        before = self._read
        self._read = self._store.here.value_tag
        if before != self._read:
            if self._unreported_since_s is None:
                self._unreported_since_s = now
            # With frequent writes, no value stays current for SILENT_S.
            is_silent = now - self._since_s >= SILENT_S or now - self._unreported_since_s >= STUCK_AFTER_S
            if self.report is not None and self.report.etag != before and is_silent:
                self.report = None
            self._since_s = now
        self._follow_stage()

    def _follow_stage(self) -> None:
        stage = self._store.current.stage
        if stage is None or self._store.host not in stage.on:
            if self.verdict is None or self.verdict.ok:  # a failure is kept, so the command can name the host
                self.rollout_id = ""
                self.verdict = None
            self._stage_key = ""
            self._served = {}
            return
        if stage.key != self._stage_key:
            self._stage_key = stage.key
            self._served = {}
            self.rollout_id = stage.id
            self.verdict = None
            if self.report is not None and not self.report.binds_later_rollouts:
                self.report = None
        self._served[self._read] = None
        if len(self._served) > SERVED_TAGS_MAX:
            del self._served[next(iter(self._served))]
        self._update_verdict()

    def _update_verdict(self) -> None:
        if self.report is not None and self.report.etag in self._served and self.failure is None:
            self.verdict = self.report
