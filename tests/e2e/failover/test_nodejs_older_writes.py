"""A real Node.js program keeps a kill beside a standby that is partitioned, and at a node that has missed the kill."""

import json
from pathlib import Path

import pytest
import pytest_twisted

from tests.lab.node_provider import provider_command
from tests.lab.releases import PREVIOUS
from tests.support.client.three_hosts import Site
from tests.support.waiting import eventually

SCRIPT = Path(__file__).parents[2] / "support/client/shop_script.mjs"
TIME_MAX_S = 20


class Program:
    def __init__(self, site, nodes, release=None, **variables):
        urls = ",".join(node.url for node in nodes)
        self.process = site.spawn(*provider_command(SCRIPT, release=release), ONEVALUE_URL=urls, **variables)

    @property
    def readings(self):
        return [json.loads(line) for line in self.process.output.splitlines(keepends=True) if line.endswith("\n")]

    async def reads(self, within_s=TIME_MAX_S, **keys):
        async def check():
            self.process.assert_running()
            return any(keys.items() <= reading.items() for reading in self.readings[-1:])

        await eventually(check, within_s, f"the program reads {keys}")

    async def logs(self, text):
        async def check():
            return text in self.process.errors

        await eventually(check, TIME_MAX_S, f"the program logs {text!r}")


async def write(node, **keys):
    assert (await node.call("PATCH", "/v1/value", body={"shop": keys})).status == 200


async def started_site(sandbox, network, old_nodes=0):
    site = Site(sandbox, network, old_nodes)
    await site.start({"shop": {"checkout": True, "search": True, "banner": ""}})
    return site


@pytest_twisted.ensureDeferred
async def test_a_partitioned_standby_neither_undoes_a_kill_nor_delays_the_next(sandbox, network):
    site = await started_site(sandbox, network)
    own, _, partitioned = site.nodes
    site.isolate(partitioned)
    await write(partitioned, checkout=True, banner="sale")
    await write(own, checkout=False)
    program = Program(site, [own, partitioned])
    await program.reads(banner="sale")

    for number in range(6):
        await write(partitioned, banner=f"sale {number}")
        await program.reads(banner=f"sale {number}")
        await write(own, search=bool(number % 2))
        await program.reads(1.0, search=bool(number % 2))
    await write(partitioned, banner="unreplicated")
    await program.reads(banner="unreplicated")
    partitioned.process.signal("STOP")
    await write(own, search=False)
    await program.reads(1.0, search=False, banner="unreplicated")
    await program.logs("keeping .shop.banner")
    partitioned.process.signal("CONT")
    assert not any(reading["checkout"] for reading in program.readings)
    assert "moved to" not in program.process.errors


@pytest.mark.parametrize(("old_nodes", "release"), [(3, None), (0, PREVIOUS)], ids=["old nodes", "old provider"])
@pytest_twisted.ensureDeferred
async def test_with_the_previous_release_a_kill_follows_an_unreplicated_write(sandbox, network, old_nodes, release):
    site = await started_site(sandbox, network, old_nodes)
    own, _, partitioned = site.nodes
    program = Program(site, [own, partitioned], release)
    await program.reads(checkout=True)
    site.isolate(partitioned)
    await write(partitioned, banner="unreplicated")
    await program.reads(banner="unreplicated")
    await partitioned.kill()
    await write(own, checkout=False)
    await program.reads(checkout=False, banner="unreplicated")


@pytest_twisted.ensureDeferred
async def test_the_default_cache_keeps_a_kill_that_the_only_running_node_has_missed(sandbox, network):
    site = await started_site(sandbox, network)
    lagging, *others = site.nodes
    cache = sandbox.directory / "cache"
    variables = {"XDG_CACHE_HOME": str(cache), "ONEVALUE_CACHE_DIR": ""}

    await lagging.stop()
    await write(others[0], checkout=False, banner="sale")
    program = Program(site, site.nodes, **variables)
    await program.reads(checkout=False, banner="sale")  # its start has saved the file
    for each in (program.process, *others):
        await each.kill()
    await lagging.start()

    for banner in ("first restart", "second restart"):
        program = Program(site, site.nodes, **variables)
        await program.reads(checkout=False)
        assert program.readings[0]["banner"] != "sale"  # the file only turns flags off
        await write(lagging, banner=banner)
        await program.reads(banner=banner)
        assert not any(reading["checkout"] for reading in program.readings)
        await program.process.kill()

    await write(lagging, checkout=True)
    await Program(site, site.nodes, **variables).reads(checkout=True, banner="second restart")
