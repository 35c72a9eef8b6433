"""Real programs evaluate an experiment that has a parent."""

import subprocess
import sys
from contextlib import closing

import pytest

from tests.lab.nodes import NodeProcess, start_all
from tests.lab.processes import environment
from tests.support.client.flag_streams import audience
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
