"""The main job: a write at one of three servers reaches a watcher at another. All use HTTP, and write to disk first.

The peers keep one key for each flag, and take the writes at their leader. All clusters run at the same time and take
turns, so that a slow moment of the machine affects each of them. With TLS and tokens, the servers also encrypt what
they send to each other.
"""

import json
import os
import selectors
import statistics
import sys
import threading
import time
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPResponse
from itertools import count
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from tests.lab.certificates import Authority
from tests.lab.http_client import HTTP_PORT
from tests.lab.releases import ROOT
from tests.support.flags.company import TEAMS, described_flags
from tools.bench import peers, production
from tools.bench.processes import TIMEOUT_S, Credentials, Server, cluster, piped
from tools.bench.tables import table

OURS = "OneValue"
FLAG_COUNTS = (50, 5000)
REST_S = 0.25  # before each write, so that caches are cold, as for a real switch
QUICK_SAMPLE_COUNT = 2
OTHER_WRITES_PER_S = 10
SETTLE_S = 1.5  # for the other writes to use up any burst allowance
WRITES_PER_TURN = 10
TRANSACTION_LENGTH = 64  # Consul's limit

PROGRAM = """
import os, threading, onevalue

flags = onevalue.watch()
flags.observe(lambda reading: os.write(1, b"%d\\n" % reading.generation), initial=True)
threading.Event().wait()
"""

Request = tuple[str, str, bytes]
Flags = dict[str, dict[str, Any]]

_numbers = count(100_000)


class System:
    """A cluster with flags, and a watcher at its second server."""

    def __init__(self, servers: Sequence[Server], flags: Flags) -> None:
        self.writer = servers[0]
        self._watcher = servers[1].connect()
        for request in self.loading(flags):
            self.writer.request(*request)
        self.watch()

    def loading(self, flags: Flags) -> Iterator[Request]:
        raise NotImplementedError

    def writing(self, team: str, name: str, text: str) -> Request:
        raise NotImplementedError

    def watch(self) -> None:
        """Open the watcher's stream, if it has one."""

    def expect(self, team: str, name: str) -> None:
        """Send the watcher's request, if it needs one for each change."""

    def receive(self, text: str) -> None:
        raise NotImplementedError

    def close(self) -> None:
        self._watcher.close()


class OneValue(System):
    def __init__(self, servers: Sequence[Server], flags: Flags) -> None:
        self._node = servers[1]
        self._program: selectors.BaseSelector | None = None
        super().__init__(servers, flags)

    def loading(self, flags: Flags) -> Iterator[Request]:
        yield "PUT", "/v1/value?force=true&ack=all&timeout=20", json.dumps(flags).encode()

    def writing(self, team: str, name: str, text: str) -> Request:
        return "PATCH", "/v1/value", json.dumps({team: {name: text}}).encode()

    def watch(self) -> None:
        self._stream = _patch_stream(self._watcher)

    def receive(self, text: str) -> None:
        if self._program is None:
            _read_until(self._stream, text)
        else:
            _read_line(self._program)

    @contextmanager
    def program(self, directory: Path) -> Iterator[None]:
        """Replace the watcher with a Python program, whose observer prints a line for each change."""
        self._watcher.close()
        environ = {"PYTHONPATH": str(ROOT), "ONEVALUE_URL": f"http://{self._node.host}:{HTTP_PORT}"}
        if (credentials := self._node.credentials) is not None:
            environ["ONEVALUE_URL"] = f"https://{self._node.host}:{HTTP_PORT}"
            environ["ONEVALUE_CA_FILE"] = credentials.ca_file
            environ["ONEVALUE_TOKEN"] = credentials.authorization.removeprefix("Bearer ")
        with (
            piped([sys.executable, "-c", PROGRAM], environ, directory) as (_, output),
            selectors.DefaultSelector() as self._program,
        ):
            self._program.register(output, selectors.EVENT_READ)
            _read_line(self._program)
            yield
        self._program = None
        self.watch()


class Etcd(System):
    def loading(self, flags: Flags) -> Iterator[Request]:
        for batch in _batches(flags):
            puts = [{"request_put": {"key": _base64(key), "value": _base64(text)}} for key, text in batch]
            yield "POST", "/v3/kv/txn", json.dumps({"success": puts}).encode()

    def writing(self, team: str, name: str, text: str) -> Request:
        return "POST", "/v3/kv/put", json.dumps({"key": _base64(f"{team}/{name}"), "value": _base64(text)}).encode()

    def watch(self) -> None:
        all_keys = {"key": _base64("\0"), "range_end": _base64("\0")}
        self._watcher.request("POST", "/v3/watch", json.dumps({"create_request": all_keys}))
        self._stream = self._watcher.getresponse()

    def receive(self, text: str) -> None:
        _read_until(self._stream, _base64(text))


