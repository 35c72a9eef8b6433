"""How long the costliest previews and dry runs keep a node from a kill switch, and how much memory they take."""

import re
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import NamedTuple

from onevalue.document.values import canonical
from tests.lab.http_client import request_on
from tests.support.features.costly_requests import KNOWN, CostlyRequest
from tools.bench.processes import cluster, cpu_s_of
from tools.bench.tables import table

CPU_TIME_MAX_S = 0.5
MEMORY_MAX_MIB = 200

_JSON = {"Content-Type": "application/json"}


class Cost(NamedTuple):
    cpu_s: float
    memory_mib: float
    status: int
    is_stopped: bool

    @property
    def result(self) -> str:
        if self.status != 200:
            return f"refused, {self.status}"
        return "stopped" if self.is_stopped else "complete"


def reviews(directory: Path, *, quick: bool) -> str:
    """The CPU time and memory of the costliest previews and dry runs."""
    rows = []
    missed = []
    for number, (name, make) in enumerate([*KNOWN.items()][: 2 if quick else None]):
        own_directory = directory / str(number)
        own_directory.mkdir()
        # A node that has served an earlier request would reuse its memory.
        with cluster(1, own_directory, "--ofrep") as [node], closing(node.connect()) as connection:
            cost = cost_of(make(), connection, node.process.pid)
        rows.append((name, cost.cpu_s, cost.memory_mib, cost.result))
        if cost.cpu_s > CPU_TIME_MAX_S or cost.memory_mib > MEMORY_MAX_MIB:
            missed.append(f"{name}: {cost}")
    if missed:
        raise RuntimeError(f"over {CPU_TIME_MAX_S} s or {MEMORY_MAX_MIB} MiB: {'; '.join(missed)}")
    return table(("Preview or dry run", "CPU, s", "Added memory, MiB", "Result"), rows)


def cost_of(request: CostlyRequest, connection: HTTPConnection, pid: int) -> Cost:
    """Write a request's document to the node with that process id, and then measure the request."""
    written = request_on(connection, "PUT", "/v1/value?force=true", canonical(request.document), _JSON)
    if written.status != 200:
        raise ConnectionError(f"the node has refused the document: {written.body[:200]!r}")
    request_on(connection, "GET", "/v1/status")  # this waits for the work that follows a write
    Path(f"/proc/{pid}/clear_refs").write_text("5")  # this resets the peak
    before_mib = _peak_mib(pid)
    before_s = cpu_s_of(pid)
    response = request_on(connection, request.method, request.path, request.body, _JSON)
    return Cost(
        cpu_s=cpu_s_of(pid) - before_s,
        memory_mib=_peak_mib(pid) - before_mib,
        status=response.status,
        is_stopped=b'"unfinished_review"' in response.body,
    )


def _peak_mib(pid: int) -> float:
    [peak_kib] = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(peak_kib) / 1024
