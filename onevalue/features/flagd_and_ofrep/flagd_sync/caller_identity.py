"""What a provider's connection and headers say about its program."""

import re
from collections.abc import Mapping
from math import inf
from typing import Final, NamedTuple

from onevalue.programs.streams.records import Traits

DEADLINE_MARGIN_S: Final = 2.0  # a call's deadline is counted from when the node reads its headers, which may be late

_PROXY_HEADER_PREFIXES: Final = (b"x-forwarded-", b"x-envoy-", b"l5d-")
_PROXY_HEADERS: Final = {b"forwarded", b"via", b"x-real-ip"}
_TIMEOUT: Final = re.compile(rb"(\d{1,8})([HMSmun])")
_UNITS_S: Final = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}


class Origin(NamedTuple):
    """Where a connection comes from.

    Attributes:
        address: the peer, which may be a proxy; "" if the connection is local.
        forwarded_for: the client's address according to the PROXY protocol. It only names the host.
        node_hostname: the name of this node's machine.
    """

    address: str = ""
    forwarded_for: str = ""
    node_hostname: str = ""

    def traits(self, selector: str, hostname: str, *, is_relayed: bool) -> Traits:
        """Return the traits of a provider. `hostname` is the host in its id, if any."""
        hostname = hostname or self.forwarded_for
        is_local = not self.address and hostname in {"", self.node_hostname}
        return Traits(
            selector=selector,
            hostname="" if is_local else hostname,
            is_remote=not is_local,
            can_be_canary=True,
            gives_proof=not is_relayed,
        )


def split_provider_id(provider_id: str) -> tuple[str, str]:
    """Split `checkout-api@web-3` into program and host. The host is "" if the id names none."""
    name, _, hostname = provider_id.rpartition("@")
    if not name:
        return provider_id, ""
    return name, hostname


def is_relayed(headers: Mapping[bytes, bytes]) -> bool:
    """Return whether a call's headers reveal an HTTP/2 proxy, which acknowledges PINGs in the program's place."""
    return any(name in _PROXY_HEADERS or name.startswith(_PROXY_HEADER_PREFIXES) for name in headers)


def renewal_age_s(headers: Mapping[bytes, bytes]) -> float:
    """Return the age of a call from which a reset may be a renewal.

    A provider renews a call at its deadline. An HTTP/2 proxy also resets the call when the program exits, and then
    relays the next process's call on the same connection.
    """
    timeout = _TIMEOUT.fullmatch(headers.get(b"grpc-timeout", b""))
    if timeout is not None:
        return int(timeout[1]) * _UNITS_S[timeout[2]] - DEADLINE_MARGIN_S
    return inf if is_relayed(headers) else 0.0
