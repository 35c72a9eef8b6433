"""Every way to start one of our clients, during every outage of tests/support/client/outages.py."""

import sys
from importlib.util import find_spec
from pathlib import Path

import pytest_twisted

from tests.lab.node_provider import provider_command
from tests.lab.npm import require_package
from tests.support.client.outages import Expected, check_outages
from tests.support.manual.blocks import blocks_of
from tests.support.skips import skip_if_missing

PYTHON_WAYS = {
    "watch": Expected(),
    "watch_with_default": Expected(),
    "iteration": Expected(without_cache="waiting"),
    "observer": Expected(without_cache="waiting"),
    "aio_with_default": Expected(),
    "aio_retrying": Expected(without_cache="advice"),
    "provider": Expected(),
    "provider_waiting": Expected(),
    "twisted": Expected(),
}

SERVE = """
import time
from fastapi.testclient import TestClient
with TestClient(app) as client:  # runs the lifespan
    while True:
        assert client.get("/").json() == {"checkout": False}
        print(f"read fastapi {app.state.flags.get('shop.source', 'default')}", flush=True)
        time.sleep(0.5)
"""


@pytest_twisted.ensureDeferred
async def test_python_clients_start_during_an_outage_and_follow_the_node_later(sandbox):
    require_package("openfeature.contrib.tools.flagd.core", "openfeature-flagd-core")
    node = await sandbox.node("n").start()
    driver = find_spec("tests.support.client.outage_driver").origin
    await check_outages(node, sandbox.directory, [sys.executable, driver], PYTHON_WAYS)


@pytest_twisted.ensureDeferred
async def test_the_provider_for_node_does_so(sandbox):
    command = provider_command(Path(__file__).parents[2] / "support/client/outage_driver.mjs")
    node = await sandbox.node("n").start()
    await check_outages(node, sandbox.directory, command, {"provider": Expected(), "provider_waiting": Expected()})


@pytest_twisted.ensureDeferred
async def test_the_documented_async_service_does_so(sandbox):
    skip_if_missing(None if find_spec("fastapi") else "no fastapi: pip install fastapi")
    [example] = [block.code for block in blocks_of("docs/guides/python-client.md") if "lifespan" in block.code]
    node = await sandbox.node("n").start()
    await check_outages(node, sandbox.directory, [sys.executable, "-c", example + SERVE], {"fastapi": Expected()})


@pytest_twisted.ensureDeferred
async def test_the_watch_command_does_so(sandbox):
    report = "import json, sys; print('read exec', json.load(sys.stdin)['shop']['source'])"
    watch = [sys.executable, "-m", "onevalue", "watch", "--exec", sys.executable, "-c", report]
    command = ["sh", "-c", 'echo read exec waiting; exec "$@"', "sh", *watch]
    node = await sandbox.node("n").start()
    await check_outages(node, sandbox.directory, command, {"exec": Expected("waiting", "waiting")})
