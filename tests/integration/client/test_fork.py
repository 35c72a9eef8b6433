"""`onevalue.watch()` in a program that forks, as gunicorn does.

The fork is real. An imitation would leave the parent's thread running, to race with the child's.
"""

import contextlib
import socket
import subprocess
import sys
import threading

from twisted.trial.unittest import SynchronousTestCase

from tests.support.client.scripted_node import STREAM_HEAD, TIME_MAX_S, event, scripted_node

PARENT = """
import os, queue, signal, sys
import onevalue

watched = onevalue.Nodes([sys.argv[1]], timeout_s={time_max_s}).watch()
assert watched.value == "before the fork"
{before}
if os.fork():
    os._exit(0)
signal.alarm({time_max_s})
{child}
"""


class ForkTests(SynchronousTestCase):
    def setUp(self):
        self.parent_disconnected = threading.Event()
        self.streams = iter([self.serve_parent, self.serve_child])
        self.node = self.enterContext(scripted_node(lambda link, _: next(self.streams)(link)))

    def serve_parent(self, link: socket.socket):
        link.sendall(STREAM_HEAD + event(4, "before the fork"))
        with contextlib.suppress(ConnectionResetError):
            link.recv(1)
        self.parent_disconnected.set()

    def serve_child(self, link: socket.socket):
        link.sendall(STREAM_HEAD + event(3, "older") + event(5, "after the fork"))
        link.recv(1)

    def fork(self, child: str, before: str = "") -> subprocess.Popen[str]:
        program = PARENT.format(before=before, child=child, time_max_s=int(TIME_MAX_S))
        command = [sys.executable, "-c", program, self.node.url]
        return self.enterContext(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))

    def test_the_first_use_waits_for_a_fresh_value(self):
        assert self.fork("print(watched.value)").stdout.read() == "after the fork\n"

    def test_observers_are_called_without_a_first_use(self):
        before = "seen = queue.SimpleQueue(); watched.observe(lambda new: new.generation == 4 or seen.put(new.value))"
        assert self.fork("print(seen.get())", before).stdout.read() == "after the fork\n"

    def test_a_stopped_watch_stays_stopped(self):
        assert self.fork("print(watched.value)", "watched.stop()").stdout.read() == "before the fork\n"
        assert len(self.node.requests) == 1

    def test_the_child_does_not_keep_the_stream_of_its_parent_open(self):
        program = self.fork("sys.stdin.read(); print('still running')")
        assert self.parent_disconnected.wait(TIME_MAX_S)
        assert program.communicate()[0] == "still running\n"
