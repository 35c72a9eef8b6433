"""A node stalls (SIGSTOP), as on a swapping host or during the migration of a virtual machine."""

import time
from http.client import HTTPException

from tests.drills.exercise import START_WITHIN_S, Exercise
from tests.lab.nodes import NodeProcess
from tests.support.waiting import until

IMPATIENT_S = 1.0
CAUGHT_UP_WITHIN_S = 10.0
LAG_ERROR_MAX_S = 2.0
"""A node measures a stall from the first timer that it misses, so the figure is a little too low."""


def stop(exercise: Exercise) -> None:
    """Pause a node. The others declare it failed and keep working, and it catches up when it resumes."""
    report, stop_s = exercise.report, exercise.pace.stop_s
    nodes = exercise.new_nodes()
    one, two, three = nodes
    exercise.open(nodes)
    report.done("a client writes continuously through n2")
    exercise.write_through(two)
    exercise.work()
    report.done(f"n1 stalls for {stop_s:g} s (SIGSTOP)")
    begun = time.monotonic()
    with exercise.away(one):
        one.process.signal("STOP")
        try:
            report.seen("n1, /get", _read_status(one))
            for node in (two, three):
                exercise.sees(node, one, "failed")
            report.seen("n2 and n3, /v1/members", f"n1 failed, {time.monotonic() - begun:.1f} s after it stopped")
            report.seen("n2, /get", two.request("GET", "/get").text)
            missed = exercise.write(three)
            time.sleep(max(0.0, begun + stop_s - time.monotonic()))
        finally:
            report.done("n1 resumes (SIGCONT)")
            one.process.signal("CONT")
        took_s = until(one.accepts_writes, START_WITHIN_S, "n1 responds again")
    caught_s = until(lambda: _value(one) >= missed, CAUGHT_UP_WITHIN_S, "n1 holds what it has missed")
    report.seen("n1, /get", f"{one.request('GET', '/get').text}, {took_s + caught_s:.1f} s after it resumed")
    back_s = exercise.all_alive()
    report.seen("n2, log", two.last_line("member joined: n1"))
    report.seen("all, /v1/members", f"all alive, {took_s + caught_s + back_s:.1f} s after it resumed")
    until(lambda: _has_counted_stall(one, stop_s), CAUGHT_UP_WITHIN_S, "n1 reports its own stall")
    report.seen("n1, log", one.last_line("stalled for"))
    exercise.work()
    wrong = exercise.failed_lines(one)
    report.require(not wrong, f"a healthy node was declared failed: {wrong}")
    exercise.verify()


def _has_counted_stall(node: NodeProcess, stop_s: float) -> bool:
    status = node.request("GET", "/v1/status").json()
    reactor = status["reactor"]
    if not (reactor["stalls"] and status["engine"]["swim"]["counters"]["stalls"]):
        return False
    return reactor["lag_max_s"] > stop_s - LAG_ERROR_MAX_S and bool(node.lines("stalled for"))


def _read_status(node: NodeProcess) -> str:
    try:
        return node.request("GET", "/get", timeout_s=IMPATIENT_S).text
    except (OSError, HTTPException) as error:
        return f"no answer ({error})"


def _value(node: NodeProcess) -> int:
    return int(node.request("GET", "/get").body)
