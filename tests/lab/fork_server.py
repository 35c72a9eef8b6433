"""A fork server for the end-to-end tests: it imports a program once, and forks for each run.

The imports cost a second of CPU time for a node and a quarter for a command, and the tests start hundreds of each. A
forked process runs the same code as a new one, but skips the interpreter's shutdown. Tests that measure, and nodes that
need other environment variables, start new processes.

Each run gets its own session, like a `Process`, because Linux divides the CPU among sessions first. Otherwise all nodes
and browsers together would get as much as one busy program, and nodes would stall for seconds.

`Forker` is the client. A run's standard streams and exit status are files in a directory of the `Forker`, because the
working directory may be on a full disk.
"""

import gc
import json
import os
import select
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from types import ModuleType
from typing import NoReturn

from tests.lab.namespaces import LOCAL, Namespace, enter, take_hostname

LINE_SIZE_MAX = 200_000
STATUS_SUFFIX, INPUT_SUFFIX, ERRORS_SUFFIX = ".status", ".input", ".errors"
RUN = "onevalue run"


@dataclass
class Order:
    """One run. Its files are `output` and that path with the suffixes above."""

    command: list[str]
    environ: dict[str, str]
    directory: str
    namespace: str | None
    output: str
    hostname: str | None


class Forker:
    """A fork server for `program`: "twistd", "onevalue" or RUN. It ends with the tests. Threads may share it.

    `code` is the directory of an earlier release, or "" for the tree under test.
    """

    def __init__(self, program: str, code: str) -> None:
        self._directory = TemporaryDirectory(prefix="onevalue-nodes-")
        self._forked = 0
        self._lock = threading.Lock()
        self._socket, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            command = [sys.executable, "-m", "tests.lab.fork_server", program, str(theirs.fileno()), code]
            self._process = subprocess.Popen(
                command,
                pass_fds=[theirs.fileno()],
                cwd=Path(__file__).parents[2],
                start_new_session=True,  # Ctrl-C misses the runs, so the server must survive to end them
            )

    def fork(
        self,
        command: Sequence[str],
        environ: Mapping[str, str],
        directory: Path,
        machine: Namespace = LOCAL,
        *,
        stdin: bytes = b"",
        log: Path | None = None,
    ) -> tuple[int, Path]:
        """Start a run. Return its pid and its output file, which is a link to `log` if that is given."""
        with self._lock:
            self._forked += 1
            output = Path(self._directory.name, str(self._forked))
            if log is not None:
                output.symlink_to(log.absolute())
            output.touch()
            output.with_suffix(INPUT_SUFFIX).write_bytes(stdin)
            order = Order(list(command), dict(environ), str(directory), machine.path, str(output), machine.hostname)
            self._socket.send(json.dumps(asdict(order)).encode())
            return int(self._socket.recv(LINE_SIZE_MAX)), output


def serve(requests: socket.socket) -> Order:
    """Fork for each request, and return the request in the child. Raise SystemExit at the end of the tests."""
    outputs: dict[int, str] = {}
    wake, woken = socket.socketpair()
    wake.setblocking(False)
    signal.set_wakeup_fd(wake.fileno())
    signal.signal(signal.SIGCHLD, lambda *_: None)
    while True:
        ready, _, _ = select.select([requests, woken], [], [])
        if woken in ready:
            woken.recv(LINE_SIZE_MAX)
            _note_ends(outputs)
        if requests in ready:
            request = requests.recv(LINE_SIZE_MAX)
            if not request:  # the tests have ended; they may have left nodes if they were killed
                for left in outputs:
                    os.kill(left, signal.SIGKILL)
                sys.exit()
            order = Order(**json.loads(request))
            pid = os.fork()
            if not pid:
                signal.set_wakeup_fd(-1)
                signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                for each in (requests, wake, woken):
                    each.close()
                return order
            outputs[pid] = order.output
            requests.send(str(pid).encode())


def _note_ends(outputs: dict[int, str]) -> None:
    """Write the exit status, or minus the signal, of each node that has ended."""
    with suppress(ChildProcessError):
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            pid, status = ended
            path = Path(outputs.pop(pid) + STATUS_SUFFIX)
            partial = path.with_suffix(".partial")
            partial.write_text(str(os.waitstatus_to_exitcode(status)), encoding="ascii")
            partial.replace(path)


def _become(order: Order, errors_suffix: str) -> None:
    """Adopt the environment that a new process would have been given."""
    if order.namespace is not None:
        enter(order.namespace)
    if order.hostname is not None:
        take_hostname(order.hostname)
    appending = os.O_WRONLY | os.O_CREAT | os.O_APPEND
    for target, (suffix, flags) in enumerate(
        [(INPUT_SUFFIX, os.O_RDONLY), ("", appending), (errors_suffix, appending)]
    ):
        opened = os.open(order.output + suffix, flags)
        os.dup2(opened, target)
        os.close(opened)
    os.environ.clear()
    os.environ.update(order.environ)
    os.chdir(order.directory)
    sys.argv = order.command


REACTOR = "twisted.internet.reactor"

MODULES = (
    "twisted.plugins.onevalue_plugin",
    "onevalue.daemon",
    "twisted.scripts.twistd",
    "jsonschema_rs",  # a node imports it for --schema
)


def _load_twistd() -> Callable[[], None]:
    # Klein imports the reactor for a method that is unused here. Each node must create its own reactor.
    sys.modules[REACTOR] = ModuleType(REACTOR)
    for name in MODULES:
        import_module(name)
    [features] = import_module("onevalue.features").__path__  # the previous release may have other names for them
    for path in sorted(Path(features).glob("*/feature.py")):
        import_module(f"onevalue.features.{path.parent.name}.feature")
    del sys.modules[REACTOR]
    return sys.modules["twisted.scripts.twistd"].run


def _load_command() -> Callable[[], int]:
    command = import_module("onevalue.cli.main")
    for name in ("members", "history", "status", "undo", "get", "set", "flag", "apply", "audit"):
        import_module(command.SUBCOMMANDS[name][0])
    return command.main


def _load_run() -> Callable[[], int]:
    _load_twistd()
    import_module("onevalue.run")
    return import_module("onevalue.cli.main").main


def main() -> NoReturn:
    """Import the program, and run it in each child. The standard error of a node goes to its output."""
    program, descriptor, code = sys.argv[1:]
    if code:
        sys.path.insert(0, code)
        assert Path(import_module("onevalue").__file__).is_relative_to(code), "today's code was already imported"
    is_node = program != "onevalue"
    run = {"twistd": _load_twistd, "onevalue": _load_command, RUN: _load_run}[program]()
    gc.freeze()  # a collection in a child would copy every page that it shares with this process
    _become(serve(socket.socket(fileno=int(descriptor))), "" if is_node else ERRORS_SUFFIX)
    os.setsid()
    try:
        status = run()
    except SystemExit as stop:
        status = stop.code
    if not isinstance(status, int | None):
        sys.stderr.write(f"{status}\n")
        status = 1
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(status or 0)


if __name__ == "__main__":
    main()
