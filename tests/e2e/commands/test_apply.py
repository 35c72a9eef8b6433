"""`onevalue apply` against real nodes.

tests/e2e/project/test_doc_examples.py runs the pipeline of docs/guides/git.md.
"""

import json
import shutil

import pytest
import pytest_twisted
from twisted.internet.defer import Deferred

from onevalue.document.paths import patched
from tests.lab.command_process import Command, printed, run
from tests.lab.releases import PREVIOUS, code_of
from tests.support.waiting import eventually


def settings(**changes):
    """Return 60 keys of three teams, with each named team's first limit changed."""
    return {
        team: {"on": True, "limits": {f"l{n}": changes.get(team, 0) if n == 0 else n for n in range(19)}}
        for team in ("shop", "payments", "search")
    }


def write_files(sandbox, **changes):
    (sandbox.directory / "base.json").write_text(json.dumps(settings()))
    (sandbox.directory / "prod.json").write_text(json.dumps(settings(**changes)))


async def keeps_a_kill_switch(sandbox, node, other):
    """Apply two files at one node, and throw a kill switch at the other in between."""
    write_files(sandbox, shop=25)
    await printed(node, sandbox, "apply", "base.json")
    generation = (await node.value())["generation"]
    assert (await other.call("GET", f"/v1/value?min_generation={generation}&wait=4")).status == 200
    switched = json.dumps(patched(settings(), {"payments": {"on": False}})).encode()
    assert (await other.call("PUT", "/v1/value?ack=all", data=switched)).status == 200
    assert "= .payments.on" in await printed(node, sandbox, "apply", "prod.json", "--base", "base.json")
    status, output, _ = await run(node, sandbox, "diff", "prod.json", "--json")
    assert (status, [each["path"] for each in json.loads(output)["changes"]]) == (7, [".payments.on"])


async def tells_a_retry_from_a_relaunch(sandbox, node, other):
    for name, is_on in (("off.json", False), ("on.json", True)):
        (sandbox.directory / name).write_text(json.dumps({"ads": {"video": is_on}}))
    job = ("apply", "--at", ".ads", "--warnings-as-errors")
    await printed(node, sandbox, *job, "off.json")
    await printed(node, sandbox, *job, "on.json", "--base", "off.json")
    assert (await node.call("PATCH", "/v1/value?ack=all", data=b'{"ads": {"video": false}}')).status == 200
    status, _, errors = await run(other, sandbox, *job, "on.json", "--base", "off.json")
    assert status == 1
    assert ".ads.video is skipped" in errors
    await printed(other, sandbox, *job, "off.json", "--base", "off.json")
    await printed(other, sandbox, *job, "on.json", "--base", "off.json")
    assert json.loads(await other.get())["ads"] == {"video": True}


@pytest_twisted.ensureDeferred
async def test_nodes_of_the_previous_release(sandbox):
    nodes = await sandbox.cluster(2, environ={"PYTHONPATH": code_of(PREVIOUS)})
    await keeps_a_kill_switch(sandbox, *nodes)
    await tells_a_retry_from_a_relaunch(sandbox, *nodes)


@pytest_twisted.ensureDeferred
async def test_a_strict_cluster(sandbox):
    """Its generations do not start at 0."""
    n1, n2, _ = await sandbox.cluster(3, options=["--voters", "n1,n2,n3"])
    await keeps_a_kill_switch(sandbox, n1, n2)
    await tells_a_retry_from_a_relaunch(sandbox, n1, n2)


@pytest_twisted.ensureDeferred
async def test_stages_while_someone_else_writes(sandbox):
    n1, n2 = await sandbox.cluster(2)
    write_files(sandbox, shop=25)
    await printed(n1, sandbox, "apply", "base.json")
    staged = ("apply", "prod.json", "--base", "base.json", "--stages", "n2", "--every", "0.1s", "--json")
    status, output, _ = await run(n1, sandbox, *staged, "--check", "false")
    assert (status, json.loads(output)["written"]) == (1, None)
    applying, writes = Deferred.fromCoroutine(run(n1, sandbox, *staged, "--check", "true")), 0
    done = []
    applying.addBoth(done.append)

    async def write_until_done():
        nonlocal writes
        writes += 1
        assert (await n2.call("PATCH", "/v1/value?ack=all", data=b'{"count": %d}' % writes)).status == 200
        return bool(done)

    await eventually(write_until_done, 30, "the rollout has ended")
    [(status, output, errors)] = done
    assert (status, bool(json.loads(output)["written"])) == (0, True), errors
    assert json.loads(await n1.get()) == {**settings(shop=25), "count": writes}


