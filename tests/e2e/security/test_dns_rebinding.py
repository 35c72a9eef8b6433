"""DNS rebinding in a real browser, on an address other than loopback."""

import re
import sys
from pathlib import Path

import pytest
import pytest_twisted
from twisted.internet.threads import deferToThread

from tests.lab.http_client import HTTP_PORT
from tests.lab.network import Network
from tests.lab.processes import Process
from tests.lab.sandbox import Node, Sandbox
from tests.support.browser.chromium import CHROMIUM, FLAGS
from tests.support.skips import skip_if_missing
from tests.support.waiting import eventually

PAGE = """<!doctype html><title>-</title><script>
const ask = (method, path, body) => {
  for (const end = Date.now() + 30000; Date.now() < end;) {
    const request = new XMLHttpRequest();
    request.open(method, path, false);
    request.setRequestHeader("Content-Type", "application/json");
    try { request.send(body); } catch { continue; }  // nobody listens yet
    if (request.status !== 503) return `${request.status} ${request.responseText}`;
  }
};
document.title = `${ask("GET", "/get")}; ${ask("PUT", "/v1/value", "666")}`;
</script>"""
"""Keeps loading, and retries its own origin, until that resolves to a node that accepts writes."""

SERVE_ONCE = """
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(sys.argv[3].encode())
        served.append(self.path)
served = []
server = http.server.HTTPServer((sys.argv[1], int(sys.argv[2])), Handler)
print("listens", flush=True)
while not served:  # a browser also opens connections on which it asks for nothing
    server.handle_request()
"""


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize(
    ("name", "expected", "value"),
    [("evil.example", "421 .*; 421 ", "42"), (None, "200 42; 200 ", "666")],
)
async def test_a_page_served_under_another_name_can_neither_read_nor_write(
    sandbox: Sandbox, network: Network, tmp_path: Path, name: str | None, expected: str, value: str
) -> None:
    skip_if_missing(None if CHROMIUM else "no browser on this machine: install Debian's package chromium")
    host = network.host()
    command = [sys.executable, "-I", "-S", "-c", SERVE_ONCE, host.address, str(HTTP_PORT), PAGE]
    server = Process("server", command, {}, tmp_path, machine=host)

    async def listens() -> bool:
        return "listens" in server.output

    async def has_settled() -> bool:
        return not host.run("ip", "address", "show", "tentative").strip()

    await eventually(listens, 10, "the server of the page")
    await eventually(has_settled, 10, "the addresses of the host")  # Chromium drops a page when the network changes
    flags = [*FLAGS, f"--user-data-dir={tmp_path}/chromium", f"--host-resolver-rules=MAP evil.example {host.address}"]
    page = deferToThread(host.run, str(CHROMIUM), *flags, "--dump-dom", f"http://{name or host.address}:{HTTP_PORT}/")
    assert await server.ended() == 0
    node = Node("n1", host.address, sandbox.directory, machine=host)
    sandbox.nodes.append(node)
    await node.start()
    shown = await page
    title = re.search("<title>(.*?)</title>", shown, re.DOTALL)
    assert title is not None, shown
    assert re.search(expected, title[1], re.DOTALL), title[1]
    assert await node.get() == value
