"""Thousands of minimal programs with TLS, in one process. They send the requests of the Python client.

Real programs would have machines of their own, so these do as little as they can, and verify no certificate.
"""

import asyncio
import gc
import json
import multiprocessing
import re
import resource
import ssl
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from itertools import cycle
from random import Random
from typing import Any, NamedTuple

from onevalue.client.blocking.nodes import TIMEOUT_S
from onevalue.client.streams.receipts import RETRY_S
from onevalue.client.streams.reconnection import Reconnection, failure_pauses, hedge_delays
from onevalue.common.protocol.fitness import FAST_HEARTBEATS_HEADER, FITNESS_HEADER, STANDBY_HEADER
from onevalue.common.protocol.keep_open import KEEP_OPEN
from onevalue.store.state import generation_of
from tools.bench.processes import POLL_S

FIRST_ADDRESS = IPv4Address("127.250.0.1")  # beyond those of tools/loopback.py
PROGRAMS_PER_HOST = 20
EVENT_SIZE_MAX = 1 << 20
STARTING_MAX = 40  # the programs that start at the same time
END_OF_CHUNK = b"\n\n\r\n"
FAILURES = (OSError, asyncio.IncompleteReadError)

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class _Stream(NamedTuple):
    host: str
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    first_events: bytes


@dataclass
class Programs:
    """Programs that follow the first of `hosts`. When it dies, they reconnect on the real client's schedule.

    Attributes:
        are_standbys: whether these are the programs' standby streams, which spread over the other hosts.
        keeps_connections: its `value` says whether they ask to keep the connections of their receipts.
        received, confirmed: the generation of each program's last state, and of its last successful receipt.
        received_at: the Unix time of each program's last state.
        handshakes: its `value` counts the completed TLS handshakes.
    """

    count: int
    hosts: Sequence[str]
    port: int
    token: str
    are_standbys: bool = False
    keeps_connections: Any = field(init=False)
    received: Any = field(init=False)
    received_at: Any = field(init=False)
    confirmed: Any = field(init=False)
    handshakes: Any = field(init=False)

    def __post_init__(self) -> None:
        self.keeps_connections = multiprocessing.RawValue("b", 0)
        self.handshakes = multiprocessing.RawValue("q", 0)
        self.received = multiprocessing.RawArray("q", self.count)
        self.received_at = multiprocessing.RawArray("d", self.count)
        self.confirmed = multiprocessing.RawArray("q", self.count)

    @contextmanager
    def running(self) -> Iterator[int]:
        """Yield the id of their process."""
        process = multiprocessing.Process(target=self._main)
        process.start()
        try:
            yield process.pid
        finally:
            process.kill()
            process.join()

    def _main(self) -> None:
        _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
        asyncio.sslproto.SSLProtocol.max_size = 16384  # type: ignore[attr-defined]  # or each connection takes 256 KiB
        gc.disable()  # a collection would stall all programs at once
        asyncio.run(self._run())

    async def _run(self) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        tasks = []
        started = self.received if self.are_standbys else self.confirmed
        for number in range(self.count):
            tasks.append(asyncio.create_task(_Program(self, number, context).run()))
            while number >= STARTING_MAX and not started[number - STARTING_MAX]:  # noqa: ASYNC110  # no event
                await asyncio.sleep(POLL_S)
        await asyncio.gather(*tasks)


