"""The shipped HAProxy configuration, in front of scripted nodes."""

import json
import os
import re
import shutil
import socket
import ssl
import subprocess
from contextlib import ExitStack, suppress

import pytest

from onevalue.client.blocking.http import exchange
from onevalue.client.plans import Request
from onevalue.client.responses import Response
from tests.lab.certificates import Authority
from tests.support.client.scripted_node import certified, raw_response, scripted_node
from tests.support.project.manifests import DEPLOY
from tests.support.skips import skip_if_missing
from tests.support.waiting import until

TIMEOUT_S = 20.0


CONNECTIONS_MAX = 20
PROGRAMS_MAX = 15
STREAM = b"GET /v1/watch HTTP/1.1\r\nHost: flags\r\n\r\n"
WRITE = b"PATCH /v1/value HTTP/1.1\r\nHost: flags\r\nContent-Length: 2\r\n\r\n{}"


def respond(connection, _request):
    connection.sendall(raw_response(200, {}))
    connection.recv(1)  # keep it open, as a stream does


@pytest.fixture
def stack():
    skip_if_missing(None if shutil.which("haproxy") else "install Debian's package haproxy")
    with ExitStack() as stack:
        yield stack


def start_proxy(stack, directory, ports, check_port, *, pem=None, ca_file=None):
    """Return the ports that stand for 8080, 8015 and 8017.

    With a `check_port`, all checks pass, as they do just after a node has died.
    """
    listeners = {port: stack.enter_context(socket.create_server(("127.0.0.1", 0))) for port in (8080, 8015, 8017)}
    text = (DEPLOY / "haproxy.cfg").read_text()
    text = text.replace("maxconn 9000", f"maxconn {CONNECTIONS_MAX}").replace("7500", str(PROGRAMS_MAX))
    text = text.replace("check port 8080", f"check port {check_port}" if check_port else "check")
    text = text.replace("/etc/onevalue.crt", str(ca_file))
    for port, listener in listeners.items():
        text = text.replace(f"bind :{port}", f"bind fd@{listener.fileno()}")
    for number, port in enumerate(ports, 1):
        text = re.sub(rf"10\.0\.0\.{number}:.*", f"127.0.0.1:{port}", text)
    assert "10.0.0." not in text
    file = directory / "haproxy.cfg"
    file.write_text(text)
    descriptors = [listener.fileno() for listener in listeners.values()]
    environ = dict(os.environ)
    if pem:
        environ["ONEVALUE_PROXY_PEM"] = str(pem)
    proxy = stack.enter_context(subprocess.Popen(["haproxy", "-db", "-f", file], pass_fds=descriptors, env=environ))
    stack.callback(proxy.kill)
    return {port: listener.getsockname()[1] for port, listener in listeners.items()}


def check_write(port):
    response = exchange(f"http://127.0.0.1:{port}", Request("PATCH", "/v1/value", b"{}"), TIMEOUT_S)
    assert response == Response(200, None, b"{}")


@pytest.mark.parametrize("dead", range(3))
def test_a_write_succeeds_before_the_checks_notice_a_dead_node(stack, tmp_path, dead):
    node = stack.enter_context(scripted_node(respond))
    refusing = stack.enter_context(socket.socket())
    refusing.bind(("127.0.0.1", 0))
    ports = [node.port] * 3
    ports[dead] = refusing.getsockname()[1]
    check_write(start_proxy(stack, tmp_path, ports, node.port)[8080])


@pytest.mark.parametrize("used", [(8080,), (8015,), (8080, 8015)])
def test_programs_leave_room_for_a_kill_switch(stack, tmp_path, used):
    node = stack.enter_context(scripted_node(respond))
    ports = start_proxy(stack, tmp_path, [node.port] * 3, node.port)
    served = 0
    for port in used * CONNECTIONS_MAX:
        with suppress(ConnectionError):
            program = stack.enter_context(socket.create_connection(("127.0.0.1", ports[port]), TIMEOUT_S))
            program.sendall(STREAM)
            served += len(program.recv(1))
    check_write(ports[8080])
    assert served == PROGRAMS_MAX


@pytest.mark.parametrize("has_majority", [True, False])
def test_browsers_avoid_a_partitioned_node_unless_it_is_the_last(stack, tmp_path, has_majority):
    def partitioned(connection, request):
        connection.sendall(raw_response(503 if b"majority=true" in request else 200, {"on": True}))

    def others(connection, _request):
        connection.sendall(raw_response(200 if has_majority else 503, {"on": False}))

    ports = [stack.enter_context(scripted_node(script)).port for script in (partitioned, others, others)]
    url = f"http://127.0.0.1:{start_proxy(stack, tmp_path, ports, None)[8017]}"

    def all_polls_agree():
        polls = [exchange(url, Request("POST", "/ofrep/v1/evaluate/flags", b"{}"), TIMEOUT_S) for _ in range(12)]
        return all(poll.status == 200 and json.loads(poll.body)["on"] is not has_majority for poll in polls)

    until(all_polls_agree, TIMEOUT_S, "the checks have chosen the nodes")


def start_tls_proxy(stack, directory, *, trusts_node=True):
    """Return a function that sends a request to the proxy's port 8080 or 8015, and returns whether a node responds."""
    (directory / "node").mkdir()
    node_context, node_ca = certified(directory / "node")
    node = stack.enter_context(scripted_node(respond, node_context))
    authority = Authority.new(directory)
    pair = authority.pair("proxy", "127.0.0.1")
    pem = directory / "both.pem"
    pem.write_bytes(pair.certificate.read_bytes() + pair.key.read_bytes())
    ca_file = node_ca if trusts_node else authority.file
    ports = start_proxy(stack, directory, [node.port] * 3, node.port, pem=pem, ca_file=ca_file)
    context = ssl.create_default_context(cafile=authority.file)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # as in our clients

    def is_served(port, request):
        with suppress(ConnectionError, ssl.SSLEOFError):
            plain = stack.enter_context(socket.create_connection(("127.0.0.1", ports[port]), TIMEOUT_S))
            client = stack.enter_context(context.wrap_socket(plain, server_hostname="127.0.0.1"))
            client.sendall(request)
            return bool(client.recv(1))
        return False

    return is_served


@pytest.mark.parametrize("used", [(8080,), (8015,)])
def test_programs_leave_that_room_with_tls_too(stack, tmp_path, used):
    is_served = start_tls_proxy(stack, tmp_path)
    assert sum(is_served(port, STREAM) for port in used * CONNECTIONS_MAX) == PROGRAMS_MAX
    assert is_served(8080, WRITE)


@pytest.mark.parametrize("port", [8080, 8015])
def test_a_node_with_an_unknown_certificate_gets_no_request(stack, tmp_path, port):
    assert not start_tls_proxy(stack, tmp_path, trusts_node=False)(port, WRITE)
