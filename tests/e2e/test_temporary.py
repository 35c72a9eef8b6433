"""`onevalue set --for` with real nodes: expiry, extension, undo, wrong clocks and upgrades."""

import sys
import time

import pytest

from tests.drills.scenes.clock import faked_clock, why_no_clock
from tests.support.harness import House, Node
from tests.support.namespaces import run
from tests.support.releases import code_of
from tests.support.waiting import at_once, ensure_deferred, eventually


async def command(node: Node, *words: str) -> str:
    """Return what `onevalue` prints of a node."""
    return await run(sys.executable, "-m", "onevalue", *words, "--url", node.url)


@ensure_deferred
async def test_a_change_for_a_while_goes_back(house: House) -> None:
    """On all hosts. Who changes the part before, keeps what he wants; status and history say what happens."""
    one, two, three = nodes = await house.cluster(3)
    await command(one, "set", '{"debug": false, "level": 1, "old": 7}')
    await command(one, "set", ".debug=true", ".level=2", ".new.x=1", "--for", "20s", "-m", "INC-7")
    await at_once(*(node.holds('{"debug":true,"level":2,"new":{"x":1},"old":7}') for node in nodes))
    status = (await three.call("GET", "/v1/status")).json()["temporary"]
    assert [(each["path"], each.get("back"), each["for_s"]) for each in status] == [
        (".debug", False, 20),
        (".level", 1, 20),
        (".new", None, 20),
    ]
    shown = await command(two, "status")
    assert ".debug goes back to false at 20" in shown, shown
    await command(two, "set", ".level=5")
    await at_once(*(node.holds('{"debug":false,"level":5,"old":7}', 60.0) for node in nodes))
    assert (await three.call("GET", "/v1/status")).json()["temporary"] == []
    messages = [each.get("message") for each in (await one.call("GET", "/v1/history")).json()["history"]]
    assert messages[:3] == ["override expired", None, "INC-7 (for 20 s)"]


@ensure_deferred
async def test_another_host_takes_it_back(house: House) -> None:
    """The one where it was made is killed at once, and starts again much later."""
    one, two, three = await house.cluster(3)
    await command(one, "set", '{"debug": false}')
    await two.holds('{"debug":false}')
    await command(one, "set", ".debug=true", "--for", "1s")
    await at_once(*(node.holds('{"debug":true}') for node in (two, three)))
    await one.kill()
    await at_once(*(node.holds('{"debug":false}', 40.0) for node in (two, three)))
    await one.start()
    await one.holds('{"debug":false}')


async def remaining_s(node: Node, skew_s: float = 0.0) -> dict[str, float]:
    """Return the remaining time of each override, as a node whose clock is `skew_s` ahead shows it."""
    overrides = (await node.call("GET", "/v1/status")).json()["temporary"]
    return {each["path"]: each["until"] - skew_s - time.time() for each in overrides}


@pytest.mark.skipif(why_no_clock() is not None, reason=str(why_no_clock()))
@ensure_deferred
async def test_a_host_whose_clock_is_two_hours_ahead(house: House) -> None:
    """It expires nothing early, adopts the remaining time when it joins, and is named on the other hosts."""
    one, two = await house.cluster(2)
    await one.call("PUT", "/v1/value", json={"checkout": True, "debug": False})
    await one.call("PATCH", "/v1/value?for=3600", json={"checkout": False})
    deadline = time.time() + 3600
    fast = await house.node("fast", join=[one, two], environ=faked_clock("+2h")).start()
    assert (await remaining_s(fast, 7200))[".checkout"] == pytest.approx(deadline - time.time(), abs=0.5)

    begun = time.monotonic()
    await fast.call("PATCH", "/v1/value?for=2&ack=all", json={"debug": True})
    await two.holds('{"checkout":false,"debug":false}')
    assert time.monotonic() - begun >= 2

    async def is_named() -> bool:
        troubles = (await one.call("GET", "/v1/fleet")).json()["health"]["troubles"]
        return [each["text"] for each in troubles] == ["the clock of fast is 2 h ahead of the other hosts"]

    await eventually(is_named, 60.0, "n1 names the host with the wrong clock")


@pytest.mark.skipif(why_no_clock() is not None, reason=str(why_no_clock()))
@ensure_deferred
async def test_a_ttl_survives_an_upgrade_and_a_restart(house: House) -> None:
    """The upgrade resumes by the wall clock. The restart uses the saved remainder, although the clock has jumped."""
    old = {"PYTHONPATH": code_of("acaf664", house.folder), **faked_clock("-10m")}
    node = await house.node("n1", environ=old).start()
    await node.call("PUT", "/v1/value", json={"checkout": True})
    await node.call("PATCH", "/v1/value?for=3600", json={"checkout": False})
    for environ, skew_s in (({}, 0), (faked_clock("+2h"), 7200)):
        await node.stop()
        node.environ = environ
        await node.start()
        assert 2940 < (await remaining_s(node, skew_s))[".checkout"] < 3001
