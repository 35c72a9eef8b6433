"""HTTPS connections for the Twisted client. A request is sent only after the handshake and the certificate's check.

Twisted's Agent queues the request before the handshake, so a failed handshake looks like a lost response. Here it is a
ConnectError, and a write can fail over. Twisted also accepts a certificate for any host if its check of the name raises
an unexpected error, as it does for a certificate without `subjectAltName`. Here such a certificate is refused.
"""

from contextlib import suppress
from typing import Any

from OpenSSL import SSL
from service_identity import VerificationError
from service_identity.cryptography import verify_certificate_hostname, verify_certificate_ip_address
from twisted.internet.abstract import isIPAddress, isIPv6Address
from twisted.internet.defer import Deferred
from twisted.internet.endpoints import HostnameEndpoint, wrapClientTLS
from twisted.internet.error import ConnectError, ConnectingCancelledError
from twisted.internet.interfaces import IHandshakeListener, IOpenSSLContextFactory, IStreamClientEndpoint
from twisted.internet.protocol import connectionDone
from twisted.protocols.policies import ProtocolWrapper, WrappingFactory
from twisted.python.failure import Failure
from twisted.web.client import URI
from twisted.web.iweb import IAgentEndpointFactory, IPolicyForHTTPS
from zope.interface import implementer


@implementer(IAgentEndpointFactory)
class Endpoints:
    """Creates the endpoints of an Agent. `policy` decides which certificates to trust."""

    def __init__(self, reactor: Any, policy: IPolicyForHTTPS, connect_timeout_s: float) -> None:
        self._reactor = reactor
        self._policy = policy
        self._connect_timeout_s = connect_timeout_s

    def endpointForURI(self, uri: URI) -> IStreamClientEndpoint:
        host = uri.host.decode("ascii")
        plain = HostnameEndpoint(self._reactor, host, uri.port, self._connect_timeout_s)
        if uri.scheme != b"https":
            return plain
        creator = self._policy.creatorForNetloc(uri.host, uri.port)
        checks_name = not IOpenSSLContextFactory.providedBy(creator)  # a bare context verifies only the issuer
        return _AfterHandshake(wrapClientTLS(creator, plain, self._reactor), host if checks_name else None)


@implementer(IStreamClientEndpoint)
class _AfterHandshake:
    def __init__(self, endpoint: IStreamClientEndpoint, host: str | None) -> None:
        self._endpoint = endpoint
        self._host = host

    def connect(self, protocolFactory: Any) -> Deferred[Any]:
        factory: Any = WrappingFactory(protocolFactory)
        factory.protocol = lambda *arguments: _Handshake(*arguments, host=self._host)
        connected: Deferred[Any] = self._endpoint.connect(factory)
        connected.addCallback(lambda handshake: handshake.done)
        return connected


@implementer(IHandshakeListener)
class _Handshake(ProtocolWrapper):
    transport: Any

    def __init__(self, *arguments: Any, host: str | None) -> None:
        super().__init__(*arguments)
        self._host = host
        self.done: Deferred[Any] = Deferred(lambda _: self._abort(ConnectingCancelledError(self.getPeer())))

    def handshakeCompleted(self) -> None:
        try:
            _check_name(self.transport.getHandle(), self._host)
        except Exception as error:  # noqa: BLE001  # any error means that the name was not verified
            self._abort(ConnectError(string=f"its certificate is not valid for {self._host}: {error}"))
        else:
            self.done.callback(self.wrappedProtocol)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        super().connectionLost(reason)
        if not self.done.called:
            self.done.errback(ConnectError(string=f"the TLS handshake failed: {reason.getErrorMessage()}"))

    def _abort(self, error: Exception) -> None:
        self.transport.abortConnection()
        self.done.errback(error)


def _check_name(connection: SSL.Connection, host: str | None) -> None:
    """Raise if the certificate cannot be compared with the host's name or address."""
    if host is not None and connection.get_verify_mode() != SSL.VERIFY_NONE:
        is_address = isIPAddress(host) or isIPv6Address(host)
        verify: Any = verify_certificate_ip_address if is_address else verify_certificate_hostname
        # Twisted refuses a plain mismatch itself, so here it means that the policy expects another name.
        with suppress(VerificationError):
            verify(connection.get_peer_certificate(as_cryptography=True), host)
