"""The shipped HAProxy configuration, in front of scripted nodes."""

import shutil
import socket
import subprocess
from contextlib import ExitStack

import pytest

from onevalue.client.failover import Request
from onevalue.client.http import exchange
from onevalue.client.responses import Response
from tests.support.client.scripted_node import raw_response, scripted_node
from tests.support.project.manifests import DEPLOY
from tests.support.skips import skip_if_missing

pytestmark = pytest.mark.slow

TIMEOUT_S = 20.0


def respond(connection, _request):
    connection.sendall(raw_response(200, {}))


def configuration(listener, ports, check_port):
    """Return the file with only its HTTP section. All checks pass, as they do just after a node has died."""
    text = (DEPLOY / "haproxy.cfg").read_text()
    text = text[: text.index("listen flagd")] + text[text.index("listen http") :]
    text = text.replace("maxconn 8000", "maxconn 100")
    text = text.replace("bind :8080", f"bind fd@{listener.fileno()}")
    text = text.replace("check port 8080", f"check port {check_port}")
    for number, port in enumerate(ports, 1):
        text = text.replace(f"10.0.0.{number}:8080", f"127.0.0.1:{port}")
    assert "10.0.0." not in text
    return text


@pytest.mark.parametrize("dead", range(3))
def test_a_write_succeeds_before_the_checks_notice_a_dead_node(tmp_path, dead):
    skip_if_missing(None if shutil.which("haproxy") else "install Debian's package haproxy")
    with ExitStack() as stack:
        node = stack.enter_context(scripted_node(respond))
        refusing = stack.enter_context(socket.socket())
        refusing.bind(("127.0.0.1", 0))
        ports = [node.port] * 3
        ports[dead] = refusing.getsockname()[1]
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        file = tmp_path / "haproxy.cfg"
        file.write_text(configuration(listener, ports, node.port))
        proxy = stack.enter_context(subprocess.Popen(["haproxy", "-db", "-f", file], pass_fds=[listener.fileno()]))
        stack.callback(proxy.kill)
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        assert exchange(url, Request("PATCH", "/v1/value", b"{}"), TIMEOUT_S) == Response(200, None, b"{}")
