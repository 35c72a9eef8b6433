"""Real processes for end-to-end tests: OneValue nodes and Serf agents.

Each test gets its own addresses in 127.0.0.0/8, so tests can run in parallel on the default ports. Tests poll instead
of sleeping (`tests/support/waiting.py`). When a test fails, the output of its processes is shown.

Where loopback has only 127.0.0.1, as on macOS, nodes get their own ports instead. So a smoke test uses a node's `url`
and `gossip_address`, and never `free_address`.
"""

import json
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import treq
from twisted.internet.threads import deferToThread
from twisted.internet.utils import getProcessOutputAndValue
from twisted.web.client import Agent, HTTPConnectionPool

from tests.lab.every_option import every_option
from tests.lab.http_client import Response
from tests.lab.namespaces import LOCAL, PATH, Namespace
from tests.lab.nodes import GOSSIP_PORT, TWISTD_ONEVALUE, NodeProcess
from tests.lab.processes import OUTPUT_SHOWN, Forked, Process, end_spawned, environment, forker
from tests.support.waiting import PATIENCE, eventually, reactor
from tests.support.web.whole_writes import on_purpose
from tools.loopback import has_many_addresses, reserve_address, reserve_port

RPC_PORT = 7373
START_WITHIN_S = 20.0
"""A process starts within a second. Ten at once take longer."""
SEEN_WITHIN_S = 45.0
"""Gossip spreads a change within a second. Once in a few hundred times it misses a node, which catches up at the next
push/pull, after up to 30 s."""
NAMESPACE_TIMEOUT_S = 30.0
SERF = shutil.which("serf")


def free_address() -> str:
    """Return a loopback address that no other test uses."""
    return reserve_address()


async def request(method: str, url: str, *, timeout_s: float = 5.0, **keywords: Any) -> Response:
    """Make one HTTP request on a new connection. `timeout_s` is sized for an idle machine."""
    timeout_s *= PATIENCE
    keywords["headers"] = on_purpose(method, url, keywords.get("headers"))
    agent = Agent(reactor, pool=HTTPConnectionPool(reactor, persistent=False), connectTimeout=timeout_s)
    response = await treq.request(method, url, agent=agent, timeout=timeout_s, allow_redirects=False, **keywords)
    return Response(response.code, await treq.content(response), response.headers)


@dataclass(eq=False)
class Node(NodeProcess):
    """A node with every option enabled, and with calls that a test awaits.

    Attributes:
        without: the names of options to leave out (see `every_option`).
    """

    without: Sequence[str] = ()
    forked: bool = True
    has_log_file: bool = False  # its directory may be on a full disk

    def variables(self) -> dict[str, str]:
        options = every_option(self.directory, self.name, self.host, self.without)
        if self.gossip_port != GOSSIP_PORT:
            for variable in options.keys() & {
                "ONEVALUE_FLAGD",
                "ONEVALUE_OFREP_PUBLIC",
                "ONEVALUE_REDIS",
                "ONEVALUE_RPC",
            }:
                options[variable] = f"{self.host}:{reserve_port()}"
        return options | super().variables()

    async def start(self, *, ready: bool = True) -> Node:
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
        if self.machine is not LOCAL:  # the reactor cannot connect from there
            return await deferToThread(self.request, method, path, timeout_s=NAMESPACE_TIMEOUT_S, **keywords)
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
    command = [*TWISTD_ONEVALUE, *arguments]
    process = Forked("twistd", *forker("twistd").fork(command, environment(directory), directory))
    return await process.ended(START_WITHIN_S), process.output


async def serf(host: str, command: str, *arguments: str, machine: Namespace = LOCAL) -> tuple[str, int]:
    """Return output and exit status of `serf COMMAND` at the RPC of a host."""
    assert SERF is not None
    words = [SERF, command, f"-rpc-addr={host}:{RPC_PORT}", *arguments]
    with machine.inside():
        finished = getProcessOutputAndValue(words[0], words[1:], env={"PATH": PATH})
    out, err, code = await finished
    return (out + err).decode("utf-8", "replace"), code


@dataclass
class SerfAgent:
    name: str
    host: str
    directory: Path
    options: Sequence[str] = ()
    machine: Namespace = LOCAL
    process: Process | None = None
    earlier_output: str = ""
    auth: str = ""

    @property
    def gossip_address(self) -> str:
        return self.host

    @property
    def output(self) -> str:
        return self.earlier_output + (self.process.output if self.process else "")

    async def start(self) -> SerfAgent:
        assert SERF is not None
        self.earlier_output = self.output
        command = [SERF, "agent", f"-node={self.name}", f"-bind={self.host}:{GOSSIP_PORT}"]
        command += [f"-rpc-addr={self.host}:{RPC_PORT}", "-log-level=debug", *self.options]
        self.process = Process(self.name, command, {"PATH": PATH}, self.directory, machine=self.machine)
        await eventually(self._responds, START_WITHIN_S, f"agent {self.name} is up")
        return self

    async def _responds(self) -> bool:
        return (await self.run("info"))[1] == 0

    async def run(self, command: str, *arguments: str) -> tuple[str, int]:
        auth = [f"-rpc-auth={self.auth}"] if self.auth else []
        return await serf(self.host, command, *auth, *arguments, machine=self.machine)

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

    def node(self, name: str, *, join: Sequence[Node | SerfAgent | str] = (), **keywords: Any) -> Node:
        """Return a node that is not started yet, on a new address unless `host` is given."""
        addresses = [each if isinstance(each, str) else each.gossip_address for each in join]
        if has_many_addresses():
            keywords.setdefault("host", free_address())
        elif "host" not in keywords:
            keywords.update(host="127.0.0.1", gossip_port=reserve_port(), http_port=reserve_port())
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
        nodes = [self.node(f"n{i + 1}", **keywords) for i in range(count)]
        for node in nodes:
            node.join = [each.gossip_address for each in nodes]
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
