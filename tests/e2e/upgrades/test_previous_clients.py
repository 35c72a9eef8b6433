"""What the clients of the previous release make of parents and of splits with options, and who is warned about them."""

import json
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.lab.node_provider import provider_command
from tests.lab.nodes import ONEVALUE, NodeProcess, start_all
from tests.lab.processes import Process, environment
from tests.lab.releases import code_of, commit_of
from tests.support.client.flag_streams import audience
from tests.support.client.reported_checks import facts_by_name
from tests.support.waiting import until
from tools.loopback import reserve_address

OLD = commit_of("0.15")
TIME_MAX_S = 90
SHOP = {"cart": True, "sale": True, "pay": {**audience(percent=100), "split": {"blue": 1}}}
EXPERIMENT = {"by": "org", "pinned": {"blue": {"users": ["ann"]}}, "values": {"off": "none", "blue": "navy"}}

NODE_JS = Path(__file__).parents[2] / "support/client/variant_script.mjs"
PYTHON = """
import json, onevalue
flags = onevalue.watch()
for _ in flags:
    switches = [flags.enabled(name, "ann", default=True) for name in ("shop.sale", "shop.pay")]
    print(json.dumps([*switches, flags.variant("shop.pay", "ann", default="default")]), flush=True)
"""


class Site:
    def __init__(self, directory, cleanup, release=None):
        self._directory = directory
        self._cleanup = cleanup
        environ = {"PYTHONPATH": code_of(release)} if release else {}
        self.node = cleanup.enter_context(closing(NodeProcess("n", reserve_address(), directory, environ=environ)))
        start_all([self.node], TIME_MAX_S)
        self.write(**SHOP)
        self._environ = environment(directory) | {"ONEVALUE_URL": self.node.url}

    def write(self, **keys):
        response = self.node.request("PATCH", "/v1/value", {"shop": keys})
        assert response.status == 200, response.text

    def run(self, *arguments):
        command = [*ONEVALUE, *arguments]
        return subprocess.run(
            command, env=self._environ, capture_output=True, text=True, timeout=TIME_MAX_S, check=False
        )

    def start(self, language, release=None):
        """Return a program that has reported its checks."""
        environ = self._environ | {"ONEVALUE_PROGRAM": language}
        command = [sys.executable, "-P", "-c", PYTHON]
        if language == "nodejs":
            command = provider_command(NODE_JS, release=release)
        elif release:
            environ["PYTHONPATH"] = code_of(release)
        program = self._cleanup.enter_context(closing(Process(language, command, environ, self._directory)))
        until(lambda: "shop.pay.variant" in facts_by_name(self.node, language), TIME_MAX_S, f"{language} reports")
        return program


@pytest.fixture
def cleanup():
    with ExitStack() as stack:
        yield stack


def await_reading(program, *expected):
    def has_read():
        lines = [line for line in program.output.splitlines(keepends=True) if line.startswith("[") and "\n" in line]
        return bool(lines) and json.loads(lines[-1]) == [*expected]

    until(has_read, TIME_MAX_S, f"the program reads {expected}")


def test_an_old_python_program_gets_defaults_and_kills_and_causes_a_warning(tmp_path, cleanup):
    site = Site(tmp_path, cleanup)
    program = site.start("python", OLD)
    await_reading(program, True, True, "blue")
    site.write(pay={"split": EXPERIMENT})
    await_reading(program, True, True, "default")

    refused = site.run("flag", ".shop.pay", "--requires", "shop.cart")
    assert refused.returncode == 1
    assert "in python by the Python client of 0.15" in refused.stderr
    assert site.run("flag", ".shop.pay", "--requires", "shop.cart", "--yes").returncode == 0
    await_reading(program, True, False, "default")
    site.write(sale=False)
    await_reading(program, False, False, "default")


def test_an_old_provider_for_node_js_gets_all_values_and_kills_and_causes_no_warning(tmp_path, cleanup):
    site = Site(tmp_path, cleanup)
    program = site.start("nodejs", OLD)
    site.write(segments={"staff": {"users": ["ann"]}}, login=audience(segments=["staff"]))
    done = site.run("flag", ".shop.pay", "--requires", "shop.cart", "--requires", "shop.login")
    assert done.returncode == 0, done.stderr
    site.write(pay={"split": EXPERIMENT})
    await_reading(program, True, True, "navy")
    site.write(cart=False)
    await_reading(program, True, False, "none")


@pytest.mark.parametrize("language", ["python", "nodejs"])
def test_an_old_node_accepts_a_report_with_a_version(tmp_path, cleanup, language):
    site = Site(tmp_path, cleanup, OLD)
    site.start(language)
    assert "type:boolean" in facts_by_name(site.node, language)["shop.pay"]
