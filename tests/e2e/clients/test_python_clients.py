"""Python programs without Twisted, at a real node: `onevalue`, and the web applications of python-client.md."""

import json
import os
import shutil
import sys
from importlib.util import find_spec

import pytest
import pytest_twisted

from onevalue.client.blocking.cache_file import CURRENT_FOR_S
from tests.lab.command_process import ROOT
from tests.lab.processes import Process
from tests.lab.sandbox import Node, Sandbox
from tests.support.manual.blocks import blocks_of
from tests.support.skips import skip_if_missing

TIME_MAX_S = 60.0

PLAIN = """
import asyncio, os, sys
before = set(sys.modules)
import onevalue
assert set(sys.modules) - before == {"onevalue"}, "the import is cheap"

assert onevalue.get().value == 42
tag = onevalue.set({"a": 1}, message="why", ack="all").tag
try:
    onevalue.set(0, if_match="7" + tag)
    raise SystemExit("the condition has not failed")
except onevalue.ConditionFailedError as error:
    assert error.document["current"]["tag"] == tag

from onevalue.client.blocking import updater
updater.INHERITED_WAIT_MAX_S = 60  # for a busy machine
watched = onevalue.watch()
assert watched.value == {"a": 1}
written, write_end = os.pipe()
child = os.fork()
if child:
    onevalue.patch({"a": 1.5})
    os.write(write_end, b"!")
else:
    os.read(written, 1)
    assert watched.value != {"a": 1}, "the first read in a process is new"
for reading in watched:
    if reading.value == {"a": 2}:
        break
    if child:
        onevalue.patch({"a": 2})
if not child:
    print("the child has heard it", flush=True)
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0

async def main():
    assert (await onevalue.aio.set([3], if_match="*")).value == [3]
    flags = await onevalue.aio.watch()
    async for reading in flags:
        if reading.value == [4]:
            return (await onevalue.aio.get()).value
        await onevalue.aio.set([4])

assert asyncio.run(main()) == [4]
assert "twisted" not in sys.modules
print("done")
"""

REQUEST_ROOT = """
from fastapi.testclient import TestClient
with TestClient(app) as client:
    print(client.get("/").json())
"""


async def runs(program: str, node: Node, sandbox: Sandbox) -> str:
    environ = {"PYTHONPATH": str(ROOT), "ONEVALUE_URL": node.url, "HOME": str(sandbox.directory)}
    # A fork warns if the process has threads. The client's thread lets programs fork.
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", program]
    process = Process("program", command, environ, sandbox.directory)
    try:
        assert await process.ended(TIME_MAX_S) == 0, process.output
    finally:
        await process.kill()
    return process.output


@pytest_twisted.ensureDeferred
async def test_a_plain_program_never_loads_twisted(sandbox: Sandbox) -> None:
    node = await sandbox.node("n").start()
    assert await runs(PLAIN, node, sandbox) == "the child has heard it\ndone\n"


@pytest_twisted.ensureDeferred
async def test_the_documented_web_application_reads_a_flag(sandbox):
    if find_spec("fastapi") is None:
        skip_if_missing("no fastapi: pip install fastapi")
    [example] = [each.code for each in blocks_of("docs/guides/python-client.md") if "FastAPI(" in each.code]
    node = await sandbox.node("n").start()
    await node.call("PUT", "/v1/value", json={"shop": {"checkout": True}})
    output = await runs(f"{example}\n{REQUEST_ROOT}", node, sandbox)
    assert output.endswith("{'checkout': True}\n"), output


@pytest_twisted.ensureDeferred
async def test_the_opentelemetry_recipe_traces_and_counts_each_evaluation(sandbox):
    example = (ROOT / "examples/opentelemetry/evaluations.py").read_text("utf-8")
    node = await sandbox.node("n").start()
    nav = {"enabled": True, "enabled_for": {"users": {"ann": True}}}
    await node.call("PUT", "/v1/value", json={"shop": {"nav": nav}})
    output = await runs(f"{example}flags.get_boolean_value('shop.removed', False)", node, sandbox)
    warning = "using the default of flag 'shop.removed', which does not exist\n"
    assert warning in output
    output = output.replace(warning, "")
    span, end = json.JSONDecoder().raw_decode(output)
    assert [event["attributes"]["feature_flag.result.variant"] for event in span["events"]] == ["on", "off", "off"]
    [metric] = json.loads(output[end:])["resource_metrics"][0]["scope_metrics"][0]["metrics"]
    counts = {tuple(point["attributes"].values()): point["value"] for point in metric["data"]["data_points"]}
    assert counts == {("shop.nav", "on"): 1, ("shop.nav", "off"): 2, ("shop.removed", "FLAG_NOT_FOUND"): 1}


READ_WITH_CACHE = "import onevalue; print(onevalue.watch(cache_dir='cache').value)"
AWAIT_THE_NODE = "from onevalue.client.blocking import updater; updater.CACHED_WAIT_MAX_S = 60"  # for a busy machine


async def start_with_cache(node, sandbox):
    """Return the lines that a new process logs, and then its value."""
    output = await runs(f"{AWAIT_THE_NODE}\n{READ_WITH_CACHE}", node, sandbox)
    return output.splitlines()


@pytest.mark.without("cluster-name")  # the test chooses the names
@pytest.mark.parametrize("has_names", [True, False])
@pytest_twisted.ensureDeferred
async def test_a_cache_file_from_staging_yields_to_production(sandbox, has_names):
    production = sandbox.node("production")
    staging = sandbox.node("staging", host=production.host)
    if has_names:
        production.options = ["--cluster-name", "production"]
        staging.options = ["--cluster-name", "staging"]
    await production.start()
    await production.call("PUT", "/v1/value", json={"sale": False})
    await production.kill()
    await staging.start()
    for is_on in (False, True):
        await staging.call("PUT", "/v1/value", json={"sale": is_on})
    assert await start_with_cache(staging, sandbox) == ["{'sale': True}"]
    await staging.kill()

    await production.start()
    warning, value = await start_with_cache(production, sandbox)
    assert value == "{'sale': False}"
    assert warning.startswith("dropping the value in ")
    assert ("'staging'" in warning) is has_names
    await production.kill()
    _, value_in_outage = await start_with_cache(production, sandbox)
    assert value_in_outage == "{'sale': False}"


@pytest_twisted.ensureDeferred
async def test_a_lost_write_leaves_the_cache_file(sandbox):
    node = await sandbox.node("n").start()
    volume = sandbox.directory / "n"
    await node.call("PUT", "/v1/value", json={"pool": 8, "sale": True})
    await node.stop()
    snapshot = shutil.copytree(volume, sandbox.directory / "snapshot")
    await node.start()
    await node.call("PATCH", "/v1/value", json={"pool": 0})
    await start_with_cache(node, sandbox)
    await node.kill()
    shutil.rmtree(volume)
    snapshot.rename(volume)
    await node.start()
    [file] = sandbox.directory.glob("cache/*.json")
    saved_at = file.stat().st_mtime

    await node.call("PATCH", "/v1/value", json={"sale": False})
    for _ in range(2):  # the first process rewrites the file, and the second finds it unchanged
        warning, value = await start_with_cache(node, sandbox)
        assert "keeping .pool" in warning
        assert value == "{'pool': 0, 'sale': False}"
        assert file.stat().st_mtime == pytest.approx(saved_at, abs=0.001)
    os.utime(file, (saved_at, saved_at - CURRENT_FOR_S))
    assert await start_with_cache(node, sandbox) == ["{'pool': 8, 'sale': False}"]
