"""Child processes, either spawned or forked by a fork server.

`wait`, `terminate` and `close` block. Under the reactor, await `ended` and `kill` instead.
"""

import os
import shutil
import signal
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from subprocess import PIPE, STDOUT, Popen
from typing import IO, Any

from tests.lab.errors import HopelessError, LabError
from tests.lab.fork_server import ERRORS_SUFFIX, STATUS_SUFFIX, Forker
from tests.lab.namespaces import LOCAL, PATH, TREE_UNDER_TEST, Namespace
from tests.support.waiting import POLL_S, eventually, until

END_TIME_MAX_S = 20.0
TERMINATE_TIME_MAX_S = 5.0
OUTPUT_SHOWN = 6000
"""How many trailing characters of a program's output are shown in messages."""

_SETPRIV = shutil.which("setpriv")
_SPAWNER = ThreadPoolExecutor(1, "spawner")
"""With `--pdeathsig`, a child ends with the thread that started it. This thread lasts as long as the process."""


def start_spawner() -> None:
    """Call this before a thread enters a network namespace. The spawner would stay in the one in which it starts."""
    _SPAWNER.submit(lambda: None).result()


def environment(home: Path) -> dict[str, str]:
    """Return the variables that run the tree under test, with none of the user's own settings."""
    return {"PATH": PATH, "HOME": str(home), **TREE_UNDER_TEST}


