"""A switch that is changed on one host reaches every kind of program on the others."""

import json
import os
import re
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path
from subprocess import PIPE, STDOUT

import pytest
import pytest_twisted

from tests.lab.certificates import Authority
from tests.lab.command_process import ROOT, run
from tests.lab.npm import node_modules, require_package
from tests.lab.processes import Process
from tests.lab.sandbox import Node, Sandbox
from tests.lab.secured_processes import tls_node, token_file
from tests.support.skips import skip_if_missing
from tests.support.waiting import at_once, eventually
from tools.bench.deadlines import Deadline

pytestmark = pytest.mark.timed

STARTED_WITHIN_S = 30.0
TOKEN = "a-token-to-write-of-tests"

PRINT = 'date +"$1 %s.%N"'
"""Prints whether the checkout is open, and when the program saw that."""

# Each program prints "true TIME" at its start, and "false TIME" when it sees that the checkout is closed.
PYTHON = """
import onevalue, time
for reading in onevalue.watch():
    print(str(reading.value["checkout"]).lower(), time.time(), flush=True)
"""
OPENFEATURE_PYTHON = """
import time
from openfeature import api
from openfeature.contrib.provider.ofrep import OFREPProvider
api.set_provider(OFREPProvider("URL"))
while True:
    print(str(api.get_client().get_boolean_value("checkout", False)).lower(), time.time(), flush=True)
    time.sleep(0.05)
"""
OPENFEATURE_JS = """
import { OpenFeature } from '@openfeature/server-sdk';
import { OFREPProvider } from '@openfeature/ofrep-provider';
await OpenFeature.setProviderAndWait(new OFREPProvider({ baseUrl: 'URL' }));
setInterval(async () => {
  console.log(await OpenFeature.getClient().getBooleanValue('checkout', false), Date.now() / 1000);
}, 50);
"""
EXEC = f"""
exec onevalue watch --exec sh -c 'set -- $(grep -o "true\\|false" FILE); {PRINT}'
"""
FILE = f"while sleep 0.05; do set -- $(cat FOLDER/checkout); {PRINT}; done"
REDIS = f"""
redis-cli -h HOST GET value | grep -q true && set -- true && {PRINT}
redis-cli -h HOST SUBSCRIBE value | while read -r line; do case $line in *false*) set -- false; {PRINT};; esac; done
"""
HAPROXY = f"""
(exec haproxy -f haproxy.cfg) & (exec onevalue watch --exec ./apply.sh) &
while sleep 0.05; do
    code=$(curl -so /dev/null -w '%{{http_code}}' http://HOST:8000/checkout)
    case $code in 200) set -- true;; 503) set -- false;; esac
    {PRINT}
done
"""


def program(
    sandbox: Sandbox, node: Node, name: str, command: Sequence[str], *, stderr: int = STDOUT, **environ: str
) -> Process:
    own = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "PYTHONPATH": str(ROOT)}
    places = {"URL": node.url, "HOST": node.host, "FILE": f"{node.name}.value", "FOLDER": f"{node.name}.values"}
    filled = [re.sub("|".join(places), lambda found: places[found[0]], each) for each in command]
    return Process(name, filled, {**own, "ONEVALUE_URL": node.url, **environ}, sandbox.directory, stderr=stderr)


def shell(sandbox: Sandbox, node: Node, name: str, code: str, **environ: str) -> Process:
    return program(sandbox, node, name, ["bash", "-c", code], **environ)


async def sees(program: Process, word: str) -> float:
    """Wait until a program prints this word, and return the timestamp after it."""

    async def seen() -> re.Match[str] | None:
        program.assert_running()
        return re.search(rf"^{word} ([0-9.]+)$", program.output, re.MULTILINE)

    found = await eventually(seen, STARTED_WITHIN_S, f"{program.name} sees {word}")
    assert found is not None
    return float(found[1])


