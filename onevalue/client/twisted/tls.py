"""HTTPS connections for the Twisted client. A request is sent only after the handshake and the certificate's check.

Twisted's Agent queues the request before the handshake, so a failed handshake looks like a lost response. Here it is a
ConnectError, and a write can fail over. Twisted also accepts a certificate for any host if its check of the name raises
an unexpected error, as it does for a certificate without `subjectAltName`. Here such a certificate is refused.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from OpenSSL import SSL
from service_identity import VerificationError
from service_identity.cryptography import verify_certificate_hostname, verify_certificate_ip_address
from twisted.internet.abstract import isIPAddress, isIPv6Address
from twisted.internet.defer import Deferred
from twisted.internet.endpoints import HostnameEndpoint, wrapClientTLS
from twisted.internet.error import ConnectError, ConnectingCancelledError
from twisted.internet.interfaces import (
    IHandshakeListener,
    IOpenSSLClientConnectionCreator,
    IOpenSSLContextFactory,
    IStreamClientEndpoint,
)
from twisted.internet.protocol import connectionDone
from twisted.protocols.policies import ProtocolWrapper, WrappingFactory
from twisted.python.failure import Failure
from twisted.web.client import URI, BrowserLikePolicyForHTTPS
from twisted.web.iweb import IAgentEndpointFactory, IPolicyForHTTPS
from zope.interface import implementer

from onevalue.client.blocking.trust import SYSTEM_STORE_LIFETIME_S
from onevalue.client.twisted.resolving import Resolve, ResolvingReactor

_NameCheck = Callable[[SSL.Connection], None]

_STAND_IN = "onevalue.invalid"
"""Twisted gets this name in place of one with an underscore, which it refuses although DNS and OpenSSL do not."""


@implementer(IPolicyForHTTPS)
class SystemTrust:
    """Twisted's default policy, which would otherwise load the system's trust store for each connection."""

    def __init__(self, seconds: Callable[[], float]) -> None:
        self._seconds = seconds
        self._period = 0.0
        self._creators: dict[bytes, Any] = {}  # one for each host of the client's URLs

    def creatorForNetloc(self, hostname: bytes, port: int) -> Any:
        period = self._seconds() // SYSTEM_STORE_LIFETIME_S
        if period != self._period:
            self._period = period
            self._creators.clear()
        if hostname not in self._creators:
            self._creators[hostname] = BrowserLikePolicyForHTTPS().creatorForNetloc(hostname, port)
        return self._creators[hostname]


@implementer(IAgentEndpointFactory)
class Endpoints:
    """Creates the endpoint of one request. `policy` decides which certificates to trust.

    Attributes:
        destination: the host and port, once the request has begun.
        address: the peer's IP address, once there is a connection.
        on_connection: the functions to call with that address.
    """

    def __init__(self, reactor: Any, resolve: Resolve, policy: IPolicyForHTTPS, connect_timeout_s: float) -> None:
        self.destination = ("", 0)
        self.address: str | None = None
        self.on_connection: list[Callable[[str], object]] = []
        self._reactor = reactor
        self._resolve = resolve
        self._policy = policy
        self._connect_timeout_s = connect_timeout_s

    def endpointForURI(self, uri: URI) -> IStreamClientEndpoint:
        host = uri.host.decode("ascii")
        self.destination = (host, uri.port)
        resolving = ResolvingReactor(self._reactor, lambda receiver, _, port: self._resolve(receiver, host, port))
        tcp = HostnameEndpoint(resolving, _STAND_IN if "_" in host else host, uri.port, self._connect_timeout_s)
        plain = _ReportingPeer(tcp, self._connected)
        if uri.scheme != b"https":
            return plain
        name = host.removesuffix(".")  # a final dot is only for DNS, and no certificate has one
        try:
            creator = self._policy.creatorForNetloc(name.encode(), uri.port)
        except UnicodeError:
            creator = _WithoutNameCheck(self._policy.creatorForNetloc(_STAND_IN.encode(), uri.port), name)
            return _AfterHandshake(wrapClientTLS(creator, plain, self._reactor), partial(_require_name, name))
        if IOpenSSLContextFactory.providedBy(creator):  # a bare context verifies only the issuer
            return _AfterHandshake(wrapClientTLS(creator, plain, self._reactor), lambda _: None)
        return _AfterHandshake(wrapClientTLS(creator, plain, self._reactor), partial(_require_any_name, name))

    def _connected(self, address: str) -> None:
        self.address = address
        for call in self.on_connection:
            call(address)


@implementer(IStreamClientEndpoint)
class _ReportingPeer:
    def __init__(self, endpoint: IStreamClientEndpoint, connected: Callable[[str], None]) -> None:
        self._endpoint = endpoint
        self._connected = connected

    def connect(self, protocolFactory: Any) -> Deferred[Any]:
        def report(protocol: Any) -> Any:
            self._connected(protocol.transport.getPeer().host)
            return protocol

        return self._endpoint.connect(protocolFactory).addCallback(report)


@implementer(IOpenSSLClientConnectionCreator)
class _WithoutNameCheck:
    """Verifies the chain as a creator for another name does. The caller must check the name."""

    def __init__(self, creator: Any, name: str) -> None:
        self._creator = creator
        self._name = name

    def clientConnectionForTLS(self, tlsProtocol: Any) -> SSL.Connection:
        connection: SSL.Connection = self._creator.clientConnectionForTLS(tlsProtocol)
        connection.set_tlsext_host_name(self._name.encode())
        connection.set_verify(SSL.VERIFY_PEER, lambda _connection, _certificate, _error, _depth, is_ok: bool(is_ok))
        return connection


@implementer(IStreamClientEndpoint)
class _AfterHandshake:
    def __init__(self, endpoint: IStreamClientEndpoint, check_name: _NameCheck) -> None:
        self._endpoint = endpoint
        self._check_name = check_name

    def connect(self, protocolFactory: Any) -> Deferred[Any]:
        factory: Any = WrappingFactory(protocolFactory)
        factory.noisy = False
        factory.protocol = lambda *arguments: _Handshake(*arguments, check_name=self._check_name)
        connected: Deferred[Any] = self._endpoint.connect(factory)
        connected.addCallback(lambda handshake: handshake.done)
        return connected


@implementer(IHandshakeListener)
class _Handshake(ProtocolWrapper):
    transport: Any

    def __init__(self, *arguments: Any, check_name: _NameCheck) -> None:
        super().__init__(*arguments)
        self._check_name = check_name
        self.done: Deferred[Any] = Deferred(lambda _: self._abort(ConnectingCancelledError(self.getPeer())))

    def handshakeCompleted(self) -> None:
        try:
            self._check_name(self.transport.getHandle())
        except Exception as error:  # noqa: BLE001  # any error means that the name was not verified
            self._abort(ConnectError(string=f"its certificate is not valid for its name: {error}"))
        else:
            self.done.callback(self.wrappedProtocol)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        super().connectionLost(reason)
        if not self.done.called:
            self.done.errback(ConnectError(string=f"the TLS handshake failed: {reason.getErrorMessage()}"))

    def _abort(self, error: Exception) -> None:
        self.transport.abortConnection()
        self.done.errback(error)


def _require_name(host: str, connection: SSL.Connection) -> None:
    is_address = isIPAddress(host) or isIPv6Address(host)
    verify: Any = verify_certificate_ip_address if is_address else verify_certificate_hostname
    verify(connection.get_peer_certificate(as_cryptography=True), host)


def _require_any_name(host: str, connection: SSL.Connection) -> None:
    """Raise if the certificate cannot be compared with the host's name or address."""
    if connection.get_verify_mode() != SSL.VERIFY_NONE:
        # Twisted refuses a plain mismatch itself, so here it means that the policy expects another name.
        with suppress(VerificationError):
            _require_name(host, connection)
