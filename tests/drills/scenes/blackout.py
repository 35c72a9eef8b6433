"""All nodes lose power during writes, and restart with only the data that they had synced."""

from contextlib import ExitStack

from tests.drills.exercise import Exercise
from tests.lab.disks import VolatileDisk


def blackout(exercise: Exercise) -> None:
    """Cut the power of the whole cluster. Each node restarts with all the writes that it acknowledged."""
    report = exercise.report
    nodes = exercise.new_nodes()
    disk = VolatileDisk(exercise.directory / "disk.image", exercise.directory / "disk")
    exercise.at_end.callback(disk.close)
    for node in nodes:
        node.disk = disk.directory
        node.options = [*node.options, "--join-timeout", "1"]  # the first to return finds nobody
    exercise.open(nodes)
    report.done("clients write continuously through n1 and n2")
    exercise.write_through(*nodes[:2])
    exercise.work()
    with ExitStack() as downtime:
        for node in nodes:
            downtime.enter_context(exercise.away(node))
        report.done("the power fails: all nodes end, and their disk loses all data that was not synced")
        for node in nodes:
            node.close()
        disk.cut_power()
        report.done("the nodes are restarted")
        for node in nodes:
            exercise.report_restart(node, exercise.restart_with_disk(node))
    exercise.all_alive()
    exercise.work()
    exercise.verify()
