"""Separate hosts on this machine: network namespaces around a router that can partition them, or delay them.

On one switch, n hosts would need n * n entries in the kernel's neighbour table, which holds 1,024 for all namespaces
together. Here a host's only neighbour is the router, so they need 2 * n. The machine's own network is never touched.
Linux only; needs root and the command `ip`. A host's firewall also needs `nft`.
"""

import os
import shutil
import socket
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import closing
from itertools import count, product
from pathlib import Path

from tests.lab import delay_line, namespaces
from tests.lab.errors import LabError
from tests.lab.namespaces import PATH, Namespace
from tests.lab.processes import Process, close_all_on, start_spawner
from tests.support.waiting import until

ROUTER = "10.0.0.100"
HOSTS_MAX = 250
CONNECT_TIME_MAX_S = 1.5
_ROUTER6 = "fe80::1"
_DELAY_LINK = "delay"
_DELAY_LINE_START_S = 30.0
_FIRST_TABLE = 1000  # the kernel reserves some lower numbers


def why_not() -> str | None:
    """Return why this machine cannot create a network, or None."""
    if os.geteuid() != 0:
        return "network namespaces need root"
    if not shutil.which("ip", path=PATH):
        return "the command ip is missing (package iproute2)"
    try:
        with closing(Network()) as network:
            network.host()
    except (OSError, LabError) as error:
        return f"cannot create a network here, even as root: {error}"
    return None


class Host(Namespace):
    """A host with one interface, eth0.

    Attributes:
        address6: its IPv6 address, without brackets, if the network has IPv6.
        link: the router's interface to it.
        table: the router's routing table for its packets, which lists the hosts that it cannot reach.
    """

    def __init__(self, number: int, address: str, hostname: str | None = None) -> None:
        self._file = namespaces.create()
        super().__init__(f"/proc/{os.getpid()}/fd/{self._file}", hostname)
        self.address = address
        self.address6 = f"fd77:{number}::2"
        self.link = f"host{number}"
        self.table = _FIRST_TABLE + number

    def ip(self, *commands: str, version: int = 4) -> None:
        self.run("ip", f"-{version}", "-batch", "-", stdin="\n".join(commands) + "\n")

    def plug(self, address: str) -> None:
        """Bring eth0 up, with this as its only IPv4 address."""
        self.ip(
            "link set lo up",
            "link set eth0 up",
            "address flush dev eth0",
            f"address add {address}/32 dev eth0",
            f"route replace default via {ROUTER} dev eth0 onlink",
        )

    def unplug(self) -> None:
        """Leave the host only its loopback addresses, as before its network is up."""
        self.ip("link set eth0 down", "address flush dev eth0")

    def reaches(self, address: str, port: int) -> bool:
        with self.inside():
            try:
                socket.create_connection((address, port), CONNECT_TIME_MAX_S).close()
            except OSError:
                return False
        return True

    def set_rules(self, chains: str) -> None:
        """Replace all of this host's nftables rules."""
        self.run("nft", "-f", "-", stdin=f"flush ruleset\ntable ip lab {{\n{chains}\n}}\n")

    def drop_packets(self, addresses: Sequence[str]) -> None:
        """Let its firewall drop all packets from and to these addresses, and no others. They need not be in use yet."""
        incoming = "".join(f"ip saddr {address} drop;" for address in addresses)
        outgoing = "".join(f"ip daddr {address} drop;" for address in addresses)
        self.set_rules(
            f"chain incoming {{ type filter hook input priority 0; {incoming} }}\n"
            f"chain outgoing {{ type filter hook output priority 0; {outgoing} }}"
        )

    def drop_large_packets(self, sources: Sequence[str], size_max: int) -> None:
        """Let its firewall drop the packets from these addresses that exceed a size, as a faulty link does."""
        rules = "".join(f"ip saddr {source} meta length > {size_max} drop;" for source in sources)
        self.set_rules(f"chain incoming {{ type filter hook input priority 0; {rules} }}")

    def close(self) -> None:
        os.close(self._file)
        self.path = os.devnull  # entering must fail, since another namespace may get the same descriptor


