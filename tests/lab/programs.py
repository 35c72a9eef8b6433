"""Run a program that reads from nodes, follow what it prints, and restart it as a supervisor would."""

import sys
import threading
from collections.abc import Mapping, Sequence
from itertools import chain, repeat
from pathlib import Path
from typing import Any

from tests.lab.namespaces import LOCAL, Namespace
from tests.lab.processes import Process, environment

FRAGILE = """
import os, signal, time, onevalue
flags = onevalue.watch()
last = None
while True:
    if (parser := flags.value["shop"]["parser"]) != last:
        print(last := parser)
    if parser == "crash":
        os._exit(1)
    if parser == "freeze":
        os.kill(os.getpid(), signal.SIGSTOP)
    time.sleep(0.05)
"""
"""A program that prints every new value of .shop.parser. The values "crash" and "freeze" do what they say."""

LIKE_SYSTEMD_S = (0.1,)


class Program:
    """A program across its runs. Its standard error goes to NAME.log. Other threads call the `on_` methods.

    Attributes:
        pauses_s: it is restarted after each of these pauses, and the last one repeats. With none, it runs once.
        lines: the standard output of all runs.
        process: the latest run.
    """

    def __init__(
        self,
        name: str,
        command: Sequence[str],
        environ: Mapping[str, str],
        directory: Path,
        *,
        machine: Namespace = LOCAL,
        pauses_s: Sequence[float] = (),
    ) -> None:
        self.name = name
        self.command = command
        self.environ = {**environment(directory), **environ}
        self.directory = directory
        self.machine = machine
        self.pauses_s = pauses_s
        self.log = directory / f"{name}.log"
        self.lines: list[str] = []
        self.process: Process | None = None
        self._supervisor: threading.Thread | None = None
        self._spawning = threading.Lock()
        self._is_stopping = threading.Event()

    @property
    def is_supervised(self) -> bool:
        """Whether it runs or will be restarted."""
        return self._supervisor.is_alive()

    def start(self) -> None:
        self._is_stopping.clear()
        with self._spawning:
            self._spawn()
        self._supervisor = threading.Thread(target=self._supervise, daemon=True)
        self._supervisor.start()

    def stop(self, grace_s: float = 0) -> None:
        """Send SIGTERM to the program and its children, and kill them after the grace period."""
        with self._spawning:
            self._is_stopping.set()
        self.process.signal_group("TERM")
        self._supervisor.join(grace_s)
        self.process.close()
        self._supervisor.join()

    def on_line(self, line: str) -> None:
        self.lines.append(line)

    def on_exit(self, status: int) -> None:
        """React to the end of a run, after its last line."""

    def on_restart(self) -> None:
        """Change the attributes for the next run."""

    def _spawn(self) -> None:
        streams = {"stderr": self.log, "on_line": self._deliver}
        self.process = Process(self.name, self.command, self.environ, self.directory, machine=self.machine, **streams)

    def _deliver(self, line: str) -> None:
        with self._spawning:  # so that `process` is already the run that printed it
            self.on_line(line)

    def _supervise(self) -> None:
        self.on_exit(self.process.wait(None))
        if not self.pauses_s:
            return
        for pause_s in chain(self.pauses_s, repeat(self.pauses_s[-1])):
            self._is_stopping.wait(pause_s)
            with self._spawning:
                if self._is_stopping.is_set():
                    return
                self.on_restart()
                self._spawn()
            self.on_exit(self.process.wait(None))


def python_program(name: str, source: str, environ: Mapping[str, str], directory: Path, **keywords: Any) -> Program:
    """Start Python source as a program that declares this name to the nodes."""
    environ = {"ONEVALUE_PROGRAM": name, **environ}
    program = Program(name, [sys.executable, "-uc", source], environ, directory, **keywords)
    program.start()
    return program
