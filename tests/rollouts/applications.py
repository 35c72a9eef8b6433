"""Applications as data, and their running replicas.

Every rollout turns on the flag `shop.parser`, and a `Value` says what that does to a program. Our client runs in the
programs of `programs/`, which fail by themselves. Providers run in the conformance drivers, which get a signal as soon
as they print the new value.
"""

import os
import shutil
import signal
import sys
import threading
import time
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import chain, repeat
from pathlib import Path

from tests.conformance.programs import PROVIDERS, command_of
from tests.conformance.world import ONEVALUE, TREE_UNDER_TEST, settings_of
from tests.lab.releases import code_of, commit_of

FLAG = "shop.parser"
PROGRAMS = Path(__file__).with_name("programs")
RELEASE_0_5 = commit_of("0.5")
GRACE_S = 5
GUNICORN_BOOT_ERROR = 3
"""If a worker exits with this status, the master exits too, and so leaves the restart to the supervisor."""

IN_CONTAINER = ("unshare", "--pid", "--fork", "--kill-child", "sh", "-c", '"$@"; exit', "init")
"""All processes of a container end with it, and each run has the same pids."""


def tree(*, is_old):
    """Return the variables that select release 0.5, or the tree under test."""
    return {"PYTHONPATH": code_of(RELEASE_0_5)} if is_old else TREE_UNDER_TEST


@dataclass(frozen=True, slots=True)
class Value:
    name: str
    effect: str
    delay_s: float = 0


GOOD = Value("a good value", "none")
CRASH = Value("a crash on reading", "crash")
CRASH_FROM_CACHE = Value("a crash from the cache file", "poison")
LATE_CRASH = Value("a late crash", "crash", delay_s=4)
FREEZE = Value("a freeze", "freeze")


@dataclass(frozen=True, slots=True)
class Supervisor:
    """Restarts a program after each of the pauses. The last pause repeats."""

    name: str
    pauses_s: tuple[float, ...]
    renames: bool = False


AT_ONCE = Supervisor("restarts at once", (0.1,))
BACKS_OFF = Supervisor("backs off", (0.1, 10, 20, 40, 80, 160, 300))  # as Kubernetes does
GIVES_UP = Supervisor("gives up", ())
REPLACES = Supervisor("returns under a new name", (0.5,), renames=True)
CRON = Supervisor("cron", (3,))


@dataclass(frozen=True, slots=True)
class Application:
    """A team's service or job.

    Attributes:
        kind: `gunicorn`, `script`, `exec` (for `watch --exec`), or a provider.
        immune: how many of its replicas no value harms.
        is_named: whether it declares its name and selector.
        is_old: whether it has the client of release 0.5.
        life_s: after how long, at least, each process ends by itself.
    """

    kind: str
    supervisor: Supervisor = AT_ONCE
    name: str = "checkout-api"
    replicas: int = 3
    workers: int = 1
    immune: int = 0
    is_named: bool = True
    is_old: bool = False
    life_s: float | None = None
    variables: dict = field(default_factory=dict)

    @property
    def shown_name(self):
        return "grpc-node-js" if self.kind == "node" else self.name

    def install(self, directory):
        directory.mkdir()
        shutil.copy(PROGRAMS / "app.py", directory)
        shutil.copy(PROGRAMS / "apply.sh", directory / f"{self.name}.sh")

    def command(self):
        if self.kind in PROVIDERS:
            return [*command_of(self.kind), FLAG]
        gunicorn = str(Path(sys.executable).with_name("gunicorn"))
        commands = {
            "gunicorn": [gunicorn, "--bind", "127.0.0.1:0", "--workers", str(self.workers), "app:app"],
            "script": [sys.executable, "app.py"],
            "exec": [*ONEVALUE, "watch", "--exec", f"./{self.name}.sh"],
        }
        return commands[self.kind]

    def environ(self, address):
        environ = settings_of(self.kind) | tree(is_old=self.is_old) | self.variables
        del environ["http_proxy"]
        environ |= {"ONEVALUE_URL": address, "FLAGD_HOST": address}
        environ["CRASH_STATUS"] = str(1 if self.supervisor is AT_ONCE else GUNICORN_BOOT_ERROR)
        if self.is_named:
            environ |= {"ONEVALUE_PROGRAM": self.name, "ONEVALUE_SELECT": "shop", "FLAGD_PROVIDER_ID": self.name}
            environ["FLAGD_SOURCE_PROVIDER_ID"] = self.name  # for Java
        if self.life_s:
            environ["LIFE_S"] = str(self.life_s)
        return environ