class Consul(System):
    """Its watcher names the key, because a blocking query for a prefix would return all flags."""

    def loading(self, flags: Flags) -> Iterator[Request]:
        for batch in _batches(flags):
            sets = [{"KV": {"Verb": "set", "Key": key, "Value": _base64(text)}} for key, text in batch]
            yield "PUT", "/v1/txn", json.dumps(sets).encode()

    def writing(self, team: str, name: str, text: str) -> Request:
        return "PUT", f"/v1/kv/{team}/{name}", text.encode()

    def expect(self, team: str, name: str) -> None:
        path = f"/v1/kv/{team}/{name}?raw"
        self._watcher.request("GET", path)
        response = self._watcher.getresponse()
        response.read()
        self._watcher.request("GET", f"{path}&index={response.headers['X-Consul-Index']}")

    def receive(self, text: str) -> None:
        if (body := self._watcher.getresponse().read()) != text.encode():
            raise RuntimeError(f"Consul's watcher got {body!r} instead of {text}")


class Case(NamedTuple):
    """What is timed: the last of `write_count` writes in a row, each of a string of at least `size` bytes."""

    label: str
    size: int = 0
    write_count: int = 1
    sample_count: int = 30
    rest_s: float = REST_S


SWITCH = Case("one switch", sample_count=40)
LONG = Case("a write of 600 bytes", size=600)
FETCHED = Case("a write of 3,000 bytes", size=3000, sample_count=15)
SERIES = Case("the last of 20 writes in a row", write_count=20, sample_count=12, rest_s=1.2)
TO_PYTHON = Case("one switch, to Python's `watch()`")
BUSY = Case("one switch among ten other writes a second", sample_count=40)

Times = dict[Case, dict[str, list[float]]]  # milliseconds, by the system's name


def main_job(directory: Path, *, quick: bool) -> str:
    """From a write at one server to a watcher at another, beside etcd and Consul."""
    heading = "From a write to a watcher: median (95th percentile), ms"
    return _table(heading, _measure_sizes(directory, None, quick=quick))


def secure_main_job(directory: Path, *, quick: bool) -> str:
    """The same with TLS and tokens, beside etcd."""
    heading = "With TLS and tokens: median (95th percentile), ms"
    return _table(heading, _measure_sizes(directory, Authority.new(directory / "ca"), quick=quick))


def _measure_sizes(directory: Path, authority: Authority | None, *, quick: bool) -> dict[int, Times]:
    sizes = {}
    flag_counts = FLAG_COUNTS[:1] if quick else FLAG_COUNTS
    for flag_count in flag_counts:
        with _systems(directory / str(flag_count), flag_count, authority) as systems:
            times = _measure(systems, (SWITCH, LONG, FETCHED, SERIES), quick=quick)
            times[TO_PYTHON] = _measure_programs(systems, directory, quick=quick)
            if authority is None and flag_count == max(flag_counts):
                times[BUSY] = _measure_busy(systems, quick=quick)
        sizes[flag_count] = times
    return sizes


def _table(heading: str, sizes: dict[int, Times]) -> str:
    names = [*sizes[FLAG_COUNTS[0]][SWITCH]]
    rows = []
    for flag_count, times in sizes.items():
        for case, times_ms in times.items():
            rows.append((f"{flag_count:,} flags: {case.label}", *(_summary(times_ms.get(name)) for name in names)))
    return table((heading, *names), rows)


def _patch_stream(connection: HTTPConnection) -> HTTPResponse:
    """Watch a node as our clients do, and skip the first event, which has the whole document."""
    connection.request("GET", "/v1/watch", headers={"OneValue-Patches": "1"})
    stream = connection.getresponse()
    _read_until(stream, "data:")
    return stream


@contextmanager
def _systems(directory: Path, flag_count: int, authority: Authority | None) -> Iterator[dict[str, System]]:
    directory.mkdir()
    flags = {team: {**group, "release": "", "other": ""} for team, group in described_flags(flag_count).items()}
    with ExitStack() as stack:
        nodes = stack.enter_context(_nodes(directory, authority))
        systems: dict[str, System] = {OURS: OneValue(nodes, flags)}
        if servers := stack.enter_context(peers.etcd_servers(directory, 3, authority)):
            systems["etcd"] = Etcd(servers, flags)
        if authority is None and (servers := stack.enter_context(peers.consul_servers(directory, 3))):
            systems["Consul"] = Consul(servers, flags)
        for system in systems.values():
            stack.enter_context(closing(system))
            for team in TEAMS:  # a team's first write takes longer
                _delivery_ms(system, SWITCH, team, 0.0)
        yield systems


