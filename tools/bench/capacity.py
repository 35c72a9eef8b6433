"""The cost of changing one boolean, with 50 to 5,000 flags.

Each setup has two nodes. The second serves a `watch()` with all keys, and both our provider for Node.js and flagd's,
each with one team's selector. All setups run at the same time and get their writes in turn, so that the
machine's variation affects them alike.
"""

import json
import selectors
import shutil
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from onevalue.flags.export.exported_document import export
from tools.bench import peers
from tools.bench.documents import TEAM_COUNT, described_flags
from tools.bench.flag_delivery import FLAGD_PORT, arrivals_s, install_node_packages
from tools.bench.latency import WRITE_INTERVAL_S
from tools.bench.processes import Server, cluster, reporting_program
from tools.bench.sync_peer import flagd_with_file
from tools.bench.tables import table
from tools.build_provider import npm, pack

GROUP = "team00"
FLAG = "checkout_step_0000"  # it is on for everyone, so programs see each change of `enabled`
VERSIONS_KEPT = 1000  # the default of --history-max
CONSUL_SIZE_MAX = 512 * 1024

WATCH = f"""
import sys, onevalue

flags = onevalue.Nodes([sys.argv[1]]).watch(cache_dir=sys.argv[2])
for _ in flags:
    print(int(flags.enabled("{GROUP}.{FLAG}", user="ann")), flush=True)
"""

OUR_PROVIDER = """
import { OneValueProvider } from 'onevalue-provider';

const [url, select] = process.argv.slice(1);
const provider = new OneValueProvider({ url, select });
"""

FLAGD_PROVIDER = """
import { FlagdProvider } from '@openfeature/flagd-provider';

const [host, port, selector] = process.argv.slice(1);
const options = { resolverType: 'in-process', deadlineMs: 30000, host, port: Number(port), selector };
const provider = new FlagdProvider(options);
"""

WITH_PROVIDER = f"""
import {{ OpenFeature, ProviderEvents }} from '@openfeature/server-sdk';

await OpenFeature.setProviderAndWait(provider);
const client = OpenFeature.getClient();
const read = () => client.getBooleanValue('{GROUP}.{FLAG}', false, {{ targetingKey: 'ann' }});
const show = async () => console.log(await read() ? '1' : '0');
client.addHandler(ProviderEvents.ConfigurationChanged, show);
show();
setInterval(() => {{}}, 60000); // our provider does not keep a process alive
"""

COLUMNS = (
    "Accepting node, CPU ms",
    "Other node, CPU ms",
    "`watch()`, CPU ms",
    "To Python, ms",
    "To Node.js, ms",
    "To flagd's provider, ms",
)
ACCEPTING, OTHER, WATCHING, TO_PYTHON, TO_NODE, TO_FLAGD = COLUMNS


class Workload(NamedTuple):
    flag_count: int
    group_count: int = TEAM_COUNT

    @property
    def label(self) -> str:
        groups = " in one group" if self.group_count == 1 else ""
        return f"{self.flag_count:,} flags{groups}"

    def document(self, *, is_on: bool = True) -> dict[str, dict[str, dict[str, object]]]:
        document: dict[str, dict[str, dict[str, object]]] = defaultdict(dict)
        for group, name, flag in described_flags(self.flag_count, self.group_count):
            document[group][name] = flag
        document[GROUP][FLAG]["enabled"] = is_on
        return dict(document)


LARGEST = Workload(5000)
WORKLOADS = (Workload(50), Workload(500), LARGEST)
IN_ONE_GROUP = Workload(5000, 1)
BATCH_SIZE = 5  # flags per write: the largest workloads then fill the history


class Setup:
    """Two nodes with a workload's flags, and their programs."""

    def __init__(self, stack: ExitStack, workload: Workload, directory: Path, batch_size: int) -> None:
        self.workload = workload
        self.samples: dict[str, list[float]] = defaultdict(list)
        self._nodes = stack.enter_context(cluster(2, directory, flagd_port=FLAGD_PORT))
        accepting, other = self._nodes
        self._empty_mib = accepting.rss_mib()
        self._data = directory / accepting.host / "n0"
        self._write_count = create_flags(accepting, workload, batch_size)
        self._outputs = stack.enter_context(selectors.DefaultSelector())
        command = [sys.executable, "-c", WATCH, f"http://{other.host}:8080", other.host]
        self._watch = stack.enter_context(reporting_program(command, directory, self._outputs, TO_PYTHON))
        if (directory / "node_modules").exists():
            providers = {
                TO_NODE: _node_program(OUR_PROVIDER, f"http://{other.host}:8080", GROUP),
                TO_FLAGD: _node_program(FLAGD_PROVIDER, other.host, str(FLAGD_PORT), GROUP),
            }
            for name, command in providers.items():
                stack.enter_context(reporting_program(command, directory, self._outputs, name))
        arrivals_s(self._outputs, 1)

    def flip(self, *, is_on: bool) -> None:
        processes = dict(zip((ACCEPTING, OTHER, WATCHING), (*self._nodes, self._watch), strict=True))
        before_s = {name: process.cpu_s() for name, process in processes.items()}
        start_s = time.monotonic()
        self._nodes[0].request("PATCH", "/v1/value", json.dumps({GROUP: {FLAG: {"enabled": is_on}}}).encode())
        for name, arrival_s in arrivals_s(self._outputs, is_on).items():
            self.samples[name].append(1000 * (arrival_s - start_s))
        time.sleep(WRITE_INTERVAL_S)  # for receipts and the disk, and within the limit on broadcasts
        for name, process in processes.items():
            self.samples[name].append(1000 * (process.cpu_s() - before_s[name]))
        self._write_count += 1

    def medians(self) -> list[float | None]:
        return [statistics.median(self.samples[name]) if self.samples[name] else None for name in COLUMNS]

    def footprint(self) -> tuple[str, float, float, float]:
        memory_mib = max(node.rss_mib() for node in self._nodes)
        disk_kb = sum(file.stat().st_size for file in self._data.iterdir()) / 1000
        version_kb = disk_kb / min(self._write_count, VERSIONS_KEPT)
        return self.workload.label, memory_mib, memory_mib / self._empty_mib, version_kb


