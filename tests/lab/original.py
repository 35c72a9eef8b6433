"""A stand-in for the original Go program: a real Serf agent, and on the same address the program's HTTP service.

    any method  /get                            returns the value
    any method  /set/{value}                    stores the value with generation + 1, and returns it
    any method  /notify/{value}/{generation}    stores both if the generation exceeds its own; empty response
    every 2 s   POST /notify/...?notifier=NAME  to port 8080 of two random other alive members

It compares only generations, connects only to port 8080, and never reads a response. Tests may set `value` and
`generation` directly.
"""

import contextlib
import random
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import LoopingCall
from twisted.web.resource import Resource
from twisted.web.server import Request, Site

from tests.lab.http_client import HTTP_PORT
from tests.lab.sandbox import SerfAgent, request
from tests.support.waiting import reactor, started

NOTIFY_INTERVAL_S = 2.0
MEMBERS_TO_NOTIFY = 2


class Original:
    """One node of the original program.

    Attributes:
        agent: its Serf agent, not started yet; its name is the notifier's.
        value, generation: what the node holds.
        notified: what was sent to its /notify: method, value, generation and notifier.
    """

    def __init__(self, agent: SerfAgent) -> None:
        self.agent = agent
        self.value = 42
        self.generation = 0
        self.notified: list[tuple[str, int, int, str]] = []
        self._rounds = LoopingCall(lambda: started(self._round()))
        self._ended: Deferred[Any] | None = None
        self._port: Any = None

    async def start(self) -> Original:
        await self.agent.start()
        site = Site(_Routes(self))
        site.noisy = False
        self._port = reactor.listenTCP(HTTP_PORT, site, interface=self.agent.host)
        self._ended = self._rounds.start(NOTIFY_INTERVAL_S, now=False)
        return self

    async def close(self) -> None:
        if self._rounds.running:
            self._rounds.stop()
        if self._ended is not None:
            await self._ended
        if self._port is not None:
            await self._port.stopListening()

    def set(self, value: int) -> None:
        self.value, self.generation = value, self.generation + 1

    def notify(self, value: int, generation: int) -> None:
        if generation > self.generation:
            self.value, self.generation = value, generation

    async def _round(self) -> None:
        with contextlib.suppress(AssertionError):  # the agent has ended
            members = await self.agent.members()
            others = [m for m in members.values() if m["status"] == "alive" and m["name"] != self.agent.name]
            for member in random.sample(others, min(MEMBERS_TO_NOTIFY, len(others))):
                await self._send_notify(member["addr"].rpartition(":")[0])

    async def _send_notify(self, host: str) -> None:
        url = f"http://{host}:{HTTP_PORT}/notify/{self.value}/{self.generation}?notifier={self.agent.name}"
        with contextlib.suppress(Exception):  # like the original, ignore unresponsive members
            await request("POST", url, timeout_s=1.0)


class _Routes(Resource):
    isLeaf = True

    def __init__(self, original: Original) -> None:
        super().__init__()
        self._original = original

    def render(self, request: Request) -> bytes:
        original = self._original
        match request.path.decode().split("/")[1:]:
            case ["get"]:
                return b"%d" % original.value
            case ["set", value]:
                original.set(int(value))
                return b"%d" % original.value
            case ["notify", value, generation]:
                notifier = request.args.get(b"notifier", [b""])[0].decode()
                original.notified.append((request.method.decode(), int(value), int(generation), notifier))
                original.notify(int(value), int(generation))
                return b""
        request.setResponseCode(404)
        return b"404 page not found\n"
