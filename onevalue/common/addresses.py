"""Choose where a node listens and which address it advertises, and read HOST:PORT.

For example, a node without options listens on 127.0.0.1 only. With `--join 10.0.0.7` it advertises the address from
which this host reaches 10.0.0.7, and listens on all interfaces. `place` has the rules. It asks the resolver and the
routing table of the system, and may block; so it is called before the reactor runs.
"""

import errno
import socket
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from threading import Thread
from typing import NamedTuple

from onevalue.common.errors import ConfigError
from onevalue.common.members import UNREACHABLE
from onevalue.common.types import GOSSIP_PORT_DEFAULT, Address, host_port, port_number

LOOPBACK = "127.0.0.1"

LOOKUP_TIME_MAX_S = 2.0
"""Seconds that a start waits for a name server, which takes up to half a minute to say that it is ill."""

EVERYWHERE = "0.0.0.0"  # noqa: S104  # a join or advertise address asks for it

EVERYWHERE_6 = "::"

_SERVER_FAILURES = (socket.EAI_AGAIN, socket.EAI_FAIL, socket.EAI_SYSTEM)
"""Lookup errors that mean the name server is unreachable or failing, so further lookups would be slow."""

_PASSING = (errno.ENETUNREACH, errno.EHOSTUNREACH, errno.ENETDOWN, errno.EADDRNOTAVAIL)
"""Errors while the network is down, or has no address yet."""

ADDRESSES_JUDGED_MAX = 256
"""Size of the cache of `is_loopback`, which is called for each HTTP request."""


def split_host_port(text: str, default_port: int) -> tuple[str, int]:
    """Split `HOST`, `HOST:PORT`, `[IPV6]`, `[IPV6]:PORT` or a bare IPv6 address into host and port.

    Raises:
        ValueError: the text has no host, or no port from 1 to 65535. The message continues a sentence that begins with
            the text.
    """
    host, port = text, ""
    if text.startswith("["):
        host, bracket, rest = text[1:].partition("]")
        if not bracket or (rest and not rest.startswith(":")):
            raise ValueError("is not [HOST]:PORT")
        port = rest[1:]
    elif text.count(":") == 1:
        host, _, port = text.partition(":")
        if not port:
            raise ValueError("has no port after the colon")
    if not host or any(c.isspace() or c in "/[]" for c in host):
        raise ValueError("has no host")
    if ":" in host:
        try:
            ip_address(host)
        except ValueError:
            raise ValueError("is neither HOST:PORT nor an IPv6 address") from None
    if not port:
        return host, default_port
    number = port_number(port)
    if not number:
        raise ValueError("has no port from 1 to 65535")
    return host, number


class GossipAddresses(NamedTuple):
    """Where gossip listens, and where others reach this node.

    Attributes:
        bind: a numeric host and a port.
        advertise: likewise. On loopback, if `is_found` and there is no way to other hosts yet.
        is_found: nobody has named the address: the node looks again when this host has another one.
    """

    bind: Address
    advertise: Address
    is_found: bool = False


def place(bind: Address, advertise: Address, join: Sequence[str]) -> GossipAddresses:
    """Choose where gossip listens and which address it advertises.

    The advertised address is the first of these: `advertise`; `bind`, unless that means all interfaces; the source
    address of this host towards the first join address off loopback; 127.0.0.1.

    Without `bind` the node listens on all interfaces, as the original program does, but on loopback only if it
    advertises a loopback address.

    Args:
        bind: the option --bind. The host is "" and the port 0 if the user did not give them.
        advertise: the option --advertise, likewise. A name has no address yet, and counts as not given.
        join: all options --join.

    Raises:
        ConfigError: an option is wrong or missing. The message names the option.
    """
    bind_host, bind_port = bind
    named, port = advertise
    host = named if is_numeric(named) else ""
    if not host and bind_host and not ip_address(bind_host).is_unspecified:
        host, port = bind_host, port or bind_port
    way = None if host else _Way(None, _both_families()) if named else _way_towards(join)
    if not host:
        if bind_host and way is None:
            raise ConfigError(
                "--bind: all interfaces need --advertise HOST, so that others know how to reach this node"
            )
        host = (way and way.source) or LOOPBACK
    if ip_address(host).is_unspecified:
        raise ConfigError(f"--advertise: {host} is no address at which others could reach this node")
    bind_host = bind_host or (way and way.bind_host) or _default_bind(ip_address(host))
    bind_port = bind_port or port or GOSSIP_PORT_DEFAULT
    return GossipAddresses((bind_host, bind_port), (host, port or bind_port), is_found=way is not None)