@pytest_twisted.ensureDeferred
async def test_a_killed_rollout_fails_its_retry_and_its_revert_until_it_is_rolled_back(sandbox):
    n1, n2 = await sandbox.cluster(2)
    write_files(sandbox, shop=25)
    await printed(n1, sandbox, "apply", "base.json")
    options = ("--base", "base.json", "--stages", "n2", "--check", "true", "-m", "x" * 200)
    job = Command(n1.url, sandbox.directory, "apply", "prod.json", *options, "--every", "1h")

    async def is_staged():
        job.assert_running()
        return json.loads(await n2.get()) == settings(shop=25)

    await eventually(is_staged, 30, "n2 has the new value")
    await job.kill()
    for file in ("prod.json", "base.json"):
        status, _, errors = await run(n1, sandbox, "apply", file, *options)
        assert status == 3
        assert "rollout --back" in errors
        assert "--overwrite" not in errors
    await printed(n1, sandbox, "rollout", "--back")
    await printed(n1, sandbox, "apply", "prod.json", *options, "--every", "0.1s")
    _, _, errors = await run(n2, sandbox, "apply", "base.json", "--base", "base.json")
    assert "the base is stale" in errors


@pytest.mark.slow
@pytest.mark.parametrize("is_previous", [False, True])
@pytest_twisted.ensureDeferred
async def test_a_retry_at_a_node_with_a_new_disk_leaves_a_killed_flag_off(sandbox, is_previous):
    n1, n2 = await sandbox.cluster(2, environ={"PYTHONPATH": code_of(PREVIOUS)} if is_previous else {})
    for name, is_on, rps in (("off.json", False, 1), ("on.json", True, 1), ("faster.json", False, 2)):
        (sandbox.directory / name).write_text(json.dumps({"ads": {"video": is_on, "rps": rps}}))
    job = ("apply", "on.json", "--base", "off.json")
    await printed(n1, sandbox, "apply", "off.json")
    await printed(n1, sandbox, *job)
    await printed(n2, sandbox, "flag", ".ads.video", "off", "--ack", "all")
    await n1.kill()
    shutil.rmtree(n1.data_dir)
    await n1.start()
    await n1.sees({"n1": "alive", "n2": "alive"})
    await n2.sees({"n1": "alive", "n2": "alive"})

    status, _, errors = await run(n1, sandbox, *job)
    assert status == 1
    assert errors.endswith("add --overwrite .ads.video\n"), errors
    status, _, errors = await run(n1, sandbox, *job, "--url", f"{n1.url},{n2.url}")
    assert status == 1
    assert ".ads.video is skipped" in errors
    await printed(n1, sandbox, "apply", "faster.json", "--base", "off.json", "--url", f"{n1.url},{n2.url}")
    assert json.loads(await n2.get()) == {"ads": {"video": False, "rps": 2}}
    await printed(n1, sandbox, *job, "--overwrite", ".ads.video", "--overwrite", ".ads.rps")


@pytest.mark.slow
@pytest_twisted.ensureDeferred
async def test_a_repeated_off_at_a_node_that_is_down_stops_a_launch(sandbox):
    n1, n2, _ = await sandbox.cluster(3)
    for name, is_on in (("off.json", False), ("on.json", True)):
        (sandbox.directory / name).write_text(json.dumps({"video": is_on, "audio": is_on}))
    await printed(n1, sandbox, "apply", "off.json")
    await printed(n2, sandbox, "flag", ".video", "off", "--ack", "all")
    await n2.kill()
    status, _, errors = await run(n1, sandbox, "apply", "on.json", "--base", "off.json")
    assert status == 1, errors
    assert json.loads(await n1.get()) == {"video": False, "audio": True}


@pytest.mark.slow
@pytest_twisted.ensureDeferred
async def test_stages_make_a_temporary_kill_permanent_and_roll_out_the_rest(sandbox):
    n1, n2 = await sandbox.cluster(2)
    write_files(sandbox)
    await printed(n1, sandbox, "apply", "base.json")
    await printed(n1, sandbox, "flag", ".payments.on", "off", "--for", "1h")
    assert "override" in await printed(n1, sandbox, "status")
    wanted = patched(settings(shop=25), {"payments": {"on": False}})
    (sandbox.directory / "prod.json").write_text(json.dumps(wanted))
    stages = ("--stages", "n2", "--every", "0.1s", "--check", "true")
    await printed(n1, sandbox, "apply", "prod.json", "--base", "base.json", *stages)
    assert json.loads(await n2.get()) == wanted
    assert "override" not in await printed(n1, sandbox, "status")
