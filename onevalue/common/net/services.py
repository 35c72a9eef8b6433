"""Base classes of services that listen on a port, or keep clients connected."""

import os
import socket
from collections.abc import Sequence
from typing import Any

from twisted.application.service import Service
from twisted.internet.address import IPv4Address, IPv6Address, UNIXAddress
from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.internet.endpoints import TCP4ServerEndpoint, TCP6ServerEndpoint
from twisted.internet.interfaces import (
    IAddress,
    IListeningPort,
    IProtocolFactory,
    IStreamServerEndpoint,
)
from twisted.internet.protocol import Protocol, ServerFactory
from twisted.internet.tcp import Port
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.monitoring.logs import LimitedLog
from onevalue.common.monitoring.metrics import ClientFigures
from onevalue.common.net.connections_per_host import ConnectionsPerHost
from onevalue.common.net.early_ports import EarlyPorts
from onevalue.common.scheduling.scheduler import cancel
from onevalue.common.types import Address, Reactor, host_port

STOP_GRACE_S = 1.0  # how long connected clients have to read their responses when a service stops

ACCEPT_QUEUE_MAX = 4096
"""The listen backlog.

Twisted's default is 50. When thousands of watchers reconnect at once, the kernel drops the excess, and those clients
retry only after 1 s, 2 s, 4 s and so on.
"""

ACCEPTS_PER_TURN_MAX = 100
"""Twisted accepts more connections in each turn while a queue lasts. A gRPC stream takes a millisecond to set up."""

CONNECTIONS_PERCENT_MAX = 20
"""The share of the node's connection limit for each server that programs use besides HTTP, which gets the rest.

Further connections are closed.
"""


class ListeningService(Service):
    """Base of services that listen on an endpoint. A subclass sets `stop_time_s`, `_log` and `_factory`.

    Unlike `StreamServerEndpointService`, which only logs the error, this service fails to start if it cannot listen.
    """

    stop_time_s: float  # the longest time that a stop may take
    _log: Logger

    _factory: IProtocolFactory

    def __init__(self, endpoint: IStreamServerEndpoint) -> None:
        self._endpoint = endpoint
        self._listening: Deferred[IListeningPort] | None = None
        self._port: IListeningPort | None = None

    def privilegedStartService(self) -> None:
        """Listen before twistd drops its privileges, so that ports below 1024 are possible.

        Raises:
            CannotListenError: the port is taken or forbidden. The service has not started.
        """
        self._listen()
        super().privilegedStartService()

    def startService(self) -> None:
        """Listen, unless `privilegedStartService` has done so.

        Raises:
            CannotListenError: the port is taken or forbidden.
        """
        self._listen()
        super().startService()

    def _about_to_listen(self) -> None:
        """Prepare for the first client, just before the port opens."""

    def _not_listening(self) -> None:
        """Undo the preparations of `_about_to_listen` after the port could not be opened."""

    def _listens(self, port: IListeningPort) -> None:
        self._port = port
        _lengthen_queue(port)

    def _close_port(self) -> Deferred[None]:
        """Close the port. The result fires when it is closed; errors are logged."""
        listening = self._listening
        self._listening = None
        if listening is not None:
            listening.cancel()  # the endpoint may not listen yet
        port = self._port
        self._port = None
        if port is None:
            return succeed(None)
        closed: Deferred[Any] = maybeDeferred(port.stopListening)
        closed.addErrback(lambda failure: self._log.failure("closing the port of {name}", failure, name=self.name))
        return closed

    def _listen(self) -> None:
        if self._listening is not None:
            return
        failures: list[Failure] = []
        self._about_to_listen()
        self._listening = self._endpoint.listen(self._factory)
        self._listening.addCallback(self._listens).addErrback(failures.append)
        if failures:
            self._listening = None
            self._not_listening()
            failures[0].raiseException()


