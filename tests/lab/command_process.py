"""Run the `onevalue` command as a subprocess."""

from collections.abc import Sequence
from pathlib import Path
from subprocess import PIPE

import onevalue
from tests.lab.namespaces import LOCAL, Namespace
from tests.lab.nodes import ONEVALUE
from tests.lab.processes import Forked, Process, environment, forker
from tests.lab.sandbox import Node, Sandbox
from tools.loopback import refusing_port

ROOT = Path(onevalue.__file__).parents[1]
COMMAND_TIME_MAX_S = 30.0
NOBODY = f"http://127.0.0.1:{refusing_port()}"
"""An address without a node."""


class Command(Process):
    """A run of `onevalue`, with separate standard output and standard error."""

    def __init__(
        self, url: str, directory: Path, *arguments: str, prefix: Sequence[str] = (), machine: Namespace = LOCAL
    ) -> None:
        command = [*prefix, *ONEVALUE, *arguments]
        super().__init__("onevalue", command, _environ(url, directory), directory, machine=machine, stderr=PIPE)
        self.close_input()

    @property
    def lines(self) -> list[str]:
        return self.output.splitlines()


async def run(node: Node | str, sandbox: Sandbox, *arguments: str, stdin: bytes = b"") -> tuple[int, str, str]:
    """Run the command at a node. Return exit status, standard output and standard error."""
    url, machine = (node, LOCAL) if isinstance(node, str) else (node.url, node.machine)
    started = forker("onevalue").fork(
        ["onevalue", *arguments], _environ(url, sandbox.directory), sandbox.directory, machine, stdin=stdin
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
    return environment(home) | {"PYTHONPATH": str(ROOT), "ONEVALUE_URL": url}
