"""The cost of changing one boolean, with 50 to 5,000 flags.

Each setup has two nodes. The second serves a `watch()` with all keys, and both our provider for Node.js and flagd's,
each with one team's selector. All setups run at the same time and get their writes in turn, so that the
machine's variation affects them alike.
"""

import json
import os
import selectors
import shutil
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from tests.lab.node_provider import link_packages
from tests.lab.releases import ROOT
from tools.bench import peers
from tools.bench.documents import FIRST_FLAG, TEAM_COUNT, described_flags
from tools.bench.processes import FLAGD_PORT, TIMEOUT_S, WRITE_INTERVAL_S, Server, cluster, piped
from tools.bench.tables import table

GROUP = "team00"
VERSIONS_KEPT = 1000  # the default of --history-max
CONSUL_SIZE_MAX = 512 * 1024

WATCH = f"""
import sys, onevalue

flags = onevalue.Nodes([sys.argv[1]]).watch(cache_dir=sys.argv[2])
for _ in flags:
    print(int(flags.enabled("{GROUP}.{FIRST_FLAG}", user="ann")), flush=True)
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
const read = () => client.getBooleanValue('{GROUP}.{FIRST_FLAG}', false, {{ targetingKey: 'ann' }});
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
        document[GROUP][FIRST_FLAG]["enabled"] = is_on
        return dict(document)


WORKLOADS = (Workload(50), Workload(500), Workload(5000))
IN_ONE_GROUP = Workload(5000, 1)
BATCH_SIZE = 5  # flags per write: the largest workloads then fill the history


class Setup:
    """Two nodes with a workload's flags, and their programs."""

    def __init__(self, stack: ExitStack, workload: Workload, directory: Path) -> None:
        self.workload = workload
        self.samples: dict[str, list[float]] = defaultdict(list)
        self._nodes = stack.enter_context(cluster(2, directory, flagd_port=FLAGD_PORT))
        accepting, other = self._nodes
        self._empty_mib = accepting.rss_mib()
        self._data = directory / accepting.host / "n0"
        self._write_count = _create_flags(accepting, workload)
        self._outputs = stack.enter_context(selectors.DefaultSelector())
        command = [sys.executable, "-c", WATCH, f"http://{other.host}:8080", other.host]
        self._watch = stack.enter_context(_reporting_program(command, directory, self._outputs, TO_PYTHON))
        if (directory / "node_modules").exists():
            providers = {
                TO_NODE: _node_program(OUR_PROVIDER, f"http://{other.host}:8080", GROUP),
                TO_FLAGD: _node_program(FLAGD_PROVIDER, other.host, str(FLAGD_PORT), GROUP),
            }
            for name, command in providers.items():
                stack.enter_context(_reporting_program(command, directory, self._outputs, name))
        _arrivals_s(self._outputs, is_on=True)

    def flip(self, *, is_on: bool) -> None:
        patch = json.dumps({GROUP: {FIRST_FLAG: {"enabled": is_on}}}).encode()
        processes = dict(zip((ACCEPTING, OTHER, WATCHING), (*self._nodes, self._watch), strict=True))
        before_s = {name: process.cpu_s() for name, process in processes.items()}
        start_s = time.monotonic()
        self._nodes[0].request("PATCH", "/v1/value", patch)
        for name, arrival_s in _arrivals_s(self._outputs, is_on=is_on).items():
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


def _create_flags(node: Server, workload: Workload) -> int:
    """Write the flags in batches, and return the number of writes."""
    flags = described_flags(workload.flag_count, workload.group_count)
    write_count = 0
    with closing(node.connect()) as connection:
        while batch := [*islice(flags, BATCH_SIZE)]:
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


@contextmanager
def _reporting_program(
    command: Sequence[str], directory: Path, outputs: selectors.BaseSelector, name: str
) -> Iterator[Server]:
    """Run a program that prints 1 or 0 for each value of the flag, and register its output under a name."""
    with piped(command, {"PYTHONPATH": str(ROOT)}, directory) as (process, output):
        outputs.register(output, selectors.EVENT_READ, name)
        yield Server("", process)


def _arrivals_s(outputs: selectors.BaseSelector, *, is_on: bool) -> dict[str, float]:
    """Return when each program printed this value of the flag."""
    arrived_s: dict[str, float] = {}
    received = dict.fromkeys(outputs.get_map(), b"")
    deadline_s = time.monotonic() + TIMEOUT_S
    while len(arrived_s) < len(received):
        if time.monotonic() > deadline_s:
            raise TimeoutError(f"a write reached only {list(arrived_s)}")
        for ready, _ in outputs.select(1):
            received[ready.fd] += os.read(ready.fd, 1 << 16)
            if b"%d\n" % is_on in received[ready.fd]:
                arrived_s.setdefault(ready.data, time.monotonic())
    return arrived_s


def _node_program(provider: str, *arguments: str) -> list[str]:
    return ["node", "--input-type=module", "-e", provider + WITH_PROVIDER, *arguments]


def capacity(directory: Path, *, quick: bool) -> str:
    """One changed boolean among 50, 500 and 5,000 described flags, against Consul."""
    if shutil.which("npm"):
        link_packages(directory / "node_modules")
    positions = [False, True] * (1 if quick else 8)
    workloads = WORKLOADS[:1] if quick else (*WORKLOADS, IN_ONE_GROUP)
    with ExitStack() as stack:
        setups = [Setup(stack, workload, directory) for workload in workloads]
        rows = _measure(setups, positions)
        largest = [setup for setup in setups if setup.workload.flag_count == workloads[-1].flag_count]
        footprints = [setup.footprint() for setup in largest]
    rows += _consul_rows(directory, positions)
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
