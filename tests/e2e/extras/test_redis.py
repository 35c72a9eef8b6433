"""Unmodified Redis clients read and write the value."""

import json
import os
import shutil
import sys
from collections.abc import Sequence
from importlib.util import find_spec

import pytest
import pytest_twisted
from twisted.internet.utils import getProcessOutputAndValue

from tests.lab.npm import node_modules
from tests.lab.sandbox import Node, Sandbox
from tests.support.skips import skip_if_missing

TOKEN = "t" * 16

EXPECTED = ["v1", "not written", "v2"]
"""What each program prints: the value that it wrote, the reply to a stale write, and the next change."""

REDIS_PY = """
import sys
import redis

db = redis.Redis(sys.argv[1], password=sys.argv[2], protocol=int(sys.argv[3]), decode_responses=True)
db.set("value", "v1")
print(db.get("value"))
print("written" if db.set("value", "x", ifeq="v0") else "not written")
with db.pubsub(ignore_subscribe_messages=True) as channel:
    channel.subscribe("value")
    channel.get_message(timeout=5)
    db.set("value", "v2")
    print(channel.get_message(timeout=5)["data"])
"""

REDIS_ASYNCIO = """
import asyncio, sys
import redis.asyncio

async def main():
    db = redis.asyncio.Redis(host=sys.argv[1], password=sys.argv[2], decode_responses=True)
    await db.set("value", "v1")
    print(await db.get("value"))
    print("written" if await db.set("value", "x", ifeq="v0") else "not written")
    async with db.pubsub(ignore_subscribe_messages=True) as channel:
        await channel.subscribe("value")
        await channel.get_message(timeout=5)
        await db.set("value", "v2")
        print((await channel.get_message(timeout=5))["data"])
    await db.aclose()

asyncio.run(main())
"""

TXREDISAPI = """
import sys
import txredisapi
from twisted.internet.defer import Deferred
from twisted.internet.protocol import ClientCreator
from twisted.internet.task import react

async def main(reactor):
    db = await txredisapi.Connection(sys.argv[1], password=sys.argv[2], reconnect=False)
    await db.set("value", "v1")
    print(await db.get("value"))
    print("written" if await db.execute_command("SET", "value", "x", "IFEQ", "v0") else "not written")
    subscribed, heard = Deferred(), Deferred()

    class Channel(txredisapi.SubscriberProtocol):
        def replyReceived(self, reply):
            if isinstance(reply, list) and reply[0] == "subscribe":
                subscribed.callback(None)
            else:
                super().replyReceived(reply)

        def messageReceived(self, pattern, channel, message):
            heard.callback(message)

    channel = await ClientCreator(reactor, Channel).connectTCP(sys.argv[1], 6379)
    await channel.auth(sys.argv[2])
    channel.subscribe("value")
    await subscribed
    await db.set("value", "v2")
    print(await heard)

react(lambda reactor: Deferred.fromCoroutine(main(reactor)))
"""

IOREDIS = """
const { Redis } = require("ioredis")
const [host, password] = process.argv.slice(1)

async function main() {
    const db = new Redis({ host, password })
    await db.set("value", "v1")
    console.log(await db.get("value"))
    console.log((await db.call("SET", "value", "x", "IFEQ", "v0")) ? "written" : "not written")
    const channel = db.duplicate()
    const heard = new Promise((done) => channel.on("message", (_, value) => done(value)))
    await channel.subscribe("value")
    await db.set("value", "v2")
    console.log(await heard)
    await Promise.all([db.quit(), channel.quit()])
}
main()
"""

NODE_REDIS = """
const { createClient } = require("redis")
const [host, password] = process.argv.slice(1)

async function main() {
    const db = await createClient({ socket: { host }, password }).connect()
    await db.set("value", "v1")
    console.log(await db.get("value"))
    console.log((await db.sendCommand(["SET", "value", "x", "IFEQ", "v0"])) ? "written" : "not written")
    const channel = await db.duplicate().connect()
    const heard = new Promise((done) => channel.subscribe("value", done).then(() => db.set("value", "v2")))
    console.log(await heard)
    await Promise.all([db.close(), channel.close()])
}
main()
"""

