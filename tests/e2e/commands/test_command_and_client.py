"""The `onevalue` command and the Twisted client, with real processes, nodes and sockets.

A small scripted server provides rare and invalid node behaviour.
"""

import json
import os
import random
import re
import socket
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import pytest
import pytest_twisted
from twisted.internet.ssl import Certificate
from twisted.web.client import BrowserLikePolicyForHTTPS

from onevalue.client import Client, UnreachableError
from onevalue.client.blocking import http as wire
from onevalue.client.plans import Lost, NotSent, Request
from onevalue.client.responses import Response
from tests.lab.command_process import COMMAND_TIME_MAX_S, NOBODY, ROOT, run
from tests.lab.processes import Process
from tests.lab.sandbox import Sandbox
from tests.support.client.scripted_node import (
    STREAM_HEAD,
    Script,
    certified,
    event,
    raw_response,
    scripted_node,
    state_json,
)
from tests.support.manual.blocks import blocks_of
from tests.support.waiting import eventually, reactor
from tools.loopback import reserve_address


@pytest_twisted.ensureDeferred
async def test_any_stored_value_round_trips_through_get_and_set(sandbox: Sandbox) -> None:
    """The limit applies to the canonical size, regardless of escapes and indentation."""
    node = await sandbox.node("n").start()
    flags = {f"host{number:05}": {"on": True, "percent": number} for number in range(1500)}
    for value in ({"notice": "Обслуживание " * 2200}, flags):
        for text in (json.dumps(value, indent=4), json.dumps(value, ensure_ascii=False)):
            assert (await run(node, sandbox, "set", "-", "--yes", "--json", stdin=text.encode()))[::2] == (0, "")
            warning = "onevalue: written, and .percent is new\n"
            if value is flags:
                warning = "onevalue: written, but .percent is new. The similar key .host00000.percent is still 0\n"
            assert (await run(node, sandbox, "set", ".percent=5", "--json"))[::2] == (0, warning)
            status, _, err = await run(node, sandbox, "set", "5", "--yes", "--json")
            assert status == 0
            assert all(line.startswith("onevalue: note: ") for line in err.splitlines())
            assert ("host00000.on: is removed" in err) == (value is flags)
            assert (await run(node, sandbox, "undo", "--yes"))[0] == 0
            assert (await node.value())["value"] == {**value, "percent": 5}
            response = await node.call("PUT", "/v1/value", data=text.encode())
            assert (response.status, response.json()["value"]) == (200, value)


@pytest_twisted.ensureDeferred
async def test_unwritable_output_is_reported(sandbox: Sandbox) -> None:
    node = await sandbox.node("n").start()
    assert (await node.set(7)).status == 200  # or `get` would say that nobody has written yet
    environ = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT), "ONEVALUE_URL": node.url}
    line = f"{sys.executable} -m onevalue get > /dev/full"
    process = Process("onevalue", ["/bin/sh", "-c", line], environ, sandbox.directory)
    assert await process.ended(COMMAND_TIME_MAX_S) == 1
    assert process.output == "onevalue: standard output: No space left on device\n"


@pytest_twisted.ensureDeferred
async def test_proxy_variables_are_ignored(sandbox: Sandbox) -> None:
    """This includes the health check in deploy/Dockerfile. A proxy could not reach 127.0.0.1."""
    node = await sandbox.node("n").start()
    [line] = re.findall(r"^    CMD (.*)$", (ROOT / "deploy" / "Dockerfile").read_text(), re.MULTILINE)
    check = json.loads(line)
    environ = {"PYTHONPATH": str(ROOT), "ONEVALUE_URL": node.url, "ONEVALUE_BIND": node.host, "http_proxy": NOBODY}
    for words in (["-m", "onevalue", "get"], check[1:]):
        process = Process("python", [sys.executable, *words], environ, sandbox.directory)
        assert await process.ended(COMMAND_TIME_MAX_S) == 0, process.output


