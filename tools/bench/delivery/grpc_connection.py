"""Just enough gRPC for etcd's put and watch. Python's gRPC library would add its own threads to etcd's time."""

import socket

from h2.connection import H2Connection
from h2.events import Event, TrailersReceived
from h2.settings import SettingCodes

from tests.lab.http_client import HTTP_PORT
from tools.bench.processes import TIMEOUT_S
from tools.bench.sync_clients import MESSAGE_PREFIX_SIZE, WINDOW_SIZE

_LENGTH_DELIMITED = 2


def field(number: int, content: bytes) -> bytes:
    """Encode a protobuf field of the type bytes, or one that holds a message."""
    head = bytearray([number << 3 | _LENGTH_DELIMITED])
    size = len(content)
    while size >> 7:
        head.append(size & 0x7F | 0x80)
        size >>= 7
    head.append(size)
    return bytes(head) + content


class GrpcConnection:
    """Frames are built before the clock starts, and parsed after it has stopped."""

    def __init__(self, host: str) -> None:
        self._socket = socket.create_connection((host, HTTP_PORT), TIMEOUT_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._unparsed = b""
        self._h2 = H2Connection()
        self._h2.initiate_connection()
        self._h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: WINDOW_SIZE})
        self._h2.increment_flow_control_window(WINDOW_SIZE)
        self.send(self._h2.data_to_send())
        self._receive()
        self.parse()

    def frames_of_call(self, method: str, message: bytes, *, is_stream: bool = False) -> bytes:
        headers = {
            ":method": "POST",
            ":scheme": "http",
            ":path": method,
            ":authority": "localhost",
            "content-type": "application/grpc",
            "te": "trailers",
        }
        stream_id = self._h2.get_next_available_stream_id()
        self._h2.send_headers(stream_id, list(headers.items()))
        self._h2.send_data(stream_id, len(message).to_bytes(MESSAGE_PREFIX_SIZE) + message, end_stream=not is_stream)
        return self._h2.data_to_send()

    def send(self, frames: bytes) -> None:
        self._socket.sendall(frames)

    def read_until(self, text: bytes) -> None:
        while text not in self._unparsed:
            self._receive()

    def require_success(self) -> None:
        """Wait for the end of a call, and raise ConnectionError unless its status is OK."""
        while True:
            self._receive()
            for event in self.parse():
                if isinstance(event, TrailersReceived):
                    if (b"grpc-status", b"0") not in event.headers:
                        raise ConnectionError(f"a gRPC call has failed: {event.headers}")
                    return

    def parse(self) -> list[Event]:
        """Parse what has arrived, and acknowledge its settings and pings."""
        events = self._h2.receive_data(self._unparsed)
        self._unparsed = b""
        self.send(self._h2.data_to_send())
        return events

    def close(self) -> None:
        self._socket.close()

    def _receive(self) -> None:
        data = self._socket.recv(1 << 16)
        if not data:
            raise ConnectionError("the server has closed a gRPC connection")
        self._unparsed += data
