"""Real processes for end-to-end tests: OneValue nodes and Serf agents.

Each test gets its own addresses in 127.0.0.0/8, so tests can run in parallel on the default ports. Tests poll instead
of sleeping (`tests/support/waiting.py`). When a test fails, the output of its processes is shown.
"""

import json
import os
import shutil
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import treq
from twisted.internet.utils import getProcessOutputAndValue
from twisted.web.client import Agent, HTTPConnectionPool

from tests.lab.every_option import every_option
from tests.lab.processes import OUTPUT_SHOWN, Forked, Process, Program, end_spawned, forker
from tests.support.waiting import PATIENCE, eventually, reactor
from tools.loopback import reserve_address

HTTP_PORT = 8080
GOSSIP_PORT = 7946
RPC_PORT = 7373
START_WITHIN_S = 20.0
"""A process starts within a second. Ten at once take longer."""
SEEN_WITHIN_S = 45.0
"""Gossip spreads a change within a second. Once in a few hundred times it misses a node, which catches up at the next
push/pull, after up to 30 s."""
TWISTD = str(Path(sys.executable).with_name("twistd"))
SERF = shutil.which("serf")
NAMESPACE_OPTION = "--net="
"""With `nsenter` before it and a path after it, the prefix that runs a command in a network namespace."""


def free_address() -> str:
    """Return a loopback address that no other test uses."""
    return reserve_address()


@dataclass
class Response:
    status: int
    body: bytes
    headers: Any

    @property
    def text(self) -> str:
        return self.body.decode()

    def json(self) -> Any:
        return json.loads(self.body)

    def header(self, name: str) -> str | None:
        values = self.headers.getRawHeaders(name)
        return values[0] if values else None


async def request(method: str, url: str, *, timeout_s: float = 5.0, **keywords: Any) -> Response:
    """Make one HTTP request on a new connection. `timeout_s` is sized for an idle machine."""
    timeout_s *= PATIENCE
    agent = Agent(reactor, pool=HTTPConnectionPool(reactor, persistent=False), connectTimeout=timeout_s)
    response = await treq.request(method, url, agent=agent, timeout=timeout_s, allow_redirects=False, **keywords)
    return Response(response.code, await treq.content(response), response.headers)


@dataclass
class Node:
    """A restartable OneValue node on its own address, with every option enabled.

    Attributes:
        without: the names of options to leave out (see `every_option`).
    """

    name: str
    host: str
    directory: Path
    join: Sequence[str] = ()
    options: Sequence[str] = ()
    environ: dict[str, str] = field(default_factory=dict)
    without: Sequence[str] = ()
    keep: bool = True
    prefix: Sequence[str] = ()
    forked: bool = True
    process: Program | None = None
    earlier_output: str = ""

    @property
    def url(self) -> str:
        return f"http://{self.host}:{HTTP_PORT}"

    @property
    def output(self) -> str:
        return self.earlier_output + (self.process.output if self.process else "")

    @property
    def namespace(self) -> str | None:
        """The path of its network namespace, if the prefix only enters one."""
        is_nsenter = len(self.prefix) == 2 and self.prefix[1].startswith(NAMESPACE_OPTION)
        return self.prefix[1].removeprefix(NAMESPACE_OPTION) if is_nsenter else None

    def command(self) -> list[str]:
        journal = ["--data-dir", str(self.directory / self.name)] if self.keep else ["--no-journal"]
        join = ["--join", ",".join(self.join)] if self.join else []
        node = ["onevalue", "--name", self.name, "--advertise", self.host, *journal, *join, *self.options]
        return [*self.prefix, TWISTD, "--nodaemon", "--pidfile=", *node]

    def spawn(self) -> Program:
        self.earlier_output = self.output
        tree = {name: os.environ[name] for name in ("PATH", "PYTHONPATH") if name in os.environ}  # the one under test
        options = every_option(self.directory, self.name, self.host, self.without)
        environ = {**tree, "HOME": str(self.directory), **options, **self.environ}
        command = self.command()[2 if self.namespace else 0 :]
        if self.forked and command[0] == TWISTD and not self.environ:
            self.process = Forked(self.name, *forker("twistd").fork(command, environ, self.directory, self.namespace))
        else:
            self.process = Process(self.name, self.command(), environ, self.directory)
        return self.process

    async def start(self, *, ready: bool = True) -> "Node":
        """Start the node and wait until it accepts writes or, with `ready` False, until it responds."""
        self.spawn()
        await eventually(self.is_ready if ready else self.is_up, START_WITHIN_S, f"{self.name} is up")
        return self

    async def is_up(self) -> bool:
        """Return whether the node responds."""
        assert self.process is not None
        self.process.assert_running()
        return (await self.call("GET", "/healthz")).status == 200

    async def is_ready(self) -> bool:
        return await self.is_up() and (await self.call("GET", "/readyz")).status == 200

    async def kill(self) -> None:
        assert self.process is not None
        await self.process.kill()

    async def stop(self, within_s: float = 15.0) -> int:
        """Stop the node as systemd does, and return the exit status."""
        assert self.process is not None
        self.process.signal("TERM")
        return await self.process.ended(within_s)

    async def call(self, method: str, path: str, **keywords: Any) -> Response:
        return await request(method, self.url + path, **keywords)

    async def get(self) -> str:
        return (await self.call("GET", "/get")).text

    async def set(self, value: int) -> Response:
        return await self.call("GET", f"/set/{value}")

    async def value(self) -> Any:
        return (await self.call("GET", "/v1/value")).json()

    async def members(self) -> dict[str, Any]:
        return {m["name"]: m for m in (await self.call("GET", "/v1/members")).json()["members"]}

    async def holds(self, value: int | str, within_s: float = 10.0) -> None:
        """Wait until /get returns this value."""

        async def check() -> bool:
            return await self.get() == str(value)

        await eventually(check, within_s, f"{self.name} holds {value}")

    async def sees(self, wanted: Mapping[str, str], within_s: float = SEEN_WITHIN_S) -> None:
        async def check() -> bool:
            members = await self.members()
            seen = {name: members.get(name, {}).get("status") for name in wanted}
            assert seen == wanted, seen
            return True

        await eventually(check, within_s, f"{self.name} sees {wanted}")


