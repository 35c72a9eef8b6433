"""A network namespace for each host, around a router that can partition them and counts their traffic.

On one switch, n hosts would need n * n entries in the kernel's neighbour table, which holds 1,024 for all namespaces
together. Here a host's only neighbour is the router, so they need 2 * n. The machine's own network is never touched.
"""

import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.drills.network import Namespace, ip_command
from tests.drills.waiting import DrillError

HOSTS_MAX = 250
ROUTER = "10.78.0.254"
MINORITY_TABLE = 100  # the routes for packets from the smaller side of a partition
IP_TIME_MAX_S = 60.0


@dataclass(frozen=True, slots=True)
class Host:
    address: str
    port: str  # the router's interface to this host
    namespace: Namespace


class Router:
    def __init__(self, cleanup):
        self._cleanup = cleanup
        self._host_count = 0
        self._namespace = self._new_namespace()
        _ip(self._namespace, f"address add {ROUTER}/32 dev lo", f"route add blackhole default table {MINORITY_TABLE}")
        with self._namespace.inside():
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1", encoding="ascii")

    def add_host(self):
        self._host_count += 1
        host = Host(f"10.78.0.{self._host_count}", f"port{self._host_count}", self._new_namespace())
        _ip(
            self._namespace,
            f"link add {host.port} type veth peer name eth0 netns {host.namespace.path}",
            f"link set {host.port} up",
            f"route add {host.address} dev {host.port}",
        )
        _ip(
            host.namespace,
            f"address add {host.address}/32 dev eth0",
            "link set eth0 up",
            f"route add default via {ROUTER} dev eth0 onlink",
        )
        return host

    def partition(self, minority):
        """Silently drop all packets between these hosts and the others."""
        routes = [f"route replace {host.address} dev {host.port} table {MINORITY_TABLE}" for host in minority]
        rules = [f"rule add iif {host.port} lookup {MINORITY_TABLE}" for host in minority]
        blackholes = [f"route replace blackhole {host.address}" for host in minority]
        _ip(self._namespace, *routes, *rules, *blackholes)

    def heal(self, minority):
        routes = [f"route replace {host.address} dev {host.port}" for host in minority]
        rules = [f"rule delete iif {host.port} lookup {MINORITY_TABLE}" for host in minority]
        old_routes = [f"route delete {host.address} table {MINORITY_TABLE}" for host in minority]
        _ip(self._namespace, *routes, *rules, *old_routes)

    def bytes_sent(self, senders, except_to):
        """Return how much the senders have sent to any host but `except_to`, with all headers."""
        with self._namespace.inside():
            lines = Path("/proc/thread-self/net/dev").read_text(encoding="ascii").splitlines()[2:]
        received = {}
        forwarded = {}
        for line in lines:
            port, counters = line.split(":")
            received[port.strip()] = int(counters.split()[0])
            forwarded[port.strip()] = int(counters.split()[8])
        return sum(received[host.port] for host in senders) - forwarded[except_to.port]

    def _new_namespace(self):
        namespace = Namespace()
        self._cleanup.callback(namespace.close)
        _ip(namespace, "link set lo up")
        return namespace


def _ip(namespace, *commands):
    with namespace.inside():
        done = subprocess.run(
            [ip_command(), "-batch", "-"],
            input="\n".join(commands) + "\n",
            capture_output=True,
            text=True,
            timeout=IP_TIME_MAX_S,
            check=False,
            start_new_session=True,  # Ctrl-C is for the drill
        )
    if done.returncode != 0:
        raise DrillError(f"ip: {done.stderr.strip()}")
