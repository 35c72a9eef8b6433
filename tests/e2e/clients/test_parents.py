"""Real programs evaluate an experiment that has a parent, and keep the parent's kill when they restart alone."""

import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.lab.node_provider import provider_command
from tests.lab.nodes import NodeProcess, start_all
from tests.lab.processes import Process, environment
from tests.support.client.flag_streams import audience
from tests.support.waiting import until
from tools.loopback import reserve_address

TIME_MAX_S = 90
PAY = {
    **audience(percent=100),
    "disabled_for": {"$without": ["shop.cart"]},
    "split": {"blue": 1, "green": 1, "by": "org", "values": {"off": "none", "blue": "navy", "green": "lime"}},
}

CHECK = """
def check(flags):
    flags.on_variant(lambda exposure: print(exposure.flag, exposure.variant, exposure.attributes["org"]))
    print(flags.get("shop.pay.variant", "", user="ann", org="acme"))
"""
CLIENTS = {
    "blocking": "import onevalue\ncheck(onevalue.watch())",
    "asyncio": "import asyncio, onevalue\nasync def main(): check(await onevalue.aio.watch())\nasyncio.run(main())",
    "twisted": """
import os
from twisted.internet import defer, task
from onevalue.client import Client
def main(reactor):
    flags, has_value = Client(reactor, [os.environ["ONEVALUE_URL"]]).watch(), defer.Deferred()
    flags.observe(has_value.callback)
    return has_value.addCallback(lambda _: check(flags))
task.react(main)
""",
}

NODE_JS = Path(__file__).parents[2] / "support/client/switches_script.mjs"
PYTHON = """
import time, onevalue
flags, last = onevalue.watch(default={}), None
while True:
    if (is_on := flags.enabled("shop.pay", "ann", default=True)) is not last:
        print("read shop.pay", str(is_on).lower(), flush=True)
    last = is_on
    time.sleep(0.05)
"""


@pytest.fixture
def node(tmp_path):
    with closing(NodeProcess("n", reserve_address(), tmp_path, forked=True)) as process:
        start_all([process], TIME_MAX_S)
        assert process.request("PUT", "/v1/value", {"shop": {"cart": True, "pay": PAY}}).status == 200
        yield process


@pytest.mark.parametrize("client", CLIENTS)
def test_each_python_client_gives_the_value_and_the_exposure(node, tmp_path, client):
    environ = environment(tmp_path) | {"ONEVALUE_URL": node.url}
    command = [sys.executable, "-c", CHECK + CLIENTS[client]]
    output = subprocess.check_output(command, env=environ, text=True, timeout=TIME_MAX_S)
    assert output in {"shop.pay blue acme\nnavy\n", "shop.pay green acme\nlime\n"}


@pytest.mark.parametrize("language", ["python", "nodejs"])
def test_the_default_cache_keeps_a_child_off_without_a_node(node, tmp_path, language):
    cache = tmp_path / "cache"
    environ = environment(tmp_path) | {"ONEVALUE_URL": node.url, "XDG_CACHE_HOME": str(cache), "ONEVALUE_CACHE_DIR": ""}
    command = [sys.executable, "-c", PYTHON] if language == "python" else [*provider_command(NODE_JS), "shop.pay"]

    def saved_files():
        return [file.read_text() for file in cache.glob("onevalue/*") if file.suffix in {".json", ".jsonl"}]

    with closing(Process("first", command, environ, tmp_path)) as program:
        until(lambda: "read shop.pay true" in program.output and saved_files(), TIME_MAX_S, "it has saved its flags")
        tag = node.request("PATCH", "/v1/value", {"shop": {"cart": False}}).json()["tag"]
        until(lambda: any(tag in text for text in saved_files()), TIME_MAX_S, "it has saved the kill")
    node.close()

    with closing(Process("second", command, environ, tmp_path)) as program:
        until(lambda: "read shop.pay" in program.output, TIME_MAX_S, "it has evaluated the child")
        assert "read shop.pay true" not in program.output
