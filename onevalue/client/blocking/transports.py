"""Send and receive on a connected socket, with or without TLS, within a deadline."""

import socket
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from onevalue.client.blocking.fork_safety import delaying_forks

CHUNK_SIZE = 65536


class Deadline:
    """A deadline on the monotonic clock."""

    def __init__(self, seconds: float) -> None:
        self._end = time.monotonic() + seconds

    def left_s(self) -> float:
        """Return the remaining seconds. Raise TimeoutError if there are none."""
        left = self._end - time.monotonic()
        if left <= 0:
            raise TimeoutError("timed out")
        return left


class Transport:
    """One thread at a time may use it. Any thread may shut `sock` down, which wakes a reader."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock

    def send(self, data: bytes, deadline: Deadline) -> None:
        self.sock.settimeout(deadline.left_s())
        self.sock.sendall(data)

    def receive(self, size_max: int, deadline: Deadline) -> bytes:
        """Return b"" once the peer has closed the connection. After a TimeoutError, the call may be repeated."""
        self.sock.settimeout(deadline.left_s())
        return self.sock.recv(size_max)

    def is_silent(self) -> bool:
        """Return whether the peer has neither closed the connection nor sent anything, such as a proxy's 408."""
        self.sock.settimeout(0)
        try:
            self.sock.recv(1, socket.MSG_PEEK)
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return False

    def close(self) -> None:
        """This sends nothing and does not call OpenSSL, so a forked process may close its copy."""
        self.sock.close()


class TlsTransport(Transport):
    """OpenSSL works only on buffers here, so a fork can wait for its calls. In an SSLSocket, they wait for the network.

    Python holds the GIL while it copies those buffers or frees OpenSSL's objects, which keeps forks out too.
    """

    def __init__(self, sock: socket.socket, context: ssl.SSLContext, hostname: str) -> None:
        super().__init__(sock)
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        with delaying_forks():
            self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=hostname)

    def handshake(self, deadline: Deadline) -> None:
        try:
            self._complete(self._tls.do_handshake, deadline)
        except ssl.SSLError:
            with suppress(OSError):
                self._flush(deadline)  # the alert, from which a node learns that its certificate was rejected
            raise
        self._flush(deadline)

    def send(self, data: bytes, deadline: Deadline) -> None:
        unsent = memoryview(data)
        while unsent:
            size = self._complete(partial(self._tls.write, unsent[:CHUNK_SIZE]), deadline)
            self._flush(deadline)
            unsent = unsent[size:]

    def receive(self, size_max: int, deadline: Deadline) -> bytes:
        try:
            return self._complete(partial(self._tls.read, size_max), deadline)
        except ssl.SSLEOFError:  # many peers close without notice. HTTP's framing reveals a truncated response
            return b""

    def is_silent(self) -> bool:
        with delaying_forks():
            has_unread_data = self._tls.pending() or self._incoming.pending
        return not has_unread_data and super().is_silent()

    def _complete[T](self, call: Callable[[], T], deadline: Deadline) -> T:
        """Repeat a call to OpenSSL until it has all the data that it needs from the peer."""
        while True:
            with suppress(ssl.SSLWantReadError), delaying_forks():
                return call()
            self._flush(deadline)
            if data := super().receive(CHUNK_SIZE, deadline):
                self._incoming.write(data)
            else:
                self._incoming.write_eof()

    def _flush(self, deadline: Deadline) -> None:
        if self._outgoing.pending:
            super().send(self._outgoing.read(), deadline)
