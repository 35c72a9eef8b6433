"""The audit trail with real processes."""

import json
import time
from base64 import b64encode

import pytest
import pytest_twisted
from twisted.internet.defer import Deferred, gatherResults

from tests.lab.command_process import printed, run
from tests.lab.processes import Process
from tests.lab.proxies import KINDS_OF_UPSTREAMS, NGINX
from tests.lab.sandbox import Node, Sandbox, free_address, request
from tests.support.manual.blocks import ROOT
from tests.support.skips import skip_if_missing
from tests.support.waiting import eventually
from tools.bench.deadlines import Deadline

WRITES = 1000
CLIENTS = 25


async def write(nodes: list[Node], numbers: range) -> None:
    """Write each number to a key, from concurrent clients on all nodes."""

    async def client(index: int) -> None:
        for number in numbers[index::CLIENTS]:
            patch = json.dumps({f"k{index}": number}).encode()
            response = await nodes[index % len(nodes)].call("PATCH", "/v1/value", data=patch)
            assert response.status == 200, response.text

    await gatherResults([Deferred.fromCoroutine(client(index)) for index in range(CLIENTS)], consumeErrors=True)


@pytest_twisted.ensureDeferred
@pytest.mark.timed
async def test_every_host_lists_every_write_once(sandbox: Sandbox) -> None:
    nodes = first, second, third = await sandbox.cluster(3)
    export = ("audit", "--json", "--cursor-file", str(sandbox.directory / "cursor"))
    await first.call("PUT", "/v1/value?ack=all", data=b"{}")
    await write(nodes, range(400))
    await second.stop()
    await write([first, third], range(400, 600))
    await second.start()
    await write(nodes, range(600, 800))
    await third.kill()
    await write([first, second], range(800, WRITES))
    _, exported, errors = await run(first, sandbox, *export)
    assert "may be missing: n3" in errors
    await third.start()
    for node in nodes:
        await node.sees({each.name: "alive" for each in nodes})

    exported += await printed(first, sandbox, *export)
    outputs, times_s = [], []
    for node in nodes:
        began_s = time.monotonic()
        status, output, errors = await run(node, sandbox, "audit", "--json")
        times_s.append(time.monotonic() - began_s)
        assert (status, errors) == (0, "")
        outputs.append(output)
    Deadline.AUDIT.record(min(times_s))
    assert outputs == [outputs[0]] * 3
    entries = [json.loads(line) for line in outputs[0].splitlines()[:-1]]  # the oldest is the empty document
    assert sorted(entry["new"] for entry in entries) == [*range(WRITES)]
    assert sorted(exported.splitlines()) == sorted(outputs[0].splitlines())


@pytest_twisted.ensureDeferred
async def test_the_user_of_a_login_proxy_is_the_author(sandbox: Sandbox) -> None:
    """With deploy/nginx-login.conf. A user without a token of their own can only read."""
    skip_if_missing(None if NGINX else "install Debian's package nginx")
    tokens = sandbox.directory / "proxy-tokens"
    tokens.touch(0o600)
    tokens.write_text(f"write {'a' * 32} ann\nread {'r' * 32}\n")
    node = await sandbox.node("n1", options=["--token-file", str(tokens)]).start()
    address = f"{free_address()}:8443"
    block = (ROOT / "deploy/nginx-login.conf").read_text("utf-8")
    names = {"ANNS_TOKEN": "a" * 32, "READ_TOKEN": "r" * 32, "8443": address, "http://127.0.0.1:8080": node.url}
    for name, text in names.items():
        block = block.replace(name, text)
    directories = "".join(f"{kind}_temp_path {kind};\n" for kind in KINDS_OF_UPSTREAMS)
    (sandbox.directory / "nginx.conf").write_text(
        f"pid nginx.pid;\nevents {{}}\nhttp {{ access_log off;\n{directories}{block}}}"
    )
    (sandbox.directory / "users.htpasswd").write_text("ann:{PLAIN}secret\nbob:{PLAIN}secret\n")
    options = [
        "-p",
        str(sandbox.directory),
        "-e",
        "stderr",
        "-c",
        "nginx.conf",
        "-g",
        "daemon off; master_process off;",
    ]
    nginx = Process("nginx", [str(NGINX), *options], {}, sandbox.directory)

    def login(user: bytes) -> dict[str, str]:
        return {"Authorization": f"Basic {b64encode(user + b':secret').decode()}", "Cookie": "session=" + "x" * 12_000}

    async def requires_login() -> bool:
        return (await request("GET", f"http://{address}/")).status == 401

    try:
        await eventually(requires_login, 20, "nginx is up")
        for user, status in ((b"bob", 403), (b"ann", 200)):
            written = await request("PUT", f"http://{address}/v1/value?author=eve", data=b"7", headers=login(user))
            assert written.status == status
        audit = await request("GET", f"http://{address}/v1/audit", headers=login(b"bob"))
        assert [(entry["author"], entry["new"]) for entry in audit.json()["entries"]] == [("ann", 7)]
    finally:
        await nginx.kill()
