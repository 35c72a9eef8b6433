"""Generate HTTP load with wrk."""

import re
import statistics
import subprocess
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from tests.lab.http_client import HTTP_PORT
from tools.bench.processes import TIMEOUT_S, Server

CONNECTIONS = 32
ROUNDS = 3
DURATION_S = 1

COUNTER = "<n>"
"""In a body, this is replaced with a number that differs for each request."""

SCRIPT = """
wrk.method = "{method}"
wrk.headers["Content-Type"] = "application/json"
if {close} then wrk.headers["Connection"] = "close" end
local body, trace, n = [====[{body}]====], {trace}, os.time() % 1000 * 1000000
if body ~= "" then wrk.body = body end
local counts = body:find("{counter}")
if counts or trace then
  request = function()
    n = n + 1
    if counts then wrk.body = body:gsub("{counter}", n) end
    if trace then wrk.headers["traceparent"] = string.format("00-%032x-%016x-01", n, n) end
    return wrk.format()
  end
end
done = function(summary, latency)
  local e = summary.errors
  local errors = e.status + e.connect + e.read + e.write + e.timeout
  print(string.format("RESULT %d %d %d %d", summary.requests, summary.duration, latency:percentile(99), errors))
end
"""


class Result(NamedTuple):
    """Requests per second, requests per second of the server's CPU time, and the 99th percentile of latency."""

    per_s: float
    per_cpu_s: float
    p99_ms: float


@dataclass(frozen=True)
class Load:
    """A request to repeat. `server` is None if it is not installed. `trace` adds a unique `traceparent` to each."""

    server: Server | None
    method: str
    path: str
    body: bytes = b""
    trace: bool = False
    close: bool = False

    def run(self) -> Result | None:
        """Send requests on all connections, each as soon as the previous response has arrived."""
        if self.server is None:
            return None
        url = f"http://{self.server.host}:{HTTP_PORT}{self.path}"
        flags = {"trace": str(self.trace).lower(), "close": str(self.close).lower()}
        with tempfile.NamedTemporaryFile("w", suffix=".lua") as script:
            script.write(SCRIPT.format(method=self.method, body=self.body.decode(), counter=COUNTER, **flags))
            script.flush()
            command = ["wrk", "-t1", f"-c{CONNECTIONS}", f"-d{DURATION_S}s", "--timeout=10s", "-s", script.name, url]
            before_s = self.server.cpu_s()
            output = subprocess.check_output(command, text=True, timeout=TIMEOUT_S)
            cpu_s = self.server.cpu_s() - before_s
        found = re.search(r"RESULT ([1-9]\d*) (\d+) (\d+) 0\n", output)
        if found is None:
            raise RuntimeError(f"{self.method} {url}: requests failed:\n{output}")
        requests, duration_us, p99_us = map(int, found.groups())
        return Result(1e6 * requests / duration_us, requests / cpu_s, p99_us / 1000)


def measure(loads: Sequence[Load], *, quick: bool) -> list[Result | None]:
    """Return the medians of each load. The loads alternate, so a machine that slows down affects all of them."""
    rounds = [[load.run() for load in loads] for _ in range(1 if quick else ROUNDS)]
    return [
        None if None in runs else Result(*map(statistics.median, zip(*runs, strict=True)))
        for runs in zip(*rounds, strict=True)
    ]
