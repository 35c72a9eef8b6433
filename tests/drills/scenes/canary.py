"""A staged value crashes the programs that read it, and the rollout has no --check."""

import os
import subprocess
import sys
import threading
import time

from tests.drills.exercise import AGREE_WITHIN_S, START_WITHIN_S
from tests.drills.waiting import until

ROLLOUT_TIME_MAX_S = 120.0
RESTART_PAUSE_S = 0.1

PROGRAM = """
import os, time, onevalue
flags, last = onevalue.watch(name="checkout-api"), None
while not time.sleep(0.05):
    if (parser := flags.value["shop"]["parser"]) != last:
        print(last := parser, flush=True)
    if parser != "v1":
        os._exit(1)
"""


def _environ(node):
    inherited = {name: os.environ[name] for name in ("PATH", "PYTHONPATH") if name in os.environ}
    return {**inherited, "HOME": str(node.directory), "ONEVALUE_URL": node.host}


class Supervisor(threading.Thread):
    """Runs the program beside a node, and restarts it whenever it exits."""

    def __init__(self, node):
        super().__init__()
        self._node = node
        self._log = node.directory / f"{node.name}.program"
        self._log.touch()
        self._is_ending = threading.Event()

    def values(self):
        return self._log.read_text().split()

    def run(self):
        while not self._is_ending.is_set():
            command = [sys.executable, "-c", PROGRAM]
            with self._log.open("a") as log, subprocess.Popen(command, env=_environ(self._node), stdout=log) as program:
                while not self._is_ending.wait(RESTART_PAUSE_S) and program.poll() is None:
                    pass
                program.kill()

    def end(self):
        self._is_ending.set()
        self.join()


def canary(exercise):
    """Roll out a value that crashes its readers. The first host's node rolls it back, and no other host reads it."""
    report = exercise.report
    nodes = exercise.new_nodes()
    exercise.nodes += nodes
    for node in nodes:
        node.start()
    for node in nodes:
        until(node.is_ready, START_WITHIN_S, f"{node.name} accepts writes")
    exercise.all_alive()
    nodes[0].request("/v1/value?ack=all", "PUT", b'{"shop": {"parser": "v1"}}')

    report.done("checkout-api runs on each host, and is restarted whenever it exits")
    supervisors = [Supervisor(node) for node in nodes]
    for supervisor in supervisors:
        supervisor.start()
        exercise.at_end.callback(supervisor.end)
    until(lambda: _programs_in_sync(nodes[0]) == len(nodes), START_WITHIN_S, "all programs have the value")

    words = ["rollout", ".shop.parser=v2", "--stages", "n1,100%", "--every", "2m"]
    report.done(f"onevalue {' '.join(words)}; checkout-api crashes with v2")
    began_s = time.monotonic()
    command = [sys.executable, "-m", "onevalue", *words]
    done = subprocess.run(
        command, env=_environ(nodes[2]), capture_output=True, text=True, timeout=ROLLOUT_TIME_MAX_S, check=False
    )
    report.seen(f"the command, after {time.monotonic() - began_s:.1f} s", done.stderr)
    report.require(done.returncode == 1, f"the command ended with status {done.returncode}")
    report.require("checkout-api on n1 has restarted" in done.stderr, "the command did not name the program")
    report.seen("n1, log", nodes[0].last_line("rolled back the rollout"))

    first, *others = supervisors
    until(lambda: first.values()[-1] == "v1", AGREE_WITHIN_S, "the program on n1 runs with the old value")
    report.value(f"the program on n1 crashed {first.values().count('v2')} times, and runs with v1 again")
    report.require(all(other.values() == ["v1"] for other in others), "a program outside the stage was affected")


def _programs_in_sync(node):
    return node.request("/v1/fleet?within=0.3").json().get("programs", {}).get("have")
