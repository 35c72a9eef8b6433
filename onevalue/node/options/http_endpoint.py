"""Parse `--http`: a port, an address, a strports description, or a socket inherited from systemd (LISTEN_FDS).

The node needs the address before it listens, because its first gossip message advertises it. A description such as
`systemd:domain=INET:name=http` has no host or port, so these come from the socket itself.
"""

import os
import re
import socket
from contextlib import suppress
from ipaddress import ip_address
from typing import Any

from twisted.internet.endpoints import (
    AdoptedStreamServerEndpoint,
    SSL4ServerEndpoint,
    quoteStringArgument,
    serverFromString,
)
from twisted.internet.interfaces import IStreamServerEndpoint

from onevalue.common.errors import ConfigError
from onevalue.common.net.addresses import ANY_PORT, EVERYWHERE, LOOPBACK, HttpAddress, http_at, split_host_port
from onevalue.common.types import HTTP_PORT_DEFAULT, port_number
from onevalue.node.tls.served_certificates import ServedCertificate, ServedCertificates, TlsFiles

_SCHEMES = {"tcp": "http", "tcp6": "http", "ssl": "https"}
_INHERITED = "systemd:"
_NAME = re.compile(r"(?<=:)name=([^:]*)")
_BRACKETED_INTERFACE = re.compile(r"(?<=:interface=)\[([^]\\]+)\]")
_FAMILIES = {socket.AF_INET: "INET", socket.AF_INET6: "INET6", socket.AF_UNIX: "UNIX"}


def read_http(text: str, default_port: int = HTTP_PORT_DEFAULT) -> HttpAddress:
    """Parse a port, an address with a port, or a strports description.

    For a bare port, the host is "", which means the gossip host.

    Raises:
        ValueError: the text, or its certificate or key, is unusable. The caller prefixes the message with the option's
            value.
    """
    if text.isdecimal():
        port = port_number(text)
        if not port:
            raise ValueError("is not a port from 1 to 65535")
        return HttpAddress("", "http", "", port)
    if text.startswith(("http://", "https://")):
        _, _, address = text.partition("://")
        raise ValueError(f"is a URL, not a listening address: use {address.partition('/')[0]}")
    with suppress(ValueError):
        host, port = split_host_port(everywhere(text), default_port, allows_any=True)
        if port == ANY_PORT:
            port = 0
        return http_at(str(ip_address(LOOPBACK if host == "localhost" else host)), port)
    _check_name(text)
    text = _BRACKETED_INTERFACE.sub(lambda match: quoteStringArgument(match[1]), text)
    try:
        endpoint = endpoint_of(None, text)  # only to validate it
    except ConfigError as error:
        raise ValueError(f"has an unusable certificate (certKey=) or key (privateKey=): {error}") from None
    except OSError as error:
        raise ValueError(f"cannot be used: {error.filename}: {error.strerror}") from None
    except Exception as error:  # noqa: BLE001  # each endpoint type raises its own errors
        if text.startswith(_INHERITED) and isinstance(error, LookupError):
            raise ValueError(_why_missing(text)) from None
        raise ValueError(f"is not a usable strports description: {error}") from None
    if isinstance(endpoint, AdoptedStreamServerEndpoint):
        return inherited(text, endpoint)
    return described(text)


def read_local_http(text: str, default_port: int) -> HttpAddress:
    """Parse like `read_http`, but listen on loopback unless a host or an interface is given."""
    if text.startswith(("tcp:", "ssl:")) and "interface" not in _arguments(text):
        text += f":interface={LOOPBACK}"
    address = read_http(text, default_port)
    return address if address.host else http_at(LOOPBACK, address.port)


def everywhere(text: str) -> str:
    """Expand `:PORT` and `*:PORT`, which mean all interfaces in Go, Docker and nginx, to HOST:PORT."""
    return re.sub(r"^\*?(?=:[0-9]+$)", EVERYWHERE, text)


