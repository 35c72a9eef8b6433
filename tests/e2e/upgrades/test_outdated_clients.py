"""The command and the Node.js provider of 0.14 are unsupported, but a kill switch still works with both."""

import json
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from tests.lab.node_provider import provider_command
from tests.lab.nodes import ONEVALUE, NodeProcess, start_all
from tests.lab.processes import Process, environment
from tests.lab.releases import code_of, commit_of
from tests.support.client.flag_streams import audience
from tests.support.waiting import until
from tools.loopback import reserve_address

SCRIPT = Path(__file__).parents[2] / "support/client/switches_script.mjs"
OUTDATED = commit_of("0.14")
TIME_MAX_S = 90
SALE = {
    "state": "ENABLED",
    "variants": {"on": True, "off": False},
    "defaultVariant": "off",
    "targeting": {"if": [{"$ref": "is_pro"}, "on", "off"]},
}
SHOP = {"checkout": True, "nav": audience(users=["ann"], segments=["staff"]), "sale": SALE, "rps": 10}
DOCUMENT = {
    "shop": SHOP,
    "segments": {"staff": {"users": ["bob"]}},
    "$evaluators": {"is_pro": {"==": [{"var": "plan"}, "pro"]}},
}


@pytest.fixture
def node(tmp_path):
    with closing(NodeProcess("n", reserve_address(), tmp_path, forked=True)) as process:
        start_all([process], TIME_MAX_S)
        assert process.request("PUT", "/v1/value", DOCUMENT).status == 200
        yield process


def run_outdated(node, directory, *arguments):
    environ = environment(directory) | {"ONEVALUE_URL": node.url, "PYTHONPATH": code_of(OUTDATED)}
    command = [*ONEVALUE, *arguments]
    return subprocess.run(
        command, cwd=directory, env=environ, capture_output=True, text=True, timeout=TIME_MAX_S, check=False
    )


def apply_outdated(node, directory, *options, **changes):
    (directory / "base.json").write_text(json.dumps(DOCUMENT))
    (directory / "new.json").write_text(json.dumps(DOCUMENT | {"shop": SHOP | changes}))
    return run_outdated(node, directory, "apply", "new.json", "--base", "base.json", *options)


def shop_of(node):
    return node.request("GET", "/v1/value").json()["value"]["shop"]


def test_a_kill_reaches_the_provider_even_if_the_flag_uses_shared_rules(node, tmp_path):
    names = ["shop.checkout", "shop.nav", "shop.sale"]
    command = [*provider_command(SCRIPT, release=OUTDATED), *names]
    with closing(Process("program", command, environment(tmp_path) | {"ONEVALUE_URL": node.url}, tmp_path)) as program:

        def await_line(line):
            until(lambda: line in program.output, TIME_MAX_S, f"the program prints: {line}")

        for name in names:
            await_line(f"read {name} true")
            assert f"read {name} false" not in program.output
            done = run_outdated(node, tmp_path, "flag", f".{name}", "off")
            assert done.returncode == 0, done.stderr
            await_line(f"read {name} false")


def test_a_job_writes_its_kills(node, tmp_path):
    done = apply_outdated(node, tmp_path, checkout=False)
    assert done.returncode == 0, done.stderr
    assert shop_of(node)["checkout"] is False


@pytest.mark.parametrize("options", [(), ("--stages", "100%", "--check", "true")], ids=["at once", "in stages"])
def test_a_job_with_another_change_is_told_to_upgrade(node, tmp_path, options):
    done = apply_outdated(node, tmp_path, *options, rps=20)
    assert done.returncode == 1
    assert "older than 0.15. Upgrade it" in done.stderr
    assert shop_of(node) == SHOP


def test_a_refused_job_still_writes_its_kills(node, tmp_path):
    done = apply_outdated(node, tmp_path, checkout=False, rps=20)
    assert done.returncode == 1
    assert shop_of(node) == SHOP | {"checkout": False}
