"""What a real node learns from the reports of our provider for Node.js. client/node/test covers their contents."""

import socket
import subprocess
import threading
from contextlib import closing, suppress
from pathlib import Path
from socketserver import BaseRequestHandler, ThreadingTCPServer

import pytest

from onevalue.features.usage.records import Mark
from tests.lab.node_provider import provider_command
from tests.lab.nodes import ONEVALUE, NodeProcess, start_all
from tests.lab.processes import Process, environment
from tests.support.client.reported_checks import facts_by_name, record_of
from tests.support.waiting import until
from tools.loopback import reserve_address

SCRIPT = Path(__file__).parents[2] / "support/client/checking_script.mjs"
TIME_MAX_S = 90
CHUNK_SIZE = 65536
REFUSAL = b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n"  # as from a proxy that blocks the route


def write(node, *, checkout):
    document = {"shop": {"checkout": checkout}, "billing": {"tax": True}}
    assert node.request("PUT", "/v1/value", document).status == 200


@pytest.fixture(scope="module")
def running_node(tmp_path_factory):
    with closing(NodeProcess("n", reserve_address(), tmp_path_factory.mktemp("node"))) as process:
        start_all([process], TIME_MAX_S)
        yield process


@pytest.fixture
def node(running_node):
    """The tests share it, so each gives its programs names of their own."""
    write(running_node, checkout=True)
    return running_node


def variables(node, program):
    return environment(node.directory) | {"ONEVALUE_URL": node.url, "ONEVALUE_PROGRAM": program}


def run(command, environ):
    return subprocess.run(command, env=environ, capture_output=True, text=True, timeout=TIME_MAX_S, check=True)


def run_script(node, program, *arguments):
    return run([*provider_command(SCRIPT), *arguments], variables(node, program)).stdout


def test_a_script_that_ends_by_itself_reports(node):
    assert run_script(node, "job", "shop.checkout") == "true\n"
    until(lambda: facts_by_name(node, "job"), TIME_MAX_S, "the node has a report")
    facts = {"type:boolean", "default:false", "attribute:targetingKey", "attribute:plan"}
    assert facts_by_name(node, "job") == {"shop.checkout": facts}


def test_only_a_script_that_calls_exit_makes_its_application_partial(node):
    run_script(node, "patient", "shop.checkout")
    run_script(node, "hasty", "shop.checkout", "exit")
    until(lambda: Mark.PARTIAL in record_of(node, "hasty")["ages_s"], TIME_MAX_S, "the application is partial")
    assert set(record_of(node, "patient")["ages_s"]) == {Mark.STREAM, Mark.REPORT, Mark.CONNECTED}  # judged first


def test_the_command_says_that_a_checked_flag_is_outside_the_selector(node):
    assert run_script(node, "narrow", "billing.tax") == "false\n"
    until(lambda: facts_by_name(node, "narrow"), TIME_MAX_S, "the node has a report")
    shown = run([*ONEVALUE, "flag", ".billing.tax"], variables(node, "person"))
    assert "narrow checks .billing.tax outside its select=shop" in shown.stderr


class ReportBlocker(ThreadingTCPServer):
    """A proxy that passes everything except reports, which get `response`. Each request has its own connection."""

    daemon_threads = True

    def __init__(self, node, response):
        super().__init__(("127.0.0.1", 0), Connection)
        self.node = node
        self.response = response
        self.has_blocked = threading.Event()


class Connection(BaseRequestHandler):
    def handle(self):
        start = self.request.recv(CHUNK_SIZE)
        if start.startswith(b"POST /v1/usage"):
            self.request.sendall(self.server.response)
            self.server.has_blocked.set()
            with suppress(OSError):
                while self.request.recv(CHUNK_SIZE):
                    pass
            return
        with socket.create_connection((self.server.node.host, self.server.node.http_port)) as upstream:
            upstream.sendall(start)
            threading.Thread(target=copy, args=[upstream, self.request], daemon=True).start()
            copy(self.request, upstream)


def copy(source, target):
    with suppress(OSError):
        while data := source.recv(CHUNK_SIZE):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


@pytest.fixture(params=[REFUSAL, b""], ids=["refused", "hanging"])
def blocker(node, request):
    with ReportBlocker(node, request.param) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        yield proxy
        proxy.shutdown()


def has_confirmed(node, program):
    applications = node.request("GET", "/v1/fleet").json()["programs"]["applications"]
    return any(row["name"] == program and row["have"] == 1 for row in applications)


def test_a_blocked_report_affects_no_check_receipt_or_exit(node, blocker):
    name = f"blocked-{blocker.server_address[1]}"
    environ = variables(node, name) | {"ONEVALUE_URL": f"127.0.0.1:{blocker.server_address[1]}"}
    command = [*provider_command(SCRIPT), "shop.checkout", "follow"]
    with closing(Process(name, command, environ, node.directory)) as program:
        assert blocker.has_blocked.wait(TIME_MAX_S)
        write(node, checkout=False)
        until(lambda: has_confirmed(node, name), TIME_MAX_S, "the node has the receipt")
        program.close_input()
        assert program.wait(TIME_MAX_S) == 0
    assert program.output == "true\nfalse\n"
    assert facts_by_name(node, name) == {}
