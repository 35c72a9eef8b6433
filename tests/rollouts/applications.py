"""Applications as data, and their running replicas.

Every rollout turns on the flag `shop.parser`, and a `Value` says what that does to a program. Our client runs in the
programs of `programs/`, which fail by themselves. Providers run in the conformance drivers, which get a signal as soon
as they print the new value.
"""

import shutil
import sys
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

from tests.conformance.programs import PROVIDERS, command_of
from tests.conformance.world import settings_of
from tests.lab.namespaces import TREE_UNDER_TEST
from tests.lab.nodes import ONEVALUE
from tests.lab.programs import LIKE_SYSTEMD_S, Program
from tests.lab.releases import code_of

FLAG = "shop.parser"
PROGRAMS = Path(__file__).with_name("programs")
DRIVEN = (*PROVIDERS, "typescript")  # the kinds that run in a conformance driver
GRACE_S = 5
GUNICORN_BOOT_ERROR = 3
"""If a worker exits with this status, the master exits too, and so leaves the restart to the supervisor."""

IN_CONTAINER = ("unshare", "--pid", "--fork", "--kill-child", "sh", "-c", '"$@"; exit', "init")
"""All processes of a container end with it, and each run has the same pids."""


def tree(release):
    """Return the variables that select a released commit, or with None the tree under test."""
    return {"PYTHONPATH": code_of(release)} if release else TREE_UNDER_TEST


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


AT_ONCE = Supervisor("restarts at once", LIKE_SYSTEMD_S)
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
        release: that of its client; None for the tree under test.
        life_s: after how long, at least, each process ends by itself.
        has_one_host: whether all its replicas run in one pod.
    """

    kind: str
    supervisor: Supervisor = AT_ONCE
    name: str = "checkout-api"
    replicas: int = 3
    workers: int = 1
    immune: int = 0
    is_named: bool = True
    release: str | None = None
    life_s: float | None = None
    has_one_host: bool = False
    variables: dict = field(default_factory=dict)

    @property
    def shown_name(self):
        return "grpc-node-js" if self.kind == "node" else self.name

    def install(self, directory):
        directory.mkdir()
        shutil.copy(PROGRAMS / "app.py", directory)
        shutil.copy(PROGRAMS / "apply.sh", directory / f"{self.name}.sh")

    def command(self):
        if self.kind in DRIVEN:
            return [*command_of(self.kind), FLAG]
        gunicorn = str(Path(sys.executable).with_name("gunicorn"))
        commands = {
            "gunicorn": [gunicorn, "--bind", "127.0.0.1:0", "--workers", str(self.workers), "app:app"],
            "script": [sys.executable, "app.py"],
            "exec": [*ONEVALUE, "watch", "--exec", f"./{self.name}.sh"],
        }
        return commands[self.kind]

    def environ(self, address):
        environ = settings_of(self.kind) | tree(self.release) | self.variables
        del environ["http_proxy"]
        environ |= {"ONEVALUE_URL": address, "FLAGD_HOST": address}
        environ["CRASH_STATUS"] = str(1 if self.supervisor is AT_ONCE else GUNICORN_BOOT_ERROR)
        if self.is_named:
            environ |= {"ONEVALUE_PROGRAM": self.name, "ONEVALUE_SELECT": "shop", "FLAGD_PROVIDER_ID": self.name}
            environ["FLAGD_SOURCE_PROVIDER_ID"] = self.name  # for Java
        if self.life_s:
            environ["LIFE_S"] = str(self.life_s)
        return environ


class Replica(Program):
    """One of an application's replicas, under its supervisor.

    Attributes:
        number: its place in the application, which a deployment passes on to its successor.
        reads_new: whether its program last read the new value; None while it is down or starting.
        readings: how often one of its processes has started, or has read a change.
        new_readings: the monotonic times of the readings of the new value.
    """

    def __init__(self, world, application, number, value):
        environ = application.environ(world.address_for_programs)
        environ |= {"EFFECT": value.effect, "DELAY_S": str(value.delay_s)}
        command = [*IN_CONTAINER, *application.command()]
        directory = world.directory / application.name
        super().__init__(application.name, command, environ, directory, pauses_s=application.supervisor.pauses_s)
        self.application = application
        self.number = number
        self.value = value
        self.reads_new = None
        self.readings = 0
        self.new_readings = []
        self._world = world
        self._failure = None
        self._scripts = []
        self._take_host()

    def __str__(self):
        return f"{self.name} on {self.machine.hostname}"

    def has_started(self):
        return self.readings >= self.application.workers

    def start(self):
        self.readings = 0
        super().start()

    def stop(self, grace_s=GRACE_S):
        super().stop(grace_s)
        while self._scripts:
            self._scripts.pop().stop()

    def start_script(self, life_s, pauses_s=()):
        """Start a script with this replica's host, name and selector, and return it. It stops with the replica."""
        command = [sys.executable, str(PROGRAMS / "script.py"), str(life_s)]
        script = Program("script", command, self.environ, self.directory, machine=self.machine, pauses_s=pauses_s)
        script.start()
        self._scripts.append(script)
        return script

    def on_line(self, line):
        self._world.record(f"{self} {line}")
        if line not in {"reads 0", "reads 1"}:
            return
        if self._failure:
            self._failure.cancel()
        self.readings += 1
        self.reads_new = line == "reads 1"
        if self.reads_new:
            self.new_readings.append(time.monotonic())
            self._failure = self._schedule_failure()

    def on_exit(self, status):
        self.reads_new = None
        self._world.record(f"{self} has ended with {status}")

    def on_restart(self):
        if self.application.supervisor.renames:
            self._take_host()

    def _take_host(self):
        self.machine = self._world.host_for(self.application, self.number)
        volume = self.directory / self.machine.hostname
        volume.mkdir(exist_ok=True)
        self.environ |= {"HOME": str(volume), "ONEVALUE_CACHE_DIR": str(volume)}

    def _schedule_failure(self):
        """Return the timer that crashes or freezes a provider's driver, if the value does that."""
        if self.application.kind not in DRIVEN or self.value is GOOD:
            return None
        signals = {"crash": "KILL", "freeze": "STOP"}
        timer = threading.Timer(self.value.delay_s, self.process.signal_group, [signals[self.value.effect]])
        timer.start()
        return timer
