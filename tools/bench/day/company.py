"""The production layout: three encrypted nodes, a token for each team, and flags that were written one by one."""

import base64
import json
import os
import resource
import secrets
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPResponse
from itertools import islice
from pathlib import Path
from typing import Any

from tests.lab.nodes import TWISTD_ONEVALUE, NodeProcess, start_all
from tests.lab.processes import environment
from tools.bench.documents import TEAM_COUNT, described_flags
from tools.bench.flag_delivery import FLAGD_PORT
from tools.bench.processes import TIMEOUT_S, Server, addresses

FLAG_COUNT = 5000
TEAMS = [f"team{number:02}" for number in range(TEAM_COUNT)]
ADMIN = "admin"
STAFF = {"users": [], "email": [f"employee.number{number:03}@company.example" for number in range(200)]}
RULE = {"plan": ["pro", "team"], "country": "DE", "app_version": {"version_at_least": "2.10.0"}, "percent": 10}
USER = {"email": "ann@customer.example", "plan": "pro", "country": "DE", "app_version": "2.11.0"}

ELSEWHERE = ("nice", "-n", "19")
"""The prefix of a process that would have a machine of its own, and so should take no CPU time from the nodes."""


def company_flags(count: int) -> Iterator[tuple[str, str, dict[str, Any]]]:
    """Yield each flag's team, name and fields. A fifth of a team's flags have a rule, and a tenth use the segment."""
    flag: dict[str, Any]
    for number, (team, name, flag) in enumerate(described_flags(count)):
        flag["description"] = f"Shows the new step {number:04} of the checkout"
        position = number // TEAM_COUNT
        if position % 5 == 1:
            flag["enabled_for"] = {"rules": {"germany": RULE}}
        elif position % 10 == 2:
            flag["enabled_for"]["segments"] = ["staff"]
        yield team, name, flag


def switch_of(team: str) -> str:
    """Return the name of a team's flag that is on for everyone."""
    return f"checkout_step_{TEAMS.index(team):04}"


def content_of(response: HTTPResponse) -> bytes:
    content = response.read()
    if response.status != 200:
        raise ConnectionError(f"a request returned {response.status}: {content[:400]!r}")
    return content


class Company:
    """A running cluster. Nodes are addressed by their index, and tokens by their team or ADMIN."""

    def __init__(self, stack: ExitStack, directory: Path) -> None:
        directory.mkdir()
        self.directory = directory
        self.tokens = {ADMIN: secrets.token_hex(16)}
        hosts = addresses(3)
        options = ["--ofrep", "--cluster-name", "production", "--cluster-size", "3"]
        options += ["--key-file", self._secret("key", base64.b64encode(os.urandom(32)).decode())]
        options += ["--token-file", self._secret("tokens", f"write {self.tokens[ADMIN]} {ADMIN}")]
        self.nodes: list[NodeProcess] = []
        for number, host in enumerate(hosts, 1):
            node = NodeProcess(f"n{number}", host, directory, hosts, [*options, "--flagd", f"{host}:{FLAGD_PORT}"])
            node.launcher = (sys.executable, str(Path(__file__).with_name("timed_node.py")), *TWISTD_ONEVALUE[1:])
            node.environ["TURNS_FILE"] = str(directory / "turns")
            self.nodes.append(stack.enter_context(closing(node)))
        start_all(self.nodes, TIMEOUT_S)
        self.request(0, "PUT /v1/value?ack=all", {"segments": {"staff": STAFF}})
        for team in TEAMS:
            created = self.request(0, "POST /v1/tokens", {"name": team, "write": [f".{team}"]})
            self.tokens[team] = json.loads(created)["token"]

    def _secret(self, name: str, line: str) -> str:
        path = self.directory / name
        path.touch(mode=0o600)
        path.write_text(f"{line}\n")
        return str(path)

    def create_flags(self, count: int, batch_size: int) -> None:
        """Let each team write its flags, in batches of this size."""
        for team in TEAMS:
            flags = ((name, flag) for owner, name, flag in company_flags(count) if owner == team)
            while batch := dict(islice(flags, batch_size)):
                self.write(0, team, batch)
        self.request(0, "PATCH /v1/value?ack=all&timeout=25", {team: {"release": "v0"} for team in TEAMS})

    def server(self, index: int) -> Server:
        node = self.nodes[index]
        assert node.process is not None
        return Server(node.host, node.process)

    def send(self, index: int, route: str, body: object = None, token: str = ADMIN) -> HTTPConnection:
        """Send a request such as `PUT /v1/value`, without waiting for the response."""
        method, path = route.split()
        connection = self.server(index).connect()
        content = None if body is None else json.dumps(body).encode()
        connection.request(method, path, content, {"Authorization": f"Bearer {self.tokens[token]}"})
        return connection

    def request(self, index: int, route: str, body: object = None, token: str = ADMIN) -> bytes:
        with closing(self.send(index, route, body, token)) as connection:
            return content_of(connection.getresponse())

    def write(self, index: int, team: str, keys: object) -> None:
        self.request(index, "PATCH /v1/value", {team: keys}, team)

    def command(self, index: int, token: str, *words: str) -> float:
        """Run `onevalue`, and return its CPU time in seconds."""
        before_s = _children_cpu_s()
        self.run_python(index, token, ["-m", "onevalue", *words])
        return _children_cpu_s() - before_s

    def run_python(self, index: int, token: str, arguments: Sequence[str]) -> str:
        environ = environment(self.directory)
        environ |= {"ONEVALUE_URL": self.nodes[index].url, "ONEVALUE_TOKEN": self.tokens[token]}
        ended = subprocess.run(
            [*ELSEWHERE, sys.executable, *arguments],
            input="",
            env=environ,
            cwd=self.directory,
            capture_output=True,
            text=True,
            timeout=2 * TIMEOUT_S,
            check=False,
        )
        if ended.returncode:
            raise RuntimeError(f"{' '.join(arguments)} failed:\n{ended.stdout[-2000:]}{ended.stderr[-2000:]}")
        return ended.stdout

    def is_in_sync(self) -> bool:
        return len({node.request("HEAD", "/v1/value").header("ETag") for node in self.nodes}) == 1

    def take_longest_stall_s(self) -> float:
        """Return the CPU time of any node's longest reactor turn since the last call."""
        turns = self.directory / "turns"
        stall_s = max(map(float, turns.read_text().split()), default=0.0)
        os.truncate(turns, 0)
        return stall_s


def _children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
