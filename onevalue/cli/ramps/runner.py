"""Run a ramp from the command line, with the checks, the judge and the loop of a rollout."""

import shlex
import time
from collections.abc import Generator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from onevalue.cli.inputs.value_arguments import key_name
from onevalue.cli.ramps.plan import HostCheck, plan
from onevalue.cli.ramps.writes import RampWrites
from onevalue.cli.rollouts.hosts import query_hosts
from onevalue.cli.rollouts.runner import Runner
from onevalue.cli.status.fleet import OTHER_HOSTS, shortfall
from onevalue.cli.subcommand import CommandError, Exit, printable
from onevalue.common.errors import ClientError, ConditionFailedError, RemoteProtocolError
from onevalue.document.paths import Path
from onevalue.features.ramps.position import Position
from onevalue.features.rollouts.plan import FAILS, Step
from onevalue.features.rollouts.selections import Selection
from onevalue.store.state import MESSAGE_SIZE_MAX, shortened

REPORTS_INTERVAL_S = 10.0  # between looks at the results that programs report, such as those of `watch --exec`


@dataclass(kw_only=True)
class RunningRamp(Runner):
    """A ramp in progress.

    Attributes:
        percents: the steps that remain at the start.
        before: the percentage that a rollback restores.
    """

    flag: Path
    percents: Sequence[float]
    before: float
    writes: RampWrites
    host_check: HostCheck

    def __post_init__(self) -> None:
        super().__post_init__()
        self._name = key_name(self.flag)
        self._begun = 0
        self._next_reports_s = 0.0

    @property
    def _percent(self) -> float:
        return self.percents[self._begun - 1]

    @property
    def _needs_rollback(self) -> bool:
        return self.writes.needs_rollback

    def _plan(self) -> Generator[Step, Any, None]:
        return plan(len(self.percents), sorted(self.hosts), self.host_check.problem_of, self.options.every)

    def _begin(self, stage: Selection) -> None:
        if self._begun:
            self._keep_step()
        elif self.writes.known.percent is None:  # a step is dated by the last write of its key, so that must exist
            self.writes.keep(0, self._message("ramp: from 0%"))
        self._begun += 1
        step = f"step {self._begun} of {len(self.percents)}"
        self.oversight.begin(stage, "")
        self.writes.begin(self._percent, self._message(f"ramp: {self._percent:g}%, {step}"))
        self.host_check.generation = self.writes.known.generation
        self._print(f"{self._name} is on trial at {self._percent:g}%, {step}")

    def _keep_step(self) -> None:
        self.writes.keep(self._percent, self._message(f"ramp: {self._percent:g}% has passed"))

    def _finish(self) -> int:
        self._keep_step()
        self.writes.needs_rollback = False
        self._report_spread(f"{self._name} is at {self._percent:g}%")
        return Exit.DONE

    def _report_spread(self, what: str, why: str = "") -> None:
        count = shortfall(self.nodes)
        self.writes.refresh()  # a concurrent write may have won meanwhile
        self._print(f"{what} on {count}{why}. {OTHER_HOSTS}" if count else f"{what} on all nodes{why}")

    def _check_variables(self) -> dict[str, str]:
        return {**super()._check_variables(), "ONEVALUE_FLAG": self._name, "ONEVALUE_PERCENT": f"{self._percent:g}"}

    def _run_checks(self) -> None:
        """Roll back at once if a check fails, even during a pause. That write cannot overwrite a person's."""
        super()._run_checks()
        if self.checks.failure:
            raise CommandError(self.checks.failure)

    def _wait(self, duration_s: float) -> None:
        time.sleep(duration_s)

    def _watch(self) -> None:
        self._refresh()
        super()._watch()

    def _refresh(self) -> None:
        self.writes.refresh()
        if time.monotonic() < self._next_reports_s:
            return
        self._next_reports_s = time.monotonic() + REPORTS_INTERVAL_S
        with suppress(ClientError, RemoteProtocolError):  # the end of the step needs a response
            for name, status in sorted(query_hosts(self.nodes).items()):
                if self.host_check.has_failed(name, status):
                    raise CommandError(f"{name} {FAILS}")

    def _restore(self, why: str) -> None:
        try:
            self.writes.keep(self.before, shortened(printable(f"ramp rolled back: {why}"), MESSAGE_SIZE_MAX))
        except ConditionFailedError:
            raise
        except (ClientError, CommandError, RemoteProtocolError) as error:
            raise CommandError(
                f"{why}. The ramp could not be rolled back: {error}\n"
                "The step on trial expires by itself. To restore the percentage from before the ramp:\n"
                f"  {self._command} {self.before:g}%"
            ) from None
        with suppress(OSError):  # the terminal may be closed
            self._report_spread(f"Rolled back to {self.before:g}%", f": {why}")

    @property
    def _command(self) -> str:
        return f"onevalue flag {shlex.quote(self._name)}"

    def _report_ending(self, _error: ConditionFailedError) -> int:
        ending = self.writes.ending
        assert ending is not None
        what = _what_ended(ending, self.writes.known)
        try:
            self.writes.withdraw(self._message("ramp: ended by another write"))
        except (ClientError, RemoteProtocolError) as error:
            what += f". The step on trial could not be removed, and expires by itself: {error}"
        self._print(printable(f"The ramp of {self._name} has ended: {what}"))
        return Exit.CONDITION


def _what_ended(ending: Position, known: Position) -> str:
    author = ending.author or "someone"
    if ending.refusal:
        return f"{ending.refusal}, after a write by {author}"
    if ending.surroundings != known.surroundings:
        return f"{author} has written its switch"
    if ending.trials or (ending.is_by_ramp and ending.version != known.version):
        return "another ramp has taken over"
    if ending.version != known.version:
        return f"{author} has set it to {ending.percent or 0:g}%"
    return (
        f"the step on trial has expired or was undone, so it is at {ending.percent or 0:g}%. Run this again to continue"
    )
