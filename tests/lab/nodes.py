"""Start, stop and query the process of a node. These calls block; `sandbox.Node` adds awaitable ones."""

import json
import re
import sys
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from subprocess import PIPE
from typing import Any

from tests.lab.fork_server import RUN
from tests.lab.http_client import HTTP_PORT, RESPONSE_TIME_MAX_S, Response, connect, request_on
from tests.lab.namespaces import LOCAL, Namespace
from tests.lab.processes import BaseProcess, Forked, Process, environment, forker
from tests.lab.releases import PREVIOUS, directory_of
from tests.support.waiting import until

GOSSIP_PORT = 7946
TWISTD = str(Path(sys.executable).with_name("twistd"))
ONEVALUE = (sys.executable, "-m", "onevalue.cli.main")
TWISTD_ONEVALUE = (TWISTD, "--nodaemon", "--pidfile=", "onevalue")
ONEVALUE_RUN = (*ONEVALUE, "run")
_PREVIOUS_CODE = str(directory_of(PREVIOUS))
_LOG_PREFIX = re.compile(r"^\S+ \[[^\]]*\] ")


@dataclass(eq=False)
class NodeProcess:
    """A node with an address or ports of its own. It can be restarted, also with changed attributes.

    Attributes:
        host: its address.
        directory: its working directory, which has its log, and its data directory unless `disk` is set.
        environ: extra environment variables. PYTHONPATH selects an earlier release (`releases.code_of`).
        machine: the host of a `Network` on which it runs. Requests to it originate there too.
        prefix: a command that runs the launcher, such as a shell that sets a limit.
        keep: whether it has a journal.
        advertises: False lets it detect its address.
        forked: start it from the fork server if that makes no difference to it, which saves a second.
        has_log_file: False keeps its output in memory.
        token, timeout_s: the defaults of `request`.
    """

    name: str
    host: str
    directory: Path
    join: Sequence[str] = ()
    options: Sequence[str] = ()
    environ: dict[str, str] = field(default_factory=dict)
    machine: Namespace = LOCAL
    launcher: Sequence[str] = TWISTD_ONEVALUE
    prefix: Sequence[str] = ()
    disk: Path | None = None
    keep: bool = True
    advertises: bool = True
    forked: bool = False
    has_log_file: bool = True
    token: str | None = None
    timeout_s: float = RESPONSE_TIME_MAX_S
    process: BaseProcess | None = None
    earlier_output: str = field(default="", repr=False)
    gossip_port: int = GOSSIP_PORT
    http_port: int = HTTP_PORT

    @property
    def gossip_address(self) -> str:
        """What other nodes pass to --join."""
        if self.gossip_port == GOSSIP_PORT:
            return self.host
        return f"{self.host}:{self.gossip_port}"

    @property
    def data_dir(self) -> Path:
        return (self.disk or self.directory) / self.name

    @property
    def url(self) -> str:
        return f"http://{self.host}:{self.http_port}"

    @property
    def log(self) -> Path:
        return self.directory / f"{self.name}.log"

    @property
    def output(self) -> str:
        """What it has printed in all its runs."""
        return self.earlier_output + (self.process.output if self.process else "")

    def command(self) -> list[str]:
        words = [*self.prefix, *self.launcher, "--name", self.name]
        if self.advertises:
            words += ["--advertise", self.gossip_address]
        if self.http_port != HTTP_PORT:
            words += ["--http", str(self.http_port)]
        words += ["--data-dir", str(self.data_dir)] if self.keep else ["--no-journal"]
        if self.join:
            words += ["--join", ",".join(self.join)]
        return [*words, *self.options]

    def variables(self) -> dict[str, str]:
        variables = environment(self.directory)
        if self.machine is not LOCAL:  # its address is not loopback
            variables["ONEVALUE_INSECURE"] = "yes"
        return variables | self.environ

    def spawn(self) -> BaseProcess:
        """Start the node, without waiting for it."""
        assert self.process is None or not self.process.running, f"{self.name} is already running"
        self.earlier_output = self.output
        command = self.command()
        environ = self.variables()
        may_fork = self.forked and not self.prefix and self._has_only_options(environ)
        if may_fork and command[0] == TWISTD:
            self.process = self._fork("twistd", command, environ)
        elif may_fork and self.launcher == ONEVALUE_RUN:
            self.process = self._fork(RUN, ["onevalue", *command[len(ONEVALUE) :]], environ)
        else:
            stdout = self.log if self.has_log_file else PIPE
            self.process = Process(self.name, command, environ, self.directory, machine=self.machine, stdout=stdout)
        return self.process

    def _has_only_options(self, environ: Mapping[str, str]) -> bool:
        """Other variables, such as LD_PRELOAD, need a new process. The previous release has its own fork server."""
        added = environ.items() - environment(self.directory).items() - {("PYTHONPATH", _PREVIOUS_CODE)}
        return all(name.startswith("ONEVALUE_") for name, _ in added)

    def _fork(self, program: str, command: Sequence[str], environ: Mapping[str, str]) -> Forked:
        log = self.log if self.has_log_file else None
        offset = log.stat().st_size if log and log.exists() else 0
        code = _PREVIOUS_CODE if environ.get("PYTHONPATH") == _PREVIOUS_CODE else ""
        pid, output = forker(program, code).fork(command, environ, self.directory, self.machine, log=log)
        return Forked(self.name, pid, output, offset, self.machine)

    def close(self) -> None:
        """Kill the node if it runs, and wait for its end."""
        if self.process is not None:
            self.process.close()

    def connect(self, timeout_s: float) -> HTTPConnection:
        return connect(self.host, self.machine, timeout_s, self.http_port)

    def request(
        self,
        method: str,
        path: str,
        body: object = None,
        timeout_s: float | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Response:
        """Make one request on a new connection. A body that is not bytes is sent as JSON."""
        headers = dict(headers or {})
        if self.token:
            headers.setdefault("Authorization", f"Bearer {self.token}")
        if not isinstance(body, bytes | None):
            body = json.dumps(body).encode()
            headers.setdefault("Content-Type", "application/json")
        with closing(self.connect(timeout_s or self.timeout_s)) as connection:
            return request_on(connection, method, path, body, headers)

    def state(self) -> dict[str, Any]:
        return self.request("GET", "/v1/value").json()

    def statuses(self) -> dict[str, str]:
        return {member["name"]: member["status"] for member in self.request("GET", "/v1/members").json()["members"]}

    def accepts_writes(self) -> bool:
        """Raise HopelessError if the node has ended."""
        self.process.assert_running()
        try:
            return self.request("GET", "/readyz").status == 200
        except OSError, HTTPException:
            return False

    def lines(self, containing: str = "", *, all_runs: bool = False) -> list[str]:
        """Return the matching log lines since the last start, without their prefix."""
        output = self.output
        if not all_runs:
            output = output.removeprefix(self.earlier_output)
        return [_LOG_PREFIX.sub("", line) for line in output.splitlines() if containing in line]

    def first_line(self, containing: str) -> str:
        return next(iter(self.lines(containing)), "nothing")

    def last_line(self, containing: str) -> str:
        return next(reversed(self.lines(containing)), "nothing")


def start_all(nodes: Sequence[NodeProcess], within_s: float) -> None:
    """Start the nodes together, and wait until each accepts writes."""
    for node in nodes:
        node.spawn()
    for node in nodes:
        until(node.accepts_writes, within_s, f"{node.name} accepts writes")
