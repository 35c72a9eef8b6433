"""All ways to read flags from a node agree, with the unmodified providers of Python and Node.js."""

import json
import os
import random
import sys

import pytest_twisted

from onevalue.document.paths import patched
from onevalue.flags.export.exported_document import export
from tests.lab.npm import node_modules
from tests.lab.processes import Process
from tests.lab.sandbox import SEEN_WITHIN_S
from tests.support.waiting import at_once, eventually

USERS = 10_000
TEAMS = 40
PROGRAMS_TIME_MAX_S = 120

# Each way prints one character for each case: 1, 0, or - if the program would use its default.
PYTHON = """
import http.client, json, logging, sys
import onevalue
from openfeature import api
from openfeature.contrib.provider.flagd import FlagdProvider
from openfeature.contrib.provider.flagd.config import ResolverType
from openfeature.evaluation_context import EvaluationContext
from openfeature.exception import OpenFeatureError

logging.disable()
cases = json.load(open("cases.json"))

def report(way, evaluate):
    found = (evaluate(name, dict(context)) for name, context in cases)
    print(json.dumps([way, "".join("-" if each is None else str(int(each)) for each in found)]))

def by_provider(name, context):
    try:
        user = EvaluationContext(context.pop("targetingKey", None), context)
        return provider.resolve_boolean_details(name, None, user).value
    except OpenFeatureError:
        return None

def by_ofrep(name, context):
    connection.request("POST", f"/ofrep/v1/evaluate/flags/{name}", json.dumps({"context": context}).encode())
    return json.load(connection.getresponse()).get("value")

file = {"resolver_type": ResolverType.FILE, "offline_flag_source_path": sys.argv[1]}
for way, more in (("stream", {}), ("file", file)):
    api.set_provider_and_wait(provider := FlagdProvider(**more), way)
    report(f"Python {way}", by_provider)
api.shutdown()
connection = http.client.HTTPConnection(sys.argv[2].removeprefix("http://"))
report("OFREP", by_ofrep)
flags = onevalue.Nodes([sys.argv[2]]).watch()
report("client", lambda name, context: flags.enabled(name, context.pop("targetingKey", None), default=None, **context))
"""
JAVASCRIPT = """
import { readFileSync } from 'node:fs';
import { OpenFeature } from '@openfeature/server-sdk';
import { FlagdProvider } from '@openfeature/flagd-provider';

const cases = JSON.parse(readFileSync('cases.json', 'utf8'));
for (const [way, more] of [['stream', {}], ['file', { offlineFlagSourcePath: process.argv[1] }]]) {
  await OpenFeature.setProviderAndWait(way, new FlagdProvider(more));
  const client = OpenFeature.getClient(way);
  let found = '';
  for (const [name, context] of cases) {
    const value = await client.getBooleanValue(name, null, context);
    found += value === null ? '-' : Number(value);
  }
  await new Promise((done) => process.stdout.write(`${JSON.stringify([`Node.js ${way}`, found])}\\n`, done));
}
process.exit(0);
"""
WAYS = {"Python stream", "Python file", "Node.js stream", "Node.js file", "OFREP", "client"}

ON = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
NAMES = ["ann", "7", "0", "1", "2.5", "true", "false", "null", "a b", 'q"\\`${x}', "__proto__", "x" * 80]
ATTRIBUTES = ["users", "plan", "org.id", "length", "a-b c"]
CONTEXT_VALUES = [*NAMES, 7, 7.0, 0, 2.5, True, False, None, "", "Ann", ["ann"], ["ann", "7"], {"a": 1}]
CONTEXT_VALUES += [1, [], [0, True], [None, 2.5], [["ann"]]]
INVALID = [None, True, 7, "ann", ["ann"], {"ann": 1, "": True}, -1, 101]

ODD = {
    "": {"": None, "empty": {}, "lists": [None, [{}], 1], "__proto__": {"toJSON": 1, "length": -1}},
    "é\u2028\U0001f600\n.": [2**63 - 1, 1e308, {"$ref": "odd"}],
    "$evaluators": {"odd": {"==": ['é\\1"', {"var": "a"}]}, "loop": {"$ref": "loop"}, "": None},
    "metadata": {"": [1], "flagSetId": {}},
    "rules": {
        f"f{number}": ON | fields
        for number, fields in enumerate(
            [
                *({"variants": each} for each in ({}, {"on": None}, {"on": 1, "off": "x"}, {"on": [], "": {}})),
                *({"defaultVariant": each} for each in (None, "", "missing", 0, 1, [], {}, True)),
                *({"defaultVariant": each, "variants": {"true": 1, "false": 2}} for each in (True, False)),
                *({"state": each} for each in (None, "enabled", 1, [], "DISABLED")),
                *({"metadata": each} for each in (None, 1, [1], {"": 1}, {"a": None, "b": {}})),
                *({"targeting": each} for each in (None, 0, [], [1], "on", {}, {"nonsense": 1}, {"a": 1, "b": 2})),
                *({"targeting": {"$ref": each}} for each in ("odd", "loop", "", "missing", 1)),
                *({"targeting": {each: []}} for each in ("fractional", "sem_ver", "if", "reduce", "/", "<")),
                {"description": "x", "key": 1, "source": [], "default_variant": 2},
            ]
        )
    },
}
"""What other teams might write. No provider may reject the document because of it."""


