"""What a switch among 5,000 flags costs the command and the node, against the previous release.

As in overhead.py, both releases run at the same time, on the same core.
"""

import json
import os
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from tests.lab.nodes import ONEVALUE
from tests.lab.processes import environment
from tests.lab.releases import PREVIOUS, ROOT, code_of
from tests.support.flags.company import described_flags
from tools.bench.overhead import RATIO_MAX
from tools.bench.processes import Server, cluster
from tools.bench.tables import median_ratio, ratio_table

FLAG_COUNT = 5000
COMMANDS = ("flag {} off", "flag {} on", "set {}.enabled=false", "set {}.enabled=true")


def switches(directory: Path, *, quick: bool) -> str:
    """The CPU time of a switch, in this release and the previous one."""
    codes = (ROOT, Path(code_of(PREVIOUS)))
    commands_ms: dict[str, list[list[float]]] = {command: [] for command in COMMANDS}
    nodes_ms = []
    with ExitStack() as stack:
        nodes = [stack.enter_context(cluster(1, directory, "--ofrep", code=code))[0] for code in codes]
        for node in nodes:
            node.request("PUT", "/v1/value", json.dumps(described_flags(FLAG_COUNT)).encode())
            _pin(node.process.pid)
        for _ in range(3 if quick else 15):
            for command in COMMANDS:
                before_s = [node.cpu_s() for node in nodes]
                commands_ms[command].append(_run(command.format(".shop.feature_0"), nodes, codes, directory))
                nodes_ms.append(
                    [1000 * (node.cpu_s() - start_s) for node, start_s in zip(nodes, before_s, strict=True)]
                )
    ratios = [
        median_ratio(f"`{command.format('KEY')}`, CPU ms", rounds, RATIO_MAX) for command, rounds in commands_ms.items()
    ]
    ratios.append(median_ratio("the node, for one of these, CPU ms", nodes_ms, RATIO_MAX))
    return ratio_table(f"A switch among {FLAG_COUNT:,} flags, against the previous release", ratios)


def _run(command: str, nodes: Sequence[Server], codes: Sequence[Path], directory: Path) -> list[float]:
    """Run each release's command at its own node, and return their CPU times in milliseconds."""
    processes = []
    for node, code in zip(nodes, codes, strict=True):
        environ = environment(directory) | {"PYTHONPATH": str(code), "ONEVALUE_URL": node.host}
        process = subprocess.Popen([*ONEVALUE, *command.split()], env=environ, cwd=directory, stdout=subprocess.DEVNULL)
        _pin(process.pid)
        processes.append(process)
    costs_ms = []
    for process in processes:
        _, process.returncode, usage = os.wait4(process.pid, 0)
        if process.returncode:
            raise RuntimeError(f"onevalue {command} failed")
        costs_ms.append(1000 * (usage.ru_utime + usage.ru_stime))
    return costs_ms


def _pin(pid: int) -> None:
    os.sched_setaffinity(pid, {min(os.sched_getaffinity(0))})
