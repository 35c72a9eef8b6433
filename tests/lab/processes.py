"""Processes of tests, either spawned directly or forked by a fork server."""

import os
import signal
from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

from twisted.internet.protocol import ProcessProtocol
from twisted.python.failure import Failure

from tests.lab.fork_server import ERRORS_SUFFIX, STATUS_SUFFIX, Forker
from tests.support.waiting import POLL_S, HopelessError, eventually, reactor

ENV = "/usr/bin/env"
TERMINATE_TIME_MAX_S = 5.0
OUTPUT_SHOWN = 6000
"""How many trailing characters of a program's output are shown in messages."""


class Program(ABC):
    """A running program.

    Attributes:
        name: for messages.
        pid: the process id.
    """

    name: str
    pid: int

    @property
    @abstractmethod
    def output(self) -> str:
        """All that the program has printed."""

    @property
    @abstractmethod
    def status(self) -> int | None:
        """The exit status, or minus the signal; None before the end."""

    @property
    def running(self) -> bool:
        return self.status is None

    def assert_running(self) -> None:
        """Raise HopelessError if the program has exited, so that callers stop waiting for it."""
        if not self.running:
            raise HopelessError(f"{self.name} has ended with {self.status}: {self.output[-OUTPUT_SHOWN:]}")

    def signal(self, name: str) -> None:
        if self.running:
            with suppress(ProcessLookupError):
                os.kill(self.pid, getattr(signal, f"SIG{name}"))

    async def ended(self, within_s: float = 15.0) -> int:
        """Wait for the end. Return the exit status, or minus the signal."""

        async def has_ended() -> bool:
            return not self.running

        await eventually(has_ended, within_s, f"{self.name} has ended", POLL_S)  # this check is free
        assert self.status is not None
        return self.status

    async def kill(self) -> None:
        self.signal("KILL")
        await self.ended()


class Process(Program, ProcessProtocol):
    """A spawned process. With `terminal`, it gets a pseudo-terminal, which `transport.loseConnection()` closes."""

    output = ""
    status: int | None = None
    transport: Any  # a process transport, as soon as the program runs

    def __init__(
        self, name: str, command: Sequence[str], environ: dict[str, str], directory: Path, *, terminal: bool = False
    ) -> None:
        self.name = name
        # Given a `path`, Twisted would fork the large test process instead of using posix_spawn.
        words = ["env", "-C", str(directory), *command]
        self.pid = reactor.spawnProcess(self, ENV, words, env=environ, usePTY=terminal).pid
        _spawned.append(self)

    def outReceived(self, data: bytes) -> None:
        self.output += data.decode("utf-8", "replace")

    errReceived = outReceived

    def processEnded(self, reason: Failure) -> None:
        value: Any = reason.value
        self.status = value.exitCode if value.exitCode is not None else -value.signal


_spawned: list[Process] = []


async def end_spawned() -> None:
    """End the processes that a test has left, as it does if it fails. SIGTERM lets them end their own children."""
    left = [process for process in _spawned if process.running]
    _spawned.clear()
    for process in left:
        process.signal("TERM")
        process.signal("CONT")
    for process in left:
        with suppress(AssertionError):
            await process.ended(TERMINATE_TIME_MAX_S)
        process.signal("KILL")


class Forked(Program):
    """A child of a fork server."""

    def __init__(self, name: str, pid: int, output: Path) -> None:
        self.name = name
        self.pid = pid
        self._output = output
        self._status = output.with_name(output.name + STATUS_SUFFIX)

    @property
    def output(self) -> str:
        return self._output.read_text(encoding="utf-8", errors="replace")

    @property
    def errors(self) -> str:
        return self._output.with_suffix(ERRORS_SUFFIX).read_text(encoding="utf-8", errors="replace")

    @property
    def status(self) -> int | None:
        return int(self._status.read_text(encoding="ascii")) if self._status.exists() else None


forker = cache(Forker)
"""Return the fork server of a program. The first call starts it."""
