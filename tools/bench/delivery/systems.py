"""How each system is loaded with flags, written to, and watched."""

import json
import os
import selectors
import sys
from base64 import b64encode
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from typing import Any, Protocol, override

from onevalue.common.protocol.preferences import PREFER_HEADER, RETURN_MINIMAL
from tests.lab.http_client import HTTP_PORT
from tests.lab.releases import ROOT
from tools.bench.delivery.grpc_connection import GrpcConnection, field
from tools.bench.processes import TIMEOUT_S, Server, piped

TRANSACTION_LENGTH = 64  # Consul's limit

PROGRAM = """
import os, threading, onevalue

flags = onevalue.watch()
flags.observe(lambda reading: os.write(1, b"%d\\n" % reading.generation), initial=True)
threading.Event().wait()
"""

Request = tuple[str, str, bytes]
Flags = dict[str, dict[str, Any]]


class Writer(Protocol):
    """An open connection to the server that takes the writes."""

    def prepare(self, team: str, name: str, text: str) -> Callable[[], None]:
        """Return a function that sends the write."""

    def require_success(self) -> None:
        """Wait for the response."""

    def close(self) -> None: ...


class HttpWriter:
    def __init__(self, server: Server, writing: Callable[[str, str, str], Request]) -> None:
        self._writing = writing
        self._connection = server.connect()
        self._connection.connect()

    def prepare(self, team: str, name: str, text: str) -> Callable[[], None]:
        return partial(self._connection.request, *self._writing(team, name, text), {PREFER_HEADER: RETURN_MINIMAL})

    def require_success(self) -> None:
        response = self._connection.getresponse()
        body = response.read()
        if response.status != 200:
            raise ConnectionError(f"a write at {self._connection.host} returned {response.status}: {body[:200]!r}")

    def close(self) -> None:
        self._connection.close()


class GrpcWriter(GrpcConnection):
    def prepare(self, team: str, name: str, text: str) -> Callable[[], None]:
        put = field(1, f"{team}/{name}".encode()) + field(2, text.encode())
        return partial(self.send, self.frames_of_call("/etcdserverpb.KV/Put", put))


class System:
    """A cluster with flags, and a watcher at its second server."""

    def __init__(self, servers: Sequence[Server], flags: Flags) -> None:
        self.writer = servers[0]
        self._watcher = servers[1].connect()
        for request in self.loading(flags):
            self.writer.request(*request)
        self.watch()

    def loading(self, flags: Flags) -> Iterator[Request]:
        raise NotImplementedError

    def writing(self, team: str, name: str, text: str) -> Request:
        raise NotImplementedError

    def connect(self) -> Writer:
        return HttpWriter(self.writer, self.writing)

    def watch(self) -> None:
        """Open the watcher's stream, if it has one."""

    def expect(self, team: str, name: str) -> None:
        """Send the watcher's request, if it needs one for each change."""

    def receive(self, text: str) -> None:
        raise NotImplementedError

    def close(self) -> None:
        self._watcher.close()


class OneValue(System):
    def __init__(self, servers: Sequence[Server], flags: Flags) -> None:
        self._node = servers[1]
        self._program: selectors.BaseSelector | None = None
        super().__init__(servers, flags)

    def loading(self, flags: Flags) -> Iterator[Request]:
        yield "PUT", "/v1/value?force=true&ack=all&timeout=20", json.dumps(flags).encode()

    def writing(self, team: str, name: str, text: str) -> Request:
        return "PATCH", "/v1/value", json.dumps({team: {name: text}}).encode()

    def watch(self) -> None:
        self._stream = _patch_stream(self._watcher)

    def receive(self, text: str) -> None:
        if self._program is None:
            _read_until(self._stream, text)
        else:
            _read_line(self._program)

    @contextmanager
    def program(self, directory: Path) -> Iterator[None]:
        """Replace the watcher with a Python program, whose observer prints a line for each change."""
        self._watcher.close()
        environ = {"PYTHONPATH": str(ROOT), "ONEVALUE_URL": f"http://{self._node.host}:{HTTP_PORT}"}
        if (credentials := self._node.credentials) is not None:
            environ["ONEVALUE_URL"] = f"https://{self._node.host}:{HTTP_PORT}"
            environ["ONEVALUE_CA_FILE"] = credentials.ca_file
            environ["ONEVALUE_TOKEN"] = credentials.authorization.removeprefix("Bearer ")
        with (
            piped([sys.executable, "-c", PROGRAM], environ, directory) as (_, output),
            selectors.DefaultSelector() as self._program,
        ):
            self._program.register(output, selectors.EVENT_READ)
            _read_line(self._program)
            yield
        self._program = None
        self.watch()


