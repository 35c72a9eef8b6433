"""Derive the options of the nodes from their hosts and files."""

import re
import socket
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256

from onevalue.cli.subcommand import UsageError

HOST_NAME = re.compile(r"[\w-]+(\.[\w-]+)*", re.ASCII)


@dataclass(frozen=True, slots=True)
class Family:
    everywhere: str
    loopback: str


IPV4 = Family("0.0.0.0", "127.0.0.1")  # noqa: S104  # other hosts connect to these ports
IPV6 = Family("[::]", "[::1]")


def tls_options(family: Family, *, certificate: str, key: str, ca: str | None, all_ports: bool) -> dict[str, str]:
    """Return the options of a node that serves only TLS. deploy/haproxy.cfg then does not use --flagd-proxied."""
    from twisted.internet.endpoints import quoteStringArgument  # noqa: PLC0415  # slow to load

    pair = f"certKey={quoteStringArgument(certificate)}:privateKey={quoteStringArgument(key)}"
    options = {"http": f"ssl:8080:{pair}"}
    if ca is not None:
        options["ca-file"] = ca
    if family is IPV6:
        options["http"] += f":interface={family.everywhere}"
    if all_ports:
        options["flagd"] = f"ssl:8015:{pair}:interface={family.everywhere}"
        options["ofrep-public"] = f"ssl:8017:{pair}:interface={family.everywhere}"
    return options


def browser_names(addresses: list[str], proxy: str | None) -> list[str]:
    """Return the names by which browsers reach the nodes. A node accepts any IP address."""
    from onevalue.common.net.addresses import is_numeric  # noqa: PLC0415  # rarely needed

    names = [address for address in addresses if not is_numeric(address.strip("[]"))]
    if proxy:
        names.append(proxy)
    return names


def host_of(text: str) -> str:
    """Return the host of HOST or HOST:PORT, in scp's syntax."""
    from onevalue.common.net.addresses import split_host_port  # noqa: PLC0415  # rarely needed

    try:
        host, _ = split_host_port(text, 0)
    except ValueError as error:
        raise UsageError(f"--join: {text!r} {error}") from None
    return f"[{host}]" if ":" in host else host


def family_of(hosts: list[str]) -> Family:
    """Return IPV6 if a node has only such addresses. A port on `::` also accepts IPv4."""
    for host in hosts:
        with suppress(OSError, UnicodeError):  # the name may not exist yet
            addresses = socket.getaddrinfo(host.strip("[]"), 0, type=socket.SOCK_DGRAM)
            if all(family == socket.AF_INET6 for family, *_ in addresses):
                return IPV6
    return IPV4


def default_cluster_name(key: bytes) -> str:
    return f"cluster-{sha256(b'cluster name' + key).hexdigest()[:6]}"


def variable_of(option: str) -> str:
    return f"ONEVALUE_{option.upper().replace('-', '_')}"
