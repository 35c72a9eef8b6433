"""A node starts while another program is using its port."""

import socket
from contextlib import ExitStack

from tests.drills.exercise import Exercise
from tests.drills.report import Report
from tests.lab.http_client import HTTP_PORT
from tests.lab.nodes import GOSSIP_PORT, NodeProcess
from tools.loopback import reserve_address

TAKEN = (
    ("n4", "its HTTP port", socket.SOCK_STREAM, HTTP_PORT),
    ("n5", "its port for gossip (TCP)", socket.SOCK_STREAM, GOSSIP_PORT),
    ("n6", "its port for gossip (UDP)", socket.SOCK_DGRAM, GOSSIP_PORT),
)


def ports(exercise: Exercise) -> None:
    """Start a node whose port is in use. It exits with status 1 and a one-line error."""
    report = exercise.report
    nodes = exercise.new_nodes()
    exercise.open(nodes)
    report.done("a client writes continuously through n1")
    exercise.write_through(nodes[0])
    exercise.work()
    with ExitStack() as stack:
        late = []
        for name, what, kind, port in TAKEN:
            report.done(f"{name} is started; {what} is taken by another program")
            host = reserve_address()
            other = stack.enter_context(socket.socket(type=kind))
            other.bind((host, port))
            if kind == socket.SOCK_STREAM:
                other.listen()
            late.append(
                NodeProcess(name, host, exercise.directory, [node.host for node in nodes], exercise.pace.options)
            )
            stack.callback(late[-1].close)
            late[-1].spawn()
        for node in late:
            _ends(report, node)
    exercise.work()
    for node in nodes:
        listed = node.statuses()
        ghosts = [name for name, *_ in TAKEN if name in listed]
        report.require(not ghosts, f"{node.name} lists nodes that never ran: {ghosts}")
    report.seen("n1, /v1/members", ", ".join(f"{name} {status}" for name, status in sorted(listed.items())))
    exercise.verify()


def _ends(report: Report, node: NodeProcess) -> None:
    status = node.process.wait()
    lines = node.lines("cannot listen")
    report.seen(f"{node.name}, log, exit status {status}", node.last_line("cannot listen"))
    report.require(status == 1, f"{node.name} ended with status {status}")
    report.require(len(lines) == 1, f"the log of {node.name} has {len(lines)} lines about it")
    report.require(not node.lines("Traceback"), f"the log of {node.name} has a traceback")
