"""The kernel remounts the disk of one node read-only after an error, then the disk is repaired."""

from tests.drills.exercise import Exercise
from tests.drills.scenes.full import check_serves_without_disk
from tests.lab.disks import FailingDisk


def readonly(exercise: Exercise) -> None:
    """Make a disk read-only. The node behaves as with a full disk, and has all its writes after the repair."""
    report = exercise.report
    nodes = exercise.new_nodes()
    one, two, _ = nodes
    disk = FailingDisk(exercise.directory / "disk.image", exercise.directory / "disk")
    exercise.at_end.callback(disk.close)
    one.disk = disk.directory
    exercise.open(nodes)
    report.done("n1 keeps its value on a disk of its own; clients write through n1 and n2")
    exercise.write_through(one, two)
    exercise.work()
    report.done("the kernel detects an error on the disk of n1 and makes it read-only (errors=remount-ro)")
    # If ext4 aborts during an fsync, the call can succeed although the data is lost. No program can detect that.
    with exercise.between_writes():
        disk.fail()
    check_serves_without_disk(exercise, one, two)
    with exercise.away(one):
        report.done("n1 is stopped, and started again on the same disk")
        one.process.terminate()
        one.spawn()
        status = one.process.wait()
        report.seen(f"n1, log, exit status {status}", one.last_line("onevalue: "))
        report.require(status == 1, f"the start on a read-only disk ended with {status}")
        report.done("the disk is unmounted, checked (e2fsck -p) and mounted again; n1 is started")
        disk.repair()
        took_s = exercise.restart_with_disk(one)
        exercise.report_restart(one, took_s)
    exercise.all_alive()
    exercise.work()
    exercise.verify()
