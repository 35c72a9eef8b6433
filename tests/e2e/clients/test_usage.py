"""What programs check, on real nodes: no read is missed, no user is sent, and the records survive failures."""

import asyncio
import json
import os
import random
import shutil
import threading
from contextlib import suppress
from unittest import mock

import pytest
import pytest_twisted
from openfeature.evaluation_context import EvaluationContext
from openfeature.exception import FlagNotFoundError
from twisted.internet import reactor
from twisted.internet.threads import deferToThread

import onevalue
from onevalue.client import Client
from onevalue.client.usage.reports import Reports
from onevalue.features.usage.records import CONNECTION_SLACK_S
from onevalue.features.usage.saving import FILE_NAME
from onevalue.openfeature import Provider
from tests.lab.command_process import run
from tests.support.seeds import SEED
from tests.support.waiting import at_once, eventually

USERS = ("acme", "initech", "ann@example.com", "4711")
PLANS = ("platinum", "trial")
EVERYONE = {"enabled": True, "enabled_for": {"percent": 100}}
GROUP = {
    "switch": True,
    "nav": {"enabled": True, "enabled_for": {"percent": 50}},
    "theme": {**EVERYONE, "split": {"light": 1, "dark": 1}},
    "big": {"enabled": True, "enabled_for": {"plan": ["pro"]}},
    "rps": 10,
    "exceptions": {"rps": {"big": 50}},
    "limits": {"strict": True},
}
KEYS = ("switch", "nav", "theme", "big", "rps", "limits.strict")


def resolve(method, name, default):
    def read(flags, team, user, plan):
        context = EvaluationContext(user, {"plan": plan})
        with suppress(FlagNotFoundError):  # the SDK turns it into the default
            getattr(Provider(flags), f"resolve_{method}_details")(f"{team}.{name.format(user)}", default, context)

    return read


def observe(flags, team, *_):
    observed = threading.Event()
    flags.observe(lambda reading: (reading.value[team], observed.set()))
    onevalue.Nodes(flags._setup.nodes.urls).patch({team: {"release": 2}})
    assert observed.wait(30)


def iterate_asynchronously(flags, team, *_):
    async def first():
        return (await anext(aiter(flags))).document["value"][team]

    asyncio.run(first())


CHECKS = (
    (lambda flags, team, user, plan: flags.enabled(f"{team}.switch", user, plan=plan), {"switch"}),
    (lambda flags, team, user, _: flags.enabled(f".{team}.nav", targetingKey=user), {"nav"}),
    (lambda flags, team, user, _: flags.variant(f"{team}.theme", user), {"theme"}),
    (lambda flags, team, user, plan: flags.get(f"{team}.rps", 1, user=user, plan=plan), {"rps", "big"}),
    (lambda flags, team, *_: flags.get(f"{team}.limits", {}), {"limits.strict"}),
    (lambda flags, team, user, plan: flags.get(f"{team}.limits.{user}", plan), set()),
    (lambda flags, team, _, plan: flags.get(f"{team}.{plan}.beta", False), set()),
    (lambda flags, _, user, plan: flags.get(f"{user}.{plan}"), set()),
)
"""Each way of reading, with the keys whose values it depends on."""

PROVIDED = (
    (resolve("boolean", "nav", False), {"nav"}),
    (resolve("string", "theme.variant", "off"), {"theme"}),
    (resolve("integer", "rps", 1), {"rps", "big"}),
    (resolve("float", "limits.{}", 1.0), set()),
    (resolve("object", "limits", {}), {"limits.strict"}),
)
RAW = (
    lambda flags, team, *_: flags.value[team],
    lambda flags, team, *_: flags.reading.state.value[team],
    lambda flags, team, *_: next(iter(flags)).value[team],
    iterate_asynchronously,
    observe,
)


class Team:
    """One program, named after its group, that reads in some random ways."""

    def __init__(self, name, rng):
        self.name = name
        self.read_keys = set()
        self.is_complete = True
        self._rng = rng

    def read(self, flags, ways):
        for read, keys in self._rng.sample(ways, 3):
            read(flags, self.name, self._rng.choice(USERS), self._rng.choice(PLANS))
            self.read_keys |= keys

    def read_all(self, read, flags):
        read(flags, self.name)
        self.read_keys = set(KEYS)
        self.is_complete = False

    def run_blocking(self, url, raw_read):
        flags = onevalue.Nodes([url]).watch(name=self.name, select=self.name)
        self.read(flags, CHECKS + PROVIDED)
        if raw_read:
            self.read_all(raw_read, flags)
        flags.stop()

    async def run_twisted(self, url, raw_read):
        client = Client(reactor, [url])
        flags = client.watch(name=self.name, select=self.name)
        await flags.ready()
        self.read(flags, CHECKS)
        if raw_read:
            self.read_all(raw_read, flags)
        await client.stop()


async def findings_of(node, key):
    return (await node.call("GET", f"/v1/page/usage?key={key}")).json()["findings"]


async def report(node, program, *names):
    body = json.dumps({"program": program, "checks": [{"names": names, "type": "boolean", "default": True}]})
    assert (await node.call("POST", "/v1/usage", data=body.encode())).status == 200


