"""`onevalue set --for` with real nodes: expiry, extension, undo, wrong clocks and upgrades."""

import time
from urllib.parse import quote

import pytest
import pytest_twisted

from tests.drills.scenes.clock import clock_skip_reason, faked_clock
from tests.lab.command_process import printed, run
from tests.lab.releases import code_of, commit_of
from tests.lab.sandbox import Node, Sandbox
from tests.support.cli.summaries import without_summary
from tests.support.waiting import at_once, eventually


@pytest_twisted.ensureDeferred
async def test_overrides_behave_like_timers_on_keys(sandbox: Sandbox) -> None:
    """Every scenario uses its own keys of one document, and writes at several hosts."""
    one, two, three = nodes = await sandbox.cluster(3)
    variants = {f"variant-{number}": number for number in range(100)}
    flag = {"state": "ENABLED", "defaultVariant": "variant-0", "variants": variants, "description": "old"}
    start = {"checkout": True, "search": True, "log": {"level": {"app": "info", "db": "info"}}, "flags": {"sale": flag}}
    await one.call("PUT", "/v1/value?ack=all", json=start)

    async def write(node: Node, *words: str) -> str:
        """Run a command, wait until all nodes have its result, and return its standard error."""
        status, out, err = await run(node, sandbox, *words)
        assert status == 0, err
        await at_once(
            *(each.call("GET", f"/v1/value?min_generation={int(out.split('-')[0])}&wait=4") for each in nodes)
        )
        return err

    async def is_pending(*paths: str) -> None:
        for node in nodes:
            assert sorted(await remaining_s(node)) == sorted(paths)

    await write(one, "set", ".checkout=false", ".search=false", "--for", "10m")
    assert "TTL extended for .checkout: expires at" in await write(two, "set", ".checkout=false", "--for", "1h")
    assert (await remaining_s(three))[".checkout"] > 3500
    assert "override of .checkout made permanent" in await write(three, "set", ".checkout=false")
    await is_pending(".search")
    assert "TTL set for .checkout" in await write(one, "undo", (await one.value())["tag"], "--yes")
    assert 3500 < (await remaining_s(two))[".checkout"] < 3602

    await write(one, "set", '.log.level.app="debug"', '.flags.sale.state="DISABLED"', "--for", "10m")
    assert without_summary(await write(two, "set", '.log.level.db="warn"')) == ""
    await write(three, "undo", "--yes")
    assert without_summary(await write(two, "set", '.flags.sale.description="new"')) == ""
    await is_pending(".checkout", ".search", ".log.level.app", ".flags.sale.state")
    assert '.log.level.app reverts to "info" at 20' in await printed(two, sandbox, "status")

    patch = {
        "checkout": False,
        "search": False,
        "log": {"level": {"app": "debug"}},
        "flags": {"sale": {"state": "DISABLED"}},
    }
    author = (await one.call("GET", "/v1/status")).json()["temporary"][0]["author"]
    response = await three.call("PATCH", f"/v1/value?for=1&author={quote(author)}", json=patch)
    covering = response.json()["generation"]
    for node in nodes:  # the short override has expired, and has shortened none of the others
        assert (await node.call("GET", f"/v1/value?min_generation={covering + 1}&wait=20")).status == 200
    await is_pending(".checkout", ".search", ".log.level.app", ".flags.sale.state")
    assert (await one.call("GET", "/v1/value")).json()["message"] == "override expired"


@pytest_twisted.ensureDeferred
async def test_another_host_expires_the_override(sandbox: Sandbox) -> None:
    """The writing host is killed immediately, and restarts much later."""
    one, two, three = await sandbox.cluster(3)
    await printed(one, sandbox, "set", '{"debug": false}')
    await two.holds('{"debug":false}')
    await printed(one, sandbox, "set", ".debug=true", "--for", "2s", "--ack", "all")
    await one.kill()
    await at_once(*(node.holds('{"debug":false}', 40.0) for node in (two, three)))
    assert (await two.value())["message"] == "override expired"
    await one.start()
    await one.holds('{"debug":false}')


async def remaining_s(node: Node, skew_s: float = 0.0) -> dict[str, float]:
    """Return the remaining time of each override, as a node whose clock is `skew_s` ahead shows it."""
    overrides = (await node.call("GET", "/v1/status")).json()["temporary"]
    return {each["path"]: each["until"] - skew_s - time.time() for each in overrides}


@pytest.mark.skipif(clock_skip_reason() is not None, reason=str(clock_skip_reason()))
@pytest_twisted.ensureDeferred
async def test_a_host_whose_clock_is_two_hours_ahead(sandbox: Sandbox) -> None:
    """It expires nothing early, adopts the remaining time when it joins, and is named on the other nodes."""
    one, two = await sandbox.cluster(2)
    await one.call("PUT", "/v1/value", json={"checkout": True, "debug": False})
    await one.call("PATCH", "/v1/value?for=3600", json={"checkout": False})
    deadline = time.time() + 3600
    fast = await sandbox.node("fast", join=[one, two], environ=faked_clock("+2h")).start()
    assert (await remaining_s(fast, 7200))[".checkout"] == pytest.approx(deadline - time.time(), abs=0.5)

    begun = time.monotonic()
    await fast.call("PATCH", "/v1/value?for=2&ack=all", json={"debug": True})
    await two.holds('{"checkout":false,"debug":false}')
    assert time.monotonic() - begun >= 2

    async def is_named() -> bool:
        problems = (await one.call("GET", "/v1/fleet")).json()["health"]["troubles"]
        return [each["text"] for each in problems] == ["the clock of fast is 2 h ahead of the other nodes"]

    await eventually(is_named, 60.0, "n1 names the host with the wrong clock")


@pytest.mark.skipif(clock_skip_reason() is not None, reason=str(clock_skip_reason()))
@pytest_twisted.ensureDeferred
async def test_a_ttl_survives_an_upgrade_and_a_restart(sandbox: Sandbox) -> None:
    """The upgrade resumes by the wall clock. The restart uses the saved remainder, although the clock has jumped."""
    old = {"PYTHONPATH": code_of(commit_of("0.2")), **faked_clock("-10m")}
    node = await sandbox.node("n1", environ=old).start()
    await node.call("PUT", "/v1/value", json={"checkout": True})
    await node.call("PATCH", "/v1/value?for=3600", json={"checkout": False})
    for environ, skew_s in (({}, 0), (faked_clock("+2h"), 7200)):
        await node.stop()
        node.environ = environ
        await node.start()
        assert 2940 < (await remaining_s(node, skew_s))[".checkout"] < 3001
