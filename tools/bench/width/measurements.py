"""Time each case at one node, for several sizes of the document.

The node has a full history, except in bulk_cases.py. A figure is the least CPU time of a few samples, since other load
can only add to it. It includes the work that the node does after its response.
"""

import json
import resource
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from onevalue.store.journal.records import HISTORY_MAX_DEFAULT
from tools.bench.processes import cluster
from tools.bench.tables import table
from tools.bench.width.bulk_cases import COMMAND_CASES, NODE_CASES
from tools.bench.width.cases import CASES, SWITCH, Case, Operator
from tools.bench.width.company import WORDS, Company

FLAG_COUNTS = (40, 400, 4000)
BULK_SAMPLE_COUNT = 3
SETTLE_S = 0.15


def width(directory: Path, *, quick: bool) -> str:
    """The CPU time for many commands and requests, with 40, 400 and 4,000 irregular flags."""
    counts = FLAG_COUNTS[:1] if quick else FLAG_COUNTS
    tables = []
    for heading, measure in (("The node's CPU, ms", _node_column), ("The command's CPU, ms", _command_column)):
        columns = [measure(directory / str(count), count, quick=quick) for count in counts]
        rows = [(label, *(column[label] for column in columns)) for label in columns[0]]
        tables.append(table((heading, *(f"{count:,} flags" for count in counts)), rows))
    return "\n\n".join(tables)


def _node_column(directory: Path, flag_count: int, *, quick: bool) -> dict[str, float]:
    sample_count = 1 if quick else 5
    column = {}
    with _operator(directory / "plain", flag_count) as operator:
        for number in range(10 if quick else HISTORY_MAX_DEFAULT):
            query = f"?author={WORDS[number % len(WORDS)]}&message=T-{number}"
            operator.patch(operator.company.routine_patch(), query)
        for case in CASES:
            column[case.label] = least_cpu_ms(operator, case, sample_count, operator.node.cpu_s)
    with _operator(directory / "file", flag_count, "--flags-file", str(directory / "flags.json")) as operator:
        column["a switch with `--flags-file`"] = least_cpu_ms(operator, SWITCH, sample_count, operator.node.cpu_s)
    for number, case in enumerate(NODE_CASES):
        with _operator(directory / f"bulk{number}", flag_count) as operator:
            column[case.label] = least_cpu_ms(operator, case, 1 if quick else BULK_SAMPLE_COUNT, operator.node.cpu_s)
    return column


def _command_column(directory: Path, flag_count: int, *, quick: bool) -> dict[str, float]:
    column = {}
    for number, case in enumerate(COMMAND_CASES):
        with _operator(directory / f"command{number}", flag_count) as operator:
            column[case.label] = least_cpu_ms(
                operator, case, 1 if quick else BULK_SAMPLE_COUNT, finished_commands_cpu_s
            )
    return column


def finished_commands_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


@contextmanager
def _operator(directory: Path, flag_count: int, *options: str) -> Iterator[Operator]:
    directory.mkdir(parents=True)
    company = Company(flag_count)
    with cluster(1, directory, *options) as [node]:
        # The largest document exceeds the limit of a flags file.
        node.request("PUT", "/v1/value?force=true", json.dumps(company.document).encode())
        yield Operator(node, company, directory)


def least_cpu_ms(operator: Operator, case: Case, sample_count: int, cpu_s: Callable[[], float]) -> float:
    case.set_up(operator)
    samples_s = []
    for _ in range(sample_count):
        case.prepare(operator)
        time.sleep(SETTLE_S)
        before_s = cpu_s()
        case.action(operator)
        time.sleep(SETTLE_S)
        samples_s.append(cpu_s() - before_s)
    return 1000 * min(samples_s)
