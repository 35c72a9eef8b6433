"""Every caller as a real process, with TLS and tokens, against every state of its first URL.

tests/unit/client/node_choice/test_first_url.py has more states, and bounds the times.
"""

import itertools
import os
import socket
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager

import pytest

from onevalue import ClientError, Nodes
from tests.lab.certificates import Authority
from tests.lab.node_provider import provider_command
from tests.lab.nodes import ONEVALUE, NodeProcess
from tests.lab.programs import Program
from tests.lab.secured_processes import new_key
from tests.support.client.scripted_node import raw_response, scripted_node, server_context
from tests.support.manual.blocks import ROOT
from tests.support.waiting import until
from tools.loopback import reserve_address

TIME_MAX_S = 40
PORT = 8443
TOKEN = "write-token-of-tests"
NAME = "nodes.example"

PYTHON = """
import asyncio, os, pathlib, sys
import onevalue, onevalue.aio
from onevalue.client import Client
from twisted.internet import ssl, task
from twisted.web.client import BrowserLikePolicyForHTTPS

def new_nodes():
    return onevalue.Nodes(urls, token, ca_file=ca_file)

async def main(reactor):
    tls = BrowserLikePolicyForHTTPS(ssl.Certificate.loadPEM(pathlib.Path(ca_file).read_bytes()))
    for call in sys.argv[1:]:
        client = Client(reactor, urls, token=token, tls=tls)
        if call == "watch":
            print(new_nodes().watch().value, (await client.watch().ready()).value, sep="\\n")
        elif call == "get":
            print(new_nodes().get().value, (await client.get()).value, sep="\\n")
        else:
            print(asyncio.run(onevalue.aio.patch({"aio": 1})).value)
            print((await client.patch({"twisted": 1})).value)
        await client.stop()

urls, token, ca_file = (os.environ[f"ONEVALUE_{name}"] for name in ("URL", "TOKEN", "CA_FILE"))
urls = urls.split(",")
task.react(main)
"""


class Fleet:
    """Three nodes of the cluster `production`. Only their document has the source "current"."""

    def __init__(self, directory, stack):
        self.directory = directory
        self.stack = stack
        self._numbers = itertools.count()
        self.authority = Authority.new(directory)
        self.tokens = directory / "tokens"
        self.tokens.write_text(f"write {TOKEN}\n")
        self.keys = directory / "keys"
        self.keys.write_text(f"{new_key()}\n")
        for file in (self.tokens, self.keys):
            file.chmod(0o600)
        hosts = [reserve_address() for _ in range(3)]
        self.nodes = [self.spawn(f"n{index}", host, hosts) for index, host in enumerate(hosts)]
        self.urls = [url_of(host) for host in hosts]
        self.fill(self.urls[0], "current", ack=3)

    def spawn(self, name, host, join=(), options=("--cluster-name=production",)):
        endpoint = self.authority.pair(name, host, NAME).endpoint(host, PORT)
        secrets = [f"--token-file={self.tokens}", f"--key-file={self.keys}", f"--ca-file={self.authority.file}"]
        options = ["--http", endpoint, "--host-names", NAME, *secrets, *options]
        node = self.stack.enter_context(closing(NodeProcess(name, host, self.directory, join, options)))
        node.spawn()
        return node

    def client(self, url):
        return Nodes([url], TOKEN, ca_file=str(self.authority.file))

    def fill(self, url, source, ack=None):
        def is_written():
            try:
                return self.client(url).set({"shop": {"source": source, "checkout": True}}, ack=ack)
            except ClientError:
                return False

        until(is_written, TIME_MAX_S, f"{url} has its document")

    def lone_node(self, name, *options):
        host = reserve_address()
        self.spawn(name, host, options=options)
        self.fill(url_of(host), name)
        return url_of(host)

    def environ(self, *urls):
        return {"ONEVALUE_URL": ",".join(urls), "ONEVALUE_TOKEN": TOKEN, "ONEVALUE_CA_FILE": str(self.authority.file)}

    def check_callers(self, callers, *urls, prefix=()):
        """Run the callers at the same time. Each prints a number of lines, which must all show the current document."""
        with ExitStack() as stack:
            programs = []
            for command, count in callers:
                name = f"caller-{next(self._numbers)}"
                program = Program(name, [*prefix, *command], self.environ(*urls), self.directory)
                program.start()
                stack.callback(program.stop)
                programs.append((program, count))
            for program, count in programs:
                check_lines(program, count)