async def all_see_the_switch(sandbox: Sandbox, node: Node, programs: Sequence[Process], **environ: str) -> None:
    try:
        await at_once(*(sees(each, "true") for each in programs))
        command = [sys.executable, "-m", "onevalue.cli.main", "set", ".checkout=false", "--json"]
        switch = program(sandbox, node, "onevalue set", command, stderr=PIPE, **environ)
        assert await switch.ended() == 0, switch.errors
        written_s = json.loads(switch.output)["time"]
        for each in programs:
            Deadline.SWITCH.record(await sees(each, "false") - written_s)
    finally:
        for each in programs:
            each.signal_group("KILL")
        await at_once(*(each.ended() for each in programs))


@pytest_twisted.ensureDeferred
async def test_a_switch_reaches_every_kind_of_program(sandbox: Sandbox) -> None:
    missing = [each for each in ("redis-cli", "haproxy", "socat", "jq", "node") if shutil.which(each) is None]
    skip_if_missing(f"install Debian's packages for {' '.join(missing)}" if missing else None)
    require_package("openfeature.contrib.provider.ofrep", "openfeature-provider-ofrep")
    (sandbox.directory / "node_modules").symlink_to(node_modules())
    n1, n2, n3 = await sandbox.cluster(3)
    assert (await run(n1, sandbox, "set", '{"checkout": true}', "--ack", "all"))[0] == 0
    shutil.copytree(ROOT / "examples/haproxy", sandbox.directory, dirs_exist_ok=True)
    configuration = sandbox.directory / "haproxy.cfg"
    configuration.write_text(configuration.read_text().replace("127.0.0.1:8000", f"{n3.host}:8000"))
    python = [sys.executable, "-c"]
    await all_see_the_switch(
        sandbox,
        n1,
        [
            shell(sandbox, n2, "watch --exec", EXEC),
            program(sandbox, n2, "onevalue.watch()", [*python, PYTHON]),
            program(sandbox, n3, "OpenFeature in Python", [*python, OPENFEATURE_PYTHON]),
            program(sandbox, n3, "OpenFeature in Node.js", ["node", "--input-type=module", "-e", OPENFEATURE_JS]),
            shell(sandbox, n2, "Redis", REDIS),
            shell(sandbox, n3, "a reader of the value folder", FILE),
            shell(sandbox, n3, "HAProxy", HAPROXY),
        ],
    )


@pytest_twisted.ensureDeferred
async def test_a_switch_in_a_closed_and_strict_cluster(sandbox: Sandbox) -> None:
    skip_if_missing(None if shutil.which("redis-cli") else "install Debian's package redis-tools")
    authority = Authority.new(sandbox.directory / "ca")
    tokens = token_file(sandbox, f"write {TOKEN}")
    options = ["--token-file", str(tokens), "--ca-file", str(authority.file), "--voters", "n1,n2,n3"]
    n1, n2, n3 = nodes = [tls_node(sandbox, authority, f"n{number}", options=options) for number in (1, 2, 3)]
    for node in nodes:
        node.join = [each.host for each in nodes]
        node.spawn()
    for node in nodes:
        await eventually(node.is_ready, STARTED_WITHIN_S, f"{node.name} is ready: the voters decide")
    may = {"ONEVALUE_TOKEN": TOKEN, "ONEVALUE_CA_FILE": str(authority.file), "REDISCLI_AUTH": TOKEN}
    first = shell(sandbox, n1, "onevalue set", "exec onevalue set '{\"checkout\": true}' --ack all", **may)
    assert await first.ended() == 0, first.output
    await all_see_the_switch(
        sandbox,
        n1,
        [
            shell(sandbox, n2, "watch --exec", EXEC, **may),
            program(sandbox, n3, "onevalue.watch()", [sys.executable, "-c", PYTHON], **may),
            shell(sandbox, n3, "Redis", REDIS, **may),
            shell(sandbox, n3, "a reader of the value folder", FILE),
        ],
        **may,
    )
