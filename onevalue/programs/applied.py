"""Track whether the programs on this host have applied the value.

Any program may post a report, which does not say who sent it. `onevalue watch --exec` also repeats its last result in
its heartbeats, which do. Other members get a summary of both by a query (`node_status.py`).
"""

from collections.abc import Callable

from onevalue.common.signals import Signal
from onevalue.programs.exec_watchers import NO_RUN, ExecWatchers
from onevalue.programs.progress import STUCK_AFTER_S
from onevalue.programs.reports import Report
from onevalue.store.store import Change, Store

SILENT_S = 10.0
"""If a new value goes unreported for this long, the local program counts as exited, and its report is dropped."""

SERVED_TAGS_MAX = 16_384
"""How many versions of a rollout's new value a node remembers. A report about an older version is ignored."""


class Applied:
    """Summarizes the reports of this host's programs, and says whether the current rollout has worked here.

    Writes to other keys change the tag of a rollout's new value, possibly faster than a program can apply it. A report
    therefore counts for the rollout if it names any value that this host has served during the rollout.

    Attributes:
        rollout_id: the id of the rollout that includes this host, or of the last rollout if that failed here; else "".
    """

    def __init__(self, *, seconds: Callable[[], float], store: Store, watchers: ExecWatchers) -> None:
        self._last: Report | None = None
        self.rollout_id = ""
        self._verdict: Report | None = None  # the first posted failure with the new value, or else the last success
        self._seconds = seconds
        self._store = store
        self._watchers = watchers
        self._reported: Signal[[]] = Signal(store.on_error)
        self._read = store.here.value_tag  # tag of the value that programs here read
        self._since_s = seconds()
        self._unreported_since_s: float | None = None  # the first change after the last report
        self._stage_key = ""
        self._stage_began_s = 0.0
        self._served: dict[str, None] = {}  # oldest first
        self._follow_stage()
        store.observe(self._changed)

    @property
    def report(self) -> Report | None:
        """A watcher's failure with the current value, or else the last report; None if no program reports."""
        reports = [report for report in self._watchers.reports(self._seconds()) if report is not NO_RUN]
        for report in reports:
            if not report.ok and report.etag == self._read:
                return report
        return self._last or next(iter(reports), None)

    @property
    def verdict(self) -> Report | None:
        """The first failure with the rollout's new value, or else a success once every watcher has succeeded."""
        if not self._stage_key or self.failure is not None:
            return self._verdict
        reports = self._watchers.reports(self._stage_began_s)
        if not all(report.ok and report.etag in self._served for report in reports):
            return None
        return self._verdict or next(iter(reports), None)

    @property
    def failure(self) -> Report | None:
        """The report of a local program that failed to apply the current rollout; None if there is none."""
        if not self._stage_key or self._verdict is None or self._verdict.ok:
            return None
        return self._verdict

    def observe(self, observer: Callable[[], object]) -> None:
        """Call `observer` whenever a program reports whether it has applied the value."""
        self._reported.connect(observer)

    def take(self, report: Report) -> None:
        """Store a program's new report, replacing the previous one."""
        self._last = report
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
            if self._last is not None and self._last.etag != before and is_silent:
                self._last = None
            self._since_s = now
        self._follow_stage()

    def _follow_stage(self) -> None:
        stage = self._store.current.stage
        if stage is None or self._store.host not in stage.on:
            if self._verdict is None or self._verdict.ok:  # a failure is kept, so the command can name the host
                self.rollout_id = ""
                self._verdict = None
            self._stage_key = ""
            self._served = {}
            return
        if stage.key != self._stage_key:
            self._stage_key = stage.key
            self._stage_began_s = self._seconds()
            self._served = {}
            self.rollout_id = stage.id
            self._verdict = None
            if self._last is not None and not self._last.binds_later_rollouts:
                self._last = None
        self._served[self._read] = None
        if len(self._served) > SERVED_TAGS_MAX:
            del self._served[next(iter(self._served))]
        self._update_verdict()

    def _update_verdict(self) -> None:
        if self._last is not None and self._last.etag in self._served and self.failure is None:
            self._verdict = self._last
