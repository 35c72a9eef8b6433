"""`onevalue.watch()` in a program that forks, as gunicorn does.

The fork is real. An imitation would leave the parent's thread running, to race with the child's.
"""

import contextlib
import socket
import subprocess
import sys
import tempfile
import threading
from unittest import skipIf

import pytest
from twisted.trial.unittest import SynchronousTestCase

from tests.support.client.blocking_client import FROZEN, BlockingClientTestCase, stream_of
from tests.support.client.scripted_node import STREAM_HEAD, TIME_MAX_S, event, scripted_node

PARENT = """
import os, queue, signal, sys
import onevalue
from onevalue.client.blocking import updater

updater.INHERITED_WAIT_MAX_S = {time_max_s}  # for a busy machine
watched = onevalue.Nodes([sys.argv[1]], timeout_s={time_max_s}).watch()
assert watched.value == "before the fork"
{before}
if os.fork():
    os._exit(0)
signal.alarm({time_max_s})
{child}
"""

PROVIDER = """
import os, queue, signal, sys
from openfeature import api
from openfeature.event import ProviderEvent
import onevalue
from onevalue.openfeature import Provider

api.{set_provider}(Provider(onevalue.Nodes([sys.argv[1]], timeout_s=3600).watch(name="shop")))
client = api.get_client()
events = queue.SimpleQueue()
client.add_handler(ProviderEvent.PROVIDER_CONFIGURATION_CHANGED, events.put)
input()
if os.fork():
    os._exit(0)
signal.alarm({time_max_s})
{child}
"""
EVALUATE = "print(client.get_string_value('mode', 'default'))"

IMPORTS = """
import sys
import onevalue

watched = onevalue.Nodes([sys.argv[1]]).watch(cache_dir=sys.argv[2])
imported = set(sys.modules)
assert watched.enabled("sale")
print(sorted(set(sys.modules) - imported))
"""

SLOW_CLEANUP = """
import os, threading, time
from onevalue.client.blocking.threads import start_thread, wait_for_threads

class Slow:
    def __del__(self):
        time.sleep(0.2)

local = threading.local()
start_thread(lambda: setattr(local, "slow", Slow()))
wait_for_threads(60)
print(len(os.listdir("/proc/self/task")))
"""


@pytest.mark.slow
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

    def test_the_initial_value_of_an_observer_is_not_the_inherited_one(self):
        child = "seen = queue.SimpleQueue(); watched.observe(seen.put, initial=True); print(seen.get().value)"
        assert self.fork(child).stdout.read() == "after the fork\n"

    def test_a_stopped_watch_stays_stopped(self):
        assert self.fork("print(watched.value)", "watched.stop()").stdout.read() == "before the fork\n"
        assert len(self.node.requests) == 1

    @skipIf(sys.platform != "linux", "needs /proc")
    def test_the_master_of_uwsgi_waits_for_a_thread_that_is_still_freeing_its_objects(self):
        assert subprocess.check_output([sys.executable, "-c", SLOW_CLEANUP], text=True) == "1\n"

    def test_the_child_does_not_keep_the_stream_of_its_parent_open(self):
        program = self.fork("sys.stdin.read(); print('still running')")
        assert self.parent_disconnected.wait(TIME_MAX_S)
        assert program.communicate()[0] == "still running\n"


@pytest.mark.slow
class ProviderForkTests(BlockingClientTestCase):
    def output_of(self, child, member, set_provider="set_provider_and_wait"):
        """Fork once the parent has connected, and return what the child prints."""
        program = PROVIDER.format(set_provider=set_provider, child=child, time_max_s=int(TIME_MAX_S))
        command = [sys.executable, "-c", program, member.url]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as parent:
            member.connection()
            return parent.communicate("\n")[0].strip()

    def test_a_child_of_a_parent_that_was_not_ready_reads_the_value(self):
        member = self.member(FROZEN, stream_of(1, {"mode": "new"}))
        assert self.output_of(EVALUATE, member, "set_provider") == "new"
        assert any(b"OneValue-Program: shop" in connection.request for connection in member.connections[1:])

    def test_a_child_that_reads_no_flag_gets_events_but_is_not_a_program(self):
        member = self.member(stream_of(1, {"mode": "old"}), stream_of(2, {"mode": "new"}))
        assert self.output_of("print(*events.get().flags_changed)", member) == "mode"
        _, child = member.connections
        assert b"OneValue-Program" not in child.request

    def test_a_child_does_not_wait_out_the_timeout_for_what_it_has_inherited(self):
        assert self.output_of(EVALUATE, self.member(stream_of(1, {"mode": "old"}), FROZEN)) == "old"


@pytest.mark.slow
class ImportTests(BlockingClientTestCase):
    def test_the_threads_import_nothing_whose_lock_a_child_could_inherit(self):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        url = self.member(stream_of(1, {"sale": True})).url
        assert subprocess.check_output([sys.executable, "-c", IMPORTS, url, directory], text=True) == "[]\n"
