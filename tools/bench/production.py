"""What programs and the command cost with the production guide's settings."""

import base64
import os
import secrets
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from onevalue.client.blocking.nodes import Nodes
from onevalue.client.plans import Request
from onevalue.client.responses import Response
from tests.lab.certificates import Authority
from tests.lab.http_client import HTTP_PORT
from tests.lab.nodes import ONEVALUE, NodeProcess
from tests.lab.processes import environment
from tests.lab.releases import ROOT
from tests.support.flags.company import described_flags
from tests.support.waiting import until
from tools.bench.processes import FLAGD_PORT, TIMEOUT_S, Server, addresses, piped, serving
from tools.bench.production_programs import Programs
from tools.bench.tables import table

PROGRAM_COUNT = 4000
FLAG_COUNT = 60
PUBLIC_PORT = 8017
SETTLE_S = 0.3  # for the work that follows a change
SHARING_TIME_S = 2.0  # nodes share and save their programs within a second
STORM_TIME_MAX_S = 300.0
STORM_POLL_S = 0.02

WATCHING = "import onevalue\nfor _ in onevalue.watch(): print(flush=True)"

Figures = dict[str, float | str]


class Cluster:
    """Three nodes with a key, tokens and 60 flags."""

    def __init__(self, stack: ExitStack, directory: Path, authority: Authority | None) -> None:
        directory.mkdir()
        self.directory = directory
        self.hosts = addresses(3)
        self.write_token = secrets.token_hex(16)
        self.read_token = secrets.token_hex(16)
        self.ca_file = None if authority is None else str(authority.file)
        self.urls = [f"{'http' if authority is None else 'https'}://{host}:{HTTP_PORT}" for host in self.hosts]
        options = ["--ofrep", "--cluster-name", "production", "--cluster-size", "3"]
        options += ["--key-file", self._secret("key", base64.b64encode(os.urandom(32)).decode())]
        options += ["--token-file", self._secret("tokens", f"write {self.write_token} ann\nread {self.read_token}")]
        pair = None if authority is None else authority.pair(directory.name, *self.hosts)
        self.nodes: list[Server] = []
        for number, host in enumerate(self.hosts, 1):
            node = NodeProcess(f"n{number}", host, directory, self.hosts, [*options], {"PYTHONPATH": str(ROOT)})
            if pair is not None:
                node.options += ["--http", pair.endpoint(host, HTTP_PORT), "--flagd", pair.endpoint(host, FLAGD_PORT)]
                node.options += ["--ofrep-public", pair.endpoint(host, PUBLIC_PORT)]
            self.nodes.append(stack.enter_context(serving(host, node.spawn())))
        for index in range(len(self.nodes)):
            self._wait_until_ready(index)
        self.client(0).set(described_flags(FLAG_COUNT), ack="all")
        self._is_on = True

    def _secret(self, name: str, lines: str) -> str:
        path = self.directory / name
        path.touch(mode=0o600)
        path.write_text(f"{lines}\n")
        return str(path)

    def _wait_until_ready(self, index: int) -> None:
        def is_ready() -> bool:
            outcome = self.client(index).send(self.urls[index], Request("GET", "/readyz?majority=true"))
            return isinstance(outcome, Response) and outcome.status == 200

        until(is_ready, TIMEOUT_S, f"{self.urls[index]} is ready")

    def client(self, index: int) -> Nodes:
        return Nodes([self.urls[index]], self.write_token, TIMEOUT_S, self.ca_file)

    def switch(self, index: int = 1) -> int:
        """Flip a flag at one node, and return the new generation."""
        self._is_on = not self._is_on
        return self.client(index).patch({"shop": {"feature_0": {"enabled": self._is_on}}}).generation

    def variables(self, token: str) -> dict[str, str]:
        return {"PYTHONPATH": str(ROOT), "ONEVALUE_URL": ",".join(self.urls), "ONEVALUE_TOKEN": token}


def production(directory: Path, *, quick: bool) -> str:
    """Programs and the command with TLS and tokens."""
    authority = Authority.new(directory / "ca")
    system_store = _system_store(directory / "certs", authority)
    count = PROGRAM_COUNT // 100 if quick else PROGRAM_COUNT
    figures = _commands(directory, authority, system_store, 1 if quick else 31)
    with ExitStack() as stack:
        cluster = Cluster(stack, directory / "programs", authority)
        figures |= _python_programs(cluster, system_store, 1 if quick else 9)
        figures |= _standbys(cluster, count, 1 if quick else 3)
        figures |= _many_programs(cluster, count, 1 if quick else 3)
    return table(("With TLS and tokens", "OneValue"), figures.items())


def _system_store(directory: Path, authority: Authority) -> dict[str, str]:
    """Copy Debian's trust store, and add a CA as update-ca-certificates does. Return the variables that select it."""
    directory.mkdir()
    files = [*Path("/etc/ssl/certs").glob("*.pem"), authority.file]
    for file in files:
        shutil.copy(file, directory)
    subprocess.run(["openssl", "rehash", directory], check=True, capture_output=True)
    bundle = directory / "ca-certificates.crt"
    bundle.write_bytes(b"\n".join(file.read_bytes() for file in files))
    return {"SSL_CERT_FILE": str(bundle), "SSL_CERT_DIR": str(directory)}


