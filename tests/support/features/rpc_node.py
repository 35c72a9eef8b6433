"""An in-memory node with its Serf RPC server, and clients for it. The whole engine runs on the test's reactor."""

import os
import random
from collections.abc import Mapping
from typing import Any

import msgpack
from twisted.internet.testing import StringTransport
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Address, Incarnation
from onevalue.features.serf_rpc.commands import sections
from onevalue.features.serf_rpc.server import RpcConnection, RpcService
from onevalue.gossip.agent import rpc
from onevalue.gossip.agent.rpc import encode_request
from onevalue.gossip.serf.core import Serf
from onevalue.gossip.serf.join_addresses import Dialler
from onevalue.gossip.service import GossipService
from onevalue.gossip.settings import LAN, SerfSettings
from onevalue.gossip.transport import Sockets
from onevalue.gossip.wire.encryption import Envelope, Keyring
from onevalue.gossip.wire.memberlist_messages import Alive
from onevalue.gossip.wire.packets import encode_message
from onevalue.gossip.wire.serf_messages import encode_tags
from tests.support.gossip.memory_reactor import GossipReactor, Names
from tests.support.gossip.swim_net import VSN

OWN: Address = ("10.0.0.1", 7946)
OTHER: Address = ("10.0.0.2", 7946)
TAGS = {"http": "http:8080", "role": "web"}


class Client:
    """One client, and the responses that it received."""

    def __init__(self, bench: RpcTestCase) -> None:
        protocol = bench.rpc.buildProtocol(None)
        assert isinstance(protocol, RpcConnection)
        self.protocol = protocol
        self.transport = StringTransport(lenient=True)
        self.objects: list[Any] = []
        self._bench = bench
        self._unpacker = msgpack.Unpacker(strict_map_key=False, unicode_errors="surrogateescape")
        protocol.makeConnection(self.transport)

    @property
    def is_closed(self) -> bool:
        return bool(self.transport.disconnecting)

    @property
    def is_aborted(self) -> bool:
        """Whether the node has aborted the connection."""
        return bool(self.transport.disconnected)

    def send(self, data: bytes) -> list[Any]:
        """Send bytes, and return the objects received in the next turns."""
        self.protocol.dataReceived(data)
        return self.more()

    def call(self, command: str, seq: int, body: object | None = None) -> list[Any]:
        """Send a request, and return the response without its success header."""
        found = self.send(encode_request(command, seq, body))
        return found[1:] if found[:1] == [{"Error": "", "Seq": seq}] else found

    def more(self) -> list[Any]:
        self._bench.turn()
        self._unpacker.feed(self.transport.value())
        self.transport.clear()
        return list(self._unpacker)

    def greet(self) -> Client:
        assert self.send(encode_request("handshake", 0, rpc.Handshake())) == [{"Error": "", "Seq": 0}]
        return self

    def lose(self) -> None:
        self.protocol.connectionLost(Failure(ConnectionError()))


class RpcTestCase(SynchronousTestCase):
    key = ""
    keys: tuple[bytes, ...] = ()

    def setUp(self) -> None:
        self.reactor = GossipReactor()
        self.names = Names()
        self.reactor.nameResolver = self.names
        self.envelope = Envelope(keyring=Keyring(self.keys, os.urandom)) if self.keys else Envelope()
        self.serf = Serf(
            name="n1",
            addr=bytes([10, 0, 0, 1]),
            port=OWN[1],
            tags=TAGS,
            swim_settings=LAN,
            settings=SerfSettings(),
            rng=random.Random(1),
            envelope=self.envelope,
            held_events=["onevalue"],
        )
        self.gossip = GossipService(
            reactor=self.reactor,
            name="n1",
            serf=self.serf,
            dialler=Dialler([], SerfSettings(), [OWN], rng=random.Random(1)),
            transport=Sockets(
                reactor=self.reactor, bind=OWN, envelope=self.envelope, stream_time_max_s=LAN.stream_timeout_s
            ),
            envelope=self.envelope,
        )
        self.leaves = 0
        self.rpc = RpcService(
            reactor=self.reactor,
            address=("0.0.0.0", 7373),
            side=self.gossip.serf_side,
            stats=self.stats,
            leave=self.leave,
            key=self.key,
        )
        self.gossip.startService()
        self.rpc.startService()
        self.addCleanup(self.rpc.stopService)

    def leave(self) -> None:
        """Count the call instead of exiting."""
        self.leaves += 1

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return sections(self.gossip.serf_side, encrypted=bool(self.keys), version="1")

    def client(self) -> Client:
        return Client(self).greet()

    def turn(self) -> None:
        """Let some turns pass, and deliver the node's packets to itself in each."""
        for _ in range(5):
            self.reactor.advance(0)
            self.deliver()

    def deliver(self) -> list[bytes]:
        """Deliver the node's packets to itself, and return those to others."""
        [port] = self.reactor.udp_ports
        written, port.written = port.written, []
        for data, address in written:
            if address == OWN:
                self.receive(data, OWN)
        return [data for data, address in written if address != OWN]

    def receive(self, data: bytes, source: Address = OTHER) -> None:
        self.reactor.udp_ports[0].protocol.datagramReceived(data, source)

    def receive_alive_of(self, name: str, last: int = 2, **tags: str) -> None:
        """Deliver an alive message for a member at 10.0.0.`last`."""
        meta = encode_tags(tags)
        alive = Alive(Incarnation(1), name, bytes([10, 0, 0, last]), OTHER[1], meta, VSN)
        self.receive(self.envelope.seal_packet(encode_message(alive)))

    def wait(self, seconds: float) -> None:
        for _ in range(int(seconds * 10)):
            self.reactor.advance(0.1)
            self.deliver()

    def own_tags(self) -> Mapping[str, str]:
        return self.gossip.serf_side.tags
