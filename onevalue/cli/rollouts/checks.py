"""Run the commands of `--check` in the background, so that the programs are still judged meanwhile."""

import shlex
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress

from onevalue.cli.processes.exec_errors import why_failed, why_missing, why_not_started
from onevalue.cli.processes.program_runner import inherited
from onevalue.cli.subcommand import UsageError
from onevalue.common.text.durations import span
from onevalue.common.text.escaping import escape_controls


class Checks:
    """A round runs the commands one after another, until one fails.

    Args:
        keeps_stdout: whether standard output is reserved for the command's result.

    Attributes:
        failure: why a check has failed; None if none has.
    """

    def __init__(self, commands: Sequence[Sequence[str]], time_max_s: float, *, keeps_stdout: bool) -> None:
        self.failure: str | None = None
        self._commands = commands
        self._time_max_s = time_max_s
        self._stdout = sys.__stderr__ if keeps_stdout else None
        self._remaining: list[Sequence[str]] = []
        self._variables: Mapping[str, str] = {}
        self._process: subprocess.Popen[bytes] | None = None
        self._command: Sequence[str] = ()
        self._deadline_s = 0.0

    @property
    def is_running(self) -> bool:
        return self._process is not None

    def require_commands(self) -> None:
        for command in self._commands:
            if missing := why_missing(" ".join(command[:1])):
                raise UsageError(f"--check: {missing}")

    def start_round(self, variables: Mapping[str, str]) -> None:
        self._variables = variables
        self._remaining = list(self._commands)
        self._start_next()

    def wait(self, duration_s: float) -> None:
        """Carry the round on until it ends, for at most this long."""
        until_s = time.monotonic() + duration_s
        while self._process is not None:
            with suppress(subprocess.TimeoutExpired):
                self._process.wait(max(0.0, min(until_s, self._deadline_s) - time.monotonic()))
            if self._process.returncode is not None:
                if why := why_failed(self._command[0], self._process.returncode):
                    self._fail(why)
                self._start_next()
            elif time.monotonic() >= self._deadline_s:
                self._fail(f"{self._command[0]} timed out after {span(self._time_max_s)}")
                self.stop()
            else:
                return

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def _start_next(self) -> None:
        self._process = None
        if self.failure or not self._remaining:
            return
        command = self._remaining.pop(0)
        self._command = command
        self._deadline_s = time.monotonic() + self._time_max_s
        environment = {**inherited(), **self._variables}
        try:
            self._process = subprocess.Popen(command, env=environment, stdout=self._stdout)  # noqa: S603  # the user names the program
        except OSError as error:
            self._fail(why_not_started(command[0], error))

    def _fail(self, why: str) -> None:
        # `why` is stored in the history, and a pipe may lead to a CI log. Arguments can hold a password, so only a
        # terminal gets them.
        self.failure = why
        if len(self._command) > 1 and sys.stderr.isatty():
            sys.stderr.write(f"This check failed: {escape_controls(shlex.join(self._command))}\n")
