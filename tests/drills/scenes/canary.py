"""A staged value crashes the programs that read it, and the rollout has no --check."""

import subprocess
import sys
import time

from tests.drills.exercise import AGREE_WITHIN_S, START_WITHIN_S
from tests.lab.nodes import start_all
from tests.lab.processes import environment
from tests.lab.programs import FRAGILE, LIKE_SYSTEMD_S
from tests.support.waiting import until

ROLLOUT_TIME_MAX_S = 120.0


def canary(exercise):
    """Roll out a value that crashes its readers. The first host's node rolls it back, and no other host reads it."""
    report = exercise.report
    nodes = exercise.new_nodes()
    exercise.nodes += nodes
    start_all(nodes, START_WITHIN_S)
    exercise.all_alive()
    nodes[0].request("PUT", "/v1/value?ack=all", b'{"shop": {"parser": "v1"}}')

    report.done("checkout-api runs on each host, and is restarted whenever it exits")
    programs = []
    for node in nodes:
        environ = {"ONEVALUE_URL": node.host}
        programs.append(exercise.start_program("checkout-api", FRAGILE, environ, pauses_s=LIKE_SYSTEMD_S))
    until(lambda: _programs_in_sync(nodes[0]) == len(nodes), START_WITHIN_S, "all programs have the value")

    words = ["rollout", ".shop.parser=crash", "--stages", "n1,100%", "--every", "2m"]
    report.done(f"onevalue {' '.join(words)}; checkout-api crashes with that value")
    began_s = time.monotonic()
    command = [sys.executable, "-m", "onevalue", *words]
    environ = environment(exercise.directory) | {"ONEVALUE_URL": nodes[2].host}
    done = subprocess.run(command, env=environ, capture_output=True, text=True, timeout=ROLLOUT_TIME_MAX_S, check=False)
    report.seen(f"the command, after {time.monotonic() - began_s:.1f} s", done.stderr)
    report.require(done.returncode == 1, f"the command ended with status {done.returncode}")
    report.require("checkout-api on n1 has restarted" in done.stderr, "the command did not name the program")
    report.seen("n1, log", nodes[0].last_line("rolled back the rollout"))

    first, *others = programs
    until(lambda: first.lines[-1] == "v1", AGREE_WITHIN_S, "the program on n1 runs with the old value")
    report.value(f"the program on n1 crashed {first.lines.count('crash')} times, and runs with v1 again")
    report.require(all(other.lines == ["v1"] for other in others), "a program outside the stage was affected")


def _programs_in_sync(node):
    return node.request("GET", "/v1/fleet?within=0.3").json().get("programs", {}).get("have")
