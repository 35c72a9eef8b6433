"""Time experiments, parents and files of flags through the command, HTTP, Python and Node.js.

Of an irregular document's flags with audiences, a quarter are children of `.platform`, and a sixth are experiments with
`by`, `pinned` and `values`. A figure is the least CPU time of a few samples. It adds up the node and its client.
"""

import json
import os
import select
import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import cycle, islice
from pathlib import Path
from random import Random

import yaml

from onevalue.document.paths import with_keys
from onevalue.document.values import Value
from tests.lab.http_client import HTTP_PORT
from tests.lab.node_provider import link_packages
from tests.lab.nodes import ONEVALUE_RUN
from tests.lab.releases import ROOT
from tests.support.flags.imports.launchdarkly import environment
from tests.support.flags.imports.typical import FLAGS, SEGMENTS
from tools.bench.processes import FLAGD_PORT, TIMEOUT_S, Server, addresses, cluster, piped, running
from tools.bench.tables import table
from tools.bench.width.cases import Case, Operator, command, nothing
from tools.bench.width.company import Company
from tools.bench.width.measurements import finished_commands_cpu_s, least_cpu_ms

FLAG_COUNTS = (40, 4000)
SAMPLE_COUNT = 3
EVALUATION_COUNT = 10_000
SPLIT: Value = {
    "control": 50,
    "green": 50,
    "by": "org",
    "pinned": {"green": {"segments": {"staff": True}}},
    "values": {"off": {"rps": 1}, "control": {"rps": 10}, "green": {"rps": 100}},
}
IMPORTED = ("nav", "testers", "staff-tools", "pro-in-germany", "new-apps", "wallet", "button", "pricing", "retries")
CHILD: Value = {"$without": {"platform": True}}

# Each program prints the CPU ms of its start and of its evaluations, and then its variant after each change.
PYTHON = f"""
import sys, time, onevalue

flags = onevalue.Nodes([sys.argv[1]]).watch(cache_dir=False)
flags.variant("shop.button", user="ann", org="acme")
start_s = time.process_time()
for number in range({EVALUATION_COUNT}):
    flags.variant("shop.button", user=f"user{{number}}", org=f"org{{number}}")
print(1000 * start_s, 1000 * (time.process_time() - start_s), flush=True)
flags.observe(lambda _: print(flags.variant("shop.button", user="ann", org="acme"), flush=True))
sys.stdin.read()
"""

NODEJS = f"""
import {{ OpenFeature, ProviderEvents }} from '@openfeature/server-sdk';
import {{ OneValueProvider }} from 'onevalue-provider';

const cpuMs = () => (process.cpuUsage().user + process.cpuUsage().system) / 1000;
await OpenFeature.setProviderAndWait(new OneValueProvider({{ url: process.argv[1], cacheDir: false }}));
const client = OpenFeature.getClient();
const read = (user, org) => client.getObjectDetails('shop.button.variant', {{}}, {{ targetingKey: user, org }});
await read('ann', 'acme');
const startMs = cpuMs();
for (let number = 0; number < {EVALUATION_COUNT}; number++) await read(`user${{number}}`, `org${{number}}`);
console.log(`${{startMs}} ${{cpuMs() - startMs}}`);
client.addHandler(ProviderEvents.ConfigurationChanged, async () => console.log((await read('ann', 'acme')).variant));
process.stdin.resume();
"""


def experiments(directory: Path, *, quick: bool) -> str:
    """The CPU time for experiments, parents and files of flags, with 40 and 4,000 irregular flags."""
    counts = FLAG_COUNTS[:1] if quick else FLAG_COUNTS
    columns = [_column(directory / str(count), count, 1 if quick else SAMPLE_COUNT) for count in counts]
    rows = [(label, *(column[label] for column in columns)) for label in columns[0]]
    return table(("The node and its client, CPU ms", *(f"{count:,} flags" for count in counts)), rows)


def _column(directory: Path, flag_count: int, sample_count: int) -> dict[str, float]:
    directory.mkdir()
    company = _company(flag_count)
    programs = {"Python": [sys.executable, "-c", PYTHON]}
    if shutil.which("npm"):
        link_packages(directory / "node_modules")
        programs["Node.js"] = ["node", "--input-type=module", "-e", NODEJS]
    column = {}
    with cluster(1, directory) as [node]:
        node.request("PUT", "/v1/value?force=true", json.dumps(company.document).encode())
        operator = Operator(node, company, directory)
        _save_files(operator)
        for case in CASES:
            column[case.label] = least_cpu_ms(
                operator, case, sample_count, lambda: node.cpu_s() + finished_commands_cpu_s()
            )
        for language, words in programs.items():
            column |= _program_rows(operator, language, words, sample_count)
    return column | _file_node_rows(company, directory, sample_count)


