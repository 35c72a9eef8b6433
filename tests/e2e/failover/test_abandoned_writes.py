"""A node freezes as a write arrives, and resumes after the client has gone. The unit tests have more kinds of write."""

import json
import shutil
import socket
import ssl
import subprocess
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPSConnection

import pytest

from onevalue import ClientError, Nodes
from tests.lab.certificates import Authority
from tests.lab.nodes import NodeProcess
from tests.support.skips import skip_if_missing
from tests.support.waiting import until
from tools.loopback import reserve_address

TIME_MAX_S = 40
CLIENT_TIMEOUT_S = 0.2
PORT = 8443
TOKEN = "write-token-of-tests"
HEADERS = {"User-Agent": "onevalue", "Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
VALUE = {"dark": False, "live": True, "killed": True}


class Site:
    """One node with a token. Clients connect to `address`."""

    def __init__(self, stack, directory, scheme):
        self._stack = stack
        self._directory = directory
        self._has_tls = scheme == "https"
        host = reserve_address()
        authority = Authority.new(directory)
        self._ca_file = str(authority.file)
        self._pair = authority.pair("n1", host)
        tokens = directory / "tokens"
        tokens.touch(0o600)
        tokens.write_text(f"write {TOKEN}\n")
        endpoint = self._pair.endpoint(host, PORT) if self._has_tls else f"tcp:{PORT}:interface={host}"
        options = ["--http", endpoint, f"--token-file={tokens}"]
        self.node = stack.enter_context(closing(NodeProcess("n1", host, directory, (), options)))
        self.node.spawn()
        self.address = (host, PORT)
        self.client = Nodes([f"{scheme}://{host}:{PORT}"], TOKEN, ca_file=self._ca_file)
        until(self._write_value, TIME_MAX_S, "the node has its document")

    def _write_value(self):
        with suppress(ClientError):
            return self.client.set(VALUE)
        return None

    def add_haproxy(self):
        """Like deploy/haproxy.cfg, it runs in TCP mode and ends TLS."""
        skip_if_missing(None if shutil.which("haproxy") else "install Debian's package haproxy")
        listener = self._stack.enter_context(socket.create_server((self.node.host, 0)))
        bind = f"bind fd@{listener.fileno()}"
        server = f"server n1 {self.node.host}:{PORT}"
        if self._has_tls:
            pem = self._directory / "proxy.pem"
            pem.write_text(self._pair.certificate.read_text() + self._pair.key.read_text())
            bind += f" ssl crt {pem}"
            server += f" ssl verify required ca-file {self._ca_file}"
        configuration = self._directory / "haproxy.cfg"
        configuration.write_text(f"global\n maxconn 100\nlisten http\n mode tcp\n {bind}\n {server}\n")
        proxy = subprocess.Popen(["haproxy", "-db", "-f", configuration], pass_fds=[listener.fileno()])
        self._stack.callback(self._stack.enter_context(proxy).kill)
        self.address = listener.getsockname()

    def connect(self):
        """Return a connection that has reached the node. A frozen node would not finish a handshake."""
        if self._has_tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(self._ca_file)
            connection = HTTPSConnection(*self.address, timeout=TIME_MAX_S, context=context)
        else:
            connection = HTTPConnection(*self.address, timeout=TIME_MAX_S)
        connection.request("GET", "/v1/value", headers=HEADERS)
        connection.getresponse().read()
        return connection

    def has_open_connections(self):
        command = ["ss", "-Htn", "state", "established", "src", f"{self.node.host}:{PORT}"]
        return bool(subprocess.check_output(command))


def abandon(connection, route, document):
    with closing(connection):
        connection.request(*route.split(), json.dumps(document), HEADERS)
        connection.sock.settimeout(CLIENT_TIMEOUT_S)
        with pytest.raises(TimeoutError):
            connection.getresponse()


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("has_proxy", [False, True])
def test_a_node_that_resumes_applies_the_off_and_drops_the_on(tmp_path, scheme, has_proxy):
    skip_if_missing(None if shutil.which("ss") else "install Debian's package iproute2")
    with ExitStack() as stack:
        site = Site(stack, tmp_path, scheme)
        if has_proxy:
            site.add_haproxy()
        kill = site.client.patch({"killed": False})
        connections = [site.connect() for _ in range(3)]
        site.node.process.signal("STOP")
        abandon(connections[0], "PATCH /v1/value", {"dark": True})
        abandon(connections[1], "PATCH /v1/value", {"live": False})
        abandon(connections[2], "POST /v1/undo", {"tag": kill.tag})
        until(lambda: not site.has_open_connections(), TIME_MAX_S, "the node's kernel has seen the closes")
        site.node.process.signal("CONT")
        site.client.read(f"/v1/undo?tag={kill.tag}")  # it reads the history after the abandoned undo
        assert site.client.patch({"later": 1}).value == {"dark": False, "live": False, "killed": False, "later": 1}
