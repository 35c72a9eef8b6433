"""Run a program that the user names for one state after the other, and end it when a signal comes."""

import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from onevalue.cli.exec_errors import why_failed, why_not_begun
from onevalue.client.responses import Reading
from onevalue.common.escaping import escape_controls
from onevalue.store.heartbeats import Progress

STOP_TIME_MAX_S = 10
"""Seconds that a run has to end after SIGTERM. Then it is killed."""

GROUP_LOOK_INTERVAL_S = 0.05
"""Pause between two looks whether all processes of a run have ended."""

ENVIRONMENT_VALUE_MAX = 64 * 1024
"""Largest value in ONEVALUE_VALUE, in bytes. Linux takes 128 KiB; larger values are on standard input only."""

STATE_VARIABLES = (
    *("ONEVALUE_VALUE", "ONEVALUE_GENERATION", "ONEVALUE_TAG", "ONEVALUE_ORIGIN", "ONEVALUE_TIME"),
    *("ONEVALUE_AUTHOR", "ONEVALUE_MESSAGE", "ONEVALUE_CHANGES"),
)
"""Variables that a run gets."""


class EndedError(BaseException):
    """A signal has ended the command."""


@contextmanager
def handling(handlers: Mapping[signal.Signals, Callable[..., Any] | signal.Handlers]) -> Iterator[None]:
    """Set these signal handlers, and restore the old ones at the end."""
    before = {number: signal.signal(number, handler) for number, handler in handlers.items()}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def not_ignored(*numbers: signal.Signals) -> list[signal.Signals]:
    """Return the signals that may get a handler. One that the caller ignores, as nohup does, must stay ignored."""
    return [number for number in numbers if signal.getsignal(number) != signal.SIG_IGN]


def stop_signals() -> list[signal.Signals]:
    """Return the signals that stop `watch --exec`. Its runs have a session of their own, and would be orphaned."""
    return [signal.SIGTERM, signal.SIGINT, *not_ignored(signal.SIGHUP, signal.SIGQUIT)]


class Program:
    """A program that runs again and again, each time in a session of its own.

    When a run is stopped, all processes that it started are stopped too. When a run ends by itself, they may live on.

    Args:
        command: the program and its arguments.
        environ: environment of the program. Each run adds variables.
        progress: records each run.

    Attributes:
        told_to_end: whether `stop` was called.
    """

    def __init__(self, command: Sequence[str], environ: Mapping[str, str], progress: Progress | None = None) -> None:
        self.progress = progress or Progress(time.monotonic)
        self.told_to_end = False
        self._command = list(command)
        self._environ = environ
        self._child: subprocess.Popen[bytes] | None = None
        self._killed = False

    def run(self, text: str, variables: Mapping[str, str]) -> str | None:
        """Run the program with this text on standard input, and wait for its end.

        Return why it failed; None if it has not.
        """
        self.progress.begin()
        why = self._run(text, variables)
        self.progress.end(ok=why is None)
        return why

    def _run(self, text: str, variables: Mapping[str, str]) -> str | None:
        try:
            child = subprocess.Popen(  # noqa: S603  # the user names the program
                self._command,
                stdin=subprocess.PIPE,
                env={**self._environ, **variables},
                close_fds=False,  # only what the caller passed is inheritable
                start_new_session=True,  # makes a process group, so that a signal reaches all processes of the run
            )
        except OSError as error:
            return why_not_begun(self._command[0], error)
        self._child = child
        if self.told_to_end:  # `stop` was called while the program started
            self._signal(signal.SIGTERM)
        child.communicate(text.encode() + b"\n")
        while self.told_to_end and not self._killed and self._signal(0):  # other processes of the run are still there
            time.sleep(GROUP_LOOK_INTERVAL_S)
        self._child = None
        return why_failed(self._command[0], child.returncode)

    def stop(self) -> None:
        """Send SIGTERM to all processes of the run. A signal handler may call this."""
        self.told_to_end = True
        self._signal(signal.SIGTERM)

    def kill(self) -> None:
        """Send SIGKILL to all processes of the run. A signal handler may call this."""
        self._killed = self._signal(signal.SIGKILL)

    def _signal(self, number: int) -> bool:
        """Send a signal to all processes of the run; 0 sends none. Return False if there are no processes."""
        if self._child is not None:
            with suppress(ProcessLookupError, PermissionError):  # no permission: a process has changed its user
                os.killpg(self._child.pid, number)
                return True
        return False


def environment(reading: Reading, text: str) -> dict[str, str]:
    """Return the variables that describe a state to a program. `text` is its value as JSON.

    Programs put them into logs and chats, so control and bidirectional characters are escaped, as they are in `text`.
    """
    variables = {
        "ONEVALUE_GENERATION": str(reading.generation),
        "ONEVALUE_TAG": reading.tag,
        "ONEVALUE_ORIGIN": escape_controls(reading.state.origin),
        "ONEVALUE_TIME": repr(reading.state.time),
        "ONEVALUE_AUTHOR": escape_controls(reading.state.author),
        "ONEVALUE_MESSAGE": escape_controls(reading.state.message),
    }
    if len(text.encode()) <= ENVIRONMENT_VALUE_MAX:
        variables["ONEVALUE_VALUE"] = text
    return variables


def inherited() -> dict[str, str]:
    """Return this process's environment without the token, and without the state of a `watch` that runs this one."""
    return {name: value for name, value in os.environ.items() if name not in {*STATE_VARIABLES, "ONEVALUE_TOKEN"}}
