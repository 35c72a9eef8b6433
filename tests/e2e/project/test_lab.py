"""Guarantees of the lab whose loss no other test would notice."""

import socket
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest

from tests.lab.network import Network
from tests.lab.processes import Process, environment
from tests.lab.releases import ROOT
from tests.support.waiting import becomes_true

WITHIN_S = 120
PORT = 9000

KILLED_CALLER = """
import os, pathlib, signal
from tests.lab.processes import Process
from tests.support.waiting import until

child = Process("child", ["sh", "-c", "echo started; exec sleep 600"], os.environ, pathlib.Path())
until(lambda: child.output, 60, "the child runs")
print(child.pid, flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""

WITHOUT_PYTEST = """
import sys
sys.modules.update(pytest=None, pytest_twisted=None, hypothesis=None)
import tests.drills.program, tests.drills.strict, tests.drills.soak.__main__
"""


def run_python(source, home):
    process = Process("python", [sys.executable, "-c", source], environment(home), ROOT)
    process.wait(WITHIN_S)
    return process


SPAWNS_TWICE = """
import pathlib
from tests.lab.network import Network
from tests.lab.processes import PATH, Process

with Network().router.inside():
    Process("first", ["true"], {"PATH": PATH}, pathlib.Path()).wait(30)
second = Process("second", ["readlink", "/proc/self/ns/net"], {"PATH": PATH}, pathlib.Path())
second.wait(30)
print(second.output)
"""


def test_a_process_ends_when_its_caller_is_killed(tmp_path):
    pid = int(run_python(KILLED_CALLER, tmp_path).output)
    executable = Path(f"/proc/{pid}/exe")  # a zombie has none
    assert becomes_true(lambda: not executable.exists(), WITHIN_S)


def test_the_drills_do_not_import_pytest(tmp_path):
    process = run_python(WITHOUT_PYTEST, tmp_path)
    assert process.status == 0, process.output


@pytest.mark.usefixtures("network")
def test_a_first_process_inside_a_network_leaves_later_ones_outside(tmp_path):
    assert run_python(SPAWNS_TWICE, tmp_path).output.strip() == str(Path("/proc/self/ns/net").readlink())


def test_two_hosts_stay_apart_until_all_partitions_between_them_heal(network):
    client = network.host()
    server = network.host()
    with server.inside(), socket.create_server((server.address, PORT)):
        network.partition([client])
        network.partition([server])
        network.heal([client])
        assert not client.reaches(server.address, PORT)
        network.heal([server])
        assert client.reaches(server.address, PORT)


@pytest.mark.usefixtures("network")
def test_a_delay_applies_to_each_direction_between_hosts() -> None:
    delay_s = 0.2
    with closing(Network(delay_s=delay_s)) as network:
        client = network.host()
        server = network.host()
        with server.inside(), socket.create_server((server.address, PORT)):
            start_s = time.monotonic()
            assert client.reaches(server.address, PORT)
            assert time.monotonic() - start_s >= 2 * delay_s
