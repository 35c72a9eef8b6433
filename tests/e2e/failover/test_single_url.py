"""A cluster with another name appears at the only URL of a program."""

import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from onevalue import Nodes
from tests.lab.node_provider import provider_command
from tests.lab.nodes import NodeProcess, start_all
from tests.lab.programs import FRAGILE, Program
from tests.support.waiting import until
from tools.loopback import reserve_address

SCRIPT = Path(__file__).parents[2] / "support/client/named_nodes_script.mjs"
TIME_MAX_S = 90

READERS = {
    "python": lambda: [sys.executable, "-u", "-c", FRAGILE],
    "node": lambda: provider_command(SCRIPT),
}


class Site:
    """One address, at which one cluster runs at a time, and a program that prints where its flags come from."""

    def __init__(self, directory, stack, command):
        self._directory = directory
        self._stack = stack
        self._host = reserve_address()
        self._node = None
        environ = {"ONEVALUE_URL": f"http://{self._host}:8080", "ONEVALUE_CACHE_DIR": str(directory / "cache")}
        self.program = Program("reader", command, environ, directory)

    def serve(self, cluster_name, text):
        self.stop_node()
        options = [f"--cluster-name={cluster_name}"]
        self._node = NodeProcess(cluster_name, self._host, self._directory, options=options, forked=True)
        self._stack.enter_context(closing(self._node))
        start_all([self._node], TIME_MAX_S)
        Nodes([self._node.url]).set({"shop": {"parser": text, "checkout": text}})

    def stop_node(self):
        if self._node is not None:
            self._node.close()

    def start_program(self):
        self.program.lines.clear()
        self.program.log.unlink(missing_ok=True)
        self.program.start()
        self._stack.callback(self.program.stop)

    def await_line(self, text):
        until(lambda: text in self.program.lines, TIME_MAX_S, f"the program prints {text}")

    def check_refuses_staging(self):
        self.serve("staging", "staging")
        until(lambda: "restart this program" in self.program.log.read_text(), TIME_MAX_S, "the program reports it")
        assert self.program.lines == ["production"]


@pytest.fixture(params=READERS)
def site(request, tmp_path):
    with ExitStack() as stack:
        site = Site(tmp_path, stack, READERS[request.param]())
        site.serve("production", "production")
        site.start_program()
        site.await_line("production")
        yield site


def test_a_running_program_keeps_its_flags_until_it_restarts(site):
    site.check_refuses_staging()
    site.program.stop()
    site.start_program()
    site.await_line("staging")


def test_a_program_that_runs_on_its_cache_file_waits_for_its_own_cluster(site):
    site.program.stop()
    site.stop_node()
    site.start_program()
    site.await_line("production")
    site.check_refuses_staging()
    site.serve("production", "back")
    site.await_line("back")
    assert "staging" not in site.program.lines
