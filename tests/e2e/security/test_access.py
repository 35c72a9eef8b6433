"""Tokens, TLS and host names with real processes."""

from collections.abc import Sequence

import pytest
import pytest_twisted

from onevalue import Nodes
from tests.lab.certificates import Authority, Pair
from tests.lab.http_client import HTTP_PORT
from tests.lab.sandbox import Node, Sandbox, run_twistd
from tests.lab.secured_processes import (
    OTHER,
    READ,
    WRITE,
    assert_silent,
    bearer,
    tls_node,
    token_file,
)
from tests.support.load.raw import connect, exchange
from tests.support.waiting import eventually


async def shown(node: Node, words: str) -> None:
    async def check() -> bool:
        return words in node.output

    await eventually(check, 10, f"{words!r} in the log of {node.name}")


@pytest.mark.without("key-file")  # the warning is about /notify, which a key closes
@pytest_twisted.ensureDeferred
async def test_tokens_are_reloaded_on_sighup(sandbox: Sandbox) -> None:
    path = token_file(sandbox, f"write {WRITE}", f"read {READ}")
    node = await sandbox.node("n", options=["--token-file", str(path)]).start()
    assert node.process is not None

    async def statuses() -> list[int]:
        return [
            (await node.call("GET", "/get", headers=headers)).status
            for headers in ({}, bearer(READ), bearer(WRITE), bearer(OTHER))
        ]

    async def level() -> str:
        return (await node.call("GET", "/v1/fleet", headers=bearer(WRITE))).json()["health"]["level"]

    assert await statuses() == [401, 200, 200, 401]
    for content, words in [(f"write {OTHER}\nred {READ}\n", "in line 2"), ("", "no token")]:
        path.write_text(content)
        node.process.signal("HUP")
        await shown(node, words)
    assert await statuses() == [401, 200, 200, 401]
    assert await level() == "bad", "the file and the valid tokens differ"
    path.write_text(f"write {WRITE}\nread {OTHER}\n")
    node.process.signal("HUP")
    await shown(node, "reloaded the tokens: 1 write and 1 read")
    assert await level() == "good"
    assert await statuses() == [401, 401, 200, 200]
    path.write_text(f"write {WRITE}\n")
    node.process.signal("HUP")
    await shown(node, "reloaded the tokens: 1 write and 0 read")
    assert await statuses() == [401, 401, 200, 401]
    [sentence] = (await node.call("GET", "/v1/status", headers=bearer(WRITE))).json()["exposure"]
    assert "/strict/tasks are unauthenticated" in sentence
    assert "--key-file" in sentence
    assert sentence in node.output
    await node.stop()
    assert_silent(sandbox)


@pytest_twisted.ensureDeferred
async def test_cached_responses_and_streams_end_with_their_token(sandbox: Sandbox) -> None:
    path = token_file(sandbox, f"write {WRITE}", f"read {READ}")
    node = await sandbox.node("n", options=["--token-file", str(path)]).start()
    assert node.process is not None
    head = f"HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {READ}\r\n\r\n".encode()
    stream = await connect(node.host, HTTP_PORT, b"GET /v1/watch " + head)
    await stream.until(lambda raw: b"data: " in raw.received, 5)
    reader = await connect(node.host, HTTP_PORT)
    for _ in range(5):
        reader.received = b""
        reader.send(b"GET /get " + head)
        await reader.until(lambda raw: b"200 OK" in raw.received and raw.received.endswith(b"42"), 5)
    assert (await node.call("GET", "/v1/status", headers=bearer(WRITE))).json()["http"]["requests_remembered"]
    path.write_text(f"write {WRITE}\nread {OTHER}\n")
    node.process.signal("HUP")
    await stream.until(lambda raw: raw.received.endswith(b"0\r\n\r\n"), 5)
    reader.send(b"GET /get " + head)
    await reader.until(lambda raw: b"401 Unauthorized" in raw.received, 5)
    for raw in (stream, reader):
        raw.abort()


@pytest_twisted.ensureDeferred
async def test_sighup_does_not_end_a_node_without_tokens(sandbox: Sandbox) -> None:
    node = await sandbox.node("n").start()
    assert node.process is not None
    node.process.signal("HUP")
    await shown(node, "SIGHUP")
    assert (await node.set(7)).text == "7"


