"""Each rule that the export accepts stays within its bounds of time and memory in flagd's provider for Node.js."""

import json
import os
import subprocess
import tempfile
from pathlib import Path

from onevalue.document.values import canonical
from onevalue.flags.export.exported_document import export
from tests.lab.npm import node_modules
from tests.support.flags.prepared import ACCUMULATOR, DOUBLING, slow_rule
from tests.support.flags.random_rules import CONTEXT, ON, RULE_MEMORY_MAX, RULE_TIME_MAX_S, largest_accepted

DOCUMENT_TIME_MAX_S = 3
NODE_TIME_MAX_S = 600  # wall time, only against a hang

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


def test_accepted_rules_are_bounded():
    documents = [exported.flagd_json() for exported in largest_accepted().values()]
    assert max(times_in_node_s(documents)) < RULE_TIME_MAX_S


def test_all_rules_of_a_team_together_are_bounded():
    growing = {"reduce": [[1] * 100, {"cat": [ACCUMULATOR, "a" * 500]}, ""]}
    many_loops = {"or": [{"some": [{"var": "list"}, {"!": {"var": ""}}]}] * 150}
    documents = []
    for rule in (slow_rule(), slow_rule(15), growing, many_loops, DOUBLING):
        team = {f"f{n}": {**ON, "state": "DISABLED", "targeting": {"$ref": "rule"}} for n in range(500)}
        documents.append(export({"ads": team, "shop": True, "$evaluators": {"rule": rule}}).flagd_json())
    assert max(times_in_node_s(documents)) < DOCUMENT_TIME_MAX_S


def test_a_rule_beyond_the_bound_would_abort_the_program():
    document = {"flags": {"ads": {**ON, "state": "DISABLED", "targeting": DOUBLING}}}
    assert b"out of memory" in run_in_node([canonical(document)]).stderr
