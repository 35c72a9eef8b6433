"""Pipeline requests without waiting for responses: `python -m tests.support.load.flood HOST CONNECTIONS SECONDS`.

Each connection sends `GET /nothing` as fast as the node accepts it, and discards the responses.
"""

import selectors
import socket
import sys
import time
from contextlib import suppress

HTTP_PORT = 8080
BLOCK = b"GET /nothing HTTP/1.1\r\nHost: localhost\r\n\r\n" * 1500
"""More than a node reads at once (64 KiB)."""


class Client:
    """One connection. `unsent` is the remainder of a partially sent block."""

    def __init__(self, host: str) -> None:
        self.socket = socket.create_connection((host, HTTP_PORT), timeout=30)
        self.socket.setblocking(False)
        self.unsent = BLOCK

    def send(self) -> None:
        with suppress(BlockingIOError):
            self.unsent = self.unsent[self.socket.send(self.unsent) :] or BLOCK

    def receive(self) -> int:
        """Discard the received bytes, and return their number."""
        with suppress(BlockingIOError):
            return len(self.socket.recv(1 << 20))
        return 0


def flood(host: str, connections: int, seconds: float) -> int:
    """Send for the given time, and return the number of response bytes."""
    selector, received = selectors.DefaultSelector(), 0
    for _ in range(connections):
        client = Client(host)
        selector.register(client.socket, selectors.EVENT_READ | selectors.EVENT_WRITE, client)
    end = time.monotonic() + seconds
    while time.monotonic() < end and selector.get_map():
        for key, events in selector.select(1.0):
            try:
                if events & selectors.EVENT_WRITE:
                    key.data.send()
                if events & selectors.EVENT_READ:
                    received += key.data.receive()
            except OSError:  # the node has closed it
                selector.unregister(key.fileobj)
    return received


if __name__ == "__main__":
    print(flood(sys.argv[1], int(sys.argv[2]), float(sys.argv[3])))  # noqa: T201  # a program
