"""Thousands of minimal sync streams. A full HTTP/2 client would cost more than the server that is measured."""

import resource
import selectors
import socket
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager

from h2.connection import H2Connection
from h2.settings import SettingCodes

from tools.bench.processes import TIMEOUT_S

WINDOW_SIZE = 2**30
FRAME_HEADER_SIZE = 9
MESSAGE_PREFIX_SIZE = 5
DATA, PING = 0, 6  # frame types
ACK = 1


def sync_request() -> bytes:
    """Return a SyncFlags call whose flow control windows never need an update."""
    client = H2Connection()
    client.initiate_connection()
    client.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: WINDOW_SIZE})
    client.increment_flow_control_window(WINDOW_SIZE)
    headers = {
        ":method": "POST",
        ":scheme": "http",
        ":path": "/flagd.sync.v1.FlagSyncService/SyncFlags",
        ":authority": "localhost",
        "content-type": "application/grpc",
        "user-agent": "grpc-go/1",  # a provider that the node does not pace
    }
    client.send_headers(1, list(headers.items()))
    client.send_data(1, bytes(MESSAGE_PREFIX_SIZE), end_stream=True)
    return client.data_to_send()


class Stream:
    """Counts the documents on one connection, and acknowledges each PING."""

    def __init__(self, connection: socket.socket) -> None:
        self.documents = 0
        self._connection = connection
        self._input = b""
        self._missing_size = 0  # of the current document

    def read(self) -> None:
        received = self._connection.recv(1 << 16)
        if not received:
            raise ConnectionError("the server closed a sync stream")
        data = self._input + received
        while len(data) >= (end := FRAME_HEADER_SIZE + int.from_bytes(data[:3])):
            if data[3] == PING:
                self._connection.sendall(data[:4] + bytes([ACK]) + data[5:end])
            elif data[3] == DATA:
                self._count(data[FRAME_HEADER_SIZE:end])
            data = data[end:]
        self._input = data

    def _count(self, payload: bytes) -> None:
        if not self._missing_size:  # the node begins each document in a new frame
            self._missing_size = MESSAGE_PREFIX_SIZE + int.from_bytes(payload[1:MESSAGE_PREFIX_SIZE])
        self._missing_size -= len(payload)
        if not self._missing_size:
            self.documents += 1


@contextmanager
def sync_streams(host: str, port: int, requests: Sequence[bytes]) -> Iterator[selectors.BaseSelector]:
    """Open one stream for each request, and read its first document. The data of each key is its `Stream`."""
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with selectors.DefaultSelector() as selector, ExitStack() as stack:
        for request in requests:
            connection = stack.enter_context(socket.create_connection((host, port), timeout=TIMEOUT_S))
            connection.sendall(request)
            selector.register(connection, selectors.EVENT_READ, Stream(connection))
        _receive_document(selector)
        yield selector


def _receive_document(selector: selectors.BaseSelector) -> None:
    """Read until every stream has received another document."""
    waiting = {key.data: key.data.documents for key in selector.get_map().values()}
    deadline_s = time.monotonic() + TIMEOUT_S
    while waiting:
        if time.monotonic() > deadline_s:
            raise TimeoutError(f"{len(waiting)} streams received no document")
        for ready, _ in selector.select(1):
            stream = ready.data
            stream.read()
            if stream in waiting and stream.documents > waiting[stream]:
                del waiting[stream]


def read_for(selector: selectors.BaseSelector, time_s: float) -> None:
    end_s = time.monotonic() + time_s
    while (left_s := end_s - time.monotonic()) > 0:
        for ready, _ in selector.select(left_s):
            ready.data.read()
