"""The costs that have targets. Each is measured after its scene, and without it, beside what it is compared with."""

import time
from collections.abc import Callable
from contextlib import ExitStack
from statistics import median

from tests.support.waiting import until
from tools.bench.day import actors
from tools.bench.day.company import TEAMS, Company, switch_of
from tools.bench.processes import TIMEOUT_S, loopback_size
from tools.bench.tables import Ratio

SMALL_FLAG_COUNT = 60
PAGE_PAUSE_S = 0.45  # a page gets each write only if they are this far apart
MERGE_TIME_S = 1.0


def write_cpu_ms(company: Company, rounds: int) -> float:
    """Return the median CPU time of a switch at its node. That includes its replication, and a short pause."""
    team = TEAMS[6]
    node = company.server(0)
    costs_ms = []
    for is_on in [False, True] * rounds:
        before_s = node.cpu_s()
        company.write(0, team, {switch_of(team): {"enabled": is_on}})
        time.sleep(PAGE_PAUSE_S)
        costs_ms.append(1000 * (node.cpu_s() - before_s))
    return median(costs_ms)


def _page(company: Company, rounds: int) -> Ratio:
    with actors.open_page(company) as has_loaded:
        has_loaded.wait(TIMEOUT_S)
        with_page_ms = write_cpu_ms(company, rounds)
    return Ratio("a write with an open page, to one without, CPU ms", with_page_ms, write_cpu_ms(company, rounds), 1.5)


def _merges(company: Company, rounds: int) -> Ratio:
    sizes = []
    for _ in range(4 * rounds):
        before_size = loopback_size()
        were_concurrent, responses_size = actors.write_concurrently(company)
        time.sleep(MERGE_TIME_S)
        until(company.is_in_sync, TIMEOUT_S, "the merge")
        if were_concurrent:
            sizes.append(loopback_size() - before_size - responses_size)
        if len(sizes) == rounds:
            break
    if not sizes:
        raise RuntimeError("no two writes were concurrent")
    document_size = len(company.request(0, "GET /v1/value.json"))
    return Ratio(
        "traffic for two concurrent writes, to the document, KB", median(sizes) / 1e3, document_size / 1e3, 0.05
    )


def _commands(company: Company, rounds: int) -> Ratio:
    with ExitStack() as stack:
        small = Company(stack, company.directory / "small")
        small.create_flags(SMALL_FLAG_COUNT, batch_size=1)
        costs_ms = _in_turns_ms(lambda: _turn_off(company), lambda: _turn_off(small), rounds)
    return Ratio(f"`flag KEY off`, to the same with {SMALL_FLAG_COUNT} flags, CPU ms", *costs_ms, 1.3)


def _turn_off(company: Company) -> float:
    team = TEAMS[7]
    company.write(0, team, {switch_of(team): {"enabled": True}})
    return company.command(0, team, "flag", f".{team}.{switch_of(team)}", "off")


def _worker(company: Company, rounds: int) -> Ratio:
    count = actors.FIRST_REQUESTS
    costs_ms = _in_turns_ms(
        lambda: actors.start_worker(company, count), lambda: actors.start_worker(company, 1), rounds
    )
    return Ratio(f"a worker's first {count} requests together, to one at a time, CPU ms", *costs_ms, 1.2)


def _in_turns_ms(one: Callable[[], float], other: Callable[[], float], rounds: int) -> tuple[float, float]:
    ones_s, others_s = zip(*[(one(), other()) for _ in range(rounds)], strict=True)
    return 1000 * median(ones_s), 1000 * median(others_s)


COSTS = {"merges": _merges, "page": _page, "commands": _commands, "worker": _worker}
"""By the name of their scene."""
