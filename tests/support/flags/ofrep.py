"""An in-memory node that serves OFREP, and requests to it."""

import json
from typing import Any

from tests.support.web.node import Response, WebNode

FLAGS = "/ofrep/v1/evaluate/flags"
ON: dict[str, Any] = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}


def node_with(value: object, **more: Any) -> WebNode:
    node = WebNode(options=["--ofrep"], **more)
    assert node.put(json.dumps(value).encode()).status == 200
    return node


def evaluate_flag(node: WebNode, key: str = "", body: str = "", **headers: str) -> Response:
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return node.request("POST", f"{FLAGS}/{key}" if key else FLAGS, body.encode(), named)
