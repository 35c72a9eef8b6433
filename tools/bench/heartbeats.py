"""What fast heartbeats cost a node that uses TLS."""

import socket
import ssl
import time
from contextlib import ExitStack, closing
from pathlib import Path

from onevalue.common.protocol.fitness import FAST_HEARTBEATS_HEADER
from onevalue.web.watch.watchers import FAST_STREAMS_MAX, PROGRAM_HEARTBEAT_INTERVAL_S
from tests.lab.certificates import Authority
from tests.lab.nodes import NodeProcess
from tests.support.waiting import until
from tools.bench.processes import TIMEOUT_S, Server, serving
from tools.bench.tables import table
from tools.loopback import reserve_address

HTTPS_PORT = 8443


def heartbeats(directory: Path, *, quick: bool) -> str:
    """The idle streams of programs, and their standbys."""
    time_s = 1.0 if quick else 4 * PROGRAM_HEARTBEAT_INTERVAL_S
    count = 10 if quick else FAST_STREAMS_MAX
    authority = Authority.new(directory / "ca")
    context = ssl.create_default_context(cafile=authority.file)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    host = reserve_address()
    node = NodeProcess("n1", host, directory, options=["--http", authority.pair("n1", host).endpoint(host, HTTPS_PORT)])
    with serving(host, node.spawn()) as server:
        until(lambda: _open_stream(host, context, "").close() or True, TIMEOUT_S, "the node serves streams")
        ordinary = _cpu_percent(server, context, "", count, time_s)
        fast = _cpu_percent(server, context, f"{FAST_HEARTBEATS_HEADER}: true\r\n", count, time_s)
    header = (f"{count} idle streams with TLS", "The node's CPU, % of one core")
    return table(header, [("a heartbeat every 5 s", ordinary), ("with fast heartbeats", fast)])


def _cpu_percent(server: Server, context: ssl.SSLContext, more_headers: str, count: int, time_s: float) -> float:
    with ExitStack() as stack:
        for _ in range(count):
            stack.enter_context(closing(_open_stream(server.host, context, more_headers)))
        cpu_s = server.cpu_s()
        time.sleep(time_s)  # the heartbeats fit into the sockets' buffers
        return 100 * (server.cpu_s() - cpu_s) / time_s


def _open_stream(host: str, context: ssl.SSLContext, more_headers: str) -> ssl.SSLSocket:
    stream = context.wrap_socket(socket.create_connection((host, HTTPS_PORT), TIMEOUT_S), server_hostname=host)
    headers = f"Host: {host}\r\nOneValue-Program: bench\r\nOneValue-Cursor: {{}}\r\n{more_headers}"
    stream.sendall(f"GET /v1/watch HTTP/1.1\r\n{headers}\r\n".encode())
    if not stream.recv(4096).startswith(b"HTTP/1.1 200"):
        raise ConnectionError(f"{host} has refused a stream")
    return stream