@pytest_twisted.ensureDeferred
async def test_a_page_that_rebinds_its_name_is_misdirected(sandbox: Sandbox) -> None:
    """On a loopback address, the Host header must name this host or be listed in --host-names."""
    node = await sandbox.node("n", options=["--host-names", "db.example, db2.example"]).start()
    for host, status in [
        ("evil.example:8080", 421),
        ("evil.example", 421),
        ("localhost:8080", 200),
        ("n", 200),
        ("db2.example:8080", 200),
        (f"{node.host}:8080", 200),
    ]:
        line = f"GET /get HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n"
        response = await exchange(node.host, HTTP_PORT, line.encode())
        assert response.startswith(f"HTTP/1.1 {status} ".encode()), (host, response)
        assert (b"--host-names" in response) == (status == 421)


@pytest.mark.without("key-file")  # with a key nodes call each other at the port of gossip, without TLS
@pytest_twisted.ensureDeferred
async def test_nodes_exchange_states_over_tls(sandbox: Sandbox) -> None:
    authority = Authority.new(sandbox.directory / "ca")
    trusting = ["--ca-file", str(authority.file), "--broadcast-interval", "0.2"]
    n1 = tls_node(sandbox, authority, "n1", options=trusting)
    between = Authority(sandbox.directory / "ca", "between", above=authority)
    n2 = tls_node(sandbox, between, "n2", options=trusting, join=[n1.host])
    n2.authority = authority
    for node in (n1, n2):
        await node.start()
    assert (await n1.set(7)).text == "7"
    await n2.holds(7)
    for trusted in (authority, between):
        assert Nodes([n2.url], ca_file=str(trusted.file)).get().value == 7
    members = await n1.members()
    assert members["n2"]["http"] == n2.url
    for origin, status in [(n1.url, 200), (n1.url.replace("https", "http"), 403)]:
        assert (await n1.call("PUT", "/v1/value", json=8, headers={"Origin": origin})).status == status

    async def exchanged() -> bool:
        spread = (await n1.call("GET", "/v1/status")).json()["spread"]
        assert spread.get("failures", 0) == 0
        return bool(spread["exchanges"] > 2)

    await eventually(exchanged, 10, "exchanges over TLS")
    assert "Traceback" not in n1.output + n2.output


@pytest.mark.without("key-file")  # as above
@pytest.mark.parametrize("fault", ["untrusted", "address", "platform"])
@pytest_twisted.ensureDeferred
async def test_a_certificate_that_does_not_verify_is_refused(sandbox: Sandbox, fault: str) -> None:
    authority, untrusted = (Authority.new(sandbox.directory / name, name) for name in ("ours", "untrusted"))
    good = tls_node(
        sandbox,
        authority,
        "good",
        options=["--broadcast-interval", "0.2", "--join-timeout", "1"]
        + ([] if fault == "platform" else ["--ca-file", str(authority.file)]),
    )
    bad = tls_node(
        sandbox,
        untrusted if fault == "untrusted" else authority,
        "bad",
        pair_for="127.0.0.1" if fault == "address" else None,
        join=[good.host],
        options=["--ca-file", str(authority.file), "--broadcast-interval", "3600"],
    )
    await good.start()
    bad.spawn()
    await good.sees({"bad": "alive"})
    await shown(good, f"no exchange with bad: the certificate of {bad.host} is refused")
    spread = (await good.call("GET", "/v1/status")).json()["spread"]
    assert spread["answers_unauthenticated"] > 0
    assert "Traceback" not in good.output


@pytest_twisted.ensureDeferred
async def test_an_unusable_file_gives_a_one_line_error(sandbox: Sandbox) -> None:
    one, other = (Authority.new(sandbox.directory / "ca").pair(name, "127.0.0.1") for name in "ab")
    loose = token_file(sandbox, f"write {WRITE}")
    loose.chmod(0o644)
    broken = sandbox.directory / "broken"
    broken.write_text(f"wrote {WRITE}\n")
    broken.chmod(0o600)
    cases: Sequence[tuple[str, str, str]] = [
        ("--http", Pair(one.certificate, sandbox.directory / "none").endpoint("127.0.0.1", 8443), "No such file"),
        ("--http", Pair(one.key, one.key).endpoint("127.0.0.1", 8443), "certKey="),
        ("--http", Pair(one.certificate, other.key).endpoint("127.0.0.1", 8443), "does not match"),
        ("--ca-file", str(one.key), str(one.key)),
        ("--token-file", str(loose), f"chmod 600 {loose}"),
        ("--token-file", str(broken), "line 1"),
    ]
    for option, value, words in cases:
        status, output = await run_twistd(sandbox.directory, "--no-journal", f"{option}={value}")
        assert status == 1, output
        assert option in output.splitlines()[-1], output
        assert words in output.splitlines()[-1], output
        assert "Traceback" not in output
        assert WRITE not in output
