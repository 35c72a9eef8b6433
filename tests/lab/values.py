"""Write JSON values to node processes, and read them back."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.lab.http_client import Response
from tests.lab.sandbox import Node
from tests.support.waiting import eventually

LARGE = {"release": "v1.2", "notes": "ü" * 30_000}
"""60 KB of JSON: too large for an event, so it is announced and fetched."""


async def write(node: Node, value: object, query: str = "", **headers: str) -> Response:
    named = {name.replace("_", "-"): text for name, text in headers.items()}
    body = json.dumps(value, ensure_ascii=False).encode()
    return await node.call("PUT", f"/v1/value{query}", data=body, headers=named, timeout_s=30.0)


async def all_show(nodes: Sequence[Node], value: Any, within_s: float) -> None:
    text = json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False)

    async def check() -> bool:
        for node in nodes:
            assert (await node.value())["value"] == value
            assert await node.get() == text
        return True

    await eventually(check, within_s, "all show the value")


async def history(node: Node, query: str = "") -> list[dict[str, Any]]:
    listed: list[dict[str, Any]] = (await node.call("GET", f"/v1/history{query}")).json()["history"]
    return listed


async def file_holds(path: Path, text: str, within_s: float = 5.0) -> None:
    async def check() -> bool:
        found = path.read_text(encoding="utf-8")  # noqa: ASYNC240  # a small local file
        assert found == text, found
        return True

    await eventually(check, within_s, f"{path} has {text!r}")