def _default_bind(advertised: IPv4Address | IPv6Address) -> str:
    if advertised.is_loopback:
        return str(advertised)
    return EVERYWHERE_6 if advertised.version == 6 else EVERYWHERE


def own_address(text: str) -> Address:
    """Read HOST[:PORT] of this host, and look a name up. The port is 0 if there is none.

    Raises:
        ValueError: the text is no address, or the name is unknown. The message continues the text.
    """
    host, port = split_host_port(text, 0)
    return _resolved(host), port


def advertised_address(text: str) -> Address:
    """Do what `own_address` does, but return a name as it is while it does not resolve."""
    host, port = split_host_port(text, 0)
    try:
        return _resolved_soon(host), port
    except ValueError as error:
        if _may_pass(error):
            return host, port
        raise


def _resolved(host: str) -> str:
    with suppress(ValueError):
        return str(ip_address(host))
    try:
        return str(socket.getaddrinfo(host, None, type=socket.SOCK_DGRAM)[0][4][0])
    except (OSError, UnicodeError) as error:
        raise ValueError(f"has no address that can be found: {error}") from error


def _resolved_soon(host: str) -> str:
    """Do what `_resolved` does, and count a name server that takes longer than LOOKUP_TIME_MAX_S as ill."""
    found: Future[str] = Future()

    def look_up() -> None:
        try:
            found.set_result(_resolved(host))
        except ValueError as error:
            found.set_exception(error)

    Thread(target=look_up, daemon=True).start()  # a daemon, or a stop would wait for the name server
    try:
        return found.result(LOOKUP_TIME_MAX_S)
    except TimeoutError:
        late = socket.gaierror(socket.EAI_AGAIN, "the name server does not answer")
        raise ValueError(f"has no address that can be found: {late}") from late


def _may_pass(error: ValueError) -> bool:
    """Return whether a failed lookup may succeed later.

    That includes "no such name": NSS modules such as myhostname report a DNS outage that way, and records may be
    created after a host has booted.
    """
    return isinstance(error.__cause__, socket.gaierror)


class _Way(NamedTuple):
    """How this host speaks to others: its source address, None if there is no way yet; and where to listen."""

    source: str | None
    bind_host: str


def _way_towards(join: Sequence[str]) -> _Way | None:
    """Return the way to the first join address off loopback to which there is one; None if all are on loopback.

    What may pass by itself, such as a cable that is out, does not end the start.

    Raises:
        ConfigError: there is no way to any of them, and there will be none. The message tells of the first.
    """
    waits: _Way | None = None
    wrong: list[ConfigError] = []
    for text in join:
        host, port = split_host_port(text, GOSSIP_PORT_DEFAULT)
        try:
            target = _resolved_soon(host)
        except ValueError as error:
            if not _may_pass(error):
                wrong.append(ConfigError(f"--join: {text!r} {error}; correct the name"))
                continue
            waits = waits or _Way(None, _both_families())
            if getattr(error.__cause__, "errno", None) in _SERVER_FAILURES:
                break  # each further name would wait for the name server again
            continue
        if is_loopback(target):
            continue
        bind_host = _default_bind(ip_address(target))
        try:
            return _Way(_source(target, port), bind_host)
        except OSError as error:
            if error.errno in _PASSING:
                waits = waits or _Way(None, bind_host)
            else:
                wrong.append(ConfigError(f"--join: no way to {text}: {error}; give --advertise HOST"))
    if waits is None and wrong:
        raise wrong[0]
    return waits


