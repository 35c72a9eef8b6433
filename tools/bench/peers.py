"""The servers that a node is compared with. Those that are not installed yield None, or no servers."""

import json
import re
import secrets
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.lab.certificates import Authority, Pair
from tests.lab.http_client import HTTP_PORT
from tests.lab.network import Network
from tests.support.waiting import until
from tools.bench.processes import TIMEOUT_S, Credentials, Server, addresses, machines, running

KLEIN = """
import sys
from klein import Klein
from twisted.internet import reactor
from twisted.web.server import Site

app = Klein()
app.route("/get")(lambda request: b"42")
reactor.listenTCP(int(sys.argv[2]), Site(app.resource()), interface=sys.argv[1])
reactor.run()
"""

GO = """
package main

import (
	"io"
	"net/http"
	"os"
)

func main() {
	http.HandleFunc("/get", func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "42") })
	panic(http.ListenAndServe(os.Args[1], nil))
}
"""

VERSION_COMMANDS = {
    "Consul": ("consul", "version"),
    "etcd": ("etcd", "--version"),
    "Go": ("go", "version"),
}


def versions() -> Iterator[str]:
    """Yield the name and version of each installed peer."""
    for name, command in VERSION_COMMANDS.items():
        if shutil.which(command[0]):
            version = re.search(r"\d+(\.\d+)+", subprocess.check_output(command, text=True, timeout=TIMEOUT_S))
            yield f"{name} {version[0]}" if version else name


@contextmanager
def klein(directory: Path) -> Iterator[Server]:
    """Run one Klein route on a stock `Site`. It serves `GET /get`."""
    [host] = addresses(1)
    with running([sys.executable, "-c", KLEIN, host, str(HTTP_PORT)], host, directory) as server:
        server.wait_for("/get")
        yield server


@contextmanager
def go(directory: Path) -> Iterator[Server | None]:
    """Build and run a minimal `net/http` handler. It serves `GET /get`."""
    if not shutil.which("go"):
        yield None
        return
    [host], source, program = addresses(1), directory / "get.go", directory / "get"
    source.write_text(GO)
    subprocess.run(["go", "build", "-o", program, source], check=True, timeout=5 * TIMEOUT_S)
    with running([str(program), f"{host}:{HTTP_PORT}"], host, directory) as server:
        server.wait_for("/get")
        yield server


def consul_agent(host: str, servers: Sequence[str], directory: Path) -> list[str]:
    """Return the command of a Consul agent, with the Raft timing that Consul recommends for production."""
    command = ["consul", "agent", f"-node={host.replace('.', '-')}", f"-bind={host}", "-dns-port=-1"]
    command += [f"-data-dir={directory / host}", f"-retry-join={servers[0]}", "-retry-interval=1s"]
    command += ["-hcl=disable_update_check = true", "-hcl=performance { raft_multiplier = 1 }"]
    if host in servers:
        command += ["-server", f"-bootstrap-expect={len(servers)}"]
    return command


@contextmanager
def consul(directory: Path, count: int = 1) -> Iterator[Server | None]:
    with consul_servers(directory, count) as servers:
        yield next(iter(servers), None)


@contextmanager
def consul_servers(directory: Path, count: int, network: Network | None = None) -> Iterator[list[Server]]:
    """Run a cluster of Consul servers with their data on disk. The first is the leader."""
    if not shutil.which("consul"):
        yield []
        return
    places = machines(count, network)
    hosts = [*places]
    with ExitStack() as stack:
        servers = {}
        for host in hosts:
            command = [*consul_agent(host, hosts, directory), f"-client={host}", f"-http-port={HTTP_PORT}"]
            servers[host] = stack.enter_context(running(command, host, directory, places[host]))
        first = servers[hosts[0]]
        until(lambda: first.request("PUT", "/v1/kv/ready", b"1"), TIMEOUT_S, "Consul to elect a leader")
        leader = servers.pop(json.loads(first.request("GET", "/v1/status/leader")).partition(":")[0])
        yield [leader, *servers.values()]


def etcd_member(host: str, hosts: Sequence[str], directory: Path, url: str, pair: Pair | None = None) -> list[str]:
    """Return the command of an etcd server that serves clients at `url`. With a certificate, it uses only TLS."""
    scheme = "http" if pair is None else "https"
    peer_urls = {member: f"{scheme}://{member}:2380" for member in hosts}
    members = ",".join(f"{member}={peer_url}" for member, peer_url in peer_urls.items())
    command = ["etcd", "--name", host, "--data-dir", str(directory / host), "--initial-cluster", members]
    command += ["--listen-client-urls", url, "--advertise-client-urls", url]
    if pair is not None:
        command += ["--cert-file", str(pair.certificate), "--key-file", str(pair.key), "--peer-auto-tls"]
    return [*command, "--listen-peer-urls", peer_urls[host], "--initial-advertise-peer-urls", peer_urls[host]]


@contextmanager
def etcd(directory: Path, count: int = 1) -> Iterator[Server | None]:
    with etcd_servers(directory, count) as servers:
        yield next(iter(servers), None)


@contextmanager
def etcd_servers(
    directory: Path, count: int, authority: Authority | None = None, network: Network | None = None
) -> Iterator[list[Server]]:
    """Run an etcd cluster. The first server is the leader. With an `authority`, it requires TLS and a token."""
    if not shutil.which("etcd"):
        yield []
        return
    places = machines(count, network)
    hosts = [*places]
    scheme = "http"
    pair = credentials = None
    if authority is not None:
        scheme = "https"
        pair = authority.pair("etcd", *hosts)
        credentials = Credentials(str(authority.file))
    with ExitStack() as stack:
        servers = []
        for host in hosts:
            command = etcd_member(host, hosts, directory, f"{scheme}://{host}:{HTTP_PORT}", pair)
            server = stack.enter_context(running(command, host, directory, places[host]))
            servers.append(server._replace(credentials=credentials))
        for server in servers:
            server.wait_for("/health", b"true")
        servers.sort(key=_is_etcd_leader, reverse=True)
        if credentials is not None:
            credentials = credentials._replace(authorization=_require_etcd_token(servers[0]))
        yield [server._replace(credentials=credentials) for server in servers]


def _require_etcd_token(server: Server) -> str:
    """Enable authentication, and return a token of the user root."""
    user = json.dumps({"name": "root", "password": secrets.token_hex(16)}).encode()
    server.request("POST", "/v3/auth/user/add", user)
    server.request("POST", "/v3/auth/role/add", b'{"name": "root"}')
    server.request("POST", "/v3/auth/user/grant", b'{"user": "root", "role": "root"}')
    server.request("POST", "/v3/auth/enable", b"{}")
    return str(json.loads(server.request("POST", "/v3/auth/authenticate", user))["token"])


def _is_etcd_leader(server: Server) -> bool:
    status = json.loads(server.request("POST", "/v3/maintenance/status", b"{}"))
    return bool(status["leader"] == status["header"]["member_id"])
