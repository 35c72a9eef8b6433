"""The disk of one node fills up, then space is freed."""

from tests.drills.exercise import Exercise
from tests.lab.disks import fill, small_disk
from tests.lab.nodes import NodeProcess
from tests.support.waiting import until

REFUSED_WITHIN_S = 60.0
"""The first writes may still fit into the journal's files."""

RECEIVED_WITHIN_S = 10.0
REPAIRED_WITHIN_S = 45.0
"""The journal retries at least every 30 s, and with each local write."""


def full(exercise: Exercise) -> None:
    """Fill a node's disk. It refuses local writes with the reason, and recovers when space is freed."""
    report = exercise.report
    nodes = exercise.new_nodes()
    one, two, _ = nodes
    disk = exercise.directory / "disk"
    exercise.at_end.enter_context(small_disk(disk))
    one.disk = disk
    exercise.open(nodes)
    report.done("n1 keeps its value on a disk of 2 MiB; clients write through n1 and n2")
    exercise.write_through(one, two)
    exercise.work()
    report.done("another program fills the disk of n1 completely")
    ballast = fill(disk)
    check_serves_without_disk(exercise, one, two)
    report.done("space is freed; the node is not restarted")
    ballast.unlink()
    took_s = until(
        lambda: one.request("GET", "/readyz").text.strip() == "ready", REPAIRED_WITHIN_S, "n1 takes writes again"
    )
    report.seen("n1, /readyz", f"ready, after {took_s:.1f} s")
    report.seen("n1, log", one.last_line("the journal works again"))
    exercise.work()
    exercise.verify()


def check_serves_without_disk(exercise: Exercise, node: NodeProcess, other: NodeProcess) -> None:
    """Check that a node with a full disk refuses only local writes, and reports why."""
    report = exercise.report
    until(
        lambda: "writes are refused" in node.request("GET", "/readyz").text,
        REFUSED_WITHIN_S,
        f"{node.name} refuses writes",
    )
    refusal = node.request("PUT", "/v1/value", 1)
    report.seen(f"{node.name}, PUT /v1/value", f"{refusal.status} {refusal.json()['detail']}")
    report.require(refusal.status == 503, f"a write that the disk did not take was answered {refusal.status}")
    ready = node.request("GET", "/readyz")
    report.seen(f"{node.name}, /readyz", f"{ready.status} {ready.text.strip()}")
    report.require(ready.status == 200, f"/readyz says {ready.status}, so no more reads would be sent there")
    journal = node.request("GET", "/v1/status").json()["journal"]
    report.require(not journal["healthy"], f"/v1/status of {node.name} calls its journal healthy")
    report.seen(f"{node.name}, log", node.last_line("The journal cannot write"))
    written = exercise.write(other)
    took_s = until(
        lambda: int(node.request("GET", "/get").body) >= written, RECEIVED_WITHIN_S, f"{node.name} receives writes"
    )
    report.seen(f"{node.name}, /get", f"what was written through {other.name}, {took_s:.1f} s later")