async def run_twistd(directory: Path, *arguments: str) -> tuple[int, str]:
    command = [TWISTD, "--nodaemon", "--pidfile=", "onevalue", *arguments]
    environ = {"PATH": os.environ["PATH"], "HOME": str(directory)}
    process = Forked("twistd", *forker("twistd").fork(command, environ, directory))
    return await process.ended(START_WITHIN_S), process.output


async def serf(host: str, command: str, *arguments: str, prefix: Sequence[str] = ()) -> tuple[str, int]:
    """Return output and exit status of `serf COMMAND` at the RPC of a host."""
    assert SERF is not None
    words = [*prefix, SERF, command, f"-rpc-addr={host}:{RPC_PORT}", *arguments]
    out, err, code = await getProcessOutputAndValue(words[0], words[1:], env={"PATH": os.environ["PATH"]})
    return (out + err).decode("utf-8", "replace"), code


@dataclass
class SerfAgent:
    name: str
    host: str
    directory: Path
    options: Sequence[str] = ()
    prefix: Sequence[str] = ()
    process: Process | None = None
    earlier_output: str = ""
    auth: str = ""

    @property
    def output(self) -> str:
        return self.earlier_output + (self.process.output if self.process else "")

    async def start(self) -> "SerfAgent":
        assert SERF is not None
        self.earlier_output = self.output
        command = [*self.prefix, SERF, "agent", f"-node={self.name}", f"-bind={self.host}:{GOSSIP_PORT}"]
        command += [f"-rpc-addr={self.host}:{RPC_PORT}", "-log-level=debug", *self.options]
        self.process = Process(self.name, command, {"PATH": os.environ["PATH"]}, self.directory)
        await eventually(self._responds, START_WITHIN_S, f"agent {self.name} is up")
        return self

    async def _responds(self) -> bool:
        return (await self.run("info"))[1] == 0

    async def run(self, command: str, *arguments: str) -> tuple[str, int]:
        auth = [f"-rpc-auth={self.auth}"] if self.auth else []
        return await serf(self.host, command, *auth, *arguments, prefix=self.prefix)

    async def kill(self) -> None:
        assert self.process is not None
        await self.process.kill()

    async def members(self) -> dict[str, Any]:
        text, code = await self.run("members", "-format=json")
        assert code == 0, text
        return {m["name"]: m for m in json.loads(text)["members"] or []}

    async def sees(self, wanted: Mapping[str, str], within_s: float = SEEN_WITHIN_S) -> None:
        async def check() -> bool:
            members = await self.members()
            seen = {name: members.get(name, {}).get("status") for name in wanted}
            assert seen == wanted, seen
            return True

        await eventually(check, within_s, f"agent {self.name} sees {wanted}")

    async def join(self, host: str) -> None:
        text, code = await self.run("join", f"{host}:{GOSSIP_PORT}")
        assert code == 0, text


class Sandbox:
    """All processes of one test. They are killed at teardown, and their output is shown if the test failed."""

    def __init__(self, directory: Path, *, forks: bool = True, without: Sequence[str] = ()) -> None:
        self.directory = directory
        self.forks = forks
        self.without = without
        self.nodes: list[Node] = []
        self.agents: list[SerfAgent] = []

    def node(self, name: str, *, join: Sequence["Node | SerfAgent | str"] = (), **keywords: Any) -> Node:
        """Return a node that is not started yet, on a new address unless `host` is given."""
        addresses = [each if isinstance(each, str) else each.host for each in join]
        keywords.setdefault("host", free_address())
        keywords.setdefault("forked", self.forks)
        keywords.setdefault("without", self.without)
        node = Node(name, directory=self.directory, join=addresses, **keywords)
        self.nodes.append(node)
        return node

    def agent(self, name: str, *options: str, host: str | None = None) -> SerfAgent:
        agent = SerfAgent(name, host or free_address(), self.directory, options)
        self.agents.append(agent)
        return agent

    async def cluster(self, count: int, **keywords: Any) -> list[Node]:
        """Start nodes n1, n2 and so on, and wait until they are ready and know each other."""
        hosts = [free_address() for _ in range(count)]
        nodes = [self.node(f"n{i + 1}", host=host, join=hosts, **keywords) for i, host in enumerate(hosts)]
        for node in nodes:
            node.spawn()
        for node in nodes:
            await eventually(node.is_ready, START_WITHIN_S, f"{node.name} is ready")
        for node in nodes:
            await node.sees({each.name: "alive" for each in nodes})
        return nodes

    @property
    def _all(self) -> list[Node | SerfAgent]:
        return [*self.nodes, *self.agents]

    async def close(self) -> None:
        for each in self._all:
            if each.process is not None:
                await each.process.kill()
        await end_spawned()

    def report(self) -> str:
        parts = [f"--- {each.name} ({each.host})\n{each.output[-OUTPUT_SHOWN:]}" for each in self._all]
        return "\n".join(parts)
