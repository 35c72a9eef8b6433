"""Wait until node processes converge."""

from typing import Any

from tests.lab.sandbox import Node
from tests.support.waiting import eventually


async def wait_for_convergence(nodes: list[Node], within_s: float) -> Any:
    """Wait until all nodes show the same state tag, and return it."""

    async def check() -> Any:
        tags = {(await node.call("GET", "/v1/value")).header("ETag") for node in nodes}
        assert len(tags) == 1, tags
        return tags.pop()

    return await eventually(check, within_s, "all nodes hold one state")