class Replica:
    """One of an application's replicas, under its supervisor.

    Attributes:
        number: its place in the application, which a deployment passes on to its successor.
        reads_new: whether its program last read the new value; None while it is down or starting.
        readings: how often one of its processes has started, or has read a change.
        new_readings: the monotonic times of the readings of the new value.
    """

    def __init__(self, world, application, number, value):
        self.application = application
        self.number = number
        self.host = world.host_for(application, number)
        self.value = value
        self.reads_new = None
        self.readings = 0
        self.new_readings = []
        self._world = world
        self._process = None
        self._thread = None
        self._spawning = threading.Lock()
        self._is_stopping = threading.Event()

    def __str__(self):
        return f"{self.application.name} on {self.host.name}"

    @property
    def is_supervised(self):
        return self._thread.is_alive()

    def has_started(self):
        return self.readings >= self.application.workers

    def start(self):
        self.readings = 0
        self._is_stopping.clear()
        self._thread = threading.Thread(target=self._supervise, daemon=True)
        self._thread.start()

    def stop(self, grace_s=GRACE_S):
        with self._spawning:
            self._is_stopping.set()
        _signal(self._process, signal.SIGTERM)
        self._thread.join(grace_s)
        _signal(self._process, signal.SIGKILL)
        self._thread.join()

    def _supervise(self):
        supervisor = self.application.supervisor
        self._run()
        if not supervisor.pauses_s:
            return
        for pause_s in chain(supervisor.pauses_s, repeat(supervisor.pauses_s[-1])):
            if self._is_stopping.wait(pause_s):
                return
            if supervisor.renames:
                self.host = self._world.host_for(self.application, self.number)
            self._run()

    def _run(self):
        with self._spawning:
            if self._is_stopping.is_set():
                return
            self._process = self._spawn()
        failure = None
        with self._process.stdout as lines:
            for line in lines:
                self._world.record(f"{self} {line.strip()}")
                if line not in {"reads 0\n", "reads 1\n"}:
                    continue
                if failure:
                    failure.cancel()
                self.readings += 1
                self.reads_new = line == "reads 1\n"
                if self.reads_new:
                    self.new_readings.append(time.monotonic())
                    failure = self._schedule_failure()
        self.reads_new = None
        self._world.record(f"{self} has ended with {self._process.wait()}")

    def _spawn(self):
        application = self.application
        directory = self._world.directory / application.name
        volume = directory / self.host.name
        volume.mkdir(exist_ok=True)
        environ = application.environ(self._world.address_for_programs)
        environ |= {"HOME": str(volume), "ONEVALUE_CACHE_DIR": str(volume)}
        environ |= {"EFFECT": self.value.effect, "DELAY_S": str(self.value.delay_s)}
        command = [*IN_CONTAINER, "env", "--chdir", str(directory), *application.command()]
        return self.host.spawn(application.name, command, environ, piped=True)

    def _schedule_failure(self):
        """Return the timer that crashes or freezes a provider's driver, if the value does that."""
        if self.application.kind not in PROVIDERS or self.value is GOOD:
            return None
        signals = {"crash": signal.SIGKILL, "freeze": signal.SIGSTOP}
        timer = threading.Timer(self.value.delay_s, _signal, [self._process, signals[self.value.effect]])
        timer.start()
        return timer


def _signal(process, number):
    if process is not None and process.poll() is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, number)
