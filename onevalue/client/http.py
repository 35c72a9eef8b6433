"""HTTP requests to one node, without Twisted. `exchange` reads a whole answer, `streaming` an endless one.

This uses the standard library only, because `onevalue get` should take less than 0.1 s, and Twisted takes longer to
load. `http.client` alone would not do: its timeout starts anew with each byte, and here a whole request has one
deadline. Only the time for looking up a name is up to the system.
"""

import errno
import io
import os
import selectors
import socket
import ssl
import time
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing, contextmanager
from http.client import BadStatusLine, HTTPConnection, HTTPException, HTTPResponse, IncompleteRead, RemoteDisconnected
from pathlib import Path
from typing import Any, cast
from urllib.parse import urlsplit

from onevalue.client.failover import Lost, NotSent, Outcome, Request
from onevalue.client.responses import ANSWER_SIZE_MAX, Response
from onevalue.common.text_files import certificates_in

CHUNK_SIZE = 65536
PORTS = {"http": 80, "https": 443}
ATTEMPT_PAUSE_S = 0.25
"""Seconds after which the next address of a name is tried, too (RFC 8305)."""

_CONNECTING = (errno.EINPROGRESS, errno.EWOULDBLOCK)
CUT_OFF = "the connection was closed in the middle of the answer"
UNKNOWN_AUTHORITY = (18, 19, 20, 21)
"""OpenSSL's codes (X509_V_ERR_...) for a certificate whose authority is not trusted."""


class Deadline:
    """A moment on the monotonic clock."""

    def __init__(self, seconds: float) -> None:
        self._end = time.monotonic() + seconds

    def left_s(self) -> float:
        """Return the seconds until then. Raise TimeoutError if the moment has passed."""
        left = self._end - time.monotonic()
        if left <= 0:
            raise TimeoutError("no answer in time")
        return left


def exchange(url: str, request: Request, timeout_s: float, ca_file: str | None = None) -> Outcome:
    """Send a request to the node at `url`, and return the answer, or why there is none."""
    deadline = Deadline(timeout_s)
    try:
        link = connect(url, deadline, ca_file)
    except (OSError, ValueError) as error:  # ValueError: an impossible host name
        return NotSent(reason_of(error))
    with link:
        try:
            response = ask(link, deadline, url, request)
            body = response.read(ANSWER_SIZE_MAX + 1)
            if len(body) > ANSWER_SIZE_MAX:
                return Lost(f"the answer has more than {ANSWER_SIZE_MAX} bytes")
            if response.length:  # bytes are missing, and http.client does not say so
                return Lost(CUT_OFF)
            return Response(response.status, response.getheader("ETag"), body)
        except (OSError, HTTPException) as error:
            return Lost(reason_of(error))


@contextmanager
def streaming(
    url: str, request: Request, timeout_s: float, silence_max_s: float, ca_file: str | None = None
) -> Iterator[Response | Iterator[bytes]]:
    """Send a request, and yield the chunks of the answer as they come; if the status is not 200, yield an Answer.

    Raises:
        OSError, HTTPException: there is no connection, it was lost, or nothing came for `silence_max_s`. Reading the
            chunks raises these too.
    """
    deadline = Deadline(timeout_s)
    with connect(url, deadline, ca_file) as link:
        response = ask(link, deadline, url, request)
        if response.status == 200:
            yield _chunks(response, silence_max_s)
        else:
            yield Response(response.status, None, response.read(CHUNK_SIZE))


def _chunks(response: HTTPResponse, silence_max_s: float) -> Iterator[bytes]:
    source: Any = response.fp.raw  # a _Source, see `ask`
    while True:
        source.deadline = Deadline(silence_max_s)
        data = response.read1(CHUNK_SIZE)
        if not data:
            return
        yield data


def connect(url: str, deadline: Deadline, ca_file: str | None) -> socket.socket:
    """Connect to the node, with TLS for https. Raise OSError or ValueError if no address of the node answers."""
    parts = urlsplit(url)
    addresses = socket.getaddrinfo(parts.hostname, parts.port or PORTS[parts.scheme], type=socket.SOCK_STREAM)
    refused = OSError("the name has no address")
    with closing(_attempts(addresses, deadline)) as attempts:
        for link, error in attempts:
            try:
                if error:
                    raise OSError(error, os.strerror(error))  # noqa: TRY301  # one way for all refusals
                link.settimeout(deadline.left_s())
                link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if parts.scheme == "https":
                    return _tls(ca_file).wrap_socket(link, server_hostname=parts.hostname)
            except OSError as reason:
                link.close()
                refused = reason
            else:
                return link
    raise refused