def create_flags(node: Server, workload: Workload, batch_size: int) -> int:
    """Write the flags in batches of this size, and return the number of writes."""
    flags = described_flags(workload.flag_count, workload.group_count)
    write_count = 0
    with closing(node.connect()) as connection:
        while batch := [*islice(flags, batch_size)]:
            patch: dict[str, dict[str, object]] = defaultdict(dict)
            for group, name, flag in batch:
                patch[group][name] = flag
            connection.request("PATCH", "/v1/value", json.dumps(patch).encode())
            response = connection.getresponse()
            content = response.read()
            if response.status != 200:
                raise ConnectionError(f"creating flags returned {response.status}: {content[:200]!r}")
            write_count += 1
    node.request("PATCH", "/v1/value?ack=all", b'{"release": "v1"}')
    return write_count + 1


def _node_program(provider: str, *arguments: str) -> list[str]:
    return ["node", "--input-type=module", "-e", provider + WITH_PROVIDER, *arguments]


def capacity(directory: Path, *, quick: bool) -> str:
    """One changed boolean among 50, 500 and 5,000 described flags, against Consul and flagd."""
    has_node = install_node_packages(directory)
    if has_node:
        npm("install", "--prefix", directory, pack(directory), cwd=directory)
    positions = [False, True] * (4 if quick else 8)
    with ExitStack() as stack:
        setups = [
            Setup(stack, workload, directory, 100 if quick else BATCH_SIZE) for workload in (*WORKLOADS, IN_ONE_GROUP)
        ]
        rows = _measure(setups, positions)
        largest = [setup for setup in setups if setup.workload.flag_count == LARGEST.flag_count]
        footprints = [setup.footprint() for setup in largest]
    rows += _consul_rows(directory, positions)
    if has_node and shutil.which("flagd"):
        rows.append(_flagd_row(directory, positions[:4]))
    header = ("After 1,000 writes", "Memory, MiB", "Ratio to an empty node", "Disk per kept version, KB")
    return table(("One boolean changes", *COLUMNS), rows) + "\n\n" + table(header, footprints)


def _measure(setups: list[Setup], positions: list[bool]) -> list[tuple[object, ...]]:
    for is_on in positions:
        for setup in setups:
            setup.flip(is_on=is_on)
    return [(setup.workload.label, *setup.medians()) for setup in setups]


def _consul_rows(directory: Path, positions: list[bool]) -> Iterator[tuple[object, ...]]:
    """Store the document as one key of a single server, where it fits."""
    with peers.consul(directory) as server:
        for workload in WORKLOADS:
            if server is None or len(json.dumps(workload.document())) > CONSUL_SIZE_MAX:
                continue
            costs_ms = []
            for is_on in positions:
                before_s = server.cpu_s()
                server.request("PUT", "/v1/kv/flags", json.dumps(workload.document(is_on=is_on)).encode())
                costs_ms.append(1000 * (server.cpu_s() - before_s))
            yield f"Consul, {workload.label}", statistics.median(costs_ms), None, None, None, None, None


def _flagd_row(directory: Path, positions: list[bool]) -> tuple[object, ...]:
    documents = {is_on: _flagd_document(is_on=is_on) for is_on in (False, True)}
    costs_ms = []
    times_ms = []
    selector = f"flagSetId={GROUP}"
    with (
        flagd_with_file(directory, documents[True]) as (server, port, replace_file),
        selectors.DefaultSelector() as outputs,
        reporting_program(
            _node_program(FLAGD_PROVIDER, server.host, str(port), selector), directory, outputs, TO_FLAGD
        ),
    ):
        arrivals_s(outputs, 1)
        for is_on in positions:
            before_s = server.cpu_s()
            start_s = replace_file(documents[is_on])
            times_ms.append(1000 * (arrivals_s(outputs, is_on)[TO_FLAGD] - start_s))
            time.sleep(WRITE_INTERVAL_S)
            costs_ms.append(1000 * (server.cpu_s() - before_s))
    return f"flagd, {LARGEST.label}", statistics.median(costs_ms), None, None, None, None, statistics.median(times_ms)


def _flagd_document(*, is_on: bool) -> bytes:
    """Return the exported flags, each in the flag set of its team, since flagd selects by that."""
    exported = export(json.loads(json.dumps(LARGEST.document(is_on=is_on))))
    flags = {}
    for group in LARGEST.document():
        for name, flag in json.loads(exported.flagd_json(group))["flags"].items():
            flags[name] = {**flag, "metadata": {"flagSetId": group}}
    return json.dumps({"flags": flags}).encode()
