"""The journal across processes: two on one directory, a kill, a fork, and a file that cannot grow.

Each test runs this file as a program, with a directory and the name of a `run_` function.
"""

import itertools
import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Coroutine
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from twisted.internet.defer import Deferred, ensureDeferred
from twisted.internet.task import Clock, deferLater
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import JournalError
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.store.crdt.causal import CausalContext
from onevalue.store.journal.history.queries import read_history
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.opening import open_journal
from onevalue.store.journal.records import HISTORY_MAX_DEFAULT, Contents
from onevalue.store.journal.sqlite.database import FILE_NAME, connect, open_file
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.store.journals import read_whole

PROGRAM = Path(__file__).resolve()
PROCESS_TIMEOUT_S = 60.0
ACKNOWLEDGED = 50

Job = Callable[[Journal, Path, Any], Coroutine["Deferred[Any]", Any, None]]


def state(generation: int) -> State:
    return State(Generation(generation), generation, "n1" * 100, 1.5)


def large_state(generation: int) -> State:
    """Return a state that the journal stores as a patch, or whole about every tenth time."""
    value: Value = {"padding": "x" * 3000, "counter": generation}
    return State(Generation(generation), value, "n1", 1.5, context=CausalContext(is_large=True))


def report(what: object) -> None:
    sys.stdout.write(f"{json.dumps(what)}\n")
    sys.stdout.flush()


async def run_write_on(journal: Journal, directory: Path, reactor: Any) -> None:  # noqa: ARG001  # see Job
    for generation in itertools.count(1, 3):
        await journal.commit([state(generation + number) for number in range(3)])
        for number in range(3):
            report(generation + number)


async def run_write_patches(journal: Journal, directory: Path, reactor: Any) -> None:  # noqa: ARG001  # see Job
    stored = journal.contents.state
    for generation in itertools.count(1 if stored is None else stored.generation + 1):
        await journal.commit([large_state(generation)])
        report(generation)


async def run_full(journal: Journal, directory: Path, reactor: Any) -> None:
    await journal.commit([state(1)])
    log = directory / f"{FILE_NAME}-wal"
    resource.setrlimit(resource.RLIMIT_FSIZE, (log.stat().st_size + 1000, resource.RLIM_INFINITY))
    try:
        await journal.commit([state(2)])
    except JournalError as error:
        report(str(error))
    report(journal.problem)
    journal.learn(state(10), Source.EVENT)
    report([entry.state.generation for entry in await journal.history(10)])
    resource.setrlimit(resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
    while journal.durable != state(10):
        await deferLater(reactor, 0.01)
    report(journal.problem)
    await journal.commit([state(11)])
    await journal.close()


async def run_fork(journal: Journal, directory: Path, reactor: Any) -> None:  # noqa: ARG001  # see Job
    await journal.commit([state(5)])
    report("written")
    sys.stdin.readline()
    await journal.close()


def main() -> None:
    from twisted.internet import reactor as installed  # noqa: PLC0415  # never at module level

    reactor: Any = installed
    directory, name = Path(sys.argv[1]), sys.argv[2]
    jobs: dict[str, Job] = {"write_on": run_write_on, "patches": run_write_patches, "full": run_full, "fork": run_fork}
    job = jobs[name]
    journal = open_journal(directory, reactor)
    if name == "fork" and os.fork():
        os._exit(0)

    def start() -> None:
        done = ensureDeferred(job(journal, directory, reactor))
        done.addErrback(lambda failure: failure.printTraceback())
        done.addBoth(lambda _: reactor.stop())

    reactor.callWhenRunning(start)
    reactor.run()


@pytest.mark.slow
class ProcessTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="onevalue-"))
        self.addCleanup(shutil.rmtree, self.directory)
        self.path = self.directory / FILE_NAME

    def start(self, job: str) -> subprocess.Popen[str]:
        command = [sys.executable, str(PROGRAM), str(self.directory), job]
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        watchdog = threading.Timer(PROCESS_TIMEOUT_S, process.kill)
        self.addCleanup(watchdog.cancel)
        watchdog.start()
        return process

    def open_and_close(self) -> Contents:
        journal = open_journal(self.directory, NoReactor())
        self.successResultOf(journal.close())
        return journal.contents

    def test_every_acknowledged_write_survives_a_kill(self) -> None:
        process = self.start("write_on")
        assert process.stdout is not None
        acknowledged = [int(process.stdout.readline()) for _ in range(ACKNOWLEDGED)]
        process.kill()
        acknowledged += [int(line) for line in process.stdout if line.endswith("\n")]
        assert acknowledged == list(range(1, len(acknowledged) + 1))
        contents = self.open_and_close()
        assert contents.state is not None
        assert contents.state.generation >= acknowledged[-1]
        with closing(connect(self.path)) as connection:
            kept = [
                entry.state.generation for entry in reversed(read_whole(read_history(connection, HISTORY_MAX_DEFAULT)))
            ]
        assert kept == list(range(1, contents.state.generation + 1))[-HISTORY_MAX_DEFAULT:]

    @pytest.mark.slow
    def test_every_acknowledged_patch_survives_repeated_kills(self) -> None:
        for count in (1, 8, 30):
            process = self.start("patches")
            assert process.stdout is not None
            acknowledged = [int(process.stdout.readline()) for _ in range(count)]
            process.kill()
            acknowledged += [int(line) for line in process.stdout if line.endswith("\n")]
            process.wait(timeout=PROCESS_TIMEOUT_S)
            stored = open_file(self.path).state
            assert stored is not None
            assert stored.generation >= acknowledged[-1]
        with closing(connect(self.path)) as connection:
            kept = [entry.state for entry in read_whole(read_history(connection, HISTORY_MAX_DEFAULT))]
        assert kept == [large_state(generation) for generation in range(stored.generation, 0, -1)][:HISTORY_MAX_DEFAULT]

    def test_another_process_is_refused(self) -> None:
        process = self.start("write_on")
        assert process.stdout is not None
        process.stdout.readline()
        with pytest.raises(JournalError, match=f"{self.directory}: in use by another"):
            self.open_and_close()
        process.kill()
        process.communicate(timeout=PROCESS_TIMEOUT_S)
        assert self.open_and_close().state is not None

    def test_a_file_that_cannot_grow_fails_the_commit_only(self) -> None:
        process = self.start("full")
        output, _ = process.communicate(timeout=PROCESS_TIMEOUT_S)
        error, problem, history, after = (json.loads(line) for line in output.splitlines())
        assert str(self.path) in error
        assert problem == error
        assert history == [1]
        assert after is None
        assert open_file(self.path).state == state(11)

    def test_a_fork_before_the_reactor_runs_keeps_lock_and_journal(self) -> None:
        process = self.start("fork")
        assert process.stdout is not None
        assert process.stdin is not None
        assert process.stdout.readline() == '"written"\n'
        process.wait(timeout=PROCESS_TIMEOUT_S)
        with pytest.raises(JournalError, match="in use by another"):
            self.open_and_close()
        process.communicate("end\n", timeout=PROCESS_TIMEOUT_S)
        assert open_file(self.path).state == state(5)


class NoReactor(Clock):
    """A reactor for a journal that is opened and never used."""

    def callWhenRunning(self, call: Callable[[], None]) -> None:
        """Do nothing: this reactor never runs."""


if __name__ == "__main__":
    main()
