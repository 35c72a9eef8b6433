"""What browsers cost a node at `--ofrep-public`, and how much they delay a kill switch."""

import json
import re
import statistics
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.lab.processes import Process, environment
from tests.support.waiting import until
from tools.bench.documents import CUSTOMER, FIRST_FLAG, STAFF, targeted_flags
from tools.bench.load import CONNECTIONS, COUNTER
from tools.bench.processes import TIMEOUT_S, WRITE_INTERVAL_S, Server, cluster
from tools.bench.tables import table

PUBLIC_PORT = 8017
CROWD_CONNECTIONS = 500

HEADERS = {
    "Connection": "keep-alive",
    "sec-ch-ua-platform": '"Linux"',
    "User-Agent": "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0 Safari/537.36",
    "sec-ch-ua": '"Chromium";v="140", "Not=A?Brand";v="24"',
    "Content-Type": "application/json; charset=utf-8",
    "sec-ch-ua-mobile": "?0",
    "Accept": "*/*",
    "Sec-Fetch-Site": "same-origin",
    "Sec-Fetch-Mode": "cors",
    "Sec-Fetch-Dest": "empty",
    "Referer": "https://shop.example/cart",
    "Accept-Encoding": "gzip, deflate, br, zstd",
    "Accept-Language": "en-US,en;q=0.9",
}

SCRIPT = """
wrk.method = "POST"
{headers}
local body, is_polling, user = [[{body}]], {is_polling}, 0
request = function()
  if not is_polling then user = user + 1 end
  wrk.body = body:gsub("{counter}", user)
  return wrk.format()
end
if is_polling then
  response = function(status, headers) wrk.headers["If-None-Match"] = headers["ETag"] end
end
"""


class Browsers(NamedTuple):
    """Tabs that poll with the last ETag, or else first visitors, each of whom is another user."""

    node: Server
    port: int
    is_polling: bool

    def command(self, directory: Path, connections: int, duration_s: float) -> list[str]:
        origin = f"http://{self.node.host}:{self.port}"
        headers = [f"wrk.headers[{name!r}] = {value!r}" for name, value in {**HEADERS, "Origin": origin}.items()]
        body = json.dumps({"context": {"targetingKey": f"user-{COUNTER}", **CUSTOMER}})
        script = directory / "browsers.lua"
        script.write_text(
            SCRIPT.format(
                headers="\n".join(headers), body=body, is_polling=json.dumps(self.is_polling), counter=COUNTER
            )
        )
        options = ["-t1", f"-c{connections}", f"-d{duration_s:.0f}s", "--timeout=10s", "-s", str(script)]
        return ["wrk", *options, f"{origin}/ofrep/v1/evaluate/flags"]

    def cpu_us(self, directory: Path, duration_s: float) -> float:
        """Return the node's CPU time for one request."""
        before_s = self.node.cpu_s()
        command = self.command(directory, CONNECTIONS, duration_s)
        output = subprocess.check_output(command, text=True, timeout=TIMEOUT_S)
        cpu_s = self.node.cpu_s() - before_s
        found = re.search(r"([1-9]\d*) requests in", output)
        if found is None or "Non-2xx" in output or "Socket errors" in output:
            raise RuntimeError(f"requests failed:\n{output}")
        return 1e6 * cpu_s / int(found[1])


def browsers(directory: Path, *, quick: bool) -> str:
    """Polls and first evaluations at the public port, and a kill switch while that port is saturated."""
    poll, small_poll, first = _costs_us(directory, quick=quick)
    quiet_ms, polled_ms, visited_ms = _switches_ms(directory, quick=quick)
    rows = [
        ("an unchanged poll of 50 flags, CPU µs", small_poll),
        ("an unchanged poll of 250 flags, CPU µs", poll),
        ("a first evaluation of 250 flags, CPU µs", first),
        ("a switch without visitors: median, ms", quiet_ms),
        ("a switch while polls saturate the port: 95th percentile, ms", polled_ms),
        ("a switch while first visitors saturate it: 95th percentile, ms", visited_ms),
    ]
    return table(("The public port", "Figure"), rows)


def _store(node: Server, groups: dict[str, object]) -> None:
    node.request("PUT", "/v1/value?force=true", json.dumps({**groups, "segments": {"staff": STAFF}}).encode())


@contextmanager
def _public_node(directory: Path, flag_count: int, node_count: int = 1) -> Iterator[Server]:
    with cluster(node_count, directory, public_port=PUBLIC_PORT) as [node, *_]:
        flags = targeted_flags(flag_count)
        _store(node, {"shop": {**flags, "browser_flags": [*flags]}})
        yield node


def _costs_us(directory: Path, *, quick: bool) -> list[float]:
    with ExitStack() as stack:
        large = stack.enter_context(_public_node(directory, 250))
        small = stack.enter_context(_public_node(directory, 50))
        loads = (
            Browsers(large, PUBLIC_PORT, is_polling=True),
            Browsers(small, PUBLIC_PORT, is_polling=True),
            Browsers(large, PUBLIC_PORT, is_polling=False),
        )
        round_count, duration_s = (1, 1) if quick else (5, 2)
        rounds = [[load.cpu_us(directory, duration_s) for load in loads] for _ in range(round_count)]
    return [statistics.median(costs_us) for costs_us in zip(*rounds, strict=True)]


def _switches_ms(directory: Path, *, quick: bool) -> tuple[float, float, float]:
    """Return the quiet median, and the 95th percentiles beside polls and beside first visitors."""
    count = 3 if quick else 100

    def p95_ms(crowd: Browsers) -> float:
        with _saturating(crowd, directory):
            return statistics.quantiles(_switch_times_ms(crowd.node, count), n=20, method="inclusive")[-1]

    with _public_node(directory, 250, node_count=3) as node:
        quiet_ms = statistics.median(_switch_times_ms(node, count))
        polled_ms = p95_ms(Browsers(node, PUBLIC_PORT, is_polling=True))
        visited_ms = p95_ms(Browsers(node, PUBLIC_PORT, is_polling=False))
    return quiet_ms, polled_ms, visited_ms


@contextmanager
def _saturating(crowd: Browsers, directory: Path) -> Iterator[None]:
    def figures() -> dict[str, int]:
        return dict(json.loads(crowd.node.request("GET", "/v1/status"))["ofrep_public"])

    until(lambda: not figures()["clients"], TIMEOUT_S, "the end of the last crowd")
    warm_count = figures()["requests"] + 2 * CROWD_CONNECTIONS
    command = crowd.command(directory, CROWD_CONNECTIONS, 2 * TIMEOUT_S)
    with closing(Process("wrk", command, environment(directory), directory)) as process:
        until(lambda: figures()["requests"] >= warm_count, TIMEOUT_S, "the crowd's first requests")
        yield
        process.assert_running()


def _switch_times_ms(node: Server, count: int) -> list[float]:
    times_ms = []
    for number in range(count):
        patch = {"shop": {FIRST_FLAG: {"enabled": number % 2 == 1}}}
        time.sleep(WRITE_INTERVAL_S)
        began_s = time.monotonic()
        node.request("PATCH", "/v1/value?ack=all", json.dumps(patch).encode())
        times_ms.append(1000 * (time.monotonic() - began_s))
    return times_ms
