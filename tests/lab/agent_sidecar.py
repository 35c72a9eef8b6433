"""A node process that uses a Serf agent as its engine."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from tests.lab.every_option import BESIDE_AGENT, OF_AGENTS
from tests.lab.http_client import HTTP_PORT
from tests.lab.sandbox import Node, SerfAgent


@dataclass(eq=False)
class NodeWithAgent(Node):
    """A node with a Serf agent of the same name and address."""

    agent: SerfAgent = field(init=False, repr=False)
    without: Sequence[str] = (*BESIDE_AGENT, *OF_AGENTS)
    advertises: bool = False

    def __post_init__(self) -> None:
        engine = ["--engine", "agent", "--agent", self.host, "--http", f"tcp:{HTTP_PORT}:interface={self.host}"]
        self.launcher = [*self.launcher, *engine]

    async def engine(self) -> dict[str, object]:
        found: dict[str, object] = (await self.call("GET", "/v1/status")).json()["engine"]
        return found
