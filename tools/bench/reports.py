"""What it costs a node to keep the reports of checks, in the production layout of the busy day.

The CPU is that of a period in which each program reports once, including sharing and saving, less that of the idle
node.
"""

import json
import statistics
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import cycle, islice
from pathlib import Path

from onevalue.common.protocol.usage_report import REPEAT_INTERVAL_S
from onevalue.features.usage.records import Mark
from onevalue.features.usage.saving import FILE_NAME
from onevalue.features.usage.service import PUBLISH_INTERVAL_S
from tests.support.waiting import until
from tools.bench.day.company import FLAG_COUNT, Company
from tools.bench.day.reporters import (
    APPLICATION_COUNT,
    CHECKED_COUNT,
    PROGRAM_COUNT,
    Reporter,
    after,
    following,
    report_at_once,
    reporters_of,
)
from tools.bench.processes import TIMEOUT_S, Server
from tools.bench.tables import Ratio, ratio_table, table

CPU_PERCENT_MAX = 2
MEMORY_MIB_MAX = 15

REPORT_INTERVAL_S = 0.8 * REPEAT_INTERVAL_S  # the shortest that a client chooses
STEADY_S = 2 * PUBLISH_INTERVAL_S  # each program reports once, and each node shares and saves all records twice
SETTLING_S = 5.0  # for nodes to share a burst of streams or reports
REQUEST_ROUNDS = 15

Row = tuple[str, float]


def reports(directory: Path, *, quick: bool) -> str:
    """Reports of checks from 1,000 programs, on three nodes with 5,000 flags."""
    with ExitStack() as stack:
        company = Company(stack, directory / "company")
        company.create_flags(FLAG_COUNT, batch_size=250)
        nodes = [company.server(index) for index in range(len(company.nodes))]
        reporters = reporters_of(company)
        stack.enter_context(following(company, reporters))
        time.sleep(SETTLING_S)
        idle_percents = _cpu_percents(company, nodes, [], 5 if quick else 60)
        empty_status_ms = _request_ms(company, "/v1/status")
        empty_mib = [node.rss_mib() for node in nodes]

        before_s = [node.cpu_s() for node in nodes]
        connected_at_s = time.monotonic()
        report_at_once(company, reporters)
        for index in range(len(nodes)):
            until(partial(_has_all_reports, company, index), TIMEOUT_S, "a node has and saves all reports", poll_s=1)
        start_s = max(_differences([node.cpu_s() for node in nodes], before_s))
        time.sleep(SETTLING_S)
        percents = _cpu_percents(company, nodes, reporters, 10 if quick else STEADY_S, connected_at_s)
        request_rows = list(_request_rows(company, reporters[0]))
        added_mib = max(_differences([node.rss_mib() for node in nodes], empty_mib))
        file_size = (company.nodes[0].data_dir / FILE_NAME).stat().st_size
    added_percent = max(_differences(percents, idle_percents))
    rows = [
        ("CPU for the reports, % of a core", added_percent),
        ("CPU of the whole node with its streams, % of a core", max(percents)),
        ("added memory, MiB", added_mib),
        ("the file, KB", file_size / 1000),
        ("the first reports of all programs at once, CPU ms", 1000 * start_s),
        *request_rows,
        ("`GET /v1/status` before the first report, CPU ms", empty_status_ms),
    ]
    ratios = [
        Ratio("CPU, to its budget, % of a core", added_percent, CPU_PERCENT_MAX, 1),
        Ratio("memory, to its budget, MiB", added_mib, MEMORY_MIB_MAX, 1),
    ]
    figures = table((f"Reports of {PROGRAM_COUNT:,} programs", "Highest of three nodes"), rows)
    return figures + "\n\n" + ratio_table("The cost of reports", ratios)


def _differences(afters: Sequence[float], befores: Sequence[float]) -> list[float]:
    return [after - before for after, before in zip(afters, befores, strict=True)]


def _has_all_reports(company: Company, index: int) -> bool:
    lines = (company.nodes[index].data_dir / FILE_NAME).read_text(encoding="utf-8").splitlines()
    records = [record for record in map(json.loads, lines[1:]) if Mark.REPORT in record["ages_s"]]
    name_count = sum(len(entry["names"]) for record in records for entry in record["checks"])
    return name_count == APPLICATION_COUNT * CHECKED_COUNT


def _cpu_percents(
    company: Company, nodes: Sequence[Server], reporters: Sequence[Reporter], time_s: float, connected_at_s: float = 0.0
) -> list[float]:
    """Return each node's share of a core, while these programs repeat their reports at the real rate."""
    pause_s = REPORT_INTERVAL_S / PROGRAM_COUNT
    before_s = [node.cpu_s() for node in nodes]
    start_s = time.monotonic()
    for number, reporter in enumerate(islice(cycle(reporters), round(time_s / pause_s))):
        _sleep_until(start_s + number * pause_s)
        report_at_once(company, [after(reporter, time.monotonic() - connected_at_s)])
    _sleep_until(start_s + time_s)
    spent_s = _differences([node.cpu_s() for node in nodes], before_s)
    return [100 * each_s / (time.monotonic() - start_s) for each_s in spent_s]


def _sleep_until(end_s: float) -> None:
    time.sleep(max(0.0, end_s - time.monotonic()))


def _request_rows(company: Company, reporter: Reporter) -> Iterator[Row]:
    name = json.loads(reporter.report.body)["checks"][0]["names"][0]
    paths = {
        "/v1/usage?name=": f"/v1/usage?name={name}",
        "/v1/usage": "/v1/usage",
        "/v1/page/usage?key=": f"/v1/page/usage?key=.{name}",
        "/v1/page/usage": "/v1/page/usage",
        "/v1/status": "/v1/status",
    }
    for label, path in paths.items():
        yield f"`GET {label}`, CPU ms", _request_ms(company, path)


def _request_ms(company: Company, path: str) -> float:
    """Return the median CPU time of a request, at the node where that is highest."""
    medians_s = []
    for index in range(len(company.nodes)):
        node = company.server(index)
        costs_s = []
        for _ in range(REQUEST_ROUNDS):
            before_s = node.cpu_s()
            company.request(index, f"GET {path}")
            costs_s.append(node.cpu_s() - before_s)
        medians_s.append(statistics.median(costs_s))
    return 1000 * max(medians_s)
