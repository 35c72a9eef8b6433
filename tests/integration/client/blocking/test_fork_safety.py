"""Forks wait for the calls that take locks in C. Each test forks in a process of its own."""

import subprocess
import sys
import threading
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import skipIf

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.blocking import fork_safety
from tests.support.client.scripted_node import (
    STREAM_HEAD,
    TIME_MAX_S,
    certified,
    event,
    raw_response,
    scripted_node,
    state_json,
)

FORK_IN_EACH_CALL = """
import os, queue, sys, threading
from onevalue.client.blocking.http import exchange
from onevalue.client.plans import Request

url, ca_file, *names = sys.argv[1:]
calls = queue.SimpleQueue()
running = None

def prolong(_frame, event, function):
    global running
    if event == "c_call" and function.__name__ in names and function.__qualname__.startswith(("_SSL", "SSL")):
        forked = threading.Event()
        running = function.__name__
        calls.put((running, forked))
        forked.wait(0.05)
        running = None

def request():
    sys.setprofile(prolong)
    exchange(url, Request("GET", "/"), 30, ca_file)
    calls.put(None)

threading.Thread(target=request).start()
for name, forked in iter(calls.get, None):
    if not os.fork():
        print(f"inside {running}" if running else f"after {name}", flush=True)
        os._exit(0)
    forked.set()
    os.wait()
"""

PRELUDE = """
import os, sys, threading
from onevalue.client.blocking import fork_safety

fork_safety.WAIT_MAX_S = 3600

def call(action):
    with fork_safety.delaying_forks():
        action()

def in_thread(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread

def fork():
    if not os.fork():
        in_thread(call, lambda: print("the child can call", flush=True)).join(20)
        os._exit(0)
    os.wait()
"""

STUCK_CALL = """
fork_safety.WAIT_MAX_S = 0.1
entered = threading.Event()
in_thread(call, lambda: entered.set() or threading.Event().wait())
entered.wait()
fork()
"""

SILENT_NODE = """
import socket
from onevalue.client.blocking.http import exchange
from onevalue.client.plans import Request

listener = socket.create_server(("127.0.0.1", 0))
in_thread(exchange, f"https://127.0.0.1:{listener.getsockname()[1]}", Request("GET", "/"), 3600)
connection, _ = listener.accept()
connection.recv(1)
fork()
"""

FORK_IN_A_SLOW_CALL = """
import socket, onevalue

fork_safety.SLOW_CALL_WAIT_MAX_S = 3600
entered, forked, left = threading.Event(), threading.Event(), threading.Event()

def slow_call(*_, **__):
    if not entered.is_set():
        entered.set()
        forked.wait(0.2)
        left.set()
    return []

def fork_meanwhile():
    entered.wait()
    if not os.fork():
        print("after" if left.is_set() else "inside", flush=True)
        os._exit(0)
    forked.set()
    os.wait()
"""

LOOKUP = """
socket.getaddrinfo = slow_call
onevalue.Nodes(["n1.example"]).watch().observe(id)
fork_meanwhile()
"""

GEVENT = """
import gevent.monkey
gevent.monkey.patch_all()
"""

LOG_LINE = """
import logging
logging.lastResort.emit = slow_call
onevalue.Nodes(sys.argv[1:]).watch({}).observe(id)
fork_meanwhile()
"""

OBSERVER = """
onevalue.Nodes(sys.argv[1:]).watch().observe(slow_call, initial=True)
fork_meanwhile()
"""

GEVENTS_IMPORT = """
import types
from importlib.machinery import ModuleSpec
from onevalue.client.blocking.gevent_patching import call_around_patching

def exec_module(module):
    module.subscribers = slow_call()

def find_spec(name, *_):
    if name == "gevent.events":
        return ModuleSpec(name, types.SimpleNamespace(create_module=lambda _: None, exec_module=exec_module))

sys.modules["gevent"] = sys.modules["gevent.monkey"] = types.SimpleNamespace(__path__=[], __spec__=None)
sys.meta_path.insert(0, types.SimpleNamespace(find_spec=find_spec))
in_thread(call_around_patching, id, id)
fork_meanwhile()
"""

DEAD_NAME_SERVER = """
import queue, socket, time, onevalue

lookups = queue.SimpleQueue()
waits = queue.SimpleQueue()
getaddrinfo = socket.getaddrinfo

def resolve(host, *arguments, **options):
    if host == "dead.example":
        timed_out = threading.Event()
        lookups.put(timed_out)
        timed_out.wait()
        raise socket.gaierror
    return getaddrinfo("127.0.0.1", *arguments, **options)

socket.getaddrinfo = resolve

def begin_lookup():
    thread = in_thread(onevalue.Nodes(["dead.example"]).get)
    timed_out = lookups.get()
    return lambda: timed_out.set() or thread.join()

def fork_and_note_waits(number):
    sys.setprofile(lambda _frame, _event, function: function is time.sleep and waits.put(number))
    if not os.fork():
        os._exit(0)
    sys.setprofile(None)
    os.wait()

threading.excepthook = id
"""

SIXTEEN_FORKS = """
fork_safety.SLOW_CALL_WAIT_MAX_S = 0.1
fork_safety.SLOW_CALL_START_S = 0
for number in range(16):
    end_lookup = begin_lookup()
    fork_and_note_waits(number)
    end_lookup()
while not waits.empty():
    print(waits.get())
"""

CALLS_WITHOUT_A_GAP = """
import contextlib, time

fork_safety.SLOW_CALL_WAIT_MAX_S = 0.1
entered = threading.Event()

def overlap():
    earlier = contextlib.ExitStack()
    while True:
        with earlier:
            earlier = contextlib.ExitStack()
            earlier.enter_context(fork_safety.delaying_forks_briefly())
        entered.set()
        time.sleep(0.001)

in_thread(overlap)
entered.wait()
fork()
"""