def _both_families() -> str:
    """Return the host on which to listen for IPv6 and IPv4 together, or for IPv4 alone where that cannot be."""
    with suppress(OSError), socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
        if not probe.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY):
            return EVERYWHERE_6
    return EVERYWHERE


def source_towards(host: str) -> str | None:
    """Return the address from which this host speaks to a numeric host, without its scope; None if there is no way now.

    For an address of this host, it is the same address.
    """
    try:
        return _source(host, GOSSIP_PORT_DEFAULT).partition("%")[0]
    except OSError:
        return None


def has_address(host: str) -> bool:
    """Return whether this host has a numeric address, or means all of them."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind((host, 0))
            return ip_address(host).is_unspecified or is_loopback(host) or _routes_to_itself(probe, host)
    except OSError as error:
        return error.errno != errno.EADDRNOTAVAIL


def _routes_to_itself(probe: socket.socket, host: str) -> bool:
    """Return whether the address that `probe` is bound to is local. With `ip_nonlocal_bind`, any address binds."""
    if ":" in host:  # IPv6 selects a local destination as its own source (RFC 6724, rule 1)
        return source_towards(host) == str(probe.getsockname()[0]).partition("%")[0]
    try:
        probe.connect(probe.getsockname())  # sends nothing; IPv4 has no routes from a foreign source
    except OSError:
        return False
    return True


def _source(host: str, port: int) -> str:
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((host, port))  # sends nothing, but asks the routing table
        return str(probe.getsockname()[0])


@dataclass(frozen=True, slots=True)
class HttpAddress:
    """Where a node serves HTTP.

    Attributes:
        description: for strports.
        scheme: http or https; "" if the service is not on a TCP port.
        host: a numeric address, or a name.
        port: 0 if the system chooses one.
        takes_ipv4: False for a port on :: that takes IPv6 alone.
    """

    description: str
    scheme: str
    host: str
    port: int
    takes_ipv4: bool = True

    @property
    def open_to_others(self) -> bool:
        """Whether other hosts may reach the service."""
        return self.host != "localhost" and not is_loopback(self.host)

    def tag(self, advertise_host: str) -> str:
        """Return the `http` tag of a node at this address: `http:8080`, or `-` if members cannot reach the service.

        Members reach a fixed port that listens on the advertised address, or on all interfaces of its family.
        """
        advertised, listening = ip_address(advertise_host), _numeric(self.host)
        if not self.scheme or not self.port or listening is None:
            return UNREACHABLE
        same_family = listening.version == advertised.version or (listening.version == 6 and self.takes_ipv4)
        reached = listening == advertised or (listening.is_unspecified and same_family)
        return f"{self.scheme}:{self.port}" if reached else UNREACHABLE

    def __str__(self) -> str:
        return host_port(self.host, self.port) if self.scheme else self.description


def http_at(host: str, port: int) -> HttpAddress:
    """Return the place of plain HTTP at a numeric address."""
    kind = "tcp6" if ":" in host else "tcp"
    return HttpAddress(f"{kind}:{port}:interface={host.replace(':', chr(92) + ':')}", "http", host, port)


@lru_cache(ADDRESSES_JUDGED_MAX)
def is_loopback(host: str) -> bool:
    """Return whether a numeric host is a loopback address, also as IPv4 mapped into IPv6."""
    address = _numeric(host.partition("%")[0])
    mapped = getattr(address, "ipv4_mapped", None)
    return (mapped or address).is_loopback if address else False


def is_numeric(host: str) -> bool:
    """Return whether a host is an address, and no name."""
    return _numeric(host) is not None


def _numeric(host: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(host)
    except ValueError:
        return None
