"""Reserve loopback addresses and ports for tests and checks that run side by side.

A port that is probed and bound later can be taken in between, by another test or by any outgoing connection. So
nothing here probes. A process claims a whole block by holding a socket in it until it exits, which the kernel grants to
only one process, and hands out each address or port of the block once. All ports are below the ephemeral range.
"""

import atexit
import errno
import os
import socket
from collections.abc import Iterator, Sequence
from functools import cache

CLAIM_PORT = 7945
SUBNETS = range(16 << 8, 250 << 8)
"""127.16.0.0/24 to 127.249.255.0/24. The docs and the demo use lower addresses."""

PORT_BLOCKS = range(28100, 30000, 20)


@cache
def has_many_addresses() -> bool:
    """Return whether all of 127.0.0.0/8 is local, as on Linux. macOS has only 127.0.0.1."""
    try:
        _hold(socket.SOCK_DGRAM, "127.16.0.1", 0)
    except OSError as error:
        if error.errno != errno.EADDRNOTAVAIL:
            raise
        return False
    return True


def reserve_address() -> str:
    """Return a loopback address that no other test uses, so that a node can have its default ports. Needs Linux."""
    return next(_ADDRESSES)


def reserve_port() -> int:
    """Return a port that no other test uses, for a server that cannot bind port 0 or have an address of its own."""
    return next(_PORTS)


@cache
def refusing_port(host: str = "127.0.0.1") -> int:
    """Return a TCP port on which nobody listens. It stays bound, so nobody can start to."""
    return _hold(socket.SOCK_STREAM, host, 0)


def _hold(kind: socket.SocketKind, host: str, port: int) -> int:
    held = socket.socket(socket.AF_INET, kind)
    atexit.register(held.close)
    held.bind((host, port))
    return held.getsockname()[1]


def _claim(host: str, port: int) -> bool:
    try:
        _hold(socket.SOCK_DGRAM, host, port)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        return False
    return True


def _rotated(blocks: Sequence[int]) -> Iterator[int]:
    """Start at a block that depends on the process, because a killed run may have left servers in its own."""
    return (blocks[(os.getpid() + step) % len(blocks)] for step in range(len(blocks)))


def _addresses() -> Iterator[str]:
    for subnet in _rotated(SUBNETS):
        prefix = f"127.{subnet >> 8}.{subnet & 255}"
        if _claim(f"{prefix}.1", CLAIM_PORT):
            yield from (f"{prefix}.{host}" for host in range(100, 255))  # so that none is a prefix of another


def _ports() -> Iterator[int]:
    for first in _rotated(PORT_BLOCKS):
        if _claim("127.0.0.1", first):
            yield from range(first + 1, first + PORT_BLOCKS.step)


_ADDRESSES, _PORTS = _addresses(), _ports()