def audience(rng):
    def names(choices):
        return {name: rng.random() < 0.9 for name in rng.sample(choices, rng.randrange(4))}

    entries = {key: names(NAMES) for key in rng.sample([*ATTRIBUTES, "", "$flagd", "plan.length"], rng.randrange(4))}
    entries |= {"percent": rng.choice([0, 0.5, 20, 33.333, 50, 100])} if rng.random() < 0.5 else {}
    entries |= {"segments": names(["staff", "beta", "shared", "missing"])} if rng.random() < 0.5 else {}
    entries = {key: rng.choice(INVALID) if rng.random() < 0.1 else each for key, each in entries.items()}
    return rng.choice(INVALID) if rng.random() < 0.05 else entries


def team(rng):
    flags = {
        f"f{n}": {"enabled": rng.choice([*[True] * 6, False, "true"]), "enabled_for": audience(rng)} for n in range(3)
    }
    segments = {name: audience(rng) for name in rng.sample(["staff", "beta", "shared"], rng.randrange(3))}
    return flags | {"enabled": rng.random() < 0.5, "segments": segments, "broken": ON | {"defaultVariant": "gone"}}


def context(rng):
    found = {key: rng.choice(CONTEXT_VALUES) for key in ("plan", "length", "a-b c") if rng.random() < 0.6}
    found |= {"org": rng.choice([{"id": rng.choice(CONTEXT_VALUES)}, "ann", None])} if rng.random() < 0.5 else {}
    user = rng.choice([*NAMES, 7, 0, "", None, rng.randrange(10**9), *(f"u{rng.random()}" for _ in range(5))])
    return found if user is None else found | {"targetingKey": user}


async def evaluations(sandbox, node, value, cases):
    response = await node.call("PUT", "/v1/value", data=json.dumps(value).encode())
    assert response.status == 200, response.text
    file, expected = sandbox.directory / "agreement.flags", json.loads(export(value).flagd_json())

    async def is_written():
        return file.exists() and json.loads(file.read_bytes()) == expected

    await eventually(is_written, SEEN_WITHIN_S, "the flags file is written")
    (sandbox.directory / "cases.json").write_text(json.dumps(cases))
    environ = {"PATH": os.environ["PATH"], "FLAGD_RESOLVER": "in-process", "FLAGD_HOST": node.host}
    environ["FLAGD_DEADLINE_MS"] = "30000"
    javascript = ["node", "--no-warnings", "--input-type=module", "-e", JAVASCRIPT, str(file)]
    programs = [
        Process("Python", [sys.executable, "-c", PYTHON, str(file), node.url], environ, sandbox.directory),
        Process("Node.js", javascript, environ, sandbox.directory),
    ]
    try:
        for program in programs:
            assert await program.ended(PROGRAMS_TIME_MAX_S) == 0, program.output[-1000:]
    finally:
        await at_once(*(each.kill() for each in programs))
    found = dict(json.loads(line) for each in programs for line in each.output.splitlines() if line.startswith('["'))
    assert found.keys() == WAYS
    return found


def agreed(found, cases):
    by_case = [dict(zip(found, each, strict=True)) for each in zip(*found.values(), strict=True)]
    assert [(case, each) for case, each in zip(cases, by_case, strict=True) if len({*each.values()}) > 1][:3] == []
    return found["OFREP"]


@pytest_twisted.ensureDeferred
async def test_all_evaluation_methods_select_the_same_users(sandbox):
    (sandbox.directory / "node_modules").symlink_to(node_modules())
    options = ["--ofrep", "--flags-file", str(sandbox.directory / "agreement.flags")]
    node = sandbox.node("n1")
    node.options = [*options, "--flagd", node.host]
    await node.start()
    rng = random.Random(1)
    value = {f"team{n}": team(rng) for n in range(TEAMS)} | ODD | {"segments": {"shared": audience(rng)}}
    value["shop"] = {"nav": {"enabled": True, "enabled_for": {"percent": 10}}}
    users = [["shop.nav", {"targetingKey": f"user-{number}"}] for number in range(USERS)]
    first = agreed(await evaluations(sandbox, node, value, users), users)
    assert (0.09 < first.count("1") / USERS < 0.11, "-" in first) == (True, False)

    names = [f"team{n}.{key}" for n in range(TEAMS) for key in ("f0", "f1", "f2")]
    generated = [[name, context(rng)] for name in names for _ in range(12)]
    others = [[f"team{n}.{key}", context(rng)] for key in ("enabled", "broken") for n in range(TEAMS)]
    after = {">": [{"var": "day"}, "2026-01-01"]}
    value = patched(value, {"shop": {"nav": {"enabled_for": {"percent": 25}}}})
    value["shop"]["late"] = ON | {"targeting": {"if": [after, "on", "off"]}}
    days = [["shop.late", each] for each in ({}, {"day": "2025-01-01"}, {"day": "2026-02-01"})]
    cases = [*users[:1000], *generated, *others]
    found = await evaluations(sandbox, node, value, [*cases, *days])
    assert {way: each[-3:] for way, each in found.items()} == dict.fromkeys(WAYS, "001") | {"client": "---"}
    second = agreed({way: each[:-3] for way, each in found.items()}, cases)
    assert ("1", "0") not in zip(first, second[:1000], strict=False)
    assert 200 < second[:1000].count("1") < 300
    assert 0.1 < second[1000 : -len(others)].count("1") / len(generated) < 0.5
    assert (second.count("-"), second[-TEAMS:]) == (TEAMS, "-" * TEAMS)