def endpoint_of(reactor: Any, description: str, served: ServedCertificates | None = None) -> IStreamServerEndpoint:
    """Return the endpoint for a strports description. A TLS endpoint sends the whole certificate chain.

    `serverFromString` would parse the files itself, prompt for a passphrase, and send only the first certificate.

    Args:
        served: the certificates that the node monitors and reloads. The endpoint's is added.
    """
    if not description.startswith("ssl:"):
        endpoint: IStreamServerEndpoint = serverFromString(reactor, description)
        return endpoint
    arguments = _arguments(description)
    if unknown := arguments.keys() - _POSITIONS:
        raise ValueError(f"unknown argument {min(unknown)}=")
    if "port" not in arguments:
        raise ValueError("it has no port")
    certificate = ServedCertificate(tls_files_of(description))
    if served is not None:
        certificate = served.setdefault(certificate.files, certificate)
    port = int(arguments["port"])
    backlog = int(arguments.get("backlog", 50))
    return SSL4ServerEndpoint(reactor, port, certificate, backlog, arguments.get("interface", ""))


def tls_files_of(description: str) -> TlsFiles:
    return TlsFiles.from_arguments(_arguments(description))


_POSITIONS = ("port", "privateKey", "certKey", "sslmethod", "interface", "backlog", "extraCertChain", "dhParameters")
"""The positional arguments of an `ssl` description. Only the first applies to `tcp`."""


def _arguments(description: str) -> dict[str, str]:
    _, *parts = re.split(r"(?<!\\):", description)
    named = dict(part.partition("=")[::2] for part in parts if "=" in part)
    named |= zip(_POSITIONS, (part for part in parts if "=" not in part), strict=False)
    return {name: re.sub(r"\\(.)", r"\1", value) for name, value in named.items()}


def described(text: str) -> HttpAddress:
    """Return the address in a valid strports description. Raise ValueError if its port is out of range."""
    kind = text.partition(":")[0]
    arguments = _arguments(text)
    host = arguments.get("interface") or ("::" if kind == "tcp6" else "0.0.0.0")  # noqa: S104  # as in Twisted
    if kind not in _SCHEMES:
        return HttpAddress(text, "", "localhost" if kind == "unix" else host, 0)
    port = port_number(arguments["port"])
    if port is None:
        raise ValueError("needs a port from 0 to 65535")
    return HttpAddress(text, _SCHEMES[kind], host, port)


def inherited(text: str, endpoint: AdoptedStreamServerEndpoint) -> HttpAddress:
    """Return the address of a socket inherited from systemd.

    Raises:
        ValueError: the socket cannot serve HTTP. The caller puts the description in front of the message.
    """
    try:
        number = os.dup(endpoint.fileno)
    except OSError:
        raise ValueError(_why_missing(text)) from None
    with socket.socket(fileno=number) as found:  # detects the family
        family = _FAMILIES.get(found.family)
        if family is None or found.type != socket.SOCK_STREAM:
            raise ValueError("is not an IPv4, IPv6 or UNIX stream socket: use ListenStream= in the socket unit")
        if not found.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
            raise ValueError("is not a listening socket: set Accept=no in the socket unit")
        if endpoint.addressFamily != found.family:
            raise ValueError(f"has the wrong address family: use domain={family}")
        if found.family == socket.AF_UNIX:
            return HttpAddress(text, "", "localhost", 0)
        host, port, *_ = found.getsockname()
        v6only = found.family == socket.AF_INET6 and found.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)
        return HttpAddress(text, "http", host, port, takes_ipv4=not v6only)


def _check_name(text: str) -> None:
    """Raise ValueError if several systemd sockets share the requested name, since only one would be served."""
    name = _NAME.search(text) if text.startswith(_INHERITED) else None
    count = os.environ.get("LISTEN_FDNAMES", "").split(":").count(name[1]) if name else 0
    if count > 1:
        raise ValueError(
            f"matches {count} sockets, but the node serves only one: give each its own FileDescriptorName=, or use"
            " one ListenStream= for IPv4 and IPv6"
        )


def _why_missing(text: str) -> str:
    name = _NAME.search(text)
    which = f"FileDescriptorName={name[1]}" if name else "enough sockets"
    return f"names a socket that systemd did not pass to this process: its .socket unit must be running, with {which}"
