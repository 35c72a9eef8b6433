"""Take a free port for gossip (`--bind HOST:0`).

A node needs the number before it listens, for its default name and its advertised address. The sockets stay bound in
the meantime, so that no other program can take the port.
"""

import errno
import socket
import weakref
from contextlib import ExitStack

ATTEMPTS_MAX = 20  # the kernel chooses a free TCP port, whose number may be in use for UDP


class FreePort:
    """A TCP socket and a UDP socket, bound to the same port of a numeric host."""

    def __init__(self, host: str) -> None:
        family, *_, address = socket.getaddrinfo(host, 0, flags=socket.AI_NUMERICHOST)[0]
        with ExitStack() as sockets:
            self.tcp = sockets.enter_context(socket.socket(family, socket.SOCK_STREAM))
            self.udp = sockets.enter_context(socket.socket(family, socket.SOCK_DGRAM))
            self.tcp.bind(address)
            self.udp.bind(self.tcp.getsockname())
            self._close = weakref.finalize(self, sockets.pop_all().close)  # the node may never start
        self.tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # as Twisted does, for the next node
        self.tcp.setblocking(False)
        self.udp.setblocking(False)
        self.number: int = self.tcp.getsockname()[1]

    @property
    def is_open(self) -> bool:
        return self._close.alive

    def close(self) -> None:
        self._close()


def take_free_port(host: str) -> FreePort:
    """Raise OSError if no port is free, or if the address is not this host's."""
    for _ in range(ATTEMPTS_MAX - 1):
        try:
            return FreePort(host)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
    return FreePort(host)