IN_MEMORY = """
import sys, time
import redis
from redis.cache import CacheConfig

db = redis.Redis(sys.argv[1], password=sys.argv[2], protocol=3, cache_config=CacheConfig(), decode_responses=True)
other = redis.Redis(sys.argv[1], password=sys.argv[2])
for text in [f"v{100 - number}" for number in range(100)]:
    db.set("value", text)
    if db.get("value") != text:
        print("old after its own write")
print(db.get("value"))
print("not written" if len(db.get_cache().collection) == 1 else "not in memory")
other.set("value", "v2")
end = time.monotonic() + 5
while db.get("value") != "v2" and time.monotonic() < end:
    time.sleep(0.001)
print(db.get("value"))
"""

PYTHON = [sys.executable, "-W", "ignore", "-c"]

PROGRAMS = {
    "redis-py by RESP 2": [*PYTHON, REDIS_PY, "HOST", TOKEN, "2"],
    "redis-py by RESP 3": [*PYTHON, REDIS_PY, "HOST", TOKEN, "3"],
    "redis-py with asyncio": [*PYTHON, REDIS_ASYNCIO, "HOST", TOKEN],
    "redis-py with the value in memory": [*PYTHON, IN_MEMORY, "HOST", TOKEN],
    "txredisapi": [*PYTHON, TXREDISAPI, "HOST", TOKEN],
    "ioredis": ["node", "-e", IOREDIS, "HOST", TOKEN],
    "node-redis": ["node", "-e", NODE_REDIS, "HOST", TOKEN],
}


async def node_with_redis(sandbox: Sandbox, *lines: str) -> Node:
    options = []
    if lines:
        file = sandbox.directory / "tokens"
        file.touch(0o600)
        file.write_text("\n".join(lines))
        options = ["--token-file", str(file)]
    node = sandbox.node("n1")
    node.options = ["--redis", f"{node.host}:6379", *options]
    return await node.start()


async def output(command: Sequence[str], **environ: str) -> str:
    out, err, code = await getProcessOutputAndValue(
        str(shutil.which(command[0])), command[1:], env={"PATH": os.environ["PATH"], **environ}
    )
    assert code == 0, (out + err).decode()
    return out.decode()


@pytest.mark.parametrize("name", PROGRAMS)
@pytest_twisted.ensureDeferred
async def test_a_client_reads_writes_and_is_notified_of_changes(sandbox: Sandbox, name: str) -> None:
    environ = {"NODE_PATH": str(node_modules())} if PROGRAMS[name][0] == "node" else {}
    if find_spec("redis") is None or find_spec("txredisapi") is None:
        skip_if_missing("no client of Redis: pip install redis txredisapi")
    node = await node_with_redis(sandbox, f"write {TOKEN} ann", f"read {'r' * 16}")
    command = [node.host if word == "HOST" else word for word in PROGRAMS[name]]
    assert (await output(command, **environ)).splitlines() == EXPECTED
    state = await node.call("GET", "/v1/value", headers={"Authorization": f"Bearer {TOKEN}"})
    assert (state.json()["value"], state.json()["author"]) == ("v2", "ann")


@pytest_twisted.ensureDeferred
async def test_redis_cli(sandbox: Sandbox) -> None:
    if shutil.which("redis-cli") is None:
        skip_if_missing("no `redis-cli` on this machine: install Debian's package redis-tools")
    node = await node_with_redis(sandbox)
    cli = ["redis-cli", "-h", node.host]
    assert await output([*cli, "GET", "value"]) == "42\n"
    assert await output([*cli, "SET", "value", '{"mode": "on"}']) == "OK\n"
    assert json.loads(await output([*cli, "GET", "value"])) == {"mode": "on"}
    assert await output([*cli, "-3", "HGETALL", "value"]) == "mode on\n"
    assert await output([*cli, "SET", "value", "off", "IFEQ", "on"]) == "\n"
    assert (await node.value())["value"] == {"mode": "on"}
