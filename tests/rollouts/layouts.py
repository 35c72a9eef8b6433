"""Hosts with names, and the ways in which programs reach the members."""

from enum import StrEnum
from pathlib import Path

from tests.conformance.network import ROUTER, Host
from tests.support.project.manifests import DEPLOY

POD_ADDRESSES = tuple(f"10.0.0.{number}" for number in range(11, 100))


class Layout(StrEnum):
    HOSTS = "a node on every host"
    NAT = "NAT"
    HAPROXY = "HAProxy"
    HTTP2_PROXY = "an HTTP/2 proxy"


PROXY_CONFIGURATIONS = {
    Layout.HAPROXY: DEPLOY / "haproxy.cfg",
    Layout.HTTP2_PROXY: Path(__file__).with_name("http2_proxy.cfg"),
}


class NamedHost(Host):
    """A host or pod whose processes see its name as their hostname."""

    def __init__(self, name, address, directory, cleanup):
        super().__init__(address, directory, cleanup)
        self.name = name

    def spawn(self, name, command, environ=None, *, piped=False):
        with_hostname = ["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', self.name]
        return super().spawn(name, [*with_hostname, *command], environ, piped=piped)


def set_nat(router, members):
    """Send each pod's new connections to these members in turn. Consecutive pods begin at different members."""
    addresses = [member.host.address for member in members]
    rules = []
    for pod in POD_ADDRESSES:
        turns = ", ".join(f"{turn} : {address}" for turn, address in enumerate(addresses))
        rules.append(f"ip saddr {pod} ip daddr {ROUTER} dnat to numgen inc mod {len(addresses)} map {{ {turns} }};")
        addresses.append(addresses.pop(0))
    router.set_rules(f"chain service {{ type nat hook prerouting priority -100; {' '.join(rules)} }}")
