"""A node is killed (kill -9) during writes, then restarts with its disk."""

from tests.drills.exercise import Exercise


def crash(exercise: Exercise) -> None:
    """Kill a node. The others keep working, and it restarts with all its acknowledged writes."""
    report = exercise.report
    one, two, _ = exercise.open_written()
    report.done("kill -9 of n1")
    with exercise.away(one):
        one.close()
        took_s = exercise.sees(two, one, "failed")
        report.seen("n2, log", two.last_line("member failed: n1"))
        report.seen("n2, /v1/members", f"n1 failed, {took_s:.1f} s after the kill")
        exercise.work(without=one)
        report.done("n1 is restarted with its disk")
        took_s = exercise.restart_with_disk(one)
    exercise.report_restart(one, took_s)
    exercise.all_alive()
    exercise.work()
    exercise.verify()
