"""Did a change make it slower? Measure the nodes of two environments in turns."""

import statistics
import tempfile
from collections.abc import Iterator
from pathlib import Path

from bench_cluster import HTTP_PORT, TWISTD, cluster, free_port
from bench_loads import PUT, READ, by_redis_benchmark, by_wrk
from bench_nodes import FIRST_STEPS, NODES, first_steps, idle_costs, spread_ms
from bench_rows import head, number, row


def table(venv: Path, *, quick: bool) -> Iterator[str]:
    """Return the medians of both environments, with the least and the largest figure, and the ratio."""
    programs = {"this one": TWISTD, str(venv): str(venv.absolute() / "bin" / "twistd")}
    found: dict[str, list[dict[str, float]]] = {name: [] for name in programs}
    for turn in range(1 if quick else 5):
        for name in [*programs][:: -1 if turn % 2 else 1]:
            with tempfile.TemporaryDirectory() as folder:
                found[name].append(figures(Path(folder), programs[name], quick=quick))
    yield head("Median (least to largest)", *programs, "this one to the other")
    for what in found["this one"][0]:
        ours, theirs = ([each[what] for each in some] for some in found.values())
        cells = (f"{number(statistics.median(x))} ({number(min(x))} to {number(max(x))})" for x in (ours, theirs))
        yield row(what, *cells, statistics.median(ours) / statistics.median(theirs))


def figures(folder: Path, twistd: str, *, quick: bool) -> dict[str, float]:
    """Return the figures of one environment."""
    found = dict(zip(FIRST_STEPS, first_steps(folder / "alone", twistd), strict=True))
    port = free_port()
    (folder / "one").mkdir()
    with cluster(1, folder / "one", "--redis", str(port), twistd=twistd) as ([host], [node], _):
        url = f"http://{host}:{HTTP_PORT}"
        found["PUT /v1/value a second"] = by_wrk(f"{url}/v1/value", PUT, 32).per_s
        found["SET by the Redis protocol a second"] = by_redis_benchmark(port, 32).per_s
        found["GET /get per processor second"] = by_wrk(f"{url}/get", READ, 32, server=node).per_cpu_s
    (folder / "strict").mkdir()
    with cluster(3, folder / "strict", "--voters", "n0,n1,n2", at_once=True, twistd=twistd) as nodes:
        found["strict PUT a second"] = by_wrk(f"http://{nodes.hosts[0]}:{HTTP_PORT}/v1/value", PUT, 32).per_s
    (folder / "all").mkdir()
    with cluster(NODES, folder / "all", twistd=twistd) as nodes:
        times = spread_ms(nodes.hosts, 5 if quick else 30, from_request=True)
        found[f"request of a write to the last of {NODES} nodes, ms"] = statistics.median(times)
        idle = idle_costs(nodes, 5.0 if quick else 15.0)
        found |= {f"idle, {what}": statistics.mean(each) for what, each in idle.items()}
    return found