def _company(flag_count: int) -> Company:
    company = Company(flag_count, seed=2)
    rng = Random(2)
    button = {"enabled": True, "enabled_for": {"percent": 100}, "disabled_for": CHILD, "split": SPLIT}
    additions: list[tuple[tuple[str, ...], Value]] = [(("platform",), True), (("shop", "button"), button)]
    additions += [((*path, "disabled_for"), CHILD) for path in rng.sample(company.flags, len(company.flags) // 4)]
    additions += [((*path, "split"), SPLIT) for path in rng.sample(company.flags, len(company.flags) // 6)]
    company.document = with_keys(company.document, additions)
    return company


def _save_files(operator: Operator) -> None:
    text = json.dumps(operator.company.document, indent=2)
    (operator.directory / "flags.json").write_text(text)
    (operator.directory / "flags.yaml").write_text(yaml.safe_dump(json.loads(text)))  # parsed anew, to avoid aliases
    keys = islice(cycle(IMPORTED), operator.company.flag_count - 1)
    copies = {f"{key}-{number}": FLAGS[key] for number, key in enumerate(keys)}
    source = environment({"checkout": FLAGS["checkout"], **copies}, SEGMENTS)
    (operator.directory / "launchdarkly.json").write_text(json.dumps(source))


def _revive_parent(operator: Operator) -> None:
    operator.patch({"platform": True})


def _kill_parent(operator: Operator) -> None:
    operator.patch({"platform": False})


def _change_weight(operator: Operator) -> None:
    operator.patch({"shop": {"button": {"split": {"green": operator.next_number()}}}})


def _remove_parent(operator: Operator) -> None:
    operator.patch({"shop": {"nav": {"disabled_for": None}}})


def _add_parent(operator: Operator) -> None:
    operator.patch({"shop": {"nav": {"disabled_for": CHILD}}})


_EVALUATE = "flag .shop.button --user ann --with org=acme"

CASES = (
    Case("HTTP: a new weight", _change_weight),
    Case("HTTP: a new parent", _add_parent, _remove_parent),
    Case("HTTP: a parent's kill", _kill_parent, _revive_parent),
    Case("`flag PARENT off`", command("flag .platform off"), _revive_parent),
    Case("`flag PARENT on`", command("flag .platform on --yes"), _kill_parent),
    Case("`flag PARENT`", command("flag .platform")),
    Case("`flag KEY --requires`", command("flag .shop.nav --requires platform --yes"), _remove_parent),
    Case("`flag KEY --split`", command("flag .shop.button --split control=1,green=1 --yes"), _change_weight),
    Case("`flag KEY --user`", command(_EVALUATE)),
    Case("the same with `--file`, of JSON", command(f"{_EVALUATE} --file flags.json")),
    Case("the same of YAML", command(f"{_EVALUATE} --file flags.yaml")),
    Case("`import launchdarkly`", command("import launchdarkly launchdarkly.json")),
)


def _program_rows(operator: Operator, language: str, words: Sequence[str], sample_count: int) -> dict[str, float]:
    _revive_parent(operator)
    node = operator.node
    before_s = node.cpu_s()
    with _program([*words, f"http://{node.host}:{HTTP_PORT}"], operator.directory) as (program, output):
        start_ms, evaluations_ms = map(float, _read_line(output).split())
        start_ms += 1000 * (node.cpu_s() - before_s)

        def switch(operator: Operator, *, is_on: bool) -> None:
            operator.patch({"platform": is_on})
            if (_read_line(output) == "off") == is_on:
                raise RuntimeError(f"the program in {language} has not followed its parent")

        kill = partial(switch, is_on=False)
        case = Case("", kill, prepare=partial(switch, is_on=True), set_up=kill)
        kill_ms = least_cpu_ms(operator, case, sample_count, lambda: node.cpu_s() + program.cpu_s())
    return {
        f"{language}: a program starts": start_ms,
        f"{language}: {EVALUATION_COUNT:,} evaluations of a child's variant": evaluations_ms,
        f"{language}: a parent's kill": kill_ms,
    }


@contextmanager
def _program(words: Sequence[str], directory: Path) -> Iterator[tuple[Server, int]]:
    with piped(words, {"PYTHONPATH": str(ROOT)}, directory) as (process, output):
        yield Server("", process), output


def _read_line(output: int) -> str:
    line = b""
    while not line.endswith(b"\n"):
        readable, _, _ = select.select([output], [], [], TIMEOUT_S)
        if not readable or not (character := os.read(output, 1)):
            raise ConnectionError("a program has not printed its next line")
        line += character
    return line.decode().strip()


def _file_node_rows(company: Company, directory: Path, sample_count: int) -> dict[str, float]:
    file = directory / "flags.yaml"
    original = file.read_text()
    [host] = addresses(1)
    ports = ["--http", f"{host}:{HTTP_PORT}", "--flagd", f"{host}:{FLAGD_PORT}"]
    with running([*ONEVALUE_RUN, "--from", str(file), *ports], host, directory) as node:
        node.wait_for("/v1/value.json", b"platform")
        start_ms = 1000 * node.cpu_s()

        def save(operator: Operator) -> None:
            generation = json.loads(node.request("GET", "/v1/value"))["generation"]
            file.write_text(f"{original}saved: {operator.next_number()}\n")
            node.request("GET", f"/v1/value?min_generation={generation + 1}&wait=25")

        save_ms = least_cpu_ms(
            Operator(node, company, directory), Case("", save, nothing, nothing), sample_count, node.cpu_s
        )
    return {"`run --from`: the start, with YAML": start_ms, "`run --from`: a save": save_ms}
