"""The membership contract that both engines implement. Each engine is in a cluster with a real Serf agent."""

import base64
import json
import time
from collections.abc import Awaitable, Callable, Generator

import pytest
import pytest_twisted
from zope.interface.verify import verifyObject

from onevalue import __version__
from onevalue.common.errors import LocalProtocolError
from onevalue.common.membership.interface import IMembership
from onevalue.common.membership.members import VERSION_TAG, QueryRequest, Status
from onevalue.common.security.key_text import fingerprint
from tests.lab.processes import Process
from tests.lab.sandbox import RPC_PORT, SERF, Sandbox, SerfAgent
from tests.support.gossip.engines import ENGINES, Watched
from tests.support.waiting import eventually

pytestmark = pytest.mark.interop

KEY = bytes(range(32))
Make = Callable[..., Awaitable[tuple[Watched, SerfAgent]]]


@pytest.fixture(params=list(ENGINES))
def make(request: pytest.FixtureRequest, sandbox: Sandbox) -> Generator[Make]:
    running: list[Watched] = []

    async def make_one(key: bytes | None = None) -> tuple[Watched, SerfAgent]:
        encrypt = [] if key is None else [f"-encrypt={base64.b64encode(key).decode()}"]
        partner = await sandbox.agent("partner", "-tag", "role=db", *encrypt).start()
        watched = await ENGINES[request.param](sandbox, "mine", partner, key)
        running.append(watched)
        await sees(watched, mine="alive", partner="alive")
        await until(lambda: watched.engine.problem() is None, "the engine can do its work")
        await partner.sees({"mine": "alive", "partner": "alive"})
        return watched, partner

    yield make_one
    for watched in running:
        pytest_twisted.blockon(watched.stop())


async def sees(watched: Watched, within_s: float = 20.0, **wanted: str) -> None:
    async def check() -> bool:
        assert watched.statuses() == wanted, watched.statuses()
        return True

    await eventually(check, within_s, f"the engine sees {wanted}")


async def until(check: Callable[[], object], what: str, within_s: float = 15.0) -> None:
    async def poll() -> bool:
        return bool(check())

    await eventually(poll, within_s, what)


@pytest_twisted.ensureDeferred
async def test_members_are_listed_by_name_with_address_and_tags(make: Make) -> None:
    ours, partner = await make()
    verifyObject(IMembership, ours.engine)
    assert ours.engine.local_name == "mine"
    await until(lambda: "http" in ours.engine.members()[0].tags, "the tag is known here")
    first, second = ours.engine.members()
    assert (first.name, first.address, first.port, first.status) == ("mine", ours.host, 7946, Status.ALIVE)
    assert (second.name, second.address, second.tags) == ("partner", partner.host, {"role": "db"})
    assert first.tags == {"http": "http:8080", "role": "web", VERSION_TAG: __version__}
    assert not first.suspect
    await eventually(lambda: _has_tag(partner), 10, "the partner sees the tag")
    assert list(ours.engine.lost()) == []
    assert ours.engine.problem() is None
    assert ours.changes > 0


async def _has_tag(partner: SerfAgent) -> bool:
    tags = {"http": "http:8080", "role": "web", VERSION_TAG: __version__}
    return bool((await partner.members())["mine"]["tags"] == tags)


@pytest_twisted.ensureDeferred
async def test_joins_failures_forced_leaves_and_departures_are_reported(make: Make, sandbox: Sandbox) -> None:
    ours, partner = await make()
    visitor = await sandbox.agent("visitor", f"-join={partner.host}").start()
    await sees(ours, mine="alive", partner="alive", visitor="alive")
    leaver = await sandbox.agent("leaver", f"-join={partner.host}").start()
    await sees(ours, mine="alive", partner="alive", visitor="alive", leaver="alive")
    assert (await leaver.run("leave"))[1] == 0
    await sees(ours, mine="alive", partner="alive", visitor="alive", leaver="left")
    await visitor.kill()
    await sees(ours, 30, mine="alive", partner="alive", visitor="failed", leaver="left")
    await until(lambda: ("failed", "visitor") in _member_events(ours), "the failure is reported")
    await ours.engine.force_leave("visitor", prune=False)
    await sees(ours, mine="alive", partner="alive", visitor="left", leaver="left")
    assert {("joined", "visitor"), ("left", "leaver")} <= _member_events(ours)
    await ours.engine.force_leave("visitor", prune=True)
    await sees(ours, mine="alive", partner="alive", leaver="left")
    with pytest.raises(LocalProtocolError):
        await ours.engine.force_leave("mine", prune=False)


def _member_events(mine: Watched) -> set[tuple[str, str]]:
    return {(each.kind, each.name) for each in mine.happened}


