"""Read `--http`: a port, an address, a strports description, or a socket that systemd has opened (LISTEN_FDS).

The node must know the address before it listens, because its first message tells the address to the members. A text
such as `systemd:domain=INET:name=http` has no host and port, so the socket is asked for them.
"""

import os
import re
import socket
from contextlib import suppress
from ipaddress import ip_address
from typing import Any

from OpenSSL import SSL, crypto
from twisted.internet.endpoints import AdoptedStreamServerEndpoint, SSL4ServerEndpoint, serverFromString
from twisted.internet.interfaces import IStreamServerEndpoint
from twisted.internet.ssl import Certificate, CertificateOptions, DiffieHellmanParameters, PrivateCertificate
from twisted.python.filepath import FilePath

from onevalue.common.addresses import EVERYWHERE, LOOPBACK, HttpAddress, http_at, split_host_port
from onevalue.common.types import HTTP_PORT_DEFAULT, port_number

_SCHEMES = {"tcp": "http", "tcp6": "http", "ssl": "https"}
_INHERITED = "systemd:"
_NAME = re.compile(r"(?<=:)name=([^:]*)")
_CERTIFICATE = re.compile(b"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL)
_FAMILIES = {socket.AF_INET: "INET", socket.AF_INET6: "INET6", socket.AF_UNIX: "UNIX"}


def read_http(text: str) -> HttpAddress:
    """Return the place that a port, an address with a port, or a strports description means.

    The host of a port is "": that of gossip.

    Raises:
        ValueError: no service can be made of the text, or of its certificate and key. The message continues the text.
    """
    if text.isdecimal():
        port = port_number(text)
        if not port:
            raise ValueError("is no port from 1 to 65535")
        return HttpAddress("", "http", "", port)
    if text.startswith(("http://", "https://")):
        _, _, place = text.partition("://")
        raise ValueError(f"is a URL, and names no place to listen: write {place.partition('/')[0]}")
    with suppress(ValueError):
        host, port = split_host_port(everywhere(text), HTTP_PORT_DEFAULT)
        return http_at(str(ip_address(LOOPBACK if host == "localhost" else host)), port)
    _check_name(text)
    try:
        endpoint = endpoint_of(None, text)  # only a check: the node makes its own
    except OSError as error:
        raise ValueError(f"cannot be used: {error.filename}: {error.strerror}") from None
    except (SSL.Error, crypto.Error) as error:
        *_, (_, _, why) = error.args[0]
        raise ValueError(
            f"has no certificate (certKey=) or no key (privateKey=) that can be used: {why}. Both must be PEM, the key"
            " without a passphrase"
        ) from None
    except Exception as error:  # noqa: BLE001  # each kind of endpoint raises its own errors
        if text.startswith(_INHERITED) and isinstance(error, LookupError):
            raise ValueError(_why_missing(text)) from None
        raise ValueError(f"is no strports description that can be used: {error}") from None
    return inherited(text, endpoint) if isinstance(endpoint, AdoptedStreamServerEndpoint) else described(text)


def everywhere(text: str) -> str:
    """Return HOST:PORT for `:PORT` and `*:PORT`, by which Go, Docker and nginx mean all interfaces."""
    return re.sub(r"^\*?(?=:[0-9]+$)", EVERYWHERE, text)


def endpoint_of(reactor: Any, description: str) -> IStreamServerEndpoint:
    """Return the endpoint of a strports description. With TLS it sends the whole chain in the certificate file.

    `serverFromString` sends only the first certificate, unless `extraCertChain=` names a file with the others.
    """
    endpoint: IStreamServerEndpoint = serverFromString(reactor, description)
    arguments = _arguments(description)
    if not isinstance(endpoint, SSL4ServerEndpoint) or "extraCertChain" in arguments:
        return endpoint
    key_file = arguments.get("privateKey", "server.pem")  # the defaults are Twisted's
    key, chain = FilePath(key_file).getContent(), FilePath(arguments.get("certKey", key_file)).getContent()
    own = PrivateCertificate.loadPEM(chain + b"\n" + key)
    method, parameters = arguments.get("sslmethod"), arguments.get("dhParameters")
    options = CertificateOptions(
        privateKey=own.privateKey.original,
        certificate=own.original,
        extraCertChain=[Certificate.loadPEM(each).original for each in _CERTIFICATE.findall(chain)[1:]],
        method=None if method is None else getattr(SSL, method),
        dhParameters=None if parameters is None else DiffieHellmanParameters.fromFile(FilePath(parameters)),
    )
    port, backlog = int(arguments["port"]), int(arguments.get("backlog", 50))
    return SSL4ServerEndpoint(reactor, port, options, backlog, arguments.get("interface", ""))


_POSITIONS = ("port", "privateKey", "certKey", "sslmethod", "interface", "backlog", "extraCertChain", "dhParameters")
"""The positional arguments of an `ssl` description. Only the first applies to `tcp`."""


def _arguments(description: str) -> dict[str, str]:
    """Return the arguments of a description by name."""
    _, *parts = re.split(r"(?<!\\):", description)
    named = dict(part.partition("=")[::2] for part in parts if "=" in part)
    named |= zip(_POSITIONS, (part for part in parts if "=" not in part), strict=False)
    return {name: re.sub(r"\\(.)", r"\1", value) for name, value in named.items()}


def described(text: str) -> HttpAddress:
    """Return the place of a description that `serverFromString` takes. Raise ValueError if its port is out of range."""
    kind, arguments = text.partition(":")[0], _arguments(text)
    host = arguments.get("interface") or ("::" if kind == "tcp6" else "0.0.0.0")  # noqa: S104  # as in Twisted
    if kind not in _SCHEMES:
        return HttpAddress(text, "", "localhost" if kind == "unix" else host, 0)
    port = port_number(arguments["port"])
    if port is None:
        raise ValueError("has no port from 0 to 65535")
    return HttpAddress(text, _SCHEMES[kind], host, port)


def inherited(text: str, endpoint: AdoptedStreamServerEndpoint) -> HttpAddress:
    """Return the place of a socket that systemd has opened.

    Raises:
        ValueError: the socket cannot serve HTTP. The message continues the text.
    """
    try:
        number = os.dup(endpoint.fileno)
    except OSError:
        raise ValueError(_why_missing(text)) from None
    with socket.socket(fileno=number) as found:  # asks the system for the family
        family = _FAMILIES.get(found.family)
        if family is None or found.type != socket.SOCK_STREAM:
            raise ValueError("is no stream socket of IPv4, IPv6 or UNIX: systemd needs ListenStream= there")
        if not found.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
            raise ValueError("does not listen: systemd needs Accept=no there")
        if endpoint.addressFamily != found.family:
            raise ValueError(f"is a socket of another kind: write domain={family}")
        if found.family == socket.AF_UNIX:
            return HttpAddress(text, "", "localhost", 0)
        host, port, *_ = found.getsockname()
        v6only = found.family == socket.AF_INET6 and found.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)
        return HttpAddress(text, "http", host, port, takes_ipv4=not v6only)


def _check_name(text: str) -> None:
    """Raise ValueError if several sockets of systemd have the name in the description: only one would serve."""
    name = _NAME.search(text) if text.startswith(_INHERITED) else None
    count = os.environ.get("LISTEN_FDNAMES", "").split(":").count(name[1]) if name else 0
    if count > 1:
        raise ValueError(
            f"could be {count} sockets, and the node serves one: give each a FileDescriptorName= of its own, or have"
            " one ListenStream= for IPv4 and IPv6"
        )


def _why_missing(text: str) -> str:
    name = _NAME.search(text)
    which = f"FileDescriptorName={name[1]}" if name else "so many sockets"
    return f"names a socket that systemd did not open for this process: its .socket unit must run, with {which}"
