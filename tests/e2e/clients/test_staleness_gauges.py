"""The staleness gauges of the guides for Python and Node.js, before, while and after their node runs."""

import sys
from contextlib import ExitStack, closing

from tests.lab.node_provider import link_packages
from tests.lab.nodes import NodeProcess, start_all
from tests.lab.programs import Program
from tests.support.manual.blocks import blocks_of
from tests.support.waiting import until
from tools.loopback import reserve_address

TIME_MAX_S = 90
GAUGE = "onevalue_client_staleness_seconds"

PRINT_IN_PYTHON = f"""
import time
from prometheus_client import REGISTRY

while True:
    print(REGISTRY.get_sample_value("{GAUGE}"), flush=True)
    time.sleep(0.1)
"""
PRINT_IN_NODE = f"""
import {{ OneValueProvider }} from "onevalue-provider";
import {{ register }} from "prom-client";

await OpenFeature.setProviderAndWait(new OneValueProvider());
setInterval(async () => console.log((await register.getSingleMetric("{GAUGE}").get()).values[0].value), 100);
"""


def example_in(guide):
    [code] = [block.code for block in blocks_of(f"docs/guides/{guide}") if GAUGE in block.code]
    return code


def await_gauges(programs, condition, what):
    for program in programs:
        until(lambda lines=program.lines: lines and condition(float(lines[-1])), TIME_MAX_S, f"{program.name} {what}")


def test_the_gauges_are_high_only_without_a_node(tmp_path):
    link_packages(tmp_path / "node_modules")
    (tmp_path / "gauge.mjs").write_text(example_in("node.md") + PRINT_IN_NODE)
    commands = {
        "python": [sys.executable, "-c", example_in("python-client.md") + PRINT_IN_PYTHON],
        "node": ["node", "gauge.mjs"],
    }
    with ExitStack() as stack:
        node = stack.enter_context(closing(NodeProcess("n", reserve_address(), tmp_path, forked=True)))
        programs = [Program(name, words, {"ONEVALUE_URL": node.url}, tmp_path) for name, words in commands.items()]
        for program in programs:
            program.start()
            stack.callback(program.stop)
        await_gauges(programs, lambda seconds: seconds > 1, "has never connected")
        start_all([node], TIME_MAX_S)
        await_gauges(programs, lambda seconds: seconds < 1, "is connected")
        node.close()
        await_gauges(programs, lambda seconds: seconds > 1, "has lost its node")