def _commands(directory: Path, authority: Authority, system_store: Mapping[str, str], rounds: int) -> Figures:
    """The clusters take turns, because the machine's speed varies more than they differ."""
    settings = {"`flag KEY off` with the system's trust store, ms": authority, "the same without TLS, ms": None}
    samples_ms: dict[str, list[float]] = {label: [] for label in settings}
    with ExitStack() as stack:
        clusters = {}
        for number, label in enumerate(settings):
            clusters[label] = Cluster(stack, directory / f"commands{number}", settings[label])
        for number in range(rounds):
            state = "on" if number % 2 else "off"
            for label, cluster in clusters.items():
                samples_ms[label].append(_command_ms(cluster, system_store, state))
    return {label: statistics.median(samples) for label, samples in samples_ms.items()}


def _command_ms(cluster: Cluster, trust: Mapping[str, str], state: str) -> float:
    environ = {**environment(cluster.directory), **cluster.variables(cluster.write_token), **trust}
    time.sleep(SETTLE_S)
    start_s = time.monotonic()
    command = [*ONEVALUE, "flag", ".shop.feature_20", state]
    subprocess.run(command, env=environ, cwd=cluster.directory, check=True, capture_output=True)
    return 1000 * (time.monotonic() - start_s)


def _python_programs(cluster: Cluster, system_store: Mapping[str, str], writes: int) -> Figures:
    trusts = {
        "a Python program's CPU per write, with the system's trust store, ms": system_store,
        "the same with one CA, ms": {"ONEVALUE_CA_FILE": str(cluster.ca_file)},
    }
    samples_ms: dict[str, list[float]] = {label: [] for label in trusts}
    with ExitStack() as stack:
        programs = {label: stack.enter_context(_watching(cluster, trust)) for label, trust in trusts.items()}
        for _ in range(writes):
            before_s = {label: program.cpu_s() for label, program in programs.items()}
            cluster.switch()
            time.sleep(SETTLE_S)
            for label, program in programs.items():
                samples_ms[label].append(1000 * (program.cpu_s() - before_s[label]))
    return {label: statistics.median(samples) for label, samples in samples_ms.items()}


@contextmanager
def _watching(cluster: Cluster, trust: Mapping[str, str]) -> Iterator[Server]:
    environ = {**cluster.variables(cluster.read_token), **trust}
    with piped([sys.executable, "-c", WATCHING], environ, cluster.directory) as (process, output):
        if not os.read(output, 1):
            raise RuntimeError("the Python program has exited without a value")
        yield Server("", process)


def _standbys(cluster: Cluster, count: int, writes: int) -> Figures:
    """Measure the standby streams of the last node."""
    node = cluster.nodes[-1]
    standbys = Programs(count, [cluster.hosts[0], cluster.hosts[-1]], HTTP_PORT, cluster.read_token, are_standbys=True)
    empty_mib = node.rss_mib()
    with standbys.running():
        time_until(standbys.received, 1, time.monotonic())
        before_s = node.cpu_s()
        for _ in range(writes):
            time_until(standbys.received, cluster.switch(), time.monotonic())
        return {
            "a node's CPU per standby stream and write, ms": 1000 * (node.cpu_s() - before_s) / count / writes,
            "a node's memory per standby stream, KiB": 1024 * (node.rss_mib() - empty_mib) / count,
        }


def _many_programs(cluster: Cluster, count: int, writes: int) -> Figures:
    """Measure the programs of the first node."""
    node = cluster.nodes[0]
    programs = Programs(count, cluster.hosts, HTTP_PORT, cluster.read_token)
    programs.keeps_connections.value = True
    empty_mib = node.rss_mib()
    with programs.running():
        time_until(programs.confirmed, 1, time.monotonic())
        time.sleep(SHARING_TIME_S)
        connected_mib = node.rss_mib()
        direct_ms, direct_s = _switches(cluster, programs, writes)
        written_mib = node.rss_mib()
        programs.keeps_connections.value = False
        _switches(cluster, programs, 1)  # its receipts close the kept connections
        proxied_ms, proxied_s = _switches(cluster, programs, 1)
    return {
        "the node's CPU per program and write, ms": direct_ms,
        "the same behind a proxy, ms": proxied_ms,
        "the node's memory per connected program, KiB": 1024 * (connected_mib - empty_mib) / count,
        "the same after a write, KiB": 1024 * (written_mib - empty_mib) / count,
        f"a switch, until {count:,} programs of one node have confirmed it, s": direct_s,
        "the same behind a proxy, s": proxied_s,
    }


def _switches(cluster: Cluster, programs: Programs, writes: int) -> tuple[float, float]:
    """Return the first node's CPU milliseconds per program and write, and the seconds until the last receipt."""
    node = cluster.nodes[0]
    costs_ms = []
    times_s = []
    for _ in range(writes):
        before_s = node.cpu_s()
        start_s = time.monotonic()
        times_s.append(time_until(programs.confirmed, cluster.switch(), start_s))
        time.sleep(SHARING_TIME_S)
        costs_ms.append(1000 * (node.cpu_s() - before_s) / programs.count)
    return statistics.median(costs_ms), statistics.median(times_s)


def time_until(
    generations: Sequence[int], generation: int, start_s: float, within_s: float = STORM_TIME_MAX_S
) -> float:
    what = f"all programs have reached generation {generation}"
    until(lambda: min(generations[:]) >= generation, within_s, what, STORM_POLL_S)
    return time.monotonic() - start_s
