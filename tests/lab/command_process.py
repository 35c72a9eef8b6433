"""Run the `onevalue` command as a subprocess."""

import os
import sys
from collections.abc import Sequence
from pathlib import Path

import onevalue
from tests.lab.processes import Forked, Process, forker
from tests.lab.sandbox import Node, Sandbox
from tools.loopback import refusing_port

ROOT = Path(onevalue.__file__).parents[1]
COMMAND_TIME_MAX_S = 30.0
NOBODY = f"http://127.0.0.1:{refusing_port()}"
"""An address without a node."""


class Command(Process):
    """A run of `onevalue`, with separate standard output and standard error. `prefix` can run it on another host."""

    def __init__(
        self, url: str, directory: Path, *arguments: str, stdin: bytes = b"", prefix: Sequence[str] = ()
    ) -> None:
        environ = _environ(url, directory)
        self.errors = ""
        super().__init__(
            "onevalue", [*prefix, sys.executable, "-m", "onevalue.cli.main", *arguments], environ, directory
        )
        if stdin:
            self.transport.write(stdin)
        self.transport.closeStdin()

    def errReceived(self, data: bytes) -> None:
        self.errors += data.decode("utf-8", "replace")

    @property
    def lines(self) -> list[str]:
        return self.output.splitlines()


async def run(node: Node | str, sandbox: Sandbox, *arguments: str, stdin: bytes = b"") -> tuple[int, str, str]:
    """Run the command at a node. Return exit status, standard output and standard error."""
    url, namespace = (node, None) if isinstance(node, str) else (node.url, node.namespace)
    started = forker("onevalue").fork(
        ["onevalue", *arguments], _environ(url, sandbox.directory), sandbox.directory, namespace, stdin
    )
    command = Forked("onevalue", *started)
    status = await command.ended(COMMAND_TIME_MAX_S)
    return status, command.output, command.errors


async def printed(node: Node, sandbox: Sandbox, *arguments: str) -> str:
    """Return the standard output of a command, which must succeed."""
    status, output, errors = await run(node, sandbox, *arguments)
    assert status == 0, f"exit status {status}: {errors}"
    return output


def _environ(url: str, home: Path) -> dict[str, str]:
    return {"PATH": os.environ["PATH"], "HOME": str(home), "PYTHONPATH": str(ROOT), "ONEVALUE_URL": url}