@pytest_twisted.ensureDeferred
async def test_the_cluster_commands_work(sandbox: Sandbox) -> None:
    one, other = await sandbox.cluster(2)
    text = (await run(one, sandbox, "members"))[1]
    assert [line.split()[::2][:2] for line in text.splitlines()[1:]] == [["n1", "alive"], ["n2", "alive"]]
    members = json.loads((await run(one, sandbox, "members", "--json"))[1])["members"]
    assert {member["address"] for member in members} == {one.host, other.host}
    assert "2 of 2 have the value" in (await run(one, sandbox, "status"))[1]
    status, text, _ = await run(one, sandbox, "query", "onevalue", "--ack")
    assert (status, sorted(line.split()[0] for line in text.splitlines()[1:])) == (0, ["heard", "n1", "n2"])
    assert (await run(one, sandbox, "event", "deploy", "7"))[:2] == (0, "sent deploy\n")

    async def has_output() -> bool:
        return "user event deploy" in other.output

    await eventually(has_output, 5, "the other node has the event")
    await other.kill()
    await one.sees({"n2": "failed"}, 20)
    assert (await run(one, sandbox, "force-leave", "n2"))[:2] == (0, "n2 counts as left\n")
    await one.sees({"n2": "left"})
    assert (await run(one, sandbox, "force-leave", "nobody"))[0] == 1


@pytest_twisted.ensureDeferred
async def test_the_keys_command_rotates_keys_without_showing_them_to_ps(sandbox: Sandbox) -> None:
    old, new = sandbox.directory / "old.key", sandbox.directory / "new.key"
    for path, byte in [(old, "A"), (new, "B")]:
        path.write_text(byte * 43 + "=\n")
        path.chmod(0o600)
    node = await sandbox.node("n", options=["--key-file", str(old)]).start()
    assert (await run(node, sandbox, "keys", "install", "--key-file", str(new)))[:2] == (0, "done by all 1 nodes\n")
    assert (await run(node, sandbox, "keys", "use", stdin=new.read_bytes()))[0] == 0
    assert len((await run(node, sandbox, "keys", "list"))[1].splitlines()) == 3
    assert (await run(node, sandbox, "keys", "remove", "--key-file", str(old)))[0] == 0
    keys = json.loads((await run(node, sandbox, "keys", "list", "--json"))[1])
    assert list(keys["keys"].values()) == list(keys["primary_keys"].values()) == [1]
    status, _, err = await run(node, sandbox, "keys", "remove", "--key-file", str(new))
    assert (status, "409" in err) == (1, True)


@pytest_twisted.ensureDeferred
async def test_the_client_fails_over_when_a_node_is_down(sandbox: Sandbox) -> None:
    node = await sandbox.node("n").start()
    urls = f"{NOBODY},{node.url}"
    assert (await run(urls, sandbox, "set", "7"))[0] == 0
    assert await run(urls, sandbox, "get") == (0, "7\n", "")
    status, out, err = await run(f"{NOBODY},http://127.0.0.2:9", sandbox, "set", "8")
    assert (status, out) == (1, "")
    assert NOBODY in err
    assert "http://127.0.0.2:9" in err


@pytest_twisted.ensureDeferred
async def test_an_interrupted_write_has_an_unknown_outcome(sandbox: Sandbox) -> None:
    """Only a conditional write may be retried at another node."""
    node = await sandbox.node("n").start()

    def drop_writes(connection: socket.socket, request: bytes) -> None:
        if request.startswith(b"GET "):
            connection.sendall(raw_response(200, state_json(0, 42)))

    with scripted_node(drop_writes) as cutting:
        urls = f"{cutting.url},{node.url}"
        status, out, err = await run(urls, sandbox, "set", "7")
        assert (status, out) == (5, "")
        assert "unknown whether" in err
        assert await node.get() == "42"
        tag = (await node.call("GET", "/v1/value")).header("ETag")
        assert tag is not None
        assert (await run(urls, sandbox, "set", "7", "--if-match", tag))[0] == 0
        assert await node.get() == "7"
        assert sum(request.startswith(b"PUT ") for request in cutting.requests) == 2


