"""Concurrent and partitioned writes merge, and every host reports the conflicts."""

import json
import time

import pytest
import pytest_twisted
from twisted.internet.threads import deferToThread

from tests.lab.command_process import printed
from tests.lab.network import Host, Network
from tests.lab.sandbox import Node, Sandbox
from tests.support.waiting import at_once, eventually

FIRST = {"checkout": True, "percent": 10, "release": "v1.4"}
TEAMS = ("pay", "shop", "search")
SWITCHES = [f"feature-{number}" for number in range(18)]


class Fleet:
    def __init__(self, sandbox: Sandbox, network: Network) -> None:
        self.sandbox, self.network = sandbox, network
        self.hosts: list[Host] = []
        self.nodes: list[Node] = []

    async def start(self, count: int, partitioned: int | None = None) -> None:
        self.hosts = [self.network.host() for _ in range(count)]
        join = [host.address for host in self.hosts[:3]]
        self.nodes = [
            Node(f"web-{number}", host.address, self.sandbox.directory, join=join, machine=host)
            for number, host in enumerate(self.hosts, 1)
        ]
        self.sandbox.nodes += self.nodes
        if partitioned is not None:
            await self.cut(partitioned)
        await at_once(*(node.start() for node in self.nodes))
        if partitioned is None:
            await self.wait_for_members()

    async def wait_for_members(self) -> None:
        all_members = dict.fromkeys([node.name for node in self.nodes], "alive")
        await at_once(*(node.sees(all_members) for node in self.nodes))

    async def command(self, at: int, *words: str) -> str:
        return await printed(self.nodes[at - 1], self.sandbox, *words)

    async def send(self, at: int, method: str, path: str, body: object) -> None:
        curl = [
            "curl",
            "-sf",
            "--noproxy",
            "*",
            "-X",
            method,
            "--json",
            json.dumps(body),
            self.nodes[at - 1].url + path,
        ]
        await deferToThread(self.hosts[at - 1].run, *curl)

    async def cut(self, at: int) -> None:
        self.network.partition([self.hosts[at - 1]])

    async def heal(self, at: int) -> None:
        self.network.heal([self.hosts[at - 1]])
        await self.wait_for_members()

    async def hold(self, value: object) -> None:
        text = json.dumps(value, separators=(",", ":"), sort_keys=True)
        await at_once(*(node.holds(text, 30.0) for node in self.nodes))


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("count", [3, 8])
async def test_a_hotfix_survives_a_partition(sandbox: Sandbox, network: Network, count: int) -> None:
    fleet = Fleet(sandbox, network)
    await fleet.start(count)
    await fleet.command(1, "set", json.dumps(FIRST))
    await fleet.hold(FIRST)
    for release, percent in (("v1.5", 30), ("v1.6", 50)):
        await fleet.cut(3)
        await fleet.command(1, "set", f'.release="{release}"', "-m", "hotfix")
        await fleet.command(3, "set", f".percent={percent - 1}")
        await fleet.command(3, "set", f".percent={percent}", "-m", "faster")
        await fleet.heal(3)
        await fleet.hold({"checkout": True, "percent": percent, "release": release})
    for at in (1, 2, 3):
        assert "\nlost     ." not in await fleet.command(at, "status")
        assert (await fleet.command(at, "history", ".release")).count("v1.6") >= 1


@pytest_twisted.ensureDeferred
async def test_the_later_write_of_a_key_wins_and_the_conflict_is_reported(sandbox: Sandbox, network: Network) -> None:
    fleet = Fleet(sandbox, network)
    await fleet.start(3)
    await fleet.command(1, "set", json.dumps(FIRST))
    await fleet.hold(FIRST)
    await fleet.cut(3)
    await fleet.command(3, "set", ".percent=20")
    await fleet.command(3, "set", ".checkout=null")
    await fleet.command(3, "set", '.checkout="beta"')
    await fleet.command(1, "set", ".checkout=false", "-m", "INC-412")
    await fleet.heal(3)
    await fleet.hold({"checkout": False, "percent": 20, "release": "v1.4"})

    async def named(at: int) -> bool:
        output = await fleet.command(at, "status")
        return "onevalue set '.checkout=\"beta\"'" in output

    for at in (1, 2, 3):
        await eventually(lambda at=at: named(at), 10, f"web-{at} names what was lost")
        with pytest.raises(AssertionError, match="exit status 6"):
            await fleet.command(at, "status", "--check")
    await fleet.command(2, "dismiss", ".checkout")
    for at in (1, 2, 3):
        await eventually(lambda at=at: fleet.command(at, "status", "--check"), 10, f"web-{at} is healthy")
        assert not await named(at)
    await fleet.hold({"checkout": False, "percent": 20, "release": "v1.4"})


