"""Several hosts on this machine: network namespaces around a router that can drop packets between two of them.

A namespace lives as long as the process that holds it, so nothing is left when that is killed. The machine's own
network is not touched. Linux only; needs root, and the commands ip (iproute2), nsenter and unshare (util-linux).
"""

import os
import shutil
import sys
from functools import partial
from pathlib import Path
from typing import Any

from twisted.internet.threads import deferToThread
from twisted.internet.utils import getProcessOutputAndValue
from twisted.web.http_headers import Headers

from tests.drills.network import inside
from tests.lab.http_client import request
from tests.lab.processes import Process
from tests.lab.sandbox import NAMESPACE_OPTION, Node, Response
from tests.support.waiting import eventually

ENVIRON = {"PATH": os.environ["PATH"] + ":/usr/sbin:/sbin"}
REACHES = """
import socket, sys
socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=1.5)
"""
PYTHON = (sys.executable, "-I", "-S", "-c")


async def run(*command: str) -> str:
    program = shutil.which(command[0], path=ENVIRON["PATH"])
    assert program is not None, f"no command {command[0]}"
    out, err, code = await getProcessOutputAndValue(program, command[1:], env=ENVIRON)
    assert code == 0, f"{' '.join(command)}: exit status {code}: {err.decode('utf-8', 'replace')}"
    return str(out, "utf-8", "replace")


def why_not() -> str | None:
    """Return why this machine cannot create namespaces, or None."""
    if os.geteuid() != 0:
        return "network namespaces need root"
    missing = [each for each in ("ip", "nsenter", "unshare") if shutil.which(each, path=ENVIRON["PATH"]) is None]
    return f"no command {' nor '.join(missing)} on this machine" if missing else None


def namespace_of(process: int | str) -> Path:
    return Path(f"/proc/{process}/ns/net").readlink()


class Host:
    """A network namespace with an IPv4 address and an IPv6 address (without brackets)."""

    def __init__(self, address: str, address6: str, holder: Process) -> None:
        self.address = address
        self.address6 = address6
        self.holder = holder
        nsenter = shutil.which("nsenter", path=ENVIRON["PATH"])
        assert nsenter is not None
        self.enter = (nsenter, f"{NAMESPACE_OPTION}/proc/{holder.pid}/ns/net")

    async def run(self, *command: str) -> str:
        return await run(*self.enter, *command)

    async def ip(self, arguments: str) -> None:
        await self.run("ip", *arguments.split())

    async def reaches(self, address: str, port: int) -> bool:
        try:
            await self.run(*PYTHON, REACHES, address, str(port))
        except AssertionError:
            return False
        return True


class Network:
    """A router and its hosts, in the private networks 10.77.0.0/16 and fd77::/16."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._hosts: list[Host] = []
        self._router: Host | None = None

    async def open(self) -> None:
        self._router = await self._namespace(0)
        for switch in ("ipv4/ip_forward", "ipv6/conf/all/forwarding"):
            await self._router.run("sh", "-c", f"echo 1 > /proc/sys/net/{switch}")

    async def host(self) -> Host:
        router, number = self._router, len(self._hosts) + 1
        assert router is not None
        host = await self._namespace(number)
        self._hosts.append(host)
        gateway, gateway6, link = f"10.77.{number}.1", f"fd77:{number}::1", f"host{number}"
        await router.ip(f"link add {link} type veth peer name eth0 netns {host.holder.pid}")
        await router.ip(f"address add {gateway}/24 dev {link}")
        await router.ip(f"address add {gateway6}/64 dev {link} nodad")
        await router.ip(f"link set {link} up")
        await host.ip(f"address add {host.address}/24 dev eth0")
        await host.ip(f"address add {host.address6}/64 dev eth0 nodad")
        await host.ip("link set lo up")
        await host.ip("link set eth0 up")
        await host.ip(f"route add default via {gateway}")
        await host.ip(f"route add default via {gateway6}")
        return host

    async def route(self, address: str, host: Host) -> None:
        """Send the packets for a virtual address to this host, which must have it on its loopback interface."""
        assert self._router is not None
        await self._router.ip(f"route replace {address}/32 via {host.address}")

    async def drop(self, one: Host, other: Host) -> None:
        """Silently drop all packets between two hosts."""
        assert self._router is not None
        for source, destination in ((one, other), (other, one)):
            await self._router.ip(f"rule add from {source.address} to {destination.address} blackhole")
            await self._router.ip(f"-6 rule add from {source.address6} to {destination.address6} blackhole")

    async def heal(self, one: Host, other: Host) -> None:
        assert self._router is not None
        for source, destination in ((one, other), (other, one)):
            await self._router.ip(f"rule delete from {source.address} to {destination.address} blackhole")
            await self._router.ip(f"-6 rule delete from {source.address6} to {destination.address6} blackhole")

    async def admit_only(self, port: int) -> None:
        """Drop all packets between hosts, except UDP and TCP from and to this port."""
        assert self._router is not None
        for family, all_hosts in (("-4", "10.77.0.0/16"), ("-6", "fd77::/16")):
            for side in ("ipproto tcp dport", "ipproto tcp sport", "ipproto udp dport", "ipproto udp sport"):
                await self._router.ip(f"{family} rule add pref 100 {side} {port} lookup main")
            await self._router.ip(f"{family} rule add pref 200 from {all_hosts} to {all_hosts} blackhole")

    async def close(self) -> None:
        """Delete all namespaces. Their processes must have exited."""
        for host in [*self._hosts, *([self._router] if self._router else [])]:
            await host.holder.kill()

    async def _namespace(self, number: int) -> Host:
        unshare, sleep = (shutil.which(each, path=ENVIRON["PATH"]) for each in ("unshare", "sleep"))
        assert unshare is not None
        assert sleep is not None
        holder = Process(f"network {number}", [unshare, "--net", sleep, "infinity"], ENVIRON, self._directory)

        async def apart() -> bool:
            holder.assert_running()
            return namespace_of(holder.pid) != namespace_of("self")

        await eventually(apart, 10, "a network namespace")
        return Host(f"10.77.{number}.2", f"fd77:{number}::2", holder)


class HostNode(Node):
    """A node in a network namespace. HTTP requests to it originate in the same namespace."""

    async def call(self, method: str, path: str, **keywords: Any) -> Response:
        """Make one HTTP request without a body. The response has no headers."""
        assert not keywords
        place = partial(inside, self.prefix[1].removeprefix(NAMESPACE_OPTION))
        response = await deferToThread(request, self.host.strip("[]"), path, method, place=place, timeout_s=30.0)
        return Response(response.status, response.body, Headers())
