"""Our provider for Node.js gives the same results as Python for every flag, however large the document is."""

import json
import subprocess
from contextlib import suppress
from pathlib import Path
from random import Random
from uuid import UUID

import pytest

from onevalue import ClientError, Nodes
from onevalue.client.flags.reader import FlagReader
from onevalue.flags.export.exported_document import export
from onevalue.flags.shapes import AUDIENCE, FLAGD, VARIANT
from tests.lab.certificates import Authority
from tests.lab.node_provider import provider_command
from tests.lab.nodes import NodeProcess
from tests.lab.processes import environment
from tests.lab.releases import PREVIOUS, code_of, commit_of
from tests.support.client.flag_streams import audience
from tests.support.waiting import until
from tools.bench.width.company import Company
from tools.loopback import reserve_address

SCRIPT = Path(__file__).parents[2] / "support/client/every_flag_script.mjs"
TIME_MAX_S = 600
READ = "read-token-of-tests"
WRITE = "write-token-of-tests"
TYPES = {bool: "Boolean", str: "String", int: "Number", float: "Number", dict: "Object", list: "Object"}


class Python(FlagReader):
    """The reader of every watch, for a document that never changes."""

    def __init__(self, document):
        super().__init__()
        self.value = document

    def _document(self):
        return self.value

    def results(self, flag, contexts):
        if flag.kind is AUDIENCE:
            return [self.enabled(flag.name, **context) for context in contexts]
        if flag.kind is VARIANT:
            return [self.variant(flag.switch.name, **context) for context in contexts]
        if flag.exceptions:
            return [self.get(flag.name, **context) for context in contexts]
        return [self.get(flag.name)] * len(contexts)


class Site:
    """A node with TLS and tokens, and the programs that read from it."""

    def __init__(self, directory, document, node_release=None):
        self.directory = directory
        self.document = document
        tokens = directory / "tokens"
        tokens.touch(0o600)
        tokens.write_text(f"read {READ}\nwrite {WRITE}\n")
        environ = {"PYTHONPATH": code_of(node_release)} if node_release else {}
        self.node = NodeProcess(
            "n", reserve_address(), directory, options=["--token-file", str(tokens)], environ=environ
        )
        self.authority = Authority.new(directory)
        self.node.options += [
            "--http",
            self.authority.pair("n", self.node.host).endpoint(self.node.host, self.node.http_port),
        ]
        self.url = self.node.url.replace("http", "https")

    def __enter__(self):
        def write():
            with suppress(ClientError):
                return Nodes([self.url], WRITE, ca_file=str(self.authority.file)).set(self.document)

        self.node.spawn()
        until(write, 90, "the node accepts the document")
        return self

    def __exit__(self, *_error):
        self.node.close()

    def read(self, types, contexts, release=None):
        """Return what a Node.js program gets for each context, by flag."""
        questions = self.directory / "questions.json"
        questions.write_text(json.dumps({"flags": types, "contexts": contexts}))
        settings = {
            "URL": self.url,
            "TOKEN": READ,
            "CA_FILE": self.authority.file,
            "CACHE_DIR": self.directory / "cache",
        }
        environ = environment(self.directory) | {f"ONEVALUE_{name}": str(text) for name, text in settings.items()}
        command = [*provider_command(SCRIPT, release=release), questions]
        done = subprocess.run(command, env=environ, capture_output=True, text=True, timeout=TIME_MAX_S, check=False)
        assert done.returncode == 0, done.stderr
        lines = map(json.loads, done.stdout.splitlines())
        return {name: [results[index] for index in indexes] for name, results, indexes in lines}

    def disagreements(self, contexts, release=None):
        """Return the flags for which Node.js differs from Python, which does not evaluate flagd's format."""
        flags = {name: flag for name, flag in export(self.document).flags.items() if flag.kind is not FLAGD}
        python = Python(self.document)
        expected = {name: python.results(flag, contexts) for name, flag in flags.items()}
        found = self.read({name: TYPES[type(results[0])] for name, results in expected.items()}, contexts, release)
        return [name for name in expected if found[name] != expected[name]]


def contexts_of(members, count):
    """Return contexts of which every other one is a member's. Some lack an attribute, or have an id beyond ASCII."""
    rng = Random(1)
    contexts = []
    for number in range(count):
        context = {
            "os": rng.choice(["ios", "android"]),
            "app": rng.choice(["2.16.9", "2.17.0", "3.0.1"]),
            "email": rng.choice(["ann@shop.example", "bob@other.example"]),
            "plan": rng.choice(["free", "pro", ["free", "team"]]),
            "org": rng.choice([number, f"org{number}", f"örg{number}"]),
            "seats": rng.choice([5, 50, "500"]),
        }
        del context[rng.choice([*context])]
        user = rng.choice(members) if number % 2 else rng.choice([f"guest{number}", f"gäst{number}"])
        contexts.append({"targetingKey": user, **context})
    return contexts


def uuids(count):
    rng = Random(2)
    return [str(UUID(int=rng.getrandbits(128))) for _ in range(count)]