@pytest_twisted.ensureDeferred
async def test_confirmation_history_and_undo(sandbox: Sandbox) -> None:
    def script(connection: socket.socket, request: bytes) -> None:
        line = request.partition(b"\r\n")[0].decode()
        written, winner = state_json(6, 7), state_json(6, 8)
        match line.split(" ")[:2]:
            case ["GET", "/v1/value"]:
                connection.sendall(raw_response(200, state_json(5, 1)))
            case ["GET", path] if path.startswith("/v1/history"):
                entries = [{**state_json(5, 1), "source": "set"}, {**state_json(4, {"a": 1}), "source": "event"}]
                connection.sendall(raw_response(200, {"earlier": [], "history": entries, "history_max": 100}))
            case ["PUT", path] if path.startswith("/v1/value?ack=all&timeout=1.0&"):
                acks = {"needed": 3, "held": 2}
                connection.sendall(raw_response(504, {"detail": "too few", "acks": acks, "written": written}))
            case ["PUT", path] if path.startswith("/v1/value?ack=2&timeout=5.0&"):
                connection.sendall(raw_response(409, {"detail": "lost", "winner": winner, "written": written}))
            case ["PUT", _]:
                connection.sendall(raw_response(200, state_json(6, {"a": 1})))

    with scripted_node(script) as node:
        assert (await run(node.url, sandbox, "set", "7", "--ack", "all", "--ack-timeout", "1"))[0] == 4
        status, out, _ = await run(node.url, sandbox, "set", "7", "--ack", "2", "--json")
        assert (status, json.loads(out)["winner"]["value"]) == (3, 8)
        text = (await run(node.url, sandbox, "history"))[1]
        assert [row.split()[-1] for row in text.splitlines()] == ["CHANGED", "1", "1}"]
        node.requests.clear()
        tag = state_json(4, {"a": 1})["tag"]
        assert (await run(node.url, sandbox, "set", "--from-history", tag))[0] == 0
        put = next(request for request in node.requests if request.startswith(b"PUT"))
        assert f'if-match: "{state_json(5, 1)["tag"]}"'.encode() in put.lower()
        assert put.endswith(b'\r\n\r\n{"a":1}')