class ClientsService(ListeningService, ServerFactory):
    """Base of the non-HTTP servers, whose clients stay connected.

    A subclass sets `name`, `meaning` and `requests`, and has a `buildProtocol` that admits at most `connections_max`
    clients. Each connection adds itself to `connections`, and calls `forget` when it is lost.

    Attributes:
        connections: the open connections. Each has the methods `close_when_flushed` (close gracefully) and `abort`.
    """

    noisy = False
    stop_time_s = STOP_GRACE_S
    _log = Logger()

    meaning: str  # the server's name in messages, such as "agent RPC"
    name: str
    requests: dict[str, int]

    def __init__(
        self, reactor: Reactor, address: Address | IStreamServerEndpoint, connections_max: int, events: Sequence[str]
    ) -> None:
        if isinstance(address, tuple):
            host, port = address
            kind = TCP6ServerEndpoint if ":" in host else TCP4ServerEndpoint
            address = kind(EarlyPorts(reactor), port, interface=host)
        super().__init__(address)
        self._factory = self
        self.reactor = reactor
        self.connections_max = connections_max
        self.connections: dict[Any, Any] = {}
        self.hosts = ConnectionsPerHost()
        self.lines = LimitedLog(self._log, reactor.seconds)
        self.events = dict.fromkeys(events, 0)
        self._at = ""
        self._emptied: Deferred[None] | None = None

    def stopService(self) -> Deferred[None]:
        """Close the port, then each connection after its last response.

        Fire when all are closed, within `stop_time_s`.
        """
        super().stopService()
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        await self._close_port()
        await self._close_gracefully()

    def figures(self) -> ClientFigures:
        counts = len(self.connections), self.connections_max, self.requests, self.events
        return ClientFigures(self.name, f"the {self.meaning}", self._at, *counts)

    def admits(self, peer: IAddress | None) -> bool:
        if isinstance(self._port, Port):
            self._port.numberAccepts = min(self._port.numberAccepts, ACCEPTS_PER_TURN_MAX)
        limit = self.connections_max
        has_room = len(self.connections) < limit and self.hosts.admit(peer, limit) and bool(self.running)
        if not has_room:
            self.events["clients_refused"] += 1
        return has_room

    def forget(self, client: object) -> None:
        self.connections.pop(client, None)
        if not self.connections and self._emptied is not None:
            emptied = self._emptied
            self._emptied = None
            emptied.callback(None)

    def abort_all(self) -> None:
        for connection in list(self.connections.values()):
            connection.abort()

    async def _close_gracefully(self) -> None:
        """Close each connection once it is flushed, and abort the rest after STOP_GRACE_S."""
        for connection in list(self.connections.values()):
            connection.close_when_flushed()
        if self.connections:
            abort = self.reactor.callLater(STOP_GRACE_S, self.abort_all)
            self._emptied = Deferred()
            await self._emptied
            cancel(abort)

    def _listens(self, port: IListeningPort) -> None:
        super()._listens(port)
        self._at = readable_address(port.getHost())
        self._log.info("{meaning} at {address}", meaning=self.meaning, address=self._at)


class ClientConnection(Protocol):
    """Base of the connections of a `ClientsService`. The transport pauses one while its client is not reading."""

    transport: Any  # ITransport lacks methods that every transport has
    _host: str | None = None

    def stopProducing(self) -> None:
        """Do nothing: `connectionLost` follows."""

    def _register(self, service: ClientsService, key: object) -> None:
        peer = self.transport.getPeer()
        if not isinstance(peer, UNIXAddress):
            self.transport.setTcpNoDelay(True)  # a push and a reply may be sent back to back
            self.transport.setTcpKeepAlive(True)  # frees the slot of a client whose host has vanished
        self.transport.registerProducer(self, True)
        self._host = service.hosts.add(peer)
        service.connections[key] = self

    def _unregister(self, service: ClientsService, key: object) -> None:
        service.hosts.remove(self._host)
        service.forget(key)


def share_of(connections_max: int) -> int:
    return max(1, connections_max * CONNECTIONS_PERCENT_MAX // 100)


def _lengthen_queue(port: IListeningPort) -> None:
    """Raise the listen backlog, unless systemd opened the socket, in which case `backlog` is None."""
    handle = getattr(port, "socket", None)
    length = getattr(port, "backlog", None)
    if isinstance(handle, socket.socket) and length is not None and length < ACCEPT_QUEUE_MAX:
        handle.listen(ACCEPT_QUEUE_MAX)  # on a listening socket, listen() only changes the backlog


def readable_address(address: IAddress) -> str:
    if isinstance(address, IPv4Address | IPv6Address):
        return host_port(address.host, address.port)
    if isinstance(address, UNIXAddress) and address.name:
        return os.fsdecode(address.name)
    return str(address)
