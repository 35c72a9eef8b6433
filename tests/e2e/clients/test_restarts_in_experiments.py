"""A program restarts without a node. Its default cache keeps an experiment off, with the value for `off`."""

import json
import re
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.lab.node_provider import provider_command
from tests.lab.nodes import NodeProcess, start_all
from tests.lab.processes import Process, environment
from tests.support.client.flag_streams import audience
from tests.support.waiting import until
from tools.loopback import reserve_address

TIME_MAX_S = 90
NODE_JS = Path(__file__).parents[2] / "support/client/defaults_script.mjs"
PYTHON = """
import json, sys, time, onevalue
name, default, last = sys.argv[1], json.loads(sys.argv[2]), None
{}
while True:
    if (line := json.dumps(read())) != last:
        print("read", line, flush=True)
    last = line
    time.sleep(0.05)
"""
WATCH = """
flags = onevalue.watch(default={})
def read():
    return flags.enabled(name, "ann", default=True), flags.get(f"{name}.variant", default, user="ann", org="acme")
"""
PROVIDER = """
from openfeature import api
from openfeature.evaluation_context import EvaluationContext
from onevalue.openfeature import Provider
api.set_provider(Provider())
client, ann = api.get_client(), EvaluationContext("ann", {"org": "acme"})
get = {str: client.get_string_value, int: client.get_integer_value, dict: client.get_object_value}[type(default)]
def read():
    return client.get_boolean_value(name, True, ann), get(f"{name}.variant", default, ann)
"""
PROGRAMS = {
    "watch": lambda *arguments: [sys.executable, "-c", PYTHON.format(WATCH), *arguments],
    "provider": lambda *arguments: [sys.executable, "-c", PYTHON.format(PROVIDER), *arguments],
    "nodejs": lambda *arguments: [*provider_command(NODE_JS), *arguments],
    "nodejs before it is ready": lambda *arguments: [*provider_command(NODE_JS), *arguments, "early"],
}

STRINGS = {"off": "none", "blue": "navy", "green": "lime"}
NUMBERS = {"off": 0, "blue": 10, "green": 100}
OBJECTS = {label: {"rps": number} for label, number in NUMBERS.items()}
KILL = {"pay": {"enabled": False}}
CASES = {  # the split's values, the writes, the code's default, and what the restarted program reads
    "a kill": (OBJECTS, [KILL], {"rps": 7}, [False, {"rps": 0}]),
    "a kill of the parent": (NUMBERS, [{"cart": False}], 7, [False, 0]),
    "an exclusion": (STRINGS, [{"pay": {"disabled_for": {"users": ["ann"]}}}], "code", [False, "none"]),
    "a new value for off": (NUMBERS, [KILL, {"pay": {"split": {"values": {"off": 2}}}}], 7, [False, 2]),
    "no kill": (STRINGS, [], "code", [True, "code"]),
}


def shop_with(values):
    split = {"blue": 1, "green": 1, "by": "org", "values": values}
    return {"cart": True, "pay": {**audience(percent=100), "disabled_for": {"$without": ["shop.cart"]}, "split": split}}


@pytest.fixture
def node(tmp_path):
    with closing(NodeProcess("n", reserve_address(), tmp_path, forked=True)) as process:
        start_all([process], TIME_MAX_S)
        yield process


@pytest.mark.parametrize("case", CASES)
@pytest.mark.parametrize("program", PROGRAMS)
def test_the_flag_and_its_variant_agree(node, tmp_path, program, case):
    values, writes, default, expected = CASES[case]
    cache = tmp_path / "cache"
    environ = environment(tmp_path) | {"ONEVALUE_URL": node.url, "XDG_CACHE_HOME": str(cache), "ONEVALUE_CACHE_DIR": ""}
    command = PROGRAMS[program]("shop.pay", json.dumps(default))

    def saved_files():
        return [file.read_text() for file in cache.glob("onevalue/*") if file.suffix in {".json", ".jsonl"}]

    def wait_until_saved(response):
        tag = response.json()["tag"]
        until(lambda: any(tag in text for text in saved_files()), TIME_MAX_S, "it has saved the write")

    created = node.request("PUT", "/v1/value", {"shop": shop_with(values)})
    with closing(Process("first", command, environ, tmp_path)):
        wait_until_saved(created)
        for write in writes:
            wait_until_saved(node.request("PATCH", "/v1/value", {"shop": write}))
    node.close()

    with closing(Process("second", command, environ, tmp_path)) as second:
        until(lambda: re.search(r"^read .*\n", second.output, re.MULTILINE), TIME_MAX_S, "it has evaluated both")
        output = second.output
    assert json.loads(re.findall(r"^read (.*)", output, re.MULTILINE)[0]) == expected
    if writes:
        assert "using the default of" not in output
