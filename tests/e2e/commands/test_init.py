"""`onevalue init` secures a cluster, and `onevalue status` reports its health."""

import re
import shlex

import pytest
import pytest_twisted

from tests.lab.command_process import NOBODY, printed, run
from tests.lab.sandbox import Sandbox, free_address
from tests.support.waiting import eventually


@pytest_twisted.ensureDeferred
async def test_the_options_that_init_prints_secure_a_cluster(sandbox: Sandbox) -> None:
    hosts = [free_address(), free_address()]
    status, out, _ = await run(NOBODY, sandbox, "init", "--dir", str(sandbox.directory), "--join", ",".join(hosts))
    commands = [shlex.split(line) for line in out.splitlines() if line.startswith("    ")]
    start, export, write, read, _cache, create = commands
    assert (status, start[:2], write[:2]) == (0, ["onevalue", "run"], ["onevalue", "set"])
    one, other = (sandbox.node(f"n{i}", host=host, options=start[2:]) for i, host in enumerate(hosts))
    one.spawn()
    other.spawn()
    for node in (one, other):
        await eventually(node.is_ready, 20, f"{node.name} is ready")
    assert export == ["export", f"ONEVALUE_URL={one.url},{other.url}"]
    assert (await run(one, sandbox, *write[1:]))[0] == 0

    async def is_replicated() -> bool:
        return "example" in (await run(other, sandbox, *read[1:]))[1]

    await eventually(is_replicated, 10, "n1 has the write")
    assert (await run(one, sandbox, *create[1:]))[0] == 0
    assert (await one.call("GET", "/get")).status == 401
    status, _, err = await run(one, sandbox, "set", ".example=2")
    assert (status, "--token-file" in err) == (1, True)
    keyless = await sandbox.node("keyless", join=[one]).start(ready=False)

    async def is_refused() -> bool:
        response = await keyless.call("GET", "/readyz")
        return response.status == 503 and "key" in response.text

    await eventually(is_refused, 10, "the node without a key reports why it is not ready")
    assert (await keyless.set(5)).status == 503
    assert list(await keyless.members()) == ["keyless"]
    assert "keyless" not in await printed(one, sandbox, "members", *read[2:])
    secrets = re.findall(
        r"[A-Za-z0-9+/=]{40,}", "".join(path.read_text() for path in sandbox.directory.glob("onevalue[.-]*"))
    )
    assert len(secrets) == 5
    assert not any(secret in out + sandbox.report() for secret in secrets)


@pytest.mark.without("key-file", "value-dir")  # the test supplies a key; a number has no keys for a value directory
@pytest_twisted.ensureDeferred
async def test_status_names_what_is_wrong(sandbox: Sandbox) -> None:
    one, other = await sandbox.cluster(2)
    assert (await one.set(43)).status == 200
    await other.holds(43)
    status, out, _ = await run(one, sandbox, "status")
    lines = out.splitlines()
    assert (status, lines[:2]) == (0, ["health   healthy", "value    43"])
    await other.kill()
    await one.sees({other.name: "failed"}, 30)
    status, out, _ = await run(one, sandbox, "status")
    assert status == 0
    assert re.match(r"health   not healthy: .* down\n", out)