class Etcd(System):
    def loading(self, flags: Flags) -> Iterator[Request]:
        for batch in _batches(flags):
            puts = [{"request_put": {"key": _base64(key), "value": _base64(text)}} for key, text in batch]
            yield "POST", "/v3/kv/txn", json.dumps({"success": puts}).encode()

    def writing(self, team: str, name: str, text: str) -> Request:
        return "POST", "/v3/kv/put", json.dumps({"key": _base64(f"{team}/{name}"), "value": _base64(text)}).encode()

    def watch(self) -> None:
        all_keys = {"key": _base64("\0"), "range_end": _base64("\0")}
        self._watcher.request("POST", "/v3/watch", json.dumps({"create_request": all_keys}))
        self._stream = self._watcher.getresponse()

    def receive(self, text: str) -> None:
        _read_until(self._stream, _base64(text))


class EtcdGrpc(Etcd):
    """etcd's own API, instead of its JSON gateway."""

    def connect(self) -> Writer:
        return GrpcWriter(self.writer.host)

    def watch(self) -> None:
        all_keys = field(1, b"\0") + field(2, b"\0")
        self._grpc = GrpcConnection(self._watcher.host)
        self._grpc.send(self._grpc.frames_of_call("/etcdserverpb.Watch/Watch", field(1, all_keys), is_stream=True))
        self._grpc.read_until(b"\x18\x01")  # the field `created`

    @override
    def expect(self, team: str, name: str) -> None:
        self._grpc.parse()

    def receive(self, text: str) -> None:
        self._grpc.read_until(text.encode())

    def close(self) -> None:
        self._grpc.close()


class Consul(System):
    """Its watcher names the key, because a blocking query for a prefix would return all flags."""

    def loading(self, flags: Flags) -> Iterator[Request]:
        for batch in _batches(flags):
            sets = [{"KV": {"Verb": "set", "Key": key, "Value": _base64(text)}} for key, text in batch]
            yield "PUT", "/v1/txn", json.dumps(sets).encode()

    def writing(self, team: str, name: str, text: str) -> Request:
        return "PUT", f"/v1/kv/{team}/{name}", text.encode()

    def expect(self, team: str, name: str) -> None:
        path = f"/v1/kv/{team}/{name}?raw"
        self._watcher.request("GET", path)
        response = self._watcher.getresponse()
        response.read()
        self._watcher.request("GET", f"{path}&index={response.headers['X-Consul-Index']}")

    def receive(self, text: str) -> None:
        if (body := self._watcher.getresponse().read()) != text.encode():
            raise RuntimeError(f"Consul's watcher got {body!r} instead of {text}")


def _patch_stream(connection: HTTPConnection) -> HTTPResponse:
    """Watch a node as our clients do, and skip the first event, which has the whole document."""
    connection.request("GET", "/v1/watch", headers={"OneValue-Patches": "1"})
    stream = connection.getresponse()
    _read_until(stream, "data:")
    return stream


def _read_line(program: selectors.BaseSelector) -> None:
    if not any(os.read(ready.fd, 1024) for ready, _ in program.select(TIMEOUT_S)):
        raise ConnectionError("the Python program has not reported a change")


def _read_until(stream: HTTPResponse, text: str) -> None:
    if not any(text.encode() in line for line in stream):
        raise ConnectionError(f"a stream ended before {text}")


def _batches(flags: Flags) -> Iterator[list[tuple[str, str]]]:
    entries = [(f"{team}/{name}", json.dumps(flag)) for team, group in flags.items() for name, flag in group.items()]
    for start in range(0, len(entries), TRANSACTION_LENGTH):
        yield entries[start : start + TRANSACTION_LENGTH]


def _base64(text: str) -> str:
    return b64encode(text.encode()).decode()
