"""A process that has imported the modules of a node, and forks one node after another.

Python takes 0.7 s of processor time to import them, and the end-to-end tests start hundreds of nodes. A forked node
runs the code of `twistd` as a new process does. Tests that measure, and nodes that need variables of the environment,
start the usual way.

`Forker` is the side of the tests. It sends a line for each node with the arguments of `_become`, of which the last is a
path. The output of the node goes to that file, and the exit status to a second one beside it. Both lie in a
folder of `Forker`, since the folder of a node may be on a disk that is full.
"""

import gc
import json
import os
import select
import signal
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from types import ModuleType
from typing import Any

from twisted.application.service import IServiceMaker
from twisted.plugin import getPlugins

from tests.drills.network import enter

LINE_SIZE_MAX = 100_000
STATUS_SUFFIX = ".status"


class Forker:
    """The process that forks nodes. It ends with the tests."""

    def __init__(self) -> None:
        self._folder = TemporaryDirectory(prefix="onevalue-nodes-")
        self._forked = 0
        self._socket, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            command = [sys.executable, "-m", "tests.support.prepared", str(theirs.fileno())]
            self._process = subprocess.Popen(command, pass_fds=[theirs.fileno()], cwd=Path(__file__).parents[2])

    def fork(
        self, command: Sequence[str], environ: Mapping[str, str], folder: Path, namespace: str | None
    ) -> tuple[int, Path]:
        """Start a node with the command line of `twistd`. Return its process id, and the file with its output."""
        self._forked += 1
        output = Path(self._folder.name, str(self._forked))
        output.touch()
        self._socket.send(json.dumps([list(command), dict(environ), str(folder), namespace, str(output)]).encode())
        return int(self._socket.recv(LINE_SIZE_MAX)), output


def serve(requests: socket.socket) -> None:
    """Fork a node for each request. Return in each node, and at the end of the tests raise SystemExit."""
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
            order = json.loads(request)
            pid = os.fork()
            if not pid:
                signal.set_wakeup_fd(-1)
                signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                for each in (requests, wake, woken):
                    each.close()
                _become(*order)
                return
            outputs[pid] = order[-1]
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


def _become(command: list[str], environ: dict[str, str], folder: str, namespace: str | None, output: str) -> None:
    """Take over what a new process would have been given."""
    if namespace is not None:
        enter(namespace)
    nothing, written = os.open(os.devnull, os.O_RDONLY), os.open(output, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    for source, target in ((nothing, 0), (written, 1), (written, 2)):
        os.dup2(source, target)
    os.close(nothing)
    os.close(written)
    os.environ.clear()
    os.environ.update(environ)
    os.chdir(folder)
    sys.argv = command


REACTOR = "twisted.internet.reactor"

MODULES = (
    "twisted.plugins.onevalue_plugin",
    "onevalue.daemon",
    "twisted.scripts.twistd",
    # what a node imports for its options
    "onevalue.features.files.feature",
    "onevalue.features.flags.feature",
    "onevalue.features.redis.feature",
    "onevalue.features.serf_rpc.feature",
    "jsonschema_rs",
)


def main() -> Any:
    """Import what a node needs, and run `twistd` in each process that is forked."""
    # Klein imports the reactor, for a method that nobody calls here. Each node needs one that it has made itself.
    sys.modules[REACTOR] = ModuleType(REACTOR)
    for name in MODULES:
        import_module(name)
    list(getPlugins(IServiceMaker))  # twistd imports every plugin to build its list of commands
    del sys.modules[REACTOR]
    gc.freeze()  # a collection in a node would copy every page that it shares with this process
    serve(socket.socket(fileno=int(sys.argv[1])))
    return import_module("twisted.scripts.twistd").run()


if __name__ == "__main__":
    sys.exit(main())