class _Program:
    def __init__(self, programs: Programs, number: int, context: ssl.SSLContext) -> None:
        self._programs = programs
        self._number = number
        self._context = context
        self._kept: Connection | None = None
        self._held = ""

    async def run(self) -> None:
        hosts = self._programs.hosts
        if self._programs.are_standbys:
            await self._follow(await self._open(hosts[1 + self._number % (len(hosts) - 1)]))
        reconnection = Reconnection(hosts, Random(self._number))
        stream = await self._open(hosts[0])
        while True:
            reconnection.backoff.reset()
            with closing(stream.writer), suppress(*FAILURES):
                await self._follow(stream)
            self._kept = None
            await asyncio.sleep(reconnection.after_loss(stream.host, 0.0, time.monotonic(), had_state=True))
            stream = await self._race(reconnection)

    async def _race(self, reconnection: Reconnection) -> _Stream:
        """Try the nodes as `Subscription` does, and close the attempts that lose."""
        hosts = cycle(reconnection.urls)
        delays_s = hedge_delays(len(reconnection.urls))
        pauses_s = failure_pauses(len(reconnection.urls), reconnection.backoff)
        attempts: set[asyncio.Task[_Stream]] = set()
        while True:
            attempts.add(asyncio.create_task(self._open(next(hosts))))
            next_attempt_s = time.monotonic() + next(delays_s)
            while attempts and (left_s := next_attempt_s - time.monotonic()) > 0:
                done, attempts = await asyncio.wait(attempts, timeout=left_s, return_when=asyncio.FIRST_COMPLETED)
                if streams := [attempt.result() for attempt in done if attempt.exception() is None]:
                    for attempt in attempts:
                        attempt.cancel()
                    for stream in streams[1:]:
                        stream.writer.transport.abort()
                    return streams[0]
                if done:
                    next_attempt_s = min(next_attempt_s, time.monotonic() + next(pauses_s))
            if not attempts:
                delays_s = hedge_delays(len(reconnection.urls))
                await asyncio.sleep(next_attempt_s - time.monotonic())

    async def _open(self, host: str) -> _Stream:
        headers = f"OneValue-Program: app{self._number % 50}\r\nOneValue-Process: {self._number:016x}\r\n"
        if self._programs.are_standbys:
            headers = f"{STANDBY_HEADER}: true\r\n{FAST_HEARTBEATS_HEADER}: true\r\n"
        headers += f"OneValue-Patches: true\r\nOneValue-Cursor: {{}}\r\n{self._held}"
        headers += f"{FITNESS_HEADER}: true\r\n"
        async with asyncio.timeout(TIMEOUT_S):
            reader, writer = await self._connect(host)
            try:
                writer.write(self._head("GET /v1/watch", host, headers))
                return _Stream(host, reader, writer, await reader.readuntil(END_OF_CHUNK))
            except BaseException:
                writer.transport.abort()
                raise

    async def _follow(self, stream: _Stream) -> None:
        receipts: asyncio.Queue[dict[str, str]] = asyncio.Queue()
        sender = asyncio.create_task(self._send_receipts(stream.host, receipts))
        stream_id = ""
        events = stream.first_events
        try:
            while True:
                if found := re.search(rb"event: receipts\ndata: (.*)\n", events):
                    stream_id = found[1].decode()
                if tags := re.findall(rb"\nid: (.*)\n", events):
                    tag = tags[-1].decode()
                    self._held = f"OneValue-Held: {tag}\r\n"
                    self._note_state(generation_of(tag))
                    if stream_id:
                        receipts.put_nowait({"id": stream_id, "tag": tag})
                events = await stream.reader.readuntil(END_OF_CHUNK)
        finally:
            sender.cancel()

    def _note_state(self, generation: int) -> None:
        if generation > self._programs.received[self._number]:
            self._programs.received_at[self._number] = time.time()
            self._programs.received[self._number] = generation

    async def _send_receipts(self, host: str, receipts: asyncio.Queue[dict[str, str]]) -> None:
        while True:
            receipt = await receipts.get()
            while receipts.empty():  # or else a newer receipt replaces it
                with suppress(*FAILURES):
                    async with asyncio.timeout(TIMEOUT_S):
                        await self._confirm(host, json.dumps(receipt).encode())
                    self._programs.confirmed[self._number] = generation_of(receipt["tag"])
                    break
                await asyncio.sleep(RETRY_S)

    async def _confirm(self, host: str, body: bytes) -> None:
        if (kept := self._kept) is not None:
            self._kept = None
            with suppress(*FAILURES):  # the node needed the room
                await self._post(kept, host, body)
                return
        await self._post(await self._connect(host), host, body)

    async def _post(self, connection: Connection, host: str, body: bytes) -> None:
        reader, writer = connection
        wish = KEEP_OPEN if self._programs.keeps_connections.value else "close"
        headers = f"Connection: {wish}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n"
        try:
            writer.write(self._head("POST /v1/heartbeat", host, headers) + body)
            response = await reader.readuntil(b"}")
            if not response.startswith(b"HTTP/1.1 200"):
                raise ConnectionError(f"{host} has refused a receipt")
            if KEEP_OPEN.lower().encode() in response.lower():
                self._kept = connection
        finally:
            if self._kept is None:
                writer.transport.abort()

    async def _connect(self, host: str) -> Connection:
        source = (str(FIRST_ADDRESS + self._number // PROGRAMS_PER_HOST), 0)
        port = self._programs.port
        opened = await asyncio.open_connection(host, port, ssl=self._context, local_addr=source, limit=EVENT_SIZE_MAX)
        self._programs.handshakes.value += 1
        return opened

    def _head(self, line: str, host: str, headers: str) -> bytes:
        common = f"Host: {host}\r\nUser-Agent: onevalue\r\nAuthorization: Bearer {self._programs.token}\r\n"
        return f"{line} HTTP/1.1\r\n{common}{headers}\r\n".encode()
