"""The hook of examples/go-usage/README.md, with flagd's Go provider and a real node."""

import re
import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from onevalue.features.usage.records import Mark
from tests.conformance.programs import BUILD_TIME_MAX_S, built
from tests.lab.nodes import NodeProcess, start_all
from tests.lab.processes import Process, environment
from tests.support.client.reported_checks import facts_by_name, record_of
from tests.support.client.scripted_node import certified, raw_response, scripted_node
from tests.support.skips import skip_if_missing
from tests.support.waiting import until
from tools.loopback import reserve_address

PAGE = Path(__file__).parents[3] / "examples/go-usage/README.md"
TIME_MAX_S = 90
FLAGD_PORT = 8015
READ = "read-token-of-tests"
WRITE = "write-token-of-tests"
MANY = {f"n{number}": number for number in range(500)}
DOCUMENT = {"shop": {"checkout": True, "limit": 5, "title": "Shop", "limits": {"default": 1}, "many": MANY}}

MAIN = """
package main

import (
    "context"
    "fmt"
    "io"
    "log"
    "os"

    flagd "github.com/open-feature/go-sdk-contrib/providers/flagd/pkg"
    "github.com/open-feature/go-sdk/openfeature"
)

func main() {
    LINES_OF_THE_PAGE
    flags, ctx := openfeature.NewDefaultClient(), context.Background()
    user := openfeature.NewEvaluationContext("acme", map[string]any{"plan": "acme", "ann@acme.example": true})
    nobody := openfeature.EvaluationContext{}
    flags.Int(ctx, "shop.limits.acme", 0, user) // without a provider, the SDK reports no error
    provider, _ := flagd.NewProvider()
    if err := openfeature.SetProviderAndWait(provider); err != nil {
        log.Fatal(err)
    }

    flags.Boolean(ctx, "shop.checkout", true, user)
    flags.Int(ctx, "shop.limit", 0, nobody)
    flags.Float(ctx, "shop.title", 0, nobody)
    flags.String(ctx, "shop.limits.acme", "acme", user)
    flags.Boolean(ctx, "shop.ann@acme.example", false, user)
    flags.String(ctx, "shop.nav.variant", "acme", nobody)
    for number := range 20 {
        flags.Boolean(ctx, fmt.Sprint("shop.typo", number), false, nobody)
    }
    if len(os.Args) > 1 {
        attributes := map[string]any{}
        for number := range 40 {
            attributes[fmt.Sprint("a", number)] = true
        }
        for number := range 500 {
            flags.Int(ctx, fmt.Sprint("shop.many.n", number), 0, openfeature.NewEvaluationContext("", attributes))
        }
    }
    io.Copy(io.Discard, os.Stdin)
}
"""


@pytest.fixture(scope="module")
def executable(tmp_path_factory):
    """The page's code, built with the locked packages of the conformance driver."""
    skip_if_missing(None if shutil.which("go") else "no go: install Go")
    [lines] = re.findall(r"```go\n(.*?)```", PAGE.read_text("utf-8"), re.DOTALL)
    directory = tmp_path_factory.mktemp("go")
    shutil.copy(PAGE.with_name("usage.go"), directory)
    (directory / "main.go").write_text(MAIN.replace("LINES_OF_THE_PAGE", lines), "utf-8")
    command = ["go", "build", "-o", directory / "program", *directory.glob("*.go")]
    subprocess.run(command, cwd=built("go"), check=True, timeout=BUILD_TIME_MAX_S)
    return str(directory / "program")


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    directory = tmp_path_factory.mktemp("node")
    tokens = directory / "tokens"
    tokens.touch(0o600)
    tokens.write_text(f"read {READ}\nwrite {WRITE}\n")
    host = reserve_address()
    options = ["--token-file", str(tokens), "--flagd", f"{host}:{FLAGD_PORT}", "--flagd-anonymous"]
    with closing(NodeProcess("n", host, directory, options=options, token=WRITE)) as process:
        start_all([process], TIME_MAX_S)
        assert process.request("PUT", "/v1/value", DOCUMENT).status == 200
        yield process


def start(node, name, *command, **variables):
    """Start a program, which ends with its input."""
    environ = environment(node.directory) | {
        "ONEVALUE_URL": node.url,
        "ONEVALUE_TOKEN": READ,
        "FLAGD_RESOLVER": "in-process",
        "FLAGD_HOST": node.host,
        "FLAGD_PORT": str(FLAGD_PORT),
        "FLAGD_DEADLINE_MS": str(1000 * TIME_MAX_S),
        "FLAGD_PROVIDER_ID": name,
        "FLAGD_SOURCE_SELECTOR": "shop",
    }
    return closing(Process(name, command, environ | variables, node.directory))


@pytest.fixture(scope="module")
def script_facts(node, executable):
    dead_node_first = f"http://{reserve_address()}:8080, {node.url}/"
    with start(node, "script", executable, ONEVALUE_URL=dead_node_first) as script:
        script.close_input()
        assert script.wait(TIME_MAX_S) == 0, script.output
    until(lambda: facts_by_name(node, "script"), TIME_MAX_S, "the node has a report")
    return facts_by_name(node, "script")


def test_a_script_reports_types_defaults_and_attributes(script_facts):
    attributes = {"attribute:targetingKey", "attribute:plan", "attribute:*"}
    assert script_facts["shop.checkout"] == {"type:boolean", "default:true", *attributes}
    assert script_facts["shop.limit"] == {"type:integer"}
    assert script_facts["shop.title"] == {"type:number"}


def test_only_ten_missing_flags_are_reported(script_facts):
    missing = script_facts.keys() - {"shop.checkout", "shop.limit", "shop.title"}
    assert missing == {"shop.nav.variant", *(f"shop.typo{number}" for number in range(9))}


def test_no_user_or_value_is_reported(script_facts):
    assert "acme" not in str(script_facts)


@pytest.mark.usefixtures("script_facts")
def test_the_stream_of_the_same_application_still_counts_as_not_reporting(node):
    assert set(record_of(node, "script")["ages_s"]) == {Mark.REPORT, Mark.SILENT}


def test_the_hook_trusts_the_ca_file_and_logs_a_failure_once(node, executable, tmp_path):
    context, ca_file = certified(tmp_path)
    with scripted_node(lambda link, _: link.sendall(raw_response(401, {})), context) as refusing:
        refusing.hides_reports = False
        with start(node, "refused", executable, ONEVALUE_URL=refusing.url, ONEVALUE_CA_FILE=str(ca_file)) as program:
            until(lambda: "cannot report" in program.output, TIME_MAX_S, "the hook logs the failure")
            program.close_input()  # it sends its last report
            program.wait(TIME_MAX_S)
    assert refusing.requests
    assert program.output.count("cannot report") == 1


def test_a_running_program_with_too_many_facts_sends_a_partial_report(node, executable):
    with start(node, "server", executable, "many"):
        until(lambda: Mark.PARTIAL in record_of(node, "server")["ages_s"], TIME_MAX_S, "the node has a partial report")
    facts = facts_by_name(node, "server")
    assert "attribute:*" in facts["shop.many.n0"]
    assert "shop.many.n499" not in facts