class Network:
    """A router and its hosts. The router is a host too, so a load balancer can run on it.

    Args:
        delay_s: how long each IPv4 packet takes from one host to another. Packets to and from the router take no time.
    """

    def __init__(self, *, has_ipv6: bool = False, delay_s: float = 0.0) -> None:
        start_spawner()
        self._delay_s = delay_s
        self._has_ipv6 = has_ipv6
        self._hosts: list[Host] = []
        self._numbers = count(1)
        self._partitions: Counter[tuple[Host, Host]] = Counter()
        self.router = Host(0, ROUTER)
        self.router.ip("link set lo up", f"address add {ROUTER}/32 dev lo")
        with self.router.inside():
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1", "ascii")
            if has_ipv6:
                Path("/proc/sys/net/ipv6/conf/all/forwarding").write_text("1", "ascii")
        if delay_s:
            self._start_delay_line()

    def _start_delay_line(self) -> None:
        self.router.ip(f"tuntap add dev {_DELAY_LINK} mode tun", f"link set {_DELAY_LINK} up")
        with self.router.inside():
            for link in ("all", _DELAY_LINK):  # a packet returns on another link than that of its source
                Path(f"/proc/sys/net/ipv4/conf/{link}/rp_filter").write_text("0", "ascii")
        command = [sys.executable, "-I", delay_line.__file__, _DELAY_LINK, str(self._delay_s)]
        process = Process("delay line", command, {}, Path.cwd(), machine=self.router)

        def is_ready() -> bool:
            process.assert_running()
            return "ready" in process.output

        until(is_ready, _DELAY_LINE_START_S, "the delay line is ready")

    def host(self, address: str | None = None, hostname: str | None = None) -> Host:
        """Add a host. The default addresses are 10.77.1.2, 10.77.2.2 and so on."""
        number = next(self._numbers)
        assert number <= HOSTS_MAX, f"a network has at most {HOSTS_MAX} hosts"
        host = Host(number, address or f"10.77.{number}.2", hostname)
        self._hosts.append(host)
        rule = f"rule add pref 50 iif {host.link} lookup {host.table}"
        self.router.ip(
            f"link add {host.link} type veth peer name eth0 netns {host.path}",
            f"link set {host.link} up",
            f"route add {host.address} dev {host.link}",
            rule,
        )
        if self._delay_s:
            self.router.ip(f"route add default dev {_DELAY_LINK} table {host.table}")
        host.plug(host.address)
        if self._has_ipv6:
            gateway = f"address add {_ROUTER6}/64 dev {host.link} nodad"
            self.router.ip(gateway, f"route add {host.address6} dev {host.link}", rule, version=6)
            own = f"address add {host.address6}/128 dev eth0 nodad"
            host.ip(own, f"route add default via {_ROUTER6} dev eth0", version=6)
        return host

    def route(self, address: str, host: Host) -> None:
        """Send the packets for a further address to this host, which must have it on one of its interfaces."""
        self.router.ip(f"route replace {address} dev {host.link}")

    def partition(self, side: Sequence[Host], others: Sequence[Host] | None = None) -> None:
        """Silently drop all packets between the hosts of `side` and `others`, by default all the rest."""
        pairs = list(self._pairs(side, others))
        self._partitions.update(pairs)
        self._change_blackholes("replace", pairs)

    def heal(self, side: Sequence[Host], others: Sequence[Host] | None = None) -> None:
        """End a partition. Two hosts stay apart while another partition separates them."""
        pairs = list(self._pairs(side, others))
        self._partitions -= Counter(pairs)
        self._change_blackholes("delete", [pair for pair in pairs if pair not in self._partitions])

    def admit_only(self, port: int) -> None:
        """Drop all packets between hosts, except UDP and TCP from and to this port."""
        rules = [f"rule add pref 200 iif {host.link} blackhole" for host in self._hosts]
        for protocol, end in product(("tcp", "udp"), ("sport", "dport")):
            rules.append(f"rule add pref 100 ipproto {protocol} {end} {port} lookup main")
        self.router.ip(*rules)
        if self._has_ipv6:
            self.router.ip(*rules, version=6)

    def bytes_sent(self, senders: Sequence[Host], except_to: Host) -> int:
        """Return how much the senders have sent to any host but `except_to`, with all headers."""
        with self.router.inside():
            lines = Path("/proc/thread-self/net/dev").read_text("ascii").splitlines()[2:]
        received = {}
        forwarded = {}
        for line in lines:
            link, counters = line.split(":")
            received[link.strip()] = int(counters.split()[0])
            forwarded[link.strip()] = int(counters.split()[8])
        return sum(received[host.link] for host in senders) - forwarded[except_to.link]

    def close(self) -> None:
        """Kill the processes on all hosts, and delete the namespaces."""
        hosts = [*self._hosts, self.router]
        close_all_on(hosts)
        for host in hosts:
            host.close()

    def _pairs(self, side: Sequence[Host], others: Sequence[Host] | None) -> Iterator[tuple[Host, Host]]:
        if others is None:
            others = [host for host in self._hosts if host not in side]
        yield from product(side, others)
        yield from product(others, side)

    def _change_blackholes(self, verb: str, pairs: Sequence[tuple[Host, Host]]) -> None:
        routes = [f"route {verb} blackhole {target.address} table {source.table}" for source, target in pairs]
        self.router.ip(*routes)
        if self._has_ipv6:
            routes = [f"route {verb} blackhole {target.address6} table {source.table}" for source, target in pairs]
            self.router.ip(*routes, version=6)