def one_segment(flag_count, members):
    flags = {f"flag{number}": audience(segments=["beta"]) for number in range(flag_count)}
    return {"segments": {"beta": {"users": members}}, "shop": flags}, members


def company(flag_count):
    document = Company(flag_count).document
    return document, [user for segment in document["segments"].values() for user in segment["users"]]


def every_use_of_a_segment():
    members = uuids(50)
    segments = {
        "beta": {"users": members[:40], "percent": 20},
        "large": {"rules": {"large": {"seats": {"at_least": 50}, "percent": 60, "percent_by": "org"}}},
        "paying": {"plan": ["pro", "team"]},
        "empty": {"users": []},
    }
    shop = {
        "listed": {**audience(segments=["beta", "empty"], percent=10), "split": {"a": 1, "b": 1}},
        "in_rule": audience(rules={"both": {"segments": ["large", "paying"], "os": "ios"}}),
        "excluding": {**audience(percent=100), "disabled_for": {"segments": ["large", "empty"]}},
        "excluding_by_rule": {**audience(segments=["large"]), "disabled_for": {"rules": {"r": {"segments": ["beta"]}}}},
        "killed": audience(enabled=False, segments=["beta"]),
        "limit": 1,
        "exceptions": {"limit": {"excluding": 2, "in_rule": 3, "killed": 4, "listed": 5}},
    }
    return {"segments": segments, "shop": shop}, members


def beyond_flagds_limits():
    """Each key would be false or missing in flagd's document, or would overflow the stack of its evaluator."""
    members = uuids(2000)
    settings = {f"limit{number}": 1 for number in range(100)}
    domains = [f"@customer{number}.example" for number in range(10_000)]
    nested = True
    for _ in range(61):
        nested = [nested]
    document = {
        "big": audience(users=members),
        "exceptions": {name: {"big": 2} for name in settings},
        "by_domain": audience(rules={"customers": {"email": {"ends_with": [*domains, "@shop.example"]}}}),
        "nested": nested,
    }
    return document | settings, members


DOCUMENTS = {
    "100 flags, 1,000 users": lambda: one_segment(100, uuids(1000)),
    "20 flags, 5,000 users": lambda: one_segment(20, uuids(5000)),
    "beyond flagd's limits": beyond_flagds_limits,
}
BENCHMARK = {"the benchmark's 4,000 flags": lambda: company(4000)}


@pytest.mark.parametrize("make", [*DOCUMENTS.values(), lambda: company(400)], ids=[*DOCUMENTS, "400 flags"])
def test_node_js_agrees_with_python(make, tmp_path):
    document, members = make()
    with Site(tmp_path, document) as site:
        assert site.disagreements(contexts_of(members, 20)) == []


@pytest.mark.parametrize("name", DOCUMENTS | BENCHMARK)
def test_node_js_agrees_with_python_for_a_thousand_users(name, tmp_path):
    document, members = (DOCUMENTS | BENCHMARK)[name]()
    with Site(tmp_path, document) as site:
        assert site.disagreements(contexts_of(members, 1000)) == []


def test_node_js_agrees_with_python_for_a_document_of_almost_1_mib(tmp_path):
    document, members = one_segment(4000, uuids(19_800))
    with Site(tmp_path, document) as site:
        assert site.disagreements(contexts_of(members, 50)) == []


@pytest.mark.parametrize(
    ("node_release", "provider_release"),
    [
        (None, None),
        (PREVIOUS, None),
        (None, PREVIOUS),
    ],
    ids=["current", "previous node", "previous provider"],
)
def test_segments_work_at_the_node_and_from_the_cache_file(node_release, provider_release, tmp_path):
    document, members = every_use_of_a_segment()
    contexts = contexts_of(members, 200)
    with Site(tmp_path, document, node_release) as site:
        assert site.disagreements(contexts, provider_release) == []
    assert site.disagreements(contexts) == []


def test_flags_in_flagds_format_share_a_large_rule(tmp_path):
    members = uuids(5000)
    rule = {"if": [{"in": [{"var": "targetingKey"}, {"$ref": "members"}]}, "on", "off"]}
    flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off", "targeting": rule}
    flags = {f"flag{number}": flag for number in range(20)}
    with Site(tmp_path, {"$evaluators": {"members": members}, "flags": flags}) as site:
        found = site.read(dict.fromkeys(flags, "Boolean"), [{"targetingKey": members[-1]}, {"targetingKey": "guest"}])
    assert found == {name: [True, False] for name in flags}


def test_a_provider_without_shared_rules_lets_no_further_user_in(tmp_path):
    document, members = every_use_of_a_segment()
    names = ["shop.listed", "shop.in_rule", "shop.excluding", "shop.excluding_by_rule", "shop.killed"]
    questions = dict.fromkeys(names, "Boolean"), contexts_of(members, 50)
    with Site(tmp_path, document) as site:
        outdated = site.read(*questions, commit_of("0.14"))
        right = site.read(*questions)
    for name in names:
        for result, right_result in zip(outdated[name], right[name], strict=True):
            assert result in {False, right_result}, name