@pytest_twisted.ensureDeferred
async def test_events_travel_in_both_directions(make: Make, sandbox: Sandbox) -> None:
    ours, partner = await make()
    assert SERF is not None
    command = [SERF, "monitor", f"-rpc-addr={partner.host}:{RPC_PORT}", "-log-level=debug"]
    monitor = Process("monitor", command, {}, sandbox.directory)
    await until(lambda: monitor.output, "the monitor shows the log")
    await ours.engine.send_event("deploy", b"v1", coalesce=False)
    ours.engine.send_value_event(b'{"value": 1}', ours.engine.members()[1:])
    await until(lambda: "user-event: deploy" in monitor.output, "deploy arrives")
    await until(lambda: "onevalue" in monitor.output, "the value event arrives")
    await monitor.kill()
    assert (await partner.run("event", "-coalesce=false", "restart", "now"))[1] == 0
    await until(lambda: any(each.name == "restart" for each in ours.events), "restart arrives")
    [received] = [each for each in ours.events if each.name == "restart"]
    assert (received.payload, received.relay_wanted) == (b"now", False)
    with pytest.raises(LocalProtocolError):
        await ours.engine.send_event("large", b"x" * 20_000, coalesce=False)


@pytest_twisted.ensureDeferred
async def test_value_events_of_others_are_delivered(make: Make) -> None:
    ours, partner = await make()
    assert (await partner.run("event", "-coalesce=false", "onevalue", '{"generation": 5}'))[1] == 0
    await until(lambda: ours.events, "the event arrives")
    assert [(each.name, each.payload) for each in ours.events] == [("onevalue", b'{"generation": 5}')]


@pytest_twisted.ensureDeferred
async def test_queries_get_responses(make: Make) -> None:
    ours, partner = await make()
    ours.engine.serve_query("onevalue", lambda payload: b"mine says " + payload)
    text, code = await partner.run("query", "-format=json", "-timeout=2s", "onevalue", "what")
    assert code == 0, text
    assert "mine says what" in json.dumps(json.loads(text)["Responses"])
    result = await ours.engine.query(QueryRequest("onevalue", b"it", ack=True, timeout_s=2.0))
    assert sorted(result.acks) == ["mine", "partner"]
    assert result.answers == (("mine", b"mine says it"),)
    for narrowed in (QueryRequest("x", nodes=["partner"], ack=True, timeout_s=1.0), _tagged("db")):
        assert (await ours.engine.query(narrowed)).acks == ("partner",)
    assert (await ours.engine.query(_tagged("nobody"))).acks == ()
    with pytest.raises(LocalProtocolError):
        await ours.engine.query(QueryRequest("large", b"x" * 20_000))


def _tagged(role: str) -> QueryRequest:
    return QueryRequest("x", tags={"role": f"^{role}$"}, ack=True, timeout_s=1.0)


@pytest_twisted.ensureDeferred
async def test_keys_of_all_members_are_listed_and_changed(make: Make) -> None:
    ours, _ = await make(KEY)
    new = bytes(range(100, 132))
    listed = await ours.engine.change_keys("list", b"", 0)
    assert (listed.nodes, listed.complete, listed.keys) == (2, True, {fingerprint(KEY): 2})
    assert (await ours.engine.change_keys("install", new, 0)).complete
    assert (await ours.engine.change_keys("use", new, 0)).complete
    refused = await ours.engine.change_keys("remove", new, 0)
    assert (refused.errors, sorted(refused.messages)) == (2, ["mine", "partner"])
    assert (await ours.engine.change_keys("remove", KEY, 0)).complete
    assert (await ours.engine.change_keys("list", b"", 0)).keys == {fingerprint(new): 2}


@pytest_twisted.ensureDeferred
async def test_without_keys_there_is_nothing_to_list(make: Make) -> None:
    ours, _ = await make()
    try:
        result = await ours.engine.change_keys("list", b"", 0)
    except LocalProtocolError:
        return
    assert not result.complete


@pytest_twisted.ensureDeferred
async def test_others_are_joined_on_request(make: Make, sandbox: Sandbox) -> None:
    ours, _ = await make()
    newcomer = await sandbox.agent("newcomer").start()
    assert await ours.engine.join([newcomer.host]) == 1
    await sees(ours, mine="alive", partner="alive", newcomer="alive")
    assert await ours.engine.join([f"{newcomer.host}:1"]) == 0


@pytest_twisted.ensureDeferred
async def test_contact_times_and_statistics_reflect_the_cluster(make: Make) -> None:
    ours, partner = await make()
    reports: list[bool] = []
    ours.engine.observe_addresses_tried(reports.append)
    await until(lambda: reports, "others were found")
    assert reports == [False]
    before, began_s = ours.engine.clocks(), time.monotonic()
    assert (await partner.run("event", "tick"))[1] == 0
    await until(lambda: ours.engine.clocks()[1] > before[1], "the time of events grows")
    contact_s = ours.engine.last_contact_s()
    assert contact_s is not None
    assert contact_s <= time.monotonic() - began_s + 1, "the event counts as a contact"
    await until(lambda: ours.engine.figures().health_score == 0, "no recent probe has failed")
    assert ours.engine.figures().queues
    assert ours.engine.status()["engine"] in ENGINES


@pytest_twisted.ensureDeferred
async def test_stopping_withdraws_the_http_tag_and_is_idempotent(make: Make) -> None:
    ours, partner = await make()
    await ours.stop()

    async def gone() -> bool:
        member = (await partner.members())["mine"]
        return member["status"] == "left" or "http" not in member["tags"]

    await eventually(gone, 10, "others see it gone")
    await ours.stop()
    with pytest.raises(LocalProtocolError):
        await ours.engine.query(QueryRequest("uptime", timeout_s=0.2))
