"""Forks and calls to OpenSSL exclude each other. Each test forks in a process of its own."""

import subprocess
import sys
import threading
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.blocking import fork_safety
from tests.support.client.scripted_node import TIME_MAX_S, certified, raw_response, scripted_node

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


def lines_of(program, *arguments):
    command = [sys.executable, "-W", "ignore", "-c", program, *arguments]
    return set(subprocess.check_output(command, text=True, timeout=TIME_MAX_S).splitlines())


@pytest.mark.thorough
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
