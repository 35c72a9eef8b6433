"""Which node a new program reads. The conformance suite has the partitions."""

import json
import subprocess
import sys
from contextlib import ExitStack, closing
from dataclasses import asdict, fields
from itertools import product
from random import Random

from twisted.internet.task import Clock

from onevalue import Nodes
from onevalue.client.node_choice.cluster_names import ClusterNames
from onevalue.common.protocol.fitness import Fitness
from tests.lab.node_provider import provider_command
from tests.lab.nodes import ONEVALUE, NodeProcess, start_all
from tests.lab.programs import Program
from tests.support.manual.blocks import ROOT
from tests.support.waiting import until
from tools.loopback import reserve_address

TIME_MAX_S = 90

FIRST_READS = """
import asyncio, os
import onevalue, onevalue.aio, onevalue.openfeature
from onevalue.client import Client
from twisted.internet.task import react

async def main(reactor):
    client = Client(reactor, os.environ["ONEVALUE_URL"].split(","))
    print((await client.watch().ready()).value)
    print((await client.get()).value)

print(onevalue.watch().value)
print(asyncio.run(onevalue.aio.watch()).value)
print(onevalue.openfeature.Provider().resolve_string_details("shop.source", "default").value)
print(onevalue.get().value)
react(main)
"""

NOTE_NAMES = """
import { ClusterNames } from "../dist/clusters.js";

const [urls, sightings] = JSON.parse(process.argv[2]);
const names = new ClusterNames(urls);
const results = sightings.map(([url, name, seconds]) => {
  names.note(url, name, 1000 * seconds);
  return urls.map((each) => names.isForeign(each));
});
console.log(JSON.stringify(results));
"""

APPLY_RULE = """
import { shouldYieldReadsTo } from "../dist/fitness.js";

const all = JSON.parse(process.argv[2]);
console.log(JSON.stringify(all.flatMap((ours) => all.map((other) => shouldYieldReadsTo(ours, other)))));
"""


def test_a_program_whose_first_url_is_an_empty_and_unready_node_starts_with_the_document(tmp_path):
    good = NodeProcess("good", reserve_address(), tmp_path)
    empty = NodeProcess("empty", reserve_address(), tmp_path, [reserve_address()], ["--join-timeout=300"])
    readers = (
        ([sys.executable, "-c", FIRST_READS], 6),
        ([*ONEVALUE, "watch", "--exec", "sh", "-c", "cat; echo"], 1),
        (provider_command(ROOT / "tests/support/client/short_script.mjs"), 1),
    )
    with closing(good), closing(empty), ExitStack() as stack:
        empty.spawn()
        start_all([good], TIME_MAX_S)
        Nodes([good.url]).set({"shop": {"source": "written"}})
        until(lambda: empty.request("GET", "/readyz").status == 503, TIME_MAX_S, "the empty node listens")
        for command, count in readers:
            program = Program("reader", command, {"ONEVALUE_URL": f"{empty.url},{good.url}"}, tmp_path)
            program.start()
            stack.callback(program.stop)
            until(lambda lines=program.lines, count=count: len(lines) >= count, TIME_MAX_S, f"{command} reads")
            for line in program.lines[:count]:
                assert "written" in line, program.lines


def test_the_provider_for_node_skips_the_same_clusters_as_python(tmp_path):
    rng = Random(1)
    urls = ["a", "b", "c"]
    sightings = [(rng.choice(urls), rng.choice(["", "prod", "staging"]), 13 * step) for step in range(300)]
    script = tmp_path / "note_names.mjs"
    script.write_text(NOTE_NAMES)
    command = [*provider_command(script), json.dumps([urls, sightings])]
    results = json.loads(subprocess.check_output(command, stderr=subprocess.DEVNULL, timeout=TIME_MAX_S))
    clock = Clock()
    names = ClusterNames(urls, clock.seconds)
    for (url, name, time_s), foreign in zip(sightings, results, strict=True):
        clock.rightNow = time_s
        names.note(url, name)
        assert foreign == [names.is_foreign(each) for each in urls], time_s


def test_the_provider_for_node_prefers_the_same_nodes_as_python(tmp_path):
    names = [field.name for field in fields(Fitness)]
    choices = product((True, False), (True, False, None), (True, False), ("", "a", "b"), (0.0, 1.5), (True, False))
    nodes = [Fitness(**dict(zip(names, choice, strict=True))) for choice in choices]
    script = tmp_path / "apply_rule.mjs"
    script.write_text(APPLY_RULE)
    command = [*provider_command(script), json.dumps([asdict(node) for node in nodes])]
    results = json.loads(subprocess.check_output(command, timeout=TIME_MAX_S))
    for (ours, other), result in zip(product(nodes, nodes), results, strict=True):
        assert result == ours.should_yield_reads_to(other), (ours, other)
