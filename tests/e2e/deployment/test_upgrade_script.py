"""deploy/upgrade.sh upgrades one host at a time, and stops at the first problem.

`ssh`, `apt-get` and `systemctl` are stand-ins, and each host is a directory. `make packages` runs the real apt.
"""

import fcntl
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import pytest_twisted

from tests.lab.command_process import ROOT, run
from tests.lab.processes import Process
from tests.lab.sandbox import Sandbox
from tests.support.waiting import eventually

HOSTS = ("n1", "n2", "n3")

STAND_INS = {
    "ssh": 'cd "$2" || exit 255; shift 2; exec "$@"',
    "systemctl": "cat pid",
    # A host's file `effect` is a script with the effects of the new version.
    "apt-get": '[ "$1" = install ] || exit 0; basename "$PWD" >> ../upgraded; echo 0.6 > version; . ./effect',
    "onevalue": """\
[ ! -e url ] || ONEVALUE_URL=$(cat url) exec "$PYTHON" -m onevalue "$@"
case "$*" in
members) cat ../members ;;
"status --json") echo "{\\"version\\": \\"$(cat version)\\"}" ;;
"status --check") . ./check ;;
esac""",
}


class Fleet:
    def __init__(self, directory):
        self.directory = directory
        self.script = shutil.copy(ROOT / "deploy" / "upgrade.sh", directory)  # it locks its own file
        for name, code in STAND_INS.items():
            self.put(f"bin/{name}", f"#!/bin/sh\n{code}").chmod(0o755)
        for host in HOSTS:
            for name, text in {"pid": "1", "version": "0.5", "effect": "", "check": "exit 0"}.items():
                self.put(f"{host}/{name}", text)
        self.put("members", "\n".join(f"{host} 10.0.0.1:7946 alive" for host in HOSTS))
        self.put("upgraded", "")
        self.environ = {
            "PATH": f"{directory}/bin:{os.environ['PATH']}",
            "PYTHON": sys.executable,
            "PYTHONPATH": str(ROOT),
            **dict.fromkeys(("CANARY_S", "HOST_S", "START_S", "POLL_S"), "0"),
        }

    def put(self, name, text):
        path = self.directory / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"{text}\n")
        return path

    def upgrade(self, version="0.6", **environ):
        command = [self.script, version, *HOSTS]
        environ = {**self.environ, **environ}
        return subprocess.run(
            command, cwd=self.directory, env=environ, capture_output=True, text=True, timeout=120, check=False
        )

    @property
    def upgraded(self):
        return (self.directory / "upgraded").read_text().split()


@pytest.fixture
def fleet(tmp_path):
    return Fleet(tmp_path)


def checks(*statuses):
    """Return a host's `effect`: `status --check` exits with these statuses in turn, and then repeats the last."""
    cases = "".join(f"{number}) exit {status};; " for number, status in enumerate(statuses, 1))
    return f"echo 'echo >> calls; case $(wc -l < calls) in {cases}*) exit {statuses[-1]};; esac' > check"


def test_all_hosts_are_upgraded_in_order(fleet):
    assert fleet.upgrade().returncode == 0
    assert fleet.upgraded == list(HOSTS)


@pytest.mark.parametrize("version", ["0.7.0.dev1", "0.7.0~dev1"])
def test_apt_and_the_node_spell_an_unfinished_version_differently(fleet, version):
    for host in HOSTS:
        fleet.put(f"{host}/effect", 'echo "$@" > arguments; echo 0.7.0.dev1 > version')
    assert fleet.upgrade(version).returncode == 0
    assert "onevalue=0.7.0~dev1" in (fleet.directory / "n1/arguments").read_text().split()


def test_an_upgraded_host_has_time_to_start(fleet):
    fleet.put("n1/effect", checks(1, 6, 0))
    assert fleet.upgrade(START_S="100").returncode == 0
    assert fleet.upgraded == list(HOSTS)


@pytest.mark.parametrize(
    ("effect", "problem"),
    [
        (checks(1), "n1 has a problem"),
        (checks(6), "n1 reports a problem of another host"),
        (checks(0, 1), "n1 has a problem"),
        ("exit 100", "the installation failed on n1"),
        ("echo 0.5 > version", "the node on n1 does not run 0.6"),
        ("echo 'echo 2 >> pid' > check", "the node on n1 has restarted"),
        ("echo 'exit 6' > ../n2/check", "n2 was not upgraded"),
        ("echo 'exit 1' > ../n2/check", "n2 was not upgraded"),
        ("rm -r ../n2", "apt-get update failed on n2"),
        ("sed -i '/n3/s/alive/left/' ../members", "n1 sees only 2 of 3 hosts"),
    ],
)
def test_a_problem_after_the_canary_spares_the_other_hosts(fleet, effect, problem):
    fleet.put("n1/effect", effect)
    done = fleet.upgrade()
    assert (done.returncode, fleet.upgraded) == (1, ["n1"])
    assert problem in done.stderr


def test_the_canary_is_checked_for_the_whole_period(fleet):
    fleet.put("n1/effect", checks(0, 0, 0, 0, 0, 1))
    assert fleet.upgrade(CANARY_S="100").returncode == 1
    assert fleet.upgraded == ["n1"]


def test_a_second_run_is_refused(fleet):
    with Path(fleet.script).open("rb") as script:
        fcntl.flock(script, fcntl.LOCK_EX)
        assert "already running" in fleet.upgrade().stderr
    assert fleet.upgraded == []


@pytest_twisted.ensureDeferred
async def test_no_real_node_is_upgraded_while_another_is_stopped(sandbox: Sandbox):
    one, two = await sandbox.cluster(2)
    (sandbox.directory / "fleet").mkdir()
    fleet = Fleet(sandbox.directory / "fleet")
    fleet.put("n1/url", one.url)
    fleet.put("n2/url", two.url)
    version = (await one.call("GET", "/v1/status")).json()["version"]

    async def upgrade():
        script = Process("upgrade", [fleet.script, version, "n1", "n2"], fleet.environ, fleet.directory)
        return await script.ended(120), script.output

    async def is_healthy():
        return [(await run(node, sandbox, "status", "--check"))[0] for node in (one, two)] == [0, 0]

    await eventually(is_healthy, 30, "the cluster is healthy")
    status, output = await upgrade()
    assert (status, fleet.upgraded) == (0, ["n1", "n2"]), output

    fleet.put("upgraded", "")
    await two.stop()
    await one.sees({"n2": "left"})
    status, output = await upgrade()
    assert (status, fleet.upgraded) == (1, []), output