@pytest_twisted.ensureDeferred
async def test_only_a_write_of_its_key_undoes_a_kill_switch(sandbox: Sandbox, network: Network) -> None:
    """The on-call writes on web-3, which is partitioned. Everything on the other side is written later."""
    fleet = Fleet(sandbox, network)
    await fleet.start(3)
    flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
    first = {
        "checkout": True,
        "search": True,
        "release": 1,
        "flags": {"sale": flag},
        "pay": {"eu": 1},
        "ads": {"on": 1},
    }
    await fleet.command(1, "set", json.dumps(first))
    await fleet.hold(first)
    await fleet.cut(3)
    await fleet.command(3, "set", ".checkout=false", ".search=false", '.flags.sale.state="DISABLED"', ".release=0")
    ads = {f"{host}{number}": 1 for host in "ab" for number in range(600)}
    for at, host in ((1, "a"), (3, "b")):
        await fleet.command(at, "set", *(f".ads.{name}=1" for name in ads if name[0] == host))
    for description in ("Winter", "Spring"):
        await fleet.command(2, "set", f".flags.sale.description={description}")
    await fleet.command(1, "set", ".search=true", "--for", "30d")
    await fleet.command(1, "set", ".pay=null", "--for", "1h")
    with pytest.raises(AssertionError, match=r"an override hides the object \.pay"):
        await fleet.command(1, "set", ".pay.note=hello")
    await fleet.command(1, "rollout", ".release=2", "--stages", "web-1,web-2", "--every", "0.1s", "--check", "true")
    await fleet.heal(3)
    flags = {"sale": flag | {"state": "DISABLED", "description": "Spring"}}
    await fleet.hold({"checkout": False, "search": True, "release": 0, "flags": flags, "ads": {"on": 1, **ads}})
    for at in (1, 2, 3):

        async def lists_both(at: int = at) -> bool:
            lost = json.loads(await fleet.command(at, "status", "--json"))["lost"]
            assert all(each["author"] and time.time() - each["time"] < 600 for each in lost), lost
            return {each["path"]: each["value"] for each in lost} == {".search": False, ".release": 2}

        await eventually(lists_both, 10, f"web-{at} lists the hidden switch and the promotion")
    with pytest.raises(AssertionError, match="exit status 6"):
        await fleet.command(2, "status", "--check")


@pytest_twisted.ensureDeferred
async def test_a_partitioned_rollback_says_what_it_knows_and_beats_the_promotion(
    sandbox: Sandbox, network: Network
) -> None:
    """The promoted list is long, so the conflict shows a diff and is restored by its id."""
    fleet = Fleet(sandbox, network)
    await fleet.start(3)
    old = {"hosts": [f"db-{number}" for number in range(300)]}
    new = {"hosts": [*old["hosts"], "db-new"]}
    await fleet.command(1, "set", json.dumps(old))
    await fleet.hold(old)
    stage = {"id": "r1", "on": ["web-3"], "next": new}
    await fleet.send(1, "PUT", "/v1/rollout?author=ann", stage)
    await eventually(lambda: fleet.command(3, "get", ".hosts[300]"), 10, "web-3 has the stage")
    await fleet.cut(3)
    assert (await fleet.command(3, "rollout", "--back")).startswith("Rolled back on 1 of 3 nodes.")
    await fleet.send(1, "POST", "/v1/rollout/promote?author=ann", {"id": "r1"})
    await fleet.heal(3)
    await fleet.hold(old)
    for at in (1, 2, 3):

        async def reports(at: int = at) -> bool:
            status = await fleet.command(at, "status")
            assert '.hosts.300: "db-new" -> nothing' in status, status
            assert "a change by ann on web-1" in status, status
            return True

        await eventually(reports, 10, f"web-{at} reports the promotion")
    command = json.loads(await fleet.command(3, "status", "--json"))["lost"][0]["command"]
    await fleet.command(2, *command.split()[1:])
    await fleet.hold(new)


@pytest_twisted.ensureDeferred
async def test_keys_merge_at_any_depth_and_a_new_host_joins_by_key(sandbox: Sandbox, network: Network) -> None:
    """web-3 boots without a network and takes three writes. Later it is partitioned, and writes a nested key."""
    fleet = Fleet(sandbox, network)
    await fleet.start(3, partitioned=3)
    document = {team: {"limits": {"eu": 1, "us": 1}, "switches": dict.fromkeys(SWITCHES, True)} for team in TEAMS}
    await eventually(lambda: fleet.command(1, "set", json.dumps(document)), 20, "web-1 accepts writes")
    await eventually(lambda: fleet.command(3, "set", "1"), 20, "web-3 gives up joining")
    for value in ('{"probe": 2}', ".probe=3"):
        await fleet.command(3, "set", value)
    await fleet.heal(3)
    await fleet.hold({**document, "probe": 3})

    await fleet.cut(3)
    await fleet.command(1, "set", ".pay.limits.eu=0")
    await fleet.command(3, "set", ".pay.limits.us=500")
    await fleet.heal(3)
    document["pay"]["limits"] = {"eu": 0, "us": 500}
    await fleet.hold({**document, "probe": 3})
    for at in (1, 2, 3):
        await eventually(lambda at=at: fleet.command(at, "status", "--check"), 10, f"web-{at} has no conflict")


@pytest_twisted.ensureDeferred
async def test_an_ambiguous_generation_is_not_undone(sandbox: Sandbox, network: Network) -> None:
    """Both sides of a partition used the number. Only a tag identifies one write."""
    fleet = Fleet(sandbox, network)
    await fleet.start(3)
    await fleet.command(1, "set", json.dumps(FIRST))
    await fleet.hold(FIRST)
    await fleet.cut(3)
    tag = (await fleet.command(1, "set", '.release="v1.5"', "-m", "hotfix")).strip()
    other = (await fleet.command(3, "set", ".percent=20")).strip()
    await fleet.heal(3)
    await fleet.hold({**FIRST, "percent": 20, "release": "v1.5"})
    assert tag.partition("-")[0] == other.partition("-")[0] == "2"
    for at, own, host in ((1, tag, "web-3"), (3, other, "web-1")):
        with pytest.raises(AssertionError) as caught:
            await fleet.command(at, "undo", "2", "--yes")
        assert f"  {own}  " in str(caught.value)
        assert f"a write on {host}: see `onevalue history` there" in str(caught.value)
    await fleet.command(1, "undo", tag, "--yes")
    await fleet.hold({**FIRST, "percent": 20})
