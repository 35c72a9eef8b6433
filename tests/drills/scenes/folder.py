"""The data directory of a running node is removed (rm -r), then the node is restarted."""

import shutil

from tests.drills.exercise import START_WITHIN_S, Exercise
from tests.support.waiting import until

SYNCED_WITHIN_S = 10.0


def folder(exercise: Exercise) -> None:
    """Remove a node's data directory. It rejects local writes, and fetches the value after a restart."""
    report = exercise.report
    one, *_ = exercise.open_written()
    report.done("rm -r of the data directory of n1, which keeps running")
    shutil.rmtree(one.data_dir)
    exercise.pause()
    before = len(exercise.acknowledged_by(one))
    exercise.pause()
    later = len(exercise.acknowledged_by(one))
    report.require(before == later, f"n1 acknowledged {later - before} writes that are on no disk")
    report.require("writes are refused" in one.request("GET", "/readyz").text, "n1 says nothing about it")
    refusal = one.request("PUT", "/v1/value", 1)
    report.seen("n1, PUT /v1/value", f"{refusal.status} {refusal.json().get('detail', 'written')}")
    report.seen("n1, /readyz", one.request("GET", "/readyz").text.strip())
    report.seen("n1, log", one.last_line("The journal cannot write"))
    report.done("n1 is killed and restarted without its data; a client writes to it immediately")
    with exercise.away(one):
        one.close()
        exercise.disk_lost(one)
        known = max(exercise.acknowledged)
        one.spawn()
        until(lambda: one.request("GET", "/healthz").status == 200, START_WITHIN_S, "n1 responds")
        early = one.request("PUT", "/v1/value", 1)
        shown = early.json()
        outcome = shown["detail"] if early.status != 200 else f"written, at generation {shown['generation']}"
        report.seen("n1, PUT /v1/value at its start", f"{early.status} {outcome}")
        took_s = until(one.accepts_writes, START_WITHIN_S, "n1 takes writes")
        report.seen("n1, log", one.first_line("at generation"))
        report.seen("n1, /v1/value", f"generation {one.state()['generation']}, {took_s:.1f} s later")
        report.require(
            early.status == 503 or shown["generation"] > known.generation,
            f"its first write is older than an acknowledged one: {known.tag}",
        )
        until(lambda: one.state()["generation"] >= known.generation, SYNCED_WITHIN_S, "n1 has learnt")
    exercise.work()
    exercise.verify()