SWITCH_DURING_THE_WAIT = """
import asyncio
from onevalue import aio

fork_safety.SLOW_CALL_WAIT_MAX_S = 3600
os.environ["ONEVALUE_URL"], os.environ["ONEVALUE_CA_FILE"] = sys.argv[1:]
changes = iter(asyncio.run(aio.watch()))
next(changes)
begin_lookup()
in_thread(fork_and_note_waits, 0)
waits.get()
asyncio.run(aio.set_enabled("checkout", False))
print(next(changes).value, flush=True)
os._exit(0)
"""


def lines_of(program, *arguments):
    command = [sys.executable, "-W", "ignore", "-c", program, *arguments]
    return set(subprocess.check_output(command, text=True, timeout=TIME_MAX_S).splitlines())


@pytest.mark.slow
class ForkTests(SynchronousTestCase):
    def test_a_fork_waits_for_each_call_of_a_request(self):
        tls, ca_file = certified(Path(self.enterContext(TemporaryDirectory())))
        node = self.enterContext(scripted_node(lambda link, _: link.sendall(raw_response(200, {})), tls))
        names = ("load_verify_locations", "_wrap_bio", "do_handshake", "write", "read")
        assert lines_of(FORK_IN_EACH_CALL, node.url, ca_file, *names) == {f"after {name}" for name in names}

    def test_a_fork_does_not_wait_for_the_network(self):
        assert lines_of(PRELUDE + SILENT_NODE) == {"the child can call"}

    def test_a_fork_gives_up_on_a_stuck_call(self):
        assert lines_of(PRELUDE + STUCK_CALL) == {"the child can call"}

    def test_a_signal_handler_can_fork_in_the_call_that_it_interrupts(self):
        assert lines_of(PRELUDE + "call(fork)") == {"the child can call"}

    def test_a_signal_handler_can_wait_for_the_call_of_another_thread(self):
        assert lines_of(PRELUDE + "call(lambda: in_thread(call, lambda: print('called')).join())") == {"called"}


@pytest.mark.slow
class SlowCallTests(SynchronousTestCase):
    def test_a_fork_waits_for_a_lookup(self):
        assert lines_of(PRELUDE + FORK_IN_A_SLOW_CALL + LOOKUP) == {"after"}

    @skipIf(find_spec("gevent") is None, "needs gevent")
    def test_a_fork_waits_for_the_lookup_of_a_greenlet(self):
        assert lines_of(GEVENT + PRELUDE + FORK_IN_A_SLOW_CALL + LOOKUP) == {"after"}

    def test_a_fork_waits_for_the_import_of_gevents_events(self):
        assert lines_of(PRELUDE + FORK_IN_A_SLOW_CALL + GEVENTS_IMPORT) == {"after"}

    def test_a_fork_waits_for_a_log_line(self):
        node = self.enterContext(scripted_node(lambda link, _: link.sendall(raw_response(503, {}))))
        assert lines_of(PRELUDE + FORK_IN_A_SLOW_CALL + LOG_LINE, node.url) == {"after"}

    def test_a_fork_waits_for_an_observer(self):
        node = self.enterContext(scripted_node(lambda link, _: link.sendall(STREAM_HEAD + event(1, 7))))
        assert lines_of(PRELUDE + FORK_IN_A_SLOW_CALL + OBSERVER, node.url) == {"after"}

    def test_an_observer_that_forks_does_not_wait_for_itself(self):
        program = "fork_safety.SLOW_CALL_WAIT_MAX_S = 3600\nfork_safety.delaying_forks_briefly()(fork)()"
        assert lines_of(PRELUDE + program) == {"the child can call"}

    def test_a_fork_gives_up_on_calls_without_a_gap(self):
        assert lines_of(PRELUDE + CALLS_WITHOUT_A_GAP) == {"the child can call"}

    def test_only_the_first_of_16_forks_waits_for_a_dead_name_server(self):
        assert lines_of(PRELUDE + DEAD_NAME_SERVER + SIXTEEN_FORKS) <= {"0"}

    def test_a_fork_that_waits_for_a_lookup_delays_neither_a_switch_nor_a_stream(self):
        switched = threading.Event()

        def serve(link, request):
            if request.startswith(b"GET /v1/watch"):
                link.sendall(STREAM_HEAD + event(1, {"checkout": True}))
                switched.wait(TIME_MAX_S)
                link.sendall(event(2, {"checkout": False}))
            elif request.startswith(b"GET"):
                link.sendall(raw_response(200, state_json(1, {"checkout": True})))
            else:
                switched.set()
                link.sendall(raw_response(200, state_json(2, {"checkout": False})))

        tls, ca_file = certified(Path(self.enterContext(TemporaryDirectory())))
        node = self.enterContext(scripted_node(serve, tls))
        program = PRELUDE + DEAD_NAME_SERVER + SWITCH_DURING_THE_WAIT
        assert lines_of(program, node.url, ca_file) == {"{'checkout': False}"}


class HookTests(SynchronousTestCase):
    def test_a_new_call_waits_until_the_fork_is_over(self):
        self.patch(fork_safety, "WAIT_MAX_S", 3600)
        entered = threading.Event()
        fork_safety._before_fork()
        self.addCleanup(fork_safety._after_fork)
        threading.Thread(target=fork_safety.delaying_forks()(entered.set), daemon=True).start()
        assert not entered.wait(0.05)
        fork_safety._after_fork()
        assert entered.wait(TIME_MAX_S)