def _attempts(addresses: Sequence[Any], deadline: Deadline) -> Generator[tuple[socket.socket, int], None, None]:
    """Connect to each address. As soon as one has answered, yield its socket, and the number of the error or 0.

    The next address is tried after ATTEMPT_PAUSE_S, or when the caller goes on.
    """
    waiting = list(addresses)
    with selectors.DefaultSelector() as under_way:
        try:
            while waiting or under_way.get_map():
                if waiting:
                    family, kind, protocol, _, address = waiting.pop(0)
                    link = socket.socket(family, kind, protocol)
                    link.setblocking(False)
                    error = link.connect_ex(address)
                    if error not in _CONNECTING:
                        yield link, error
                        continue
                    under_way.register(link, selectors.EVENT_WRITE)
                left_s = deadline.left_s()
                for key, _ in under_way.select(min(ATTEMPT_PAUSE_S, left_s) if waiting else left_s):
                    link = cast("socket.socket", key.fileobj)
                    under_way.unregister(link)
                    yield link, link.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        finally:
            for key in under_way.get_map().values():
                cast("socket.socket", key.fileobj).close()


def trusted_in(ca_file: str) -> str:
    """Return the certificates in a file as PEM. Raise OSError if it cannot be read, or has none."""
    if not (found := certificates_in(Path(ca_file).read_bytes())):
        raise ssl.SSLError(f"{ca_file} holds no certificate")  # without one, Python would trust those of the system
    return found


def _tls(ca_file: str | None) -> ssl.SSLContext:
    context = ssl.create_default_context(cadata=None if ca_file is None else trusted_in(ca_file))
    # From Python 3.13 on, this flag refuses an authority without the extension keyUsage. OpenSSL makes such authorities
    # with the commands of docs/access.md, and nodes accept them.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # trust an authority that another one has signed
    return context


def ask(link: socket.socket, deadline: Deadline, url: str, request: Request) -> HTTPResponse:
    """Send a request, and return the answer with its status and headers. The deadline also counts for reading the body.

    Raises:
        OSError, HTTPException: there is no valid answer. The node may have received the request.
    """
    parts = urlsplit(url)
    connection = HTTPConnection(parts.hostname or "", parts.port or PORTS[parts.scheme])
    connection.default_port = PORTS[parts.scheme]  # so that the header Host has no default port
    connection.sock = _Borrowed(link, deadline)
    headers = {"Connection": "close", "User-Agent": "onevalue", **request.headers}
    connection.request(request.method, parts.path.rstrip("/") + request.path, request.body, headers)
    return connection.getresponse()


def reason_of(error: Exception) -> str:
    """Return why there was no answer, for people."""
    match error:
        case TimeoutError():
            return "no answer in time"
        case IncompleteRead():
            return CUT_OFF
        case RemoteDisconnected():
            return "the connection was closed before an answer"
        case BadStatusLine():
            return "another program answers there: what came is no HTTP"
        case ssl.SSLCertVerificationError():
            remedy = ". Name the file of its authority with --ca-file" if error.verify_code in UNKNOWN_AUTHORITY else ""
            return f"its certificate is not trusted: {error.verify_message}{remedy}"
    text = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
    return text or type(error).__name__


class _Borrowed:
    """What http.client needs of a socket, with a deadline. `close` leaves the socket to the caller of `ask`."""

    def __init__(self, link: socket.socket, deadline: Deadline) -> None:
        self._link = link
        self._deadline = deadline

    def sendall(self, data: bytes) -> None:
        self._link.settimeout(self._deadline.left_s())
        self._link.sendall(data)

    def makefile(self, _mode: str) -> io.BufferedReader:
        return io.BufferedReader(_Source(self._link, self._deadline))

    def close(self) -> None:
        pass


class _Source(io.RawIOBase):
    """The bytes of a socket. Each read ends at `deadline`, which `_chunks` moves on."""

    def __init__(self, link: socket.socket, deadline: Deadline) -> None:
        super().__init__()
        self._link = link
        self.deadline = deadline

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        self._link.settimeout(self.deadline.left_s())
        count: int = self._link.recv_into(buffer)
        return count