async def knows(node, *programs):
    async def check():
        applications = (await node.call("GET", "/v1/usage")).json()["applications"]
        return {each["program"] for each in applications if "report" in each["ages_s"]} >= set(programs)

    await eventually(check, 30, f"{node.name} has the reports of {programs}")


@pytest.mark.seeded
@pytest_twisted.ensureDeferred
async def test_no_flag_that_was_read_is_called_unchecked_without_its_reader(sandbox):
    rng = random.Random(SEED)
    node = await sandbox.node("n1").start()
    teams = [Team(f"team{number}x", rng) for number in range(30)]
    await node.call("PUT", "/v1/value", data=json.dumps({team.name: GROUP for team in teams}).encode())
    silent, *reporting = teams
    bodies = []
    build = Reports._request
    with mock.patch.object(Reports, "_request", lambda *given: bodies.append(build(*given)) or bodies[-1]):
        for team, raw_read in zip(reporting[:20], [*RAW, *[None] * 15], strict=True):
            await deferToThread(team.run_blocking, node.url, raw_read)
        for team, raw_read in zip(reporting[20:], [*RAW[:2], *[None] * 7], strict=True):
            await team.run_twisted(node.url, raw_read)
        with mock.patch.dict(os.environ, ONEVALUE_USAGE="no"):
            await deferToThread(silent.run_blocking, node.url, None)
        silent.is_complete = False
        await report(node, "other")
        await knows(node, *(team.name for team in reporting))

    for team in teams:
        for key in KEYS:

            async def is_right(team=team, key=key):
                first, *_ = await findings_of(node, f".{team.name}.{key}")
                if team.is_complete:
                    assert first["code"] == ("checked" if key in team.read_keys else "unchecked"), first
                    assert (f"checked by {team.name}" in first["text"]) == (key in team.read_keys), first
                else:
                    assert team.name in first["text"].rpartition(f".{team.name}.")[2], first
                return True

            await eventually(is_right, 30, f"the note about .{team.name}.{key} is right")
    sent = [json.loads(request.body) for request in bodies]
    text = json.dumps([{**fields, "ended": ""} for fields in sent])
    assert len(sent) >= len(reporting)
    assert [marked for marked in (*USERS, *PLANS, silent.name) if marked in text] == []
    assert '"plan"' in text

    assert "HTTP clients" not in (await findings_of(node, f".{silent.name}.nav"))[0]["text"]
    await deferToThread(onevalue.Nodes([node.url]).get)
    assert "HTTP clients" in (await findings_of(node, f".{silent.name}.nav"))[0]["text"]


@pytest_twisted.ensureDeferred
async def test_a_replica_with_other_code_ends_the_checks_of_the_one_that_it_replaces(sandbox):
    nodes = await sandbox.cluster(2)
    await nodes[0].call("PUT", "/v1/value?ack=all", data=b'{"shop": {"old": true, "new": true}}')

    async def start(node, name):
        client = Client(reactor, [node.url])
        flags = client.watch(name="api")
        await flags.ready()
        assert flags.enabled(name)
        return client

    async def codes_are(old_code, new_code):
        async def check():
            found = [await findings_of(nodes[0], key) for key in (".shop.old", ".shop.new")]
            return [findings and findings[0]["code"] for findings in found] == [old_code, new_code]

        await eventually(check, 20, f"the flags are {old_code} and {new_code}")

    async def has_run_for_some_time():
        applications = (await nodes[0].call("GET", "/v1/usage")).json()["applications"]
        return any((each["running_s"] or 0) > 4 * CONNECTION_SLACK_S for each in applications)

    old = await start(nodes[0], "shop.old")
    await eventually(has_run_for_some_time, 30, "the first replica is clearly older")
    new = await start(nodes[1], "shop.new")
    await codes_are("checked", "checked")
    await old.stop()
    await codes_are("unchecked", "checked")
    await new.stop()


@pytest_twisted.ensureDeferred
async def test_the_records_survive_a_crash_of_all_nodes_a_lost_disk_and_a_damaged_file(sandbox):
    nodes = await sandbox.cluster(3)
    await nodes[0].call("PUT", "/v1/value?ack=all", data=b'{"shop": {"checkout": true}}')
    for node in nodes:
        await report(node, f"app-{node.name}", "shop.checkout")
    programs = [f"app-{node.name}" for node in nodes]
    files = [node.data_dir / FILE_NAME for node in nodes]

    async def is_saved():
        return all(file.exists() and name in file.read_text() for file in files for name in programs)

    await eventually(is_saved, 30, "each node has saved all records")

    await at_once(*(node.kill() for node in nodes))
    shutil.rmtree(nodes[1].data_dir)
    files[2].write_bytes(b"\x00" * 100 + files[2].read_bytes()[100:])
    await at_once(*(node.start() for node in nodes))
    for node in nodes:
        await knows(node, *programs)
    assert f"cannot read all of {files[2]}" in nodes[2].output
    status, _, err = await run(nodes[1], sandbox, "flag", ".shop.checkout")
    assert status == 0
    assert f".shop.checkout is checked by {', '.join(programs)}" in err
