"""Throw a kill switch at the first node, and time its way to a Python program at the second."""

import random
import sys
import time
from contextlib import ExitStack, closing
from queue import SimpleQueue

from tests.lab.processes import Process, environment
from tools.bench.day.company import TEAMS, Company, switch_of
from tools.bench.latency import WRITE_INTERVAL_S
from tools.bench.processes import TIMEOUT_S

TEAM = TEAMS[0]
JITTER_S = 0.05  # so that switches do not fall into step with a scene

PROGRAM = f"""
import sys, time, onevalue

flags = onevalue.Nodes([sys.argv[1]]).watch(name="checkout", cache_dir=".")
last = None
for _ in flags:
    is_on = flags.enabled("{TEAM}.{switch_of(TEAM)}", user="ann")
    if is_on != last:
        print(is_on, time.monotonic(), flush=True)
    last = is_on
"""


class Switch:
    """The program reads the clock itself, because a scene's threads could delay this process."""

    def __init__(self, stack: ExitStack, company: Company) -> None:
        self._company = company
        self._is_on = True
        self._rng = random.Random(0)
        self._lines: SimpleQueue[str] = SimpleQueue()
        command = [sys.executable, "-c", PROGRAM, company.nodes[1].url]
        directory = company.directory
        log = directory / "program.log"
        program = Process("program", command, environment(directory), directory, stderr=log, on_line=self._lines.put)
        stack.enter_context(closing(program))
        self._arrival_s()

    def throw(self) -> float:
        """Return the seconds from the request until the program's check had the new result. Then pause."""
        self._is_on = not self._is_on
        start_s = time.monotonic()
        self._company.write(0, TEAM, {switch_of(TEAM): {"enabled": self._is_on}})
        time_s = self._arrival_s() - start_s
        time.sleep(WRITE_INTERVAL_S + self._rng.uniform(0, JITTER_S))
        return time_s

    def _arrival_s(self) -> float:
        position, at_s = self._lines.get(timeout=TIMEOUT_S).split()
        if position != str(self._is_on):
            raise RuntimeError(f"the program read {position} after a switch to {self._is_on}")
        return float(at_s)
