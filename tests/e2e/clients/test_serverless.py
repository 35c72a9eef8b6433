"""The Python guide's serverless function, in a process that is suspended between calls, as on AWS Lambda."""

import signal
import subprocess
import sys
from contextlib import ExitStack, closing

from onevalue import Nodes
from tests.lab.nodes import NodeProcess, start_all
from tests.lab.processes import environment
from tests.support.manual.blocks import blocks_of
from tools.loopback import reserve_address

RUNTIME = """
import sys

for line in sys.stdin:
    print(handler({"user": line.strip()}, None), flush=True)
"""


def call(function):
    function.stdin.write("acme\n")
    function.stdin.flush()
    function.send_signal(signal.SIGCONT)
    result = function.stdout.readline().strip()
    function.send_signal(signal.SIGSTOP)
    return result


def test_each_call_sees_the_last_write_and_keeps_it_during_an_outage(tmp_path):
    [recipe] = [block.code for block in blocks_of("docs/guides/python-client.md") if "def handler" in block.code]
    with ExitStack() as stack:
        with closing(NodeProcess("n", reserve_address(), tmp_path, forked=True)) as node:
            start_all([node], 90)
            nodes = Nodes([node.url])
            nodes.set({"shop": {"checkout": True}})
            environ = environment(tmp_path) | {"ONEVALUE_URL": node.url}
            command = [sys.executable, "-c", recipe + RUNTIME]
            function = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environ)
            stack.enter_context(function)
            stack.callback(function.kill)
            assert call(function) == "True"
            for enabled in (False, True) * 5:
                nodes.set_enabled("shop.checkout", enabled)
                assert call(function) == str(enabled)
        assert call(function) == "True"
