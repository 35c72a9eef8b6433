"""The outages during which every client must be able to start, in any language.

A driver is a program that starts a client in one or more ways, from ONEVALUE_URL and
ONEVALUE_CACHE_DIR. For each way, it prints `read WAY VALUE` once it has started, and again when the string
`shop.source` changes. The value is "default" without a document, and "waiting" if that way reports only documents.
"""

import os
import re
import select
import socket
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from tests.lab.processes import Process
from tests.lab.sandbox import Node
from tests.support.client.scripted_node import Script, ScriptedNode, raw_response
from tests.support.waiting import at_once, eventually
from tools.loopback import reserve_port

PATIENCE_S = 90.0


def _hang(link: socket.socket, _request: bytes) -> None:
    link.settimeout(None)
    link.recv(1)


def _respond(status: int, detail: str) -> Script:
    return lambda link, _request: link.sendall(raw_response(status, {"status": status, "detail": detail}))


OUTAGES: dict[str, Script | None] = {
    "refused": None,
    "503": _respond(503, "this node is stopping; try another node"),
    "hang": _hang,
    "wrong-token": _respond(401, "unknown token"),
}


class Expected(NamedTuple):
    """What one way to start a client reads during any outage."""

    without_cache: str = "default"
    with_cache: str = "cached"


class Gateway:
    """A node's address as a client sees it. It stays the same through outages, because a cache belongs to a URL."""

    def __init__(self, node_url: str) -> None:
        self._node = urlsplit(node_url)
        self._port = reserve_port()
        self._serving = ExitStack()
        self.url = f"http://127.0.0.1:{self._port}"

    def serve(self, script: Script | None) -> None:
        """Drop all connections, and pass new ones to `script`. None refuses them."""
        self.close()
        if script is None:
            return
        server = self._serving.enter_context(closing(ScriptedNode(script)))
        listener = self._serving.enter_context(socket.create_server(("127.0.0.1", self._port)))
        thread = threading.Thread(target=server.serve, args=[listener], daemon=True)
        thread.start()
        self._serving.callback(thread.join)
        self._serving.callback(listener.shutdown, socket.SHUT_RDWR)

    def relay(self, link: socket.socket, request: bytes) -> None:
        with suppress(ValueError), socket.create_connection((self._node.hostname, self._node.port or 80)) as node:
            node.sendall(request)
            other_end = {link: node, node: link}
            while True:
                for source in select.select([link, node], [], [])[0]:  # raises ValueError after `close`
                    data = source.recv(65536)
                    if not data:
                        return
                    other_end[source].sendall(data)

    def close(self) -> None:
        self._serving.close()


async def _reads(driver: Process, expected: Mapping[str, str]) -> None:
    async def check() -> bool:
        driver.assert_running()
        latest = dict(re.findall(r"read (\S+) (\w+)\n", driver.output))
        assert latest == expected, f"{driver.name}: {set(expected.items()) - set(latest.items())}\n{driver.output}"
        return True

    await eventually(check, PATIENCE_S, f"{driver.name} reads what it should")


async def check_outages(node: Node, directory: Path, command: Sequence[str], ways: Mapping[str, Expected]) -> None:
    """Start the driver in each outage, with and without a cache. Afterwards, every way must follow the node.

    All cases run at once, so the table takes as long as one hang.
    """
    gateways = {outage: Gateway(node.url) for outage in OUTAGES}
    drivers: list[Process] = []

    def start(outage: str, cache: str) -> Process:
        name = f"{outage}-{cache}"
        environ = {"ONEVALUE_URL": gateways[outage].url, "ONEVALUE_CACHE_DIR": str(directory / name)}
        drivers.append(Process(f"{name}-{len(drivers)}", command, {**os.environ, **environ}, directory))
        return drivers[-1]

    async def all_read(group: Sequence[Process], value_of: Callable[[Expected], str]) -> None:
        for driver in group:
            await _reads(driver, {way: value_of(expected) for way, expected in ways.items()})

    try:
        await node.call("PUT", "/v1/value", json={"shop": {"source": "cached"}})
        for gateway in gateways.values():
            gateway.serve(gateway.relay)
        await all_read([start(outage, "cache") for outage in OUTAGES], lambda _: "cached")
        await at_once(*(driver.kill() for driver in drivers))

        await node.call("PUT", "/v1/value", json={"shop": {"source": "node"}})
        for outage, script in OUTAGES.items():
            gateways[outage].serve(script)
        cold = [start(outage, "empty") for outage in OUTAGES]
        warm = [start(outage, "cache") for outage in OUTAGES]
        await all_read(cold, lambda expected: expected.without_cache)
        await all_read(warm, lambda expected: expected.with_cache)

        for gateway in gateways.values():
            gateway.serve(gateway.relay)
        await all_read([*cold, *warm], lambda _: "node")
    finally:
        await at_once(*(driver.kill() for driver in drivers))
        for gateway in gateways.values():
            gateway.close()
