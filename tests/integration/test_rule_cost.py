"""Each rule that the export accepts stays within its bounds of time and memory, here and in Node.js."""

import bisect
import contextlib
import json
import os
import random
import subprocess
import tempfile
import time
import tracemalloc
from functools import cache
from pathlib import Path

import pytest
from openfeature.contrib.tools.flagd.core.targeting import targeting
from openfeature.evaluation_context import EvaluationContext
from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.values import VALUE_SIZE_DEFAULT, canonical
from onevalue.flags.export.exported_document import export
from onevalue.flags.flagd.rule_cost import LOOPS, STEPS_MAX
from onevalue.flags.flagd.rules import OPERATORS
from tests.lab.npm import node_modules
from tests.support.flags.prepared import ACCUMULATOR, DOUBLING, slow_rule
from tests.support.garbage import freeze_heap

RULE_TIME_MAX_S = 1
RULE_MEMORY_MAX = 64 * 1024 * 1024
DOCUMENT_TIME_MAX_S = 3
NODE_TIME_MAX_S = 600  # wall time, only against a hang
SEEDS = range(100)
SCALES = (1, 2, 3, 4, 6, 8, 12, 16, 22, 30, 45, 70, 100, 150, 220, 330, 500, 750, 1100, 1700, 2500)

ON = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
CONTEXT = {"list": list(range(50)), "rows": [[1, 2, 3]] * 15, "text": "a" * 50}
OTHER_OPERATORS = sorted(OPERATORS.keys() - {*LOOPS, "var", "log"})  # `log` prints, and Node.js lacks it

JAVASCRIPT = """
const { FlagdProvider } = require('@openfeature/flagd-provider');
const { OpenFeature } = require('@openfeature/server-sdk');
const [context, ...files] = process.argv.slice(1);
OpenFeature.setLogger({ debug() {}, info() {}, warn() {}, error() {} });
(async () => {
  for (const file of files) {
    const before = process.cpuUsage();
    const provider = new FlagdProvider({ resolverType: 'in-process', offlineFlagSourcePath: file });
    await OpenFeature.setProviderAndWait(provider);
    const client = OpenFeature.getClient();
    await client.getBooleanValue('ads', false, { targetingKey: 'ann', ...JSON.parse(context) });
    const shop = await client.getBooleanValue('shop', false);
    const { user, system } = process.cpuUsage(before);
    console.log(JSON.stringify([shop, (user + system) / 1e6]));
  }
  process.exit(0);
})();
"""


class RuleMaker:
    """Makes a random rule. The seed decides its structure, and the scale the length of its lists and strings."""

    def __init__(self, seed, scale):
        self.rng = random.Random(seed)
        self.scale = scale
        self.shared = {}

    def loop(self, depth, variables):
        name = self.rng.choice([*LOOPS, "reduce", "reduce", "map"])
        items = self.rng.choice([[1] * self.scale, ["ab"] * self.scale, self.rule(depth - 1, variables)])
        if name != "reduce":
            return {name: [items, self.rule(depth - 1, ["", "", "0", "../../list", "../iterator"])]}
        body = self.rule(depth - 1, [*["accumulator"] * 5, "current", "accumulator.0"])
        return {name: [items, body, self.rng.choice([3, "a" * self.scale, [1] * self.scale])]}

    def rule(self, depth, variables):
        kind = self.rng.choice(["variable", "literal"] if depth <= 0 else ["loop", "join", "join", "other", "variable"])
        if kind == "loop":
            return self.loop(depth, variables)
        if kind == "variable":
            return {"var": self.rng.choice(variables)}
        if kind == "literal":
            return self.rng.choice([3, True, "a" * self.scale, [1] * self.scale, [[]] * self.scale])
        name = self.rng.choice(["merge", "cat", "*", "list", "$ref"] if kind == "join" else OTHER_OPERATORS)
        arguments = [
            self.rule(depth - self.rng.choice([1, 1, 2]), variables) for _ in range(self.rng.choice([1, 2, 3]))
        ]
        if name == "$ref" and "$ref" not in repr(arguments):
            reference = f"r{len(self.shared)}"
            self.shared[reference] = {"merge": arguments}
            return {"$ref": reference}
        return arguments if name in {"list", "$ref"} else {name: arguments}


