"""A launch and its end reach real programs on time, with TLS and tokens, just as the node with the first turn dies."""

import json
import re
import sys
import time
from datetime import datetime
from pathlib import Path

import pytest
import pytest_twisted

from tests.lab.certificates import Authority
from tests.lab.command_process import ROOT
from tests.lab.namespaces import PATH
from tests.lab.node_provider import provider_command
from tests.lab.processes import Process
from tests.lab.secured_processes import READ, WRITE, key_file, new_key, tls_node, token_file
from tests.support.waiting import at_once, eventually, pause
from tools.bench.deadlines import Deadline

pytestmark = pytest.mark.timed

WITHIN_S = 60.0
LEAD_MIN_S = 15  # for the three commands that schedule the steps
LEAD_COMMANDS = 8  # on a slow machine, they get the time of this many commands
SALE_S = 6
DEATH_LEAD_S = 0.3  # too short for the other nodes to notice
NODE_SCRIPT = Path(__file__).parents[2] / "support/client/flag_changes.mjs"
PYTHON_SCRIPT = """
import onevalue, sys, time
flags = onevalue.watch(select="shop")
for _ in flags:
    print(str(flags.enabled(sys.argv[1], user="7", default=False)).lower(), time.time(), flush=True)
"""


async def secured_cluster(sandbox, authority):
    options = ["--token-file", str(token_file(sandbox, f"write {WRITE}", f"read {READ}"))]
    options += ["--key-file", key_file(sandbox, new_key()), "--ca-file", str(authority.file), "--cluster-size", "3"]
    nodes = [tls_node(sandbox, authority, f"n{number}", options=options) for number in (1, 2, 3)]
    for node in nodes:
        node.join = [each.host for each in nodes]
        node.spawn()
    for node in nodes:
        await eventually(node.is_ready, WITHIN_S, f"{node.name} is ready")
    return nodes


async def times_of(program, pattern):
    """Wait until the lines of a program match, and return the times in them."""

    async def search():
        program.assert_running()
        return re.search(pattern, program.output, re.DOTALL)

    found = await eventually(search, WITHIN_S, f"{program.name} prints {pattern}")
    return [float(seconds) for seconds in found.groups()]


@pytest_twisted.ensureDeferred
async def test_steps_from_the_command_and_from_a_file_arrive_although_a_node_dies(sandbox):
    authority = Authority.new(sandbox.directory / "ca")
    nodes = await secured_cluster(sandbox, authority)

    def start(name, command, token):
        environ = {
            "PATH": PATH,
            "PYTHONPATH": str(ROOT),
            "ONEVALUE_URL": ",".join(node.url for node in nodes),
            "ONEVALUE_CA_FILE": str(authority.file),
            "ONEVALUE_TOKEN": token,
        }
        return Process(name, command, environ, sandbox.directory)

    async def onevalue(*words):
        command = start("onevalue", [sys.executable, "-m", "onevalue.cli.main", *words], WRITE)
        assert await command.ended() == 0, command.output

    began_s = time.monotonic()
    await onevalue("set", ".shop.rps=1", "--ack", "all")
    lead_s = max(LEAD_MIN_S, LEAD_COMMANDS * (time.monotonic() - began_s))
    programs = []
    try:
        for flag in ("shop.by_command", "shop.by_file"):
            programs.append(start(f"Python, {flag}", [sys.executable, "-c", PYTHON_SCRIPT, flag], READ))
            programs.append(start(f"Node.js, {flag}", [*provider_command(NODE_SCRIPT), flag], READ))
        await at_once(*(times_of(program, r"false ([\d.]+)\n") for program in programs))

        launch_s = round(time.time() + lead_s)
        end_s = launch_s + SALE_S
        launch, end = (datetime.fromtimestamp(seconds).astimezone().isoformat() for seconds in (launch_s, end_s))
        flag = {"enabled": True, "enabled_for": {"percent": 0}, "schedule": {launch: 100, end: False}}
        (sandbox.directory / "prod.json").write_text(json.dumps({"shop": {"by_file": flag}}))
        await onevalue("flag", ".shop.by_command", "100%", "--from", launch)
        await onevalue("flag", ".shop.by_command", "0%", "--from", end)
        await onevalue("apply", "prod.json")
        await pause(max(0.0, launch_s - DEATH_LEAD_S - time.time()))
        await nodes[0].kill()

        for program in programs:
            launched_s, ended_s = await times_of(program, r"true ([\d.]+)\n.*?false ([\d.]+)\n")
            assert launch_s <= launched_s < end_s <= ended_s
            Deadline.SCHEDULED_STEP.record(max(launched_s - launch_s, ended_s - end_s))
    finally:
        for program in programs:
            program.signal_group("KILL")
        await at_once(*(program.ended() for program in programs))
