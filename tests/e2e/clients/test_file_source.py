"""Programs at `onevalue run --from FILE`, and at a real node that has the same URL before and afterwards."""

import sys
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.lab.node_provider import provider_command
from tests.lab.nodes import ONEVALUE_RUN, NodeProcess, start_all
from tests.lab.processes import Process, environment
from tests.support.waiting import until
from tools.loopback import reserve_address

SCRIPTS = Path(__file__).parents[2] / "support/client"
TIME_MAX_S = 60
PYTHON_FOLLOWER = """
import time, onevalue
flags = onevalue.watch(default={})
last = None
while True:
    is_on = flags.enabled("shop.checkout", default=True)
    if is_on is not last:
        print("read shop.checkout", str(is_on).lower(), flush=True)
    last = is_on
    time.sleep(0.05)
"""
PYTHON_READER = """
import onevalue
print(str(onevalue.watch(default={}).enabled("shop.checkout", default=True)).lower())
"""


class Laptop:
    """One URL, at which a real node and a node with a file take turns."""

    def __init__(self, directory, language, cache):
        self.directory = directory
        self.language = language
        self.host = reserve_address()
        self.file = directory / "flags.yaml"
        self.real = NodeProcess("real", self.host, directory)
        self.environ = environment(directory) | {"ONEVALUE_URL": self.real.url}
        if cache == "named":
            self.environ["ONEVALUE_CACHE_DIR"] = str(directory / "cache")

    def save(self, text):
        """Replace the file, as an editor does."""
        draft = self.file.with_suffix(".tmp")
        draft.write_text(text)
        draft.replace(self.file)

    @contextmanager
    def file_node(self):
        ports = ["--http", f"{self.host}:{self.real.http_port}", "--flagd", self.host]
        environ = self.environ | {"ONEVALUE_JOIN": self.host, "ONEVALUE_CLUSTER_NAME": "production"}
        with closing(Process("file", [*ONEVALUE_RUN, "--from", "flags.yaml", *ports], environ, self.directory)) as node:
            until(lambda: "Open http" in node.output, TIME_MAX_S, "the node listens")
            yield node

    @contextmanager
    def real_node(self):
        with closing(self.real):
            start_all([self.real], TIME_MAX_S)
            yield self.real

    def read(self):
        """Return what a new program reads for a flag whose default is true."""
        command = [sys.executable, "-c", PYTHON_READER]
        if self.language == "node":
            command = provider_command(SCRIPTS / "default_on_script.mjs")
        with closing(Process("reader", command, self.environ, self.directory)) as program:
            assert program.wait(TIME_MAX_S) == 0, program.output
            assert "dropping" not in program.output
            [result] = (line for line in program.output.splitlines() if line in {"true", "false"})
            return result == "true"

    def follower(self):
        command = [sys.executable, "-c", PYTHON_FOLLOWER]
        if self.language == "node":
            command = [*provider_command(SCRIPTS / "switches_script.mjs"), "shop.checkout"]
        return closing(Process("follower", command, self.environ, self.directory))


def await_reads(program, *values):
    def reads():
        return [line.split()[-1] for line in program.output.splitlines() if line.startswith("read ")]

    until(lambda: reads() == [*values], TIME_MAX_S, f"the program reads {values}")


@pytest.mark.parametrize("language", ["python", "node"])
def test_a_running_program_follows_each_save_each_restart_and_the_return_of_the_cluster(tmp_path, language):
    laptop = Laptop(tmp_path, language, "default")
    with laptop.real_node() as real:
        assert real.request("PUT", "/v1/value", {"shop": {"checkout": False}}).status == 200
    laptop.save("shop: {checkout: false}")
    with laptop.file_node() as node, laptop.follower() as program:
        await_reads(program, "false")
        laptop.save("shop: {}")
        await_reads(program, "false", "true")
        laptop.save("shop: {checkout: false}")
        await_reads(program, "false", "true", "false")
        assert "dropping" not in program.output
        node.close()
        laptop.save("shop: {}")
        with laptop.file_node():
            await_reads(program, "false", "true", "false", "true")
        with laptop.real_node():
            await_reads(program, "false", "true", "false", "true", "false")


@pytest.mark.parametrize("cache", ["default", "named"])
@pytest.mark.parametrize("language", ["python", "node"])
def test_a_cache_carries_nothing_between_the_file_and_a_cluster(tmp_path, language, cache):
    laptop = Laptop(tmp_path, language, cache)
    laptop.save("shop: {checkout: false}")
    with laptop.file_node():
        assert laptop.read() is False
    assert not [*tmp_path.rglob("*/watch-*"), *tmp_path.rglob("*/flags-*")]

    with laptop.real_node() as real:
        assert real.request("PUT", "/v1/value", {"shop": {"checkout": False}}).status == 200
        assert laptop.read() is False
    laptop.save("shop: {checkout: true}")
    with laptop.file_node():
        assert laptop.read() is True
    assert laptop.read() is False  # the cluster's kill is still saved
