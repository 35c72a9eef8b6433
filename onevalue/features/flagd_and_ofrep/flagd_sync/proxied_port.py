"""`--flagd-proxied`: a second port of the sync server, where each connection begins with a PROXY protocol header.

Anyone who reaches the port can write that header. So its address only names the program's host, and connection limits
apply to the real peer.
"""

from contextlib import suppress
from ipaddress import ip_address
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IListeningPort, IProtocolFactory, IStreamServerEndpoint
from twisted.internet.protocol import ServerFactory
from twisted.protocols.haproxy import proxyEndpoint
from twisted.protocols.policies import ProtocolWrapper, WrappingFactory
from zope.interface import implementer

from onevalue.common.monitoring.logs import class_log
from onevalue.common.net.addresses import http_at
from onevalue.common.net.connections_per_host import remote_host
from onevalue.common.net.early_ports import EarlyPorts
from onevalue.common.net.services import STOP_GRACE_S, ListeningService, readable_address
from onevalue.common.types import Address
from onevalue.features.flagd_and_ofrep.flagd_sync.server import Connection, SyncService
from onevalue.node.options.http_endpoint import endpoint_of


class ProxiedPort(ListeningService):
    """Accepts connections for a `SyncService`, which counts and closes them."""

    name = "flagd-proxied"
    stop_time_s = STOP_GRACE_S
    _log = class_log("onevalue.features.flags.flagd_sync.proxied_port.ProxiedPort")

    def __init__(self, service: SyncService, address: Address) -> None:
        endpoint = endpoint_of(EarlyPorts(service.reactor), http_at(*address).description)
        super().__init__(proxyEndpoint(_CheckedEndpoint(endpoint)))
        factory = ServerFactory.forProtocol(lambda: _ProxiedConnection(service))
        factory.noisy = False
        self._factory = factory

    def stopService(self) -> Deferred[None]:
        super().stopService()
        return self._close_port()

    def _listens(self, port: IListeningPort) -> None:
        super()._listens(port)
        self._log.info("flagd sync protocol for proxies at {address}", address=readable_address(port.getHost()))


@implementer(IStreamServerEndpoint)
class _CheckedEndpoint:
    def __init__(self, endpoint: IStreamServerEndpoint) -> None:
        self._endpoint = endpoint

    def listen(self, protocolFactory: IProtocolFactory) -> Deferred[IListeningPort]:
        factory: Any = WrappingFactory(protocolFactory)
        factory.protocol = _HeaderCheck
        factory.noisy = False
        return self._endpoint.listen(factory)


class _HeaderCheck(ProtocolWrapper):
    """Reports an invalid header. Twisted's parser closes the connection silently, or raises for a malformed field."""

    wrappedProtocol: Any  # Twisted's name

    def dataReceived(self, data: bytes) -> None:
        connection = self.wrappedProtocol.wrappedProtocol
        try:
            super().dataReceived(data)
        except ValueError:
            if connection.has_header:
                raise
            self.loseConnection()
        if self.disconnecting and not connection.has_header:
            connection.refuse_header()


class _ProxiedConnection(Connection):
    """Its transport's peer is the proxy until the header has arrived, and then the client."""

    def connectionMade(self) -> None:
        self._proxy = self.transport.getPeer()
        self.has_header = False
        super().connectionMade()

    def dataReceived(self, data: bytes) -> None:
        if not self.has_header:
            self.has_header = True
            self._sync.origin = self._sync.origin._replace(address=self._proxy.host, forwarded_for=self._client_host())
        super().dataReceived(data)

    def refuse_header(self) -> None:
        why = "--flagd-proxied needs a valid PROXY protocol header. Programs connect to the port of --flagd"
        self._service.report("malformed", readable_address(self._proxy), why)
        self.abort()

    def _client_host(self) -> str:
        """Return the IP address in the header; "" if it has none, or the program runs on a remote proxy's own host."""
        client = self.transport.getPeer()
        if client != self._proxy:
            with suppress(ValueError):
                address = ip_address(getattr(client, "host", ""))
                address = getattr(address, "ipv4_mapped", None) or address
                if not address.is_loopback or remote_host(self._proxy) is None:
                    return str(address)
        return ""