@contextmanager
def _nodes(directory: Path, authority: Authority | None) -> Iterator[list[Server]]:
    with ExitStack() as stack:
        if authority is None:
            yield stack.enter_context(cluster(3, directory))
            return
        secured = production.Cluster(stack, directory / "nodes", authority)
        credentials = Credentials(str(authority.file), f"Bearer {secured.write_token}")
        yield [node._replace(credentials=credentials) for node in secured.nodes]


def _measure(systems: Mapping[str, System], cases: Sequence[Case], *, quick: bool) -> Times:
    """Mix the cases, since they are compared too. Each system rests while the others take their turns."""
    rng = Random(0)
    turns = [case for case in cases for _ in range(QUICK_SAMPLE_COUNT if quick else case.sample_count)]
    rng.shuffle(turns)
    times: Times = {case: {name: [] for name in systems} for case in cases}
    for case in turns:
        team = rng.choice(TEAMS)
        for name in rng.sample([*systems], len(systems)):
            times[case][name].append(_delivery_ms(systems[name], case, team, case.rest_s / len(systems)))
        if case.write_count > 1:
            time.sleep(REST_S)  # or a rate limit could delay the next case
    return times


def _measure_programs(systems: Mapping[str, System], directory: Path, *, quick: bool) -> dict[str, list[float]]:
    ours = systems[OURS]
    assert isinstance(ours, OneValue)
    with ours.program(directory):
        for team in TEAMS:
            _delivery_ms(ours, TO_PYTHON, team, 0.0)
        return _measure({OURS: ours}, [TO_PYTHON], quick=quick)[TO_PYTHON]


def _measure_busy(systems: Mapping[str, System], *, quick: bool) -> dict[str, list[float]]:
    times_ms: dict[str, list[float]] = {name: [] for name in systems}
    for turn in range(1 if quick else BUSY.sample_count // WRITES_PER_TURN):
        for name, system in systems.items():
            rng = Random(turn)
            with _other_writes(system):
                for _ in range(QUICK_SAMPLE_COUNT if quick else WRITES_PER_TURN):
                    rest_s = rng.uniform(0.5, 1.0) * BUSY.rest_s
                    times_ms[name].append(_delivery_ms(system, BUSY, rng.choice(TEAMS), rest_s))
    return times_ms


def _delivery_ms(system: System, case: Case, team: str, pause_s: float) -> float:
    *earlier, text = (f"v{next(_numbers)}".ljust(case.size, "x") for _ in range(case.write_count))
    request = system.writing(team, "release", text)
    with closing(system.writer.connect()) as connection:
        connection.connect()
        system.expect(team, "release")
        time.sleep(pause_s)
        for other in earlier:
            connection.request(*system.writing(team, "other", other))
            _require_success(connection)
        start_s = time.monotonic()
        connection.request(*request)
        system.receive(text)
        time_ms = 1000 * (time.monotonic() - start_s)
        _require_success(connection)
    return time_ms


def _require_success(connection: HTTPConnection) -> None:
    response = connection.getresponse()
    body = response.read()
    if response.status != 200:
        raise ConnectionError(f"a write at {connection.host} returned {response.status}: {body[:200]!r}")


@contextmanager
def _other_writes(system: System) -> Iterator[None]:
    stopped = threading.Event()

    def write() -> None:
        rng = Random(0)
        next_s = time.monotonic()
        while not stopped.wait(next_s - time.monotonic()):
            system.writer.request(*system.writing(rng.choice(TEAMS), "other", f"v{next(_numbers)}"))
            next_s += 1 / OTHER_WRITES_PER_S

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            time.sleep(SETTLE_S)
            yield
        finally:
            stopped.set()
        writing.result()


def _read_line(program: selectors.BaseSelector) -> None:
    if not any(os.read(ready.fd, 1024) for ready, _ in program.select(TIMEOUT_S)):
        raise ConnectionError("the Python program has not reported a change")


def _read_until(stream: HTTPResponse, text: str) -> None:
    if not any(text.encode() in line for line in stream):
        raise ConnectionError(f"a stream ended before {text}")


def _batches(flags: Flags) -> Iterator[list[tuple[str, str]]]:
    entries = [(f"{team}/{name}", json.dumps(flag)) for team, group in flags.items() for name, flag in group.items()]
    for start in range(0, len(entries), TRANSACTION_LENGTH):
        yield entries[start : start + TRANSACTION_LENGTH]


def _base64(text: str) -> str:
    return b64encode(text.encode()).decode()


def _p95(times_ms: Sequence[float]) -> float:
    return statistics.quantiles(times_ms, n=20, method="inclusive")[-1]


def _summary(times_ms: Sequence[float] | None) -> str | None:
    if times_ms is None:
        return None
    return f"{statistics.median(times_ms):.1f} ({_p95(times_ms):.1f})"
