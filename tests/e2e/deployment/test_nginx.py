"""deploy/nginx-ofrep.conf, in front of a scripted node."""

import socket
import ssl
import subprocess
from contextlib import ExitStack, suppress

import pytest

from tests.lab.proxies import KINDS_OF_UPSTREAMS, NGINX
from tests.support.client.blocking_client import PATIENCE_S, Member, wait_until
from tests.support.client.scripted_node import scripted_node
from tests.support.manual.blocks import ROOT, blocks_of
from tests.support.skips import skip_if_missing
from tools.loopback import reserve_port

STREAM = b"HTTP/1.1 200 OK\r\nX-Accel-Buffering: no\r\nServed-By: node\r\n\r\n: open\n\n"


def block_with(text, page="docs/operations/proxies.md"):
    [code] = [block.code for block in blocks_of(page) if text in block.code]
    return code


@pytest.fixture
def stack():
    skip_if_missing(None if NGINX else "install Debian's package nginx")
    with ExitStack() as stack:
        yield stack


def start_nginx(stack, directory, node_url, directives=""):
    """Return a function that opens a stream, and returns whether it comes from the node, still unbuffered."""
    port = reserve_port()
    directives += "".join(f"\n{kind}_temp_path {directory};" for kind in KINDS_OF_UPSTREAMS)
    text = (ROOT / "deploy/nginx-ofrep.conf").read_text("utf-8")
    text = text.replace(":8001", f":{port}").replace("http://127.0.0.1:8080", node_url)
    (directory / "nginx.conf").write_text(text.replace("http {", "http {" + directives))
    proxy = stack.enter_context(subprocess.Popen([NGINX, "-p", directory, "-c", "nginx.conf", "-g", "daemon off;"]))
    stack.callback(proxy.terminate)
    wait_until((directory / "nginx.pid").exists)

    def is_served():
        with suppress(ConnectionError):
            tab = stack.enter_context(socket.create_connection(("127.0.0.1", port), PATIENCE_S))
            tab.sendall(b"GET /ofrep/v1/events HTTP/1.1\r\nHost: flags\r\n\r\n")
            head = tab.recv(4096)
            return b"Served-By: node" in head and b"X-Accel-Buffering: no" in head
        return False

    return is_served


def test_it_holds_more_tabs_than_nginx_does_by_default(stack, tmp_path):
    node = stack.enter_context(scripted_node(Member(STREAM)))
    is_served = start_nginx(stack, tmp_path, node.url)
    assert all(is_served() for _ in range(300))


def test_its_tls_settings_accept_the_certificate_of_the_production_guide(stack, tmp_path):
    for words in ("-out ca.pem", "/CN=nodes"):
        subprocess.run(["sh", "-ec", block_with(words, "docs/operations/security.md")], cwd=tmp_path, check=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "onevalue.crt", tmp_path / "onevalue.tls-key")
    node = stack.enter_context(scripted_node(Member(STREAM), context))
    is_served = start_nginx(stack, tmp_path, node.url, block_with("proxy_ssl_verify").replace("/etc/", f"{tmp_path}/"))
    assert is_served()