def check_lines(program, count):
    until(lambda: len(program.lines) >= count or not program.is_supervised, TIME_MAX_S, f"{program.command} prints")
    assert len(program.lines) >= count, program.log.read_text()
    for line in program.lines[:count]:
        assert "current" in line, program.command


def url_of(host):
    return f"https://{host}:{PORT}"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with ExitStack() as stack:
        yield Fleet(tmp_path_factory.mktemp("fleet"), stack)


@contextmanager
def dead(_fleet):
    yield url_of(reserve_address())


@contextmanager
def frozen(_fleet):
    host = reserve_address()
    with socket.create_server((host, PORT), backlog=128):
        yield url_of(host)


@contextmanager
def partitioned(fleet):
    yield fleet.lone_node("stale", "--cluster-name=production", "--cluster-size=3")


@contextmanager
def not_a_node(fleet):
    tls = server_context(fleet.authority.pair("other", "127.0.0.1"))
    with scripted_node(lambda link, _: link.sendall(raw_response(404, {"detail": "Not Found"})), tls) as server:
        yield server.url


def requesters():
    return [
        ([sys.executable, "-uc", PYTHON, "get", "patch"], 4),
        ([*ONEVALUE, "get", ".shop.source"], 1),
        ([*ONEVALUE, "flag", ".shop.checkout", "off", "--json"], 1),
    ]


def watchers():
    return [
        ([sys.executable, "-uc", PYTHON, "watch"], 2),
        ([*ONEVALUE, "watch", "--exec", "sh", "-c", "cat; echo"], 1),
        (provider_command(ROOT / "tests/support/client/short_script.mjs"), 1),
    ]


@pytest.mark.parametrize("state", [dead, frozen, partitioned, not_a_node])
def test_every_caller_gets_past_its_first_url(fleet, state):
    with state(fleet) as url:
        fleet.check_callers(requesters() + watchers(), url, *fleet.urls[1:])


def test_every_caller_skips_another_cluster_and_status_reports_it(fleet):
    urls = [fleet.lone_node("staging", "--cluster-name=staging"), *fleet.urls[1:]]
    fleet.check_callers(requesters() + watchers(), *urls)
    environ = os.environ | fleet.environ(*urls)
    checked = subprocess.run([*ONEVALUE, "status", "--check"], env=environ, capture_output=True, text=True, check=False)
    assert checked.returncode == 1
    assert "different clusters" in checked.stdout


@pytest.mark.skipif(os.geteuid() != 0, reason="a private /etc/hosts needs root")
@pytest.mark.parametrize(("name", "host"), [(NAME, "127.0.0.2"), (f"{NAME}.", "127.0.0.3")])  # they may run at once
def test_one_name_for_all_nodes_leads_past_a_frozen_one(fleet, name, host):
    """The resolver puts the address first that has most bits in common with the caller's own, 127.0.0.1."""
    hosts = fleet.directory / "hosts"
    hosts.write_text("".join(f"{address} {NAME} {NAME}.\n" for address in (host, *(node.host for node in fleet.nodes))))
    prefix = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(hosts)]
    readers = [([sys.executable, "-uc", PYTHON, "get"], 2), *requesters()[1:]]
    with socket.create_server((host, PORT), backlog=128) as listener:
        fleet.check_callers(readers + watchers(), url_of(name), prefix=prefix)
        listener.settimeout(0)
        listener.accept()[0].close()  # or else no caller has begun at the frozen address
