"""Latency of flagd's sync stream (`--flagd`) to real providers."""

import os
import random
import selectors
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from importlib.metadata import packages_distributions
from pathlib import Path

from tools.bench.documents import SMALL
from tools.bench.latency import NODES, WRITE_INTERVAL_S, watchers
from tools.bench.processes import TIMEOUT_S, cluster, piped
from tools.bench.tables import table

FLAGD_PORT = 8015
NPM_PACKAGES = ("@openfeature/server-sdk@1.23.0", "@openfeature/flagd-provider@0.16.1")

PYTHON = """
import threading
from openfeature import api
from openfeature.contrib.provider.flagd import FlagdProvider
from openfeature.event import ProviderEvent

api.set_provider_and_wait(FlagdProvider())
client = api.get_client()
show = lambda _=None: print(client.get_integer_value("counter", -1), flush=True)
client.add_handler(ProviderEvent.PROVIDER_CONFIGURATION_CHANGED, show)
show()
threading.Event().wait()
"""

JAVASCRIPT = """
import { OpenFeature, ProviderEvents } from '@openfeature/server-sdk';
import { FlagdProvider } from '@openfeature/flagd-provider';

await OpenFeature.setProviderAndWait(new FlagdProvider());
const client = OpenFeature.getClient();
const show = async () => console.log(String(await client.getNumberValue('counter', -1)));
client.addHandler(ProviderEvents.ConfigurationChanged, show);
show();
"""


def programs(directory: Path, *, quick: bool) -> str:
    """Propagation of a write to programs with flagd's providers on another node."""
    commands = dict(_installed_programs(directory))
    times_ms: dict[str, list[float]] = {}
    with cluster(NODES, directory, flagd_port=FLAGD_PORT) as (*writers, node), ExitStack() as stack:
        writers[0].request("PUT", "/v1/value", SMALL)
        node.wait_for("/v1/value", b'"counter"')
        selector = stack.enter_context(selectors.DefaultSelector())
        for name, command in commands.items():
            output = stack.enter_context(program(command, node.host, FLAGD_PORT, directory))
            selector.register(output, selectors.EVENT_READ, (name, b"%d\n"))
        arrivals_s(selector, 0)
        [watcher] = stack.enter_context(watchers(node, 1)).get_map()
        selector.register(watcher, selectors.EVENT_READ, ("the node (`/v1/watch`)", b'"counter":%d,'))
        for value in range(1, 6 if quick else 41):
            time.sleep(WRITE_INTERVAL_S)
            start_s = time.monotonic()
            random.choice(writers).request("PATCH", "/v1/value", b'{"counter": %d}' % value)
            for name, arrival_s in arrivals_s(selector, value).items():
                times_ms.setdefault(name, []).append(1000 * (arrival_s - start_s))
    [node_ms] = [statistics.median(samples) for name, samples in times_ms.items() if name not in commands]
    medians = {name: statistics.median(samples) for name, samples in times_ms.items()}
    rows = [(name, median, max(times_ms[name]), median / node_ms) for name, median in medians.items()]
    return table((f"`PATCH` at one of {NODES} nodes to a receiver on another, ms", "Median", "Worst", "Ratio"), rows)


def _installed_programs(directory: Path) -> Iterator[tuple[str, list[str]]]:
    if "openfeature-provider-flagd" in packages_distributions().get("openfeature", ()):
        yield "a Python program", [sys.executable, "-c", PYTHON]
    if install_node_packages(directory):
        yield "a Node.js program", ["node", "--input-type=module", "-e", JAVASCRIPT]


def install_node_packages(directory: Path) -> bool:
    """Install flagd's provider for Node.js, and return whether that worked."""
    install = ["npm", "install", "--no-audit", "--no-fund", "--prefix", str(directory), *NPM_PACKAGES]
    return bool(shutil.which("npm")) and subprocess.run(install, capture_output=True, check=False).returncode == 0


@contextmanager
def program(command: Sequence[str], host: str, port: int, directory: Path) -> Iterator[int]:
    """Run a program with its provider connected to a server, and yield the descriptor of its output."""
    environ = {"FLAGD_RESOLVER": "in-process", "FLAGD_DEADLINE_MS": "30000"}
    environ |= {"FLAGD_HOST": host, "FLAGD_PORT": str(port)}
    with piped(command, environ, directory) as (_, output):
        yield output


def arrivals_s(selector: selectors.BaseSelector, value: int) -> dict[str, float]:
    """Return when each receiver showed this value of the counter."""
    arrived_s: dict[str, float] = {}
    received = dict.fromkeys(selector.get_map(), b"")
    deadline_s = time.monotonic() + TIMEOUT_S
    while len(arrived_s) < len(received):
        if time.monotonic() > deadline_s:
            raise TimeoutError(f"the write {value} reached only {list(arrived_s)}")
        for ready, _ in selector.select(1):
            name, pattern = ready.data
            received[ready.fd] += os.read(ready.fd, 1 << 16)
            if pattern % value in received[ready.fd]:
                arrived_s.setdefault(name, time.monotonic())
    return arrived_s
