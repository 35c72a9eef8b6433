"""Real Python programs keep a kill beside a standby that is partitioned, and at a node that has missed the kill."""

import json
import sys

import pytest
import pytest_twisted

from tests.lab.nodes import ONEVALUE
from tests.support.client.three_hosts import Site
from tests.support.flags.company import described_flags
from tests.support.waiting import eventually

BLOCKING = """
import json, onevalue
for reading in onevalue.watch():
    print(json.dumps(reading.value["shop"]), flush=True)
"""
TWISTED = """
import json, os
from twisted.internet import reactor
from onevalue.client import Client
watched = Client(reactor, os.environ["ONEVALUE_URL"].split(",")).watch()
watched.observe(lambda reading: print(json.dumps(reading.value["shop"]), flush=True))
reactor.run()
"""
EACH_CLIENT = pytest.mark.parametrize("script", [BLOCKING, TWISTED], ids=["blocking", "twisted"])

SHOP = {"checkout": True, "search": True, "banner": ""}
TIME_MAX_S = 20


class Program:
    def __init__(self, site, script, nodes, **variables):
        urls = ",".join(node.url for node in nodes)
        self.process = site.spawn(sys.executable, "-c", script, ONEVALUE_URL=urls, **variables)

    @property
    def readings(self):
        return [json.loads(line) for line in self.process.output.splitlines(keepends=True) if line.endswith("\n")]

    async def reads(self, **keys):
        async def check():
            self.process.assert_running()
            return any(keys.items() <= reading.items() for reading in self.readings[-1:])

        await eventually(check, TIME_MAX_S, f"the program reads {keys}")


async def write(node, **keys):
    assert (await node.call("PATCH", "/v1/value", body={"shop": keys})).status == 200


async def started_site(sandbox, network):
    site = Site(sandbox, network)
    await site.start({**described_flags(50), "shop": SHOP})
    return site


@EACH_CLIENT
@pytest_twisted.ensureDeferred
async def test_a_partitioned_standby_neither_undoes_a_kill_nor_delays_the_next(sandbox, network, script):
    site = await started_site(sandbox, network)
    own, _, partitioned = site.nodes
    site.isolate(partitioned)
    await write(partitioned, checkout=True, banner="sale")
    await write(own, checkout=False)
    program = Program(site, script, [own, partitioned])
    await program.reads(banner="sale")

    partitioned.process.signal("STOP")
    await write(own, search=False)
    await program.reads(search=False, banner="sale")
    await write(own, search=True)
    await program.reads(search=True)
    assert not any(reading["checkout"] for reading in program.readings)
    assert "moved to" not in program.process.errors
    partitioned.process.signal("CONT")


@EACH_CLIENT
@pytest_twisted.ensureDeferred
async def test_the_default_cache_keeps_a_kill_that_the_only_running_node_has_missed(sandbox, network, script):
    site = await started_site(sandbox, network)
    lagging, *others = site.nodes
    cache = sandbox.directory / "cache"
    variables = {"XDG_CACHE_HOME": str(cache), "ONEVALUE_CACHE_DIR": ""}

    async def has_saved_the_kill():
        return any(b'"checkout":false' in file.read_bytes() for file in cache.glob("onevalue/watch-*.json"))

    await lagging.stop()
    await write(others[0], checkout=False, banner="sale")
    program = Program(site, script, site.nodes, **variables)
    await eventually(has_saved_the_kill, TIME_MAX_S, "the file has the kill")
    for each in (program.process, *others):
        await each.kill()
    await lagging.start()

    for banner in ("first restart", "second restart"):
        program = Program(site, script, site.nodes, **variables)
        await program.reads(checkout=False)
        assert program.readings[0]["banner"] != "sale"  # the file only turns flags off
        await write(lagging, banner=banner)
        await program.reads(banner=banner)
        assert not any(reading["checkout"] for reading in program.readings)
        await program.process.kill()

    await site.run(*ONEVALUE, "flag", ".shop.checkout", "on", "--yes", ONEVALUE_URL=lagging.url)
    await Program(site, script, site.nodes, **variables).reads(checkout=True)
