"""A mixed cluster with a stand-in for the original program."""

import time
from collections.abc import Callable, Generator

import pytest
import pytest_twisted

from tests.lab.http_client import HTTP_PORT
from tests.lab.original import Original
from tests.lab.sandbox import Node, Sandbox, SerfAgent, request
from tests.support.waiting import at_once, eventually, started

pytestmark = pytest.mark.interop

SPREAD_S = 30.0
"""An original program receives writes only over HTTP, within a few rounds of 2 s."""
TIE_PATIENCE_S = 5.0


@pytest.fixture
def original(sandbox: Sandbox) -> Generator[Callable[[str], Original]]:
    made: list[Original] = []

    def make(name: str) -> Original:
        made.append(Original(sandbox.agent(name)))
        return made[-1]

    yield make
    for each in made:
        pytest_twisted.blockon(started(each.close()))


async def mixed(sandbox: Sandbox, *originals: Original) -> tuple[Node, Node]:
    await at_once(*(each.start() for each in originals))
    first = originals[0].agent
    for other in originals[1:]:
        await other.agent.join(first.host)
    n1, n2 = sandbox.node("n1", join=[first]), sandbox.node("n2", join=[first])
    await at_once(n1.start(), n2.start())
    all_members = dict.fromkeys(["n1", "n2", *(each.agent.name for each in originals)], "alive")
    members: list[Node | SerfAgent] = [n1, n2, *(each.agent for each in originals)]
    await at_once(*(each.sees(all_members) for each in members))
    return n1, n2


async def all_hold(value: int, generation: int, nodes: tuple[Node, ...], originals: tuple[Original, ...]) -> None:
    async def check() -> bool:
        held = [(each.value, each.generation) for each in originals]
        states = [await node.value() for node in nodes]
        held += [(state["value"], state["generation"]) for state in states]
        assert held == [(value, generation)] * len(held), held
        return True

    await eventually(check, SPREAD_S, f"all hold {value} at generation {generation}")


async def beside_one(sandbox: Sandbox, original: Callable[[str], Original]) -> tuple[Original, tuple[Node, Node]]:
    only = original("o1")
    nodes = await mixed(sandbox, only)
    await nodes[0].set(100)
    await all_hold(100, 1, nodes, (only,))
    return only, nodes


async def logged(line: str, *nodes: Node) -> None:
    async def check() -> bool:
        return any(line in node.output for node in nodes)

    await eventually(check, 5, f"{line!r} is logged")


@pytest_twisted.ensureDeferred
async def test_writes_cross_both_ways(sandbox: Sandbox, original: Callable[[str], Original]) -> None:
    o1, o2 = original("o1"), original("o2")
    nodes = await mixed(sandbox, o1, o2)
    assert (await request("GET", f"http://{o1.agent.host}:{HTTP_PORT}/set/7")).text == "7"
    await all_hold(7, 1, nodes, (o1, o2))
    await logged("NewVal: 7 Gen: 1 Notifier: o", *nodes)  # the first of our nodes received it from an original
    await nodes[0].set(8)
    await all_hold(8, 2, nodes, (o1, o2))
    assert (await nodes[1].call("POST", "/notify/9/3?notifier=o2")).status == 200  # as an original does it
    await logged("NewVal: 9 Gen: 3 Notifier: o2", nodes[1])
    await all_hold(9, 3, nodes, (o1, o2))
    notifications = [each for each in o1.notified + o2.notified if each[3] in {"n1", "n2"}]
    assert {method for method, *_ in notifications} == {"POST"}


@pytest_twisted.ensureDeferred
async def test_an_original_program_is_sent_nothing_while_the_value_is_not_an_integer(
    sandbox: Sandbox, original: Callable[[str], Original]
) -> None:
    only, nodes = await beside_one(sandbox, original)
    assert (await nodes[0].call("PUT", "/v1/value", data=b'"v1"')).status == 200

    async def skipped() -> bool:
        counts = [(await node.call("GET", "/v1/status")).json()["spread"]["originals_skipped"] for node in nodes]
        assert all(counts), counts
        assert (await nodes[1].value())["value"] == "v1"
        return True

    await eventually(skipped, SPREAD_S, "both nodes leave it out")
    assert (only.value, only.generation) == (100, 1)
    await nodes[1].set(101)
    await all_hold(101, 3, nodes, (only,))


@pytest_twisted.ensureDeferred
async def test_a_stray_key_stays_until_someone_replaces_it_on_purpose(
    sandbox: Sandbox, original: Callable[[str], Original]
) -> None:
    only, nodes = await beside_one(sandbox, original)
    assert (await nodes[0].call("PUT", "/v1/value?ack=2", json={"checkout": False})).status == 200
    for number in (7, 8, 9):
        await request("GET", f"http://{only.agent.host}:{HTTP_PORT}/set/{number}")
    await logged("the document has keys", *nodes)
    for node in nodes:
        assert (await node.value())["value"] == {"checkout": False}
    assert (await nodes[0].call("GET", "/set/9", headers={"If-Match": "*"})).status == 200
    await all_hold(9, 4, nodes, (only,))


@pytest_twisted.ensureDeferred
async def test_a_tie_that_our_nodes_win_is_resolved_by_raising_the_generation(
    sandbox: Sandbox, original: Callable[[str], Original]
) -> None:
    """The original never accepts another value at its own generation, so our nodes raise theirs after 5 s."""
    only, nodes = await beside_one(sandbox, original)
    began = time.monotonic()
    await nodes[0].set(900)
    await nodes[1].holds(900)
    only.value, only.generation = 800, 2
    await all_hold(900, 3, nodes, (only,))
    assert time.monotonic() - began > TIE_PATIENCE_S
    state = await nodes[0].value()
    assert state["origin"] in {"n1", "n2"}


@pytest_twisted.ensureDeferred
async def test_our_nodes_accept_a_tie_that_the_original_wins(
    sandbox: Sandbox, original: Callable[[str], Original]
) -> None:
    only = original("o1")
    nodes = await mixed(sandbox, only)
    await nodes[0].set(100)
    await nodes[1].holds(100)
    only.value, only.generation = 101, 1
    await all_hold(101, 1, nodes, (only,))
    await logged("NewVal: 101 Gen: 1 Notifier: o1", *nodes)


@pytest_twisted.ensureDeferred
async def test_nodes_that_join_originals_learn_before_they_write(
    sandbox: Sandbox, original: Callable[[str], Original]
) -> None:
    """The original cannot be queried, so new nodes wait until it must have pushed its value."""
    only = original("o1")
    only.value, only.generation = 5, 100
    nodes = await mixed(sandbox, only)
    response = await nodes[0].set(77)  # as soon as it says that it is ready
    assert response.status == 200
    await all_hold(77, 101, nodes, (only,))
