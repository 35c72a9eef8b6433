"""`onevalue set --for`: the change goes back by itself, also if the host is gone where it was made."""

import sys

from tests.support.harness import House, Node
from tests.support.namespaces import run
from tests.support.waiting import at_once, ensure_deferred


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
