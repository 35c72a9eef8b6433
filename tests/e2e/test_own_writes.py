"""`onevalue watch --own-writes`, run on all hosts, reports each write exactly once."""

import html
import json
import random
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from tests.lab.command_process import Command
from tests.lab.sandbox import Node, Sandbox
from tests.support.manual.blocks import blocks_of
from tests.support.waiting import at_once, ensure_deferred, eventually

POST = 'echo "$ONEVALUE_ORIGIN $ONEVALUE_MESSAGE" >> posts'


STARTED: list[Command] = []


@pytest.fixture(autouse=True)
def _end_commands() -> Iterator[None]:
    yield
    while STARTED:
        if (command := STARTED.pop()).running:
            command.signal("KILL")


async def watching(sandbox: Sandbox, node: Node, *program: str) -> Command:
    """Start the command on a node's host, and wait until it is following new writes."""
    cursor_file = sandbox.directory / f"{node.name}.cursor"
    command = Command(node.url, sandbox.directory, "watch", "--own-writes", str(cursor_file), "--exec", *program)
    STARTED.append(command)

    async def has_begun() -> bool:
        assert command.running, command.errors
        return cursor_file.exists()

    await eventually(has_begun, 20, "the command has begun")
    return command


def lines_in(path: Path) -> list[str]:
    return path.read_text().splitlines() if path.exists() else []


@ensure_deferred
async def test_rapid_writes_on_all_hosts_are_each_notified_once(sandbox: Sandbox) -> None:
    nodes = await sandbox.cluster(3)
    assert (await nodes[0].call("PUT", "/v1/value", json={})).status == 200
    await at_once(*(node.holds("{}") for node in nodes))
    commands = await at_once(*(watching(sandbox, node, "sh", "-c", POST) for node in nodes))
    written: dict[str, list[str]] = {node.name: [] for node in nodes}
    rng = random.Random(7)
    for number in range(20):
        if number == 7:
            commands[0].signal("TERM")
            assert await commands[0].ended() == 0, commands[0].errors
        if number == 14:
            commands[0] = await watching(sandbox, nodes[0], "sh", "-c", POST)
        node = nodes[0] if number in {8, 12} else rng.choice(nodes)
        response = await node.call("PATCH", f"/v1/value?message=m{number}", json={f"p{number}": number})
        assert response.status == 200, response.text
        written[node.name].append(f"{node.name} m{number}")

    async def all_are_reported() -> bool:
        return len(lines_in(sandbox.directory / "posts")) >= 20

    await eventually(all_are_reported, 30, "all writes are reported")
    last = [await node.call("PUT", "/v1/value?message=last", json=node.name) for node in nodes]
    assert {response.status for response in last} == {200}

    async def is_over() -> bool:
        return sum(line.endswith(" last") for line in lines_in(sandbox.directory / "posts")) == 3

    await eventually(is_over, 30, "the last writes are reported")
    posts = [line for line in lines_in(sandbox.directory / "posts") if not line.endswith(" last")]
    assert {name: [line for line in posts if line.split()[0] == name] for name in written} == written
    first = [f"onevalue: starting with the next write at {node.url}\n" for node in nodes]
    assert [command.errors for command in commands] == ["", *first[1:]]


@ensure_deferred
async def test_the_recipe_posts_strings_unchanged(sandbox: Sandbox) -> None:
    """Neither the shell nor the chat's markup may interpret user text. Rejected posts are retried."""
    posts: list[object] = []
    responses, times = [429, 400, 200], []

    class Chat(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            posts.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            times.append(time.monotonic())
            self.send_response(responses.pop(0))
            self.send_header("Retry-After", "2")
            self.end_headers()

    node = await sandbox.node("n").start()
    assert (await node.call("PUT", "/v1/value", json={"checkout": True})).status == 200
    script = next(block.code for block in blocks_of("docs/recipes/chat.md") if "post.sh" in block.code)
    with HTTPServer(("127.0.0.1", 0), Chat) as chat:
        threading.Thread(target=chat.serve_forever, daemon=True).start()
        hook = f"HOOK=http://127.0.0.1:{chat.server_port}/"
        await watching(sandbox, node, "sh", "-ec", f"{script}\n{hook} ./post.sh")
        message = "INC-412 $(touch hacked) `touch hacked` \"' <!channel> @channel *now* \\n"
        query = {"author": "ann@web-1", "message": message}
        assert (await node.call("PATCH", "/v1/value", params=query, json={"checkout": False})).status == 200

        async def is_posted() -> bool:
            return len(posts) == 3

        await eventually(is_posted, 30, "it is posted again")  # with the next heartbeat of the node
        chat.shutdown()
    text = {"type": "plain_text", "text": f"ann@web-1: {message}\n.checkout: true -> false"}
    escaped = html.escape(text["text"], quote=False)
    assert posts == [{"text": escaped, "mrkdwn": False, "blocks": [{"type": "section", "text": text}]}] * 3
    assert times[1] - times[0] >= 2, "Retry-After is honoured"
    assert not (sandbox.directory / "hacked").exists()