@pytest_twisted.ensureDeferred
async def test_a_request_is_bounded_in_time_and_size(sandbox: Sandbox) -> None:  # noqa: ARG001  # its report
    """The error distinguishes a request that may have arrived from one that was never sent."""
    stop = threading.Event()

    def drip(connection: socket.socket, _request: bytes) -> None:
        connection.sendall(b"HTTP/1.1 200 OK\r\nX: ")
        while not stop.wait(0.05):
            connection.sendall(b"x")

    def drip_body(connection: socket.socket, _request: bytes) -> None:
        connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
        while not stop.wait(0.05):
            connection.sendall(b"x")

    def endless(connection: socket.socket, _request: bytes) -> None:
        connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
        while not stop.is_set():
            connection.sendall(b"x" * 1_000_000)

    request = Request("GET", "/v1/value")
    for script, why in [
        (drip, "timed out"),
        (drip_body, "timed out"),
        (sending(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n123"), wire.TRUNCATED),
        (sending(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n123"), wire.TRUNCATED),
        (sending(b""), "the connection was closed without a response"),
        (sending(b"SSH-2.0\r\n\r\n"), "not HTTP"),
        (endless, "exceeds"),
    ]:
        with scripted_node(script) as node:
            outcome = await in_thread(node.url, request, 5.0 if script is endless else 0.5)
            assert isinstance(outcome, Lost), (why, outcome)
            assert why in outcome.reason
    stop.set()
    assert await in_thread(NOBODY, request, 5.0) == NotSent("Connection refused")
    assert isinstance(await in_thread("http://empty..label", request, 5.0), NotSent)
    with scripted_node(lambda connection, _: connection.sendall(raw_response(404, {}))) as node:
        assert await in_thread(node.url + "/base/", request, 5.0) == Response(404, None, b"{}")
        assert node.requests[0].startswith(b"GET /base/v1/value HTTP/1.1\r\n")
        assert isinstance(await in_thread(f"https://127.0.0.1:{node.port}", request, 0.5), NotSent)


def test_each_address_of_a_name_is_tried(monkeypatch: pytest.MonkeyPatch) -> None:
    request, response = Request("GET", "/v1/value"), raw_response(200, state_json(5, 1))
    silent_host = reserve_address()
    with silent_port(silent_host) as port, scripted_node(sending(response)) as node:
        silent, refusing, working = (silent_host, port), (reserve_address(), port), ("127.0.0.1", node.port)
        cases = [
            ([silent, working], True),
            ([refusing, silent, working], True),
            ([working, silent], True),
            ([silent, refusing], False),
        ]
        for number, (addresses, responds) in enumerate(cases):
            found = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", address) for address in addresses]
            monkeypatch.setattr(socket, "getaddrinfo", lambda *_, found=found, **__: found)
            url = f"http://name-{number}.example:8080"  # a new name, because lookups are reused
            outcome = wire.exchange(url, request, 20.0 if responds else 0.5)
            assert isinstance(outcome, Response if responds else NotSent), (addresses, outcome)


@contextmanager
def silent_port(host: str = "127.0.0.1") -> Iterator[int]:
    """A port with a full backlog. Linux drops new connections, like a host that is powered off."""
    with socket.create_server((host, 0), backlog=0) as server, ExitStack() as waiting:
        for _ in range(2):
            link = waiting.enter_context(socket.socket())
            link.setblocking(False)
            link.connect_ex(server.getsockname())
        yield server.getsockname()[1]


def sending(data: bytes) -> Script:
    return lambda connection, _: connection.sendall(data)


async def in_thread(url: str, request: Request, timeout_s: float) -> Any:
    from twisted.internet.threads import deferToThread  # noqa: PLC0415  # it imports the reactor

    return await deferToThread(wire.exchange, url, request, timeout_s)


@pytest_twisted.ensureDeferred
async def test_https_requires_a_trusted_certificate(sandbox: Sandbox) -> None:
    tls, ca_file = certified(sandbox.directory)
    response = raw_response(200, state_json(5, 1))
    with scripted_node(lambda connection, _: connection.sendall(response), tls) as node:
        status, _, err = await run(node.url, sandbox, "set", "7")
        assert (status, node.requests) == (1, [])
        assert "its certificate is not trusted: " in err
        assert "ONEVALUE_CA_FILE" in err
        assert await run(node.url, sandbox, "get", "--ca-file", str(ca_file)) == (0, "1\n", "")
        assert (await run(node.url, sandbox, "get", "--ca-file", "/nonexistent"))[0] == 2
        doubting = Client(reactor, [node.url])
        with pytest.raises(UnreachableError, match="verify failed"):
            await doubting.get()
        await doubting.stop()
        authority = Certificate.loadPEM(ca_file.read_bytes())
        trusting = Client(reactor, [node.url], tls=BrowserLikePolicyForHTTPS(authority))
        assert (await trusting.get()).value == 1
        await trusting.stop()


@pytest_twisted.ensureDeferred
async def test_a_twisted_program_watches(sandbox: Sandbox) -> None:  # noqa: ARG001  # its report
    gone = threading.Event()

    def script(connection: socket.socket, _request: bytes) -> None:
        connection.sendall(STREAM_HEAD + event(4 + len(node.requests), len(node.requests)))
        if len(node.requests) > 1:
            assert connection.recv(1) == b""
            gone.set()

    with scripted_node(script) as node:
        client = Client(reactor, [node.url], rng=random.Random(1))
        began_s, watched = reactor.seconds(), client.watch()
        await watched.ready().addTimeout(60, reactor)
        assert (watched.value, watched.generation) == (1, 5)
        await watched.changed().addTimeout(60, reactor)
        assert (watched.value, watched.generation) == (2, 6)
        assert watched.staleness_s <= reactor.seconds() - began_s
        await client.stop()
        await eventually(lambda: closed(gone), 5, "the connection is gone")
        assert watched.value == 2


@pytest_twisted.ensureDeferred
async def test_the_example_of_the_documentation_runs(sandbox: Sandbox) -> None:
    on, off = {"checkout": True}, {"checkout": False}

    def script(connection: socket.socket, request: bytes) -> None:
        line = request.partition(b"\r\n")[0]
        if line.startswith(b"GET /v1/watch"):
            connection.sendall(STREAM_HEAD + event(6, off))
            connection.recv(1)
        else:
            connection.sendall(
                raw_response(200, state_json(6, off) if line.startswith(b"PATCH") else state_json(5, on))
            )

    [example] = [each.code for each in blocks_of("docs/guides/twisted.md") if "react(main)" in each.code]
    path = sandbox.directory / "example.py"
    with scripted_node(script) as node:
        path.write_text(example.replace("http://127.0.0.1:8080", node.url))
        environ = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT)}
        process = Process("example", [sys.executable, str(path)], environ, sandbox.directory)
        assert await process.ended(20) == 0, process.output
    written, changed, kept = process.output.splitlines()
    value, generation, staleness_s = kept.split()
    assert (written, changed, value, generation) == ("False", "checkout: False", "False", "6")
    assert 0 <= float(staleness_s) < 10


async def closed(event_: threading.Event) -> bool:
    return event_.is_set()