class BaseProcess(ABC):
    """A process that has been started.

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

    def wait(self, within_s: float = END_TIME_MAX_S) -> int:
        """Return the exit status, or minus the signal. Raise LabError if the process keeps running."""
        until(lambda: not self.running, within_s, f"{self.name} has ended")
        return self.status

    def terminate(self, within_s: float = END_TIME_MAX_S) -> int:
        self.signal("TERM")
        return self.wait(within_s)

    def close(self) -> None:
        self.signal("KILL")
        self.wait()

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


class Process(BaseProcess):
    """A spawned process. It counts as running while one of its children has its pipes.

    It has a session of its own, so Ctrl-C reaches only the caller, and the kernel never thaws it as part of an orphaned
    process group. It is killed when the caller ends.

    Args:
        machine: the host of a `Network` on which it runs.
        stdout, stderr: as for `Popen`, or the path of a file to append to. Pipes are read into `output` and `errors`.
        on_line: gets each line from the pipe of standard output, in another thread.
        terminal: give it a pseudo-terminal, which `write` types on and `close_input` hangs up. Nothing reads it.
    """

    status: int | None = None

    def __init__(
        self,
        name: str,
        command: Sequence[str],
        environ: Mapping[str, str],
        directory: Path,
        *,
        machine: Namespace = LOCAL,
        stdout: int | Path = PIPE,
        stderr: int | Path = STDOUT,
        on_line: Callable[[str], None] | None = None,
        terminal: bool = False,
    ) -> None:
        self.name = name
        self.machine = machine
        self._output = bytearray()
        self._errors = bytearray()
        self._log: Path | None = None
        self._has_ended = threading.Event()
        with ExitStack() as files:
            streams = {"stdin": PIPE, "stdout": stdout, "stderr": stderr}
            if isinstance(stdout, Path):
                streams["stdout"] = files.enter_context(stdout.open("ab"))
                self._log = stdout
                self._log_offset = stdout.stat().st_size
            if isinstance(stderr, Path):
                streams["stderr"] = files.enter_context(stderr.open("ab"))
            if terminal:
                ours, theirs = os.openpty()
                files.callback(os.close, theirs)
                streams = dict.fromkeys(streams, theirs)
                command = ["setsid", "--ctty", *command]
            if "HOME" not in environ:  # a watch would find the real home in /etc/passwd
                environ = {"CACHE_DIRECTORY": str(directory.absolute() / ".cache"), **environ}
            options = {"env": environ, "cwd": directory, "start_new_session": not terminal, **streams}
            self._child = _SPAWNER.submit(_spawn, command, machine, options).result()
        self._input = os.fdopen(ours, "wb") if terminal else self._child.stdin
        self.pid = self._child.pid
        _running.add(self)
        threading.Thread(target=self._follow, args=[on_line], daemon=True).start()

    @property
    def output(self) -> str:
        if self._log is not None:
            return self._log.read_bytes()[self._log_offset :].decode("utf-8", "replace")
        return bytes(self._output).decode("utf-8", "replace")

    @property
    def errors(self) -> str:
        return bytes(self._errors).decode("utf-8", "replace")

    def write(self, data: bytes) -> None:
        self._input.write(data)
        self._input.flush()

    def close_input(self) -> None:
        with suppress(BrokenPipeError):
            self._input.close()

    def signal_group(self, name: str) -> None:
        """Send a signal to the process and its children."""
        if self.running:
            with suppress(ProcessLookupError):
                os.killpg(self.pid, getattr(signal, f"SIG{name}"))

    def wait(self, within_s: float | None = END_TIME_MAX_S) -> int:
        if not self._has_ended.wait(within_s):
            raise LabError(f"{self.name} did not end within {within_s:g} s")
        return self.status

    def close(self) -> None:
        self.signal_group("KILL")
        super().close()

    def _follow(self, on_line: Callable[[str], None] | None) -> None:
        errors_reader = threading.Thread(target=_read, args=[self._child.stderr, self._errors, None], daemon=True)
        errors_reader.start()
        try:
            _read(self._child.stdout, self._output, on_line)
        finally:
            errors_reader.join()
            self.status = self._child.wait()
            _running.discard(self)
            self._has_ended.set()
            self.close_input()


_running: set[Process] = set()


def _spawn(command: Sequence[str], machine: Namespace, options: Mapping[str, Any]) -> Popen[bytes]:
    if machine.hostname:
        command = ["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', machine.hostname, *command]
    if _SETPRIV:
        command = [_SETPRIV, "--pdeathsig", "KILL", *command]
    with machine.inside():
        # A run under nohup or in the background ignores some signals, and children would inherit that.
        return Popen(["/usr/bin/env", "--default-signal", *command], **options)


def _read(pipe: IO[bytes] | None, received: bytearray, on_line: Callable[[str], None] | None) -> None:
    if pipe is None:
        return
    read = pipe.readline if on_line else pipe.read1
    with pipe:
        while data := read():
            received.extend(data)
            if on_line:
                on_line(data.decode("utf-8", "replace").removesuffix("\n"))


def close_all_on(machines: Sequence[Namespace]) -> None:
    for process in _running.copy():
        if process.machine in machines:
            process.close()
    for machine in machines:
        for forked in _forked_on.pop(machine, []):
            forked.close()


async def end_spawned() -> None:
    """End the processes that a test has left, as it does if it fails. SIGTERM lets them end their own children."""
    left = _running.copy()
    for process in left:
        process.signal("TERM")
        process.signal("CONT")
    for process in left:
        with suppress(AssertionError):
            await process.ended(TERMINATE_TIME_MAX_S)
        process.signal("KILL")


class Forked(BaseProcess):
    """A child of a fork server. Its output begins at `offset` in the file."""

    def __init__(self, name: str, pid: int, output: Path, offset: int = 0, machine: Namespace = LOCAL) -> None:
        self.name = name
        self.pid = pid
        self._output = output
        self._status = output.with_name(output.name + STATUS_SUFFIX)
        self._offset = offset
        if machine is not LOCAL:
            _forked_on.setdefault(machine, []).append(self)

    @property
    def output(self) -> str:
        return self._output.read_bytes()[self._offset :].decode("utf-8", "replace")

    @property
    def errors(self) -> str:
        return self._output.with_suffix(ERRORS_SUFFIX).read_text(encoding="utf-8", errors="replace")

    @property
    def status(self) -> int | None:
        return int(self._status.read_text(encoding="ascii")) if self._status.exists() else None


_forked_on: dict[Namespace, list[Forked]] = {}
_forkers: dict[tuple[str, str], Forker] = {}
_FORKERS_LOCK = threading.Lock()


def forker(program: str, code: str = "") -> Forker:
    """Return the fork server of a program. The first call starts it."""
    with _FORKERS_LOCK:
        if (program, code) not in _forkers:
            _forkers[program, code] = Forker(program, code)
        return _forkers[program, code]