def document_of(seed, scale):
    maker = RuleMaker(seed, scale)
    rule = maker.loop(maker.rng.choice([2, 3, 4]), [*CONTEXT])
    consumed = maker.rng.choice([rule, {"cat": [rule]}, {"in": [rule, [rule]]}])
    return {"ads": {**ON, "targeting": consumed}, "shop": True, "$evaluators": maker.shared}


def is_refused(document):
    return len(canonical(document)) > VALUE_SIZE_DEFAULT or "ads" not in export(document).flags


@cache
def largest_accepted():
    """Return the export of each seed's rule, at the largest scale that is valid."""
    exports = {}
    for seed in SEEDS:
        valid_count = bisect.bisect(SCALES, False, key=lambda scale, seed=seed: is_refused(document_of(seed, scale)))
        if valid_count:
            exports[seed] = export(document_of(seed, SCALES[valid_count - 1]))
    return exports


def evaluate(flag):
    """Run the node's evaluator without its timer, and print the result as the library would."""
    with contextlib.suppress(Exception):  # as in the node, where only that flag fails
        str(targeting(flag.name, flag.definition["targeting"], EvaluationContext("ann", CONTEXT)))


def run_in_node(documents):
    """Load each document into flagd's provider, and evaluate it. Return the process, whose heap is bounded."""
    with tempfile.TemporaryDirectory() as directory:
        files = [Path(directory, f"{number}.json") for number in range(len(documents))]
        for file, document in zip(files, documents, strict=True):
            file.write_bytes(document)
        heap = f"--max-old-space-size={RULE_MEMORY_MAX >> 20}"
        command = ["node", heap, "-e", JAVASCRIPT, json.dumps(CONTEXT), *files]
        environ = {"PATH": os.environ["PATH"], "NODE_PATH": str(node_modules())}
        return subprocess.run(command, env=environ, capture_output=True, timeout=NODE_TIME_MAX_S, check=False)


def times_in_node_s(documents):
    done = run_in_node(documents)
    assert done.returncode == 0, (f"document {len(done.stdout.splitlines())}", done.stderr[:1000])
    results = [json.loads(line) for line in done.stdout.splitlines()]
    assert [shop for shop, _ in results] == [True] * len(documents)
    return [time_s for _, time_s in results]


@pytest.mark.slow
class RuleCostTests(SynchronousTestCase):
    timeout = NODE_TIME_MAX_S

    def test_many_generated_rules_are_near_the_bound(self):
        flags = [exported.flags["ads"] for exported in largest_accepted().values()]
        steps = [flag.rules.evaluation.steps(flag.source["targeting"]) for flag in flags]
        assert sum(count > STEPS_MAX / 4 for count in steps) > len(SEEDS) / 4

    def test_accepted_rules_are_bounded_in_the_node(self):
        for seed, exported in largest_accepted().items():
            freeze_heap()
            started_s = time.thread_time()
            evaluate(exported.flags["ads"])
            assert time.thread_time() - started_s < RULE_TIME_MAX_S, seed
            if seed % 4:  # tracing is ten times slower
                continue
            tracemalloc.start()
            try:
                evaluate(exported.flags["ads"])
                assert tracemalloc.get_traced_memory()[1] < RULE_MEMORY_MAX, seed
            finally:
                tracemalloc.stop()

    @pytest.mark.extended
    def test_accepted_rules_are_bounded_in_nodejs(self):
        documents = [exported.flagd_json() for exported in largest_accepted().values()]
        assert max(times_in_node_s(documents)) < RULE_TIME_MAX_S

    @pytest.mark.extended
    def test_all_rules_of_a_team_together_are_bounded_in_nodejs(self):
        growing = {"reduce": [[1] * 100, {"cat": [ACCUMULATOR, "a" * 500]}, ""]}
        many_loops = {"or": [{"some": [{"var": "list"}, {"!": {"var": ""}}]}] * 150}
        documents = []
        for rule in (slow_rule(), slow_rule(15), growing, many_loops, DOUBLING):
            team = {f"f{n}": {**ON, "state": "DISABLED", "targeting": {"$ref": "rule"}} for n in range(500)}
            documents.append(export({"ads": team, "shop": True, "$evaluators": {"rule": rule}}).flagd_json())
        assert max(times_in_node_s(documents)) < DOCUMENT_TIME_MAX_S

    @pytest.mark.extended
    def test_a_rule_beyond_the_bound_would_abort_nodejs(self):
        document = {"flags": {"ads": {**ON, "state": "DISABLED", "targeting": DOUBLING}}}
        assert b"out of memory" in run_in_node([canonical(document)]).stderr
