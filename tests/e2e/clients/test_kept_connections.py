"""With TLS, each of our clients confirms all writes on one connection, and a program's fork has its own."""

import json
import socket
import sys
from contextlib import ExitStack, closing
from functools import partial
from importlib.util import find_spec
from pathlib import Path

from onevalue import Nodes
from tests.lab.certificates import Authority
from tests.lab.node_provider import provider_command
from tests.lab.nodes import NodeProcess
from tests.lab.programs import Program
from tests.support.skips import skip_if_missing
from tests.support.waiting import until
from tools.loopback import reserve_address

TIME_MAX_S = 90
PORT = 8080
ESTABLISHED = "01"

BLOCKING = """
import threading, onevalue
watched = onevalue.watch()
watched.observe(print, initial=True)
threading.Event().wait()
"""

FORKING = """
import os, threading, onevalue
watched = onevalue.watch()
watched.observe(print)
next(reading for reading in watched if reading.value["shop"]["checkout"] == "first")
os.fork()
threading.Event().wait()
"""

GEVENT = "from gevent import monkey; monkey.patch_all()"

TWISTED = """
import os, pathlib
from twisted.internet import reactor, ssl
from twisted.web.client import BrowserLikePolicyForHTTPS
from onevalue.client import Client
tls = BrowserLikePolicyForHTTPS(ssl.Certificate.loadPEM(pathlib.Path(os.environ["ONEVALUE_CA_FILE"]).read_bytes()))
Client(reactor, [os.environ["ONEVALUE_URL"]], tls=tls).watch()
reactor.run()
"""

NODE_SCRIPT = Path(__file__).parents[2] / "support/client/named_nodes_script.mjs"
SOURCES = (BLOCKING, FORKING, GEVENT + FORKING, TWISTED)
PROGRAM_COUNT = len(SOURCES) + 3  # with two forks and Node.js


def client_ports(host):
    """Return the ports of the clients that are connected to a node."""
    address = f"{int.from_bytes(socket.inet_aton(host), sys.byteorder):08X}:{PORT:04X}"
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
    return {remote for _, local, remote, state, *_ in rows if local == address and state == ESTABLISHED}


def test_each_program_has_one_connection_for_its_stream_and_one_for_all_receipts(tmp_path):
    skip_if_missing(None if find_spec("gevent") else "no gevent: make .venv/installed-workers")
    host = reserve_address()
    authority = Authority.new(tmp_path)
    node = NodeProcess("n1", host, tmp_path, options=["--http", authority.pair("n1", host).endpoint(host, PORT)])
    url = f"https://{host}:{PORT}"
    client = Nodes([url], ca_file=str(authority.file))
    environ = {"ONEVALUE_URL": url, "ONEVALUE_CA_FILE": str(authority.file), "ONEVALUE_USAGE": "no"}
    commands = [[sys.executable, "-uc", source] for source in SOURCES] + [provider_command(NODE_SCRIPT)]

    def have_confirmed(count):
        return json.loads(client.read("/v1/fleet?programs=true").body)["programs"]["have"] == count

    def write(value):
        client.set({"shop": {"checkout": value}})
        until(partial(have_confirmed, PROGRAM_COUNT), TIME_MAX_S, f"all programs have confirmed {value}")

    with ExitStack() as stack:
        stack.enter_context(closing(node)).spawn()
        until(partial(node.lines, "HTTP at"), TIME_MAX_S, "the node listens")
        client.set({"shop": {"checkout": "initial"}})
        for number, command in enumerate(commands):
            program = Program(f"program{number}", command, environ, tmp_path)
            program.start()
            stack.callback(program.stop)
        until(partial(have_confirmed, len(commands)), TIME_MAX_S, "the programs have connected")
        write("first")
        write("second")
        ports = client_ports(host)
        write("third")
        assert len(ports & client_ports(host)) == 2 * PROGRAM_COUNT
