"""Real nodes in network namespaces, which a test can partition without cutting off their clients."""

import json
from subprocess import PIPE

from twisted.internet.threads import deferToThread

from tests.lab.network import Network
from tests.lab.nodes import ONEVALUE
from tests.lab.processes import Process, environment
from tests.lab.releases import PREVIOUS, code_of
from tests.lab.sandbox import Node, Sandbox
from tests.support.waiting import at_once, eventually

SWITCHES = {"command": True, "asyncio": True, "twisted": True}


class Site:
    """Three nodes, and an operator's host that reaches all of them."""

    def __init__(self, sandbox: Sandbox, network: Network, old_nodes: int = 0) -> None:
        self._directory = sandbox.directory
        self._network = network
        self._operator = network.host()
        hosts = [network.host() for _ in range(3)]
        join = [host.address for host in hosts]
        self.nodes = [
            Node(f"n{number}", host.address, sandbox.directory, join, ["--cluster-size", "3"], machine=host)
            for number, host in enumerate(hosts, 1)
        ]
        for node in self.nodes[len(hosts) - old_nodes :]:
            node.environ["PYTHONPATH"] = code_of(PREVIOUS)
        sandbox.nodes += self.nodes

    async def start(self, value: dict[str, object]) -> None:
        await at_once(*(node.start() for node in self.nodes))
        await at_once(*(node.sees(dict.fromkeys(("n1", "n2", "n3"), "alive")) for node in self.nodes))
        (self._directory / "value.json").write_text(json.dumps({**value, "switches": SWITCHES}), "ascii")
        await self.run(*ONEVALUE, "set", "@value.json")

        async def have_it() -> bool:
            return all([(await node.value())["generation"] for node in self.nodes])

        await eventually(have_it, 30, "all nodes have the document")

    def isolate(self, node: Node) -> None:
        self._network.partition([node.machine], [other.machine for other in self.nodes if other is not node])

    def heal(self, node: Node) -> None:
        self._network.heal([node.machine], [other.machine for other in self.nodes if other is not node])

    def spawn(self, *command: str, **variables: str) -> Process:
        environ = environment(self._directory) | {"ONEVALUE_URL": ",".join(n.url for n in self.nodes)} | variables
        return Process("client", command, environ, self._directory, machine=self._operator, stderr=PIPE)

    async def run(self, *command: str, **variables: str) -> Process:
        process = self.spawn(*command, **variables)
        process.close_input()
        assert await deferToThread(process.wait, 60) == 0, process.errors
        return process

    async def switch_at_each_node(self, name: str) -> list[bool]:
        return [(await node.value())["value"]["switches"][name] for node in self.nodes]
