"""Schemathesis sends valid and invalid requests to a real node, and checks the responses against the description.

`schemathesis.toml` configures it, and `schemathesis_hooks` excludes routes. The requests are the same in every run.
"""

import base64
import os
import re
import sys
from pathlib import Path

import pytest_twisted

from tests.lab.processes import Process
from tests.lab.sandbox import Node, Sandbox
from tests.support.waiting import eventually
from tests.support.web.node import WebNode

ROOT = Path(__file__).parents[3]
SCHEMATHESIS = str(Path(sys.executable).with_name("schemathesis"))
CONFIG = str(Path(__file__).with_name("schemathesis.toml"))
KEYS = "^/v1/keys"
TIME_MAX_S = 240.0
"""For all requests, which take some ten seconds on an idle machine, and a minute beside the other tests."""


async def tried(node: Node, *options: str) -> int:
    """Return the number of requests that Schemathesis made. Fail if a response does not match the description."""
    command = [SCHEMATHESIS, "--no-color", "--config-file", CONFIG, "run", f"{node.url}/v1/openapi.json", *options]
    environ = {"PATH": os.environ["PATH"], "HOME": str(node.directory), "PYTHONPATH": str(ROOT), "PYTHONUTF8": "1"}
    process = Process("schemathesis", command, environ, node.directory)
    status = await process.ended(TIME_MAX_S)
    passed = re.search(r"(\d+) generated, (\d+) passed", process.output)
    assert status == 0, process.output
    assert passed is not None, process.output
    return int(passed[2])


def test_the_description_is_valid_openapi() -> None:
    import schemathesis  # noqa: PLC0415  # slow, and otherwise each of pytest's workers would load it

    description = WebNode(value_size_max=65536).get("/v1/openapi.json").json
    schemathesis.openapi.from_dict(description).validate()


@pytest_twisted.ensureDeferred
async def test_node_responses_match_the_openapi_description(sandbox: Sandbox) -> None:
    node = await sandbox.node("n1", options=["--cluster-size", "1"]).start()
    assert await tried(node, "--phases", "examples,coverage,fuzzing", "--exclude-path-regex", KEYS) > 400
    assert (await node.set(43)).status == 200
    assert await node.get() == "43"


@pytest_twisted.ensureDeferred
async def test_task_responses_match_the_openapi_description(sandbox: Sandbox) -> None:
    first, *_ = await sandbox.cluster(3, options=["--task-voters", "n1,n2,n3"])

    async def decides() -> bool:
        return (await first.call("GET", "/v1/tasks")).status == 200

    await eventually(decides, 40, "the voters have begun")
    # Random requests may never begin a task, and the list's entries would go unchecked.
    begin = {"do": "begin", "name": "migrate", "run": "5f1c09a7d2e4", "keep": 3600}
    assert (await first.call("POST", "/v1/tasks", json=begin)).status == 200
    assert await tried(first, "--include-path-regex", "^/v1/tasks") > 40
    assert "began" in (await first.call("GET", "/v1/tasks")).text


@pytest_twisted.ensureDeferred
async def test_key_responses_match_the_openapi_description(sandbox: Sandbox) -> None:
    """The node needs a key, or no key operation would succeed."""
    key_file = sandbox.directory / "key"
    key_file.touch(mode=0o600)
    key_file.write_text(base64.b64encode(bytes(range(32))).decode(), encoding="ascii")
    node = await sandbox.node("n1", options=["--key-file", str(key_file)]).start()
    assert await tried(node, "--include-path-regex", KEYS) > 40
    assert (await node.call("GET", "/v1/keys")).status == 200
