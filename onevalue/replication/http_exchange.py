"""Exchange statements with another member over HTTP: both the calling side and the answering side of `POST /notify`.

`exchange_states` makes the call. `answer_statement` and `understand_answer` have no HTTP in them, because the simulator
uses them too. `call` makes all calls between nodes, also those of strict clusters.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple, NoReturn
from urllib.parse import quote

from OpenSSL import SSL
from treq.client import HTTPClient
from twisted.internet.defer import Deferred, succeed
from twisted.internet.endpoints import TCP4ClientEndpoint, TCP6ClientEndpoint, wrapClientTLS
from twisted.internet.interfaces import IStreamClientEndpoint
from twisted.internet.ssl import Certificate
from twisted.python.failure import Failure
from twisted.web.client import (
    URI,
    Agent,
    RequestTransmissionFailed,
    ResponseFailed,
)
from twisted.web.http_headers import Headers
from twisted.web.iweb import IAgentEndpointFactory, IResponse
from zope.interface import implementer

from onevalue.common.errors import RemoteProtocolError, UndecipherableError
from onevalue.common.http_client import QuietPool, Url, read_body
from onevalue.common.logs import shown
from onevalue.gossip.wire.encryption import ENVELOPE_SIZE_MAX, Envelope
from onevalue.replication import Replicator
from onevalue.replication.certificates import Authorities
from onevalue.replication.peers import Contact
from onevalue.replication.signing import NONCE_HEADER, SIGNATURE_HEADER, Signer
from onevalue.replication.sync_messages import (
    SYNC_MESSAGE_SIZE_MAX,
    Exchange,
    SyncMessage,
    decode_sync_message,
    encode_answer,
    encode_sync_message,
    stating,
)
from onevalue.replication.undo import layered_line, state_before
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.records import HISTORY_MAX_LIMIT, HistoryEntry
from onevalue.store.state import State


def quiet_client(
    reactor: Any,
    connect_time_max_s: float,
    authorities: Sequence[Certificate] | None = None,
    *,
    keeps: bool = False,
) -> HTTPClient:
    """Return a client that writes no log line for each connection.

    Args:
        reactor: sockets and clock.
        connect_time_max_s: longest time to connect.
        authorities: certificates of the authorities to trust with https; None for those that the platform trusts.
        keeps: keep connections open for a while; see `QuietPool`.
    """
    endpoints = NumericEndpoints(reactor, connect_time_max_s, authorities)
    return HTTPClient(Agent.usingEndpointFactory(reactor, endpoints, QuietPool(reactor, persistent=keeps)))


@implementer(IAgentEndpointFactory)
class NumericEndpoints:
    """Connects to numeric addresses, without the resolver thread that Twisted's own factory would ask."""

    def __init__(
        self, reactor: Any, connect_time_max_s: float, authorities: Sequence[Certificate] | None = None
    ) -> None:
        self._reactor = reactor
        self._connect_time_max_s = connect_time_max_s
        self._authorities = Authorities(authorities)

    def endpointForURI(self, uri: URI) -> IStreamClientEndpoint:
        """See IAgentEndpointFactory."""
        host = uri.host.decode("ascii")
        kind = TCP6ClientEndpoint if ":" in host else TCP4ClientEndpoint
        plain: IStreamClientEndpoint = kind(self._reactor, host, uri.port, self._connect_time_max_s)
        if uri.scheme != b"https":
            return plain
        return wrapClientTLS(self._authorities.connection_to(host), plain)


class CallResponse(NamedTuple):
    """The answer to a call: its status, what it says, and the header with its signature."""

    status: int
    body: bytes
    signature: str | None

    @property
    def why(self) -> str:
        """What an answer of another status than 200 says, for people."""
        return shown(self.body.decode("utf-8", "replace").strip())


def call(
    client: HTTPClient,
    envelope: Envelope,
    contact: Contact,
    path: str,
    body: bytes | None = None,
    signed: Mapping[str, str] | None = None,
    *,
    size_max: int = SYNC_MESSAGE_SIZE_MAX,
) -> Deferred[CallResponse]:
    """Post to a member. The Deferred fails if there is no whole answer; to cancel it closes the connection.

    Args:
        client: opens a connection, or keeps one.
        envelope: goes around request and answer at the port of gossip.
        contact: the member.
        path: with its query.
        body: JSON, if any.
        signed: the headers that sign it.
        size_max: bytes of the answer that are read.
    """
    content: dict[str, Any] = {}
    if body is not None:
        headers = {"Content-Type": "application/json", **(signed or {})}
        content["headers"] = Headers({name: [value] for name, value in headers.items()})
        content["data"] = envelope.seal_request(body) if contact.sealed else body
    requested = client.post(Url.from_text(contact.url + path), **content, allow_redirects=False, unbuffered=True)

    def answered(response: IResponse) -> Deferred[CallResponse]:
        room = size_max + ENVELOPE_SIZE_MAX if contact.sealed else size_max
        return read_body(response, room).addCallback(understand, response)

    def understand(answer: bytes, response: IResponse) -> CallResponse:
        if contact.sealed and response.code == 200:  # a refusal is plain: the member may have another key
            answer = envelope.open_reply(answer)
        signatures = response.headers.getRawHeaders(SIGNATURE_HEADER)
        return CallResponse(response.code, answer, None if signatures is None else ",".join(signatures))

    done: Deferred[CallResponse] = requested.addCallback(answered).addErrback(raise_reason)
    return done


def exchange_states(
    client: HTTPClient, signer: Signer, exchange: Exchange, sync_message: SyncMessage
) -> Deferred[SyncMessage | None]:
    """Send a statement to a member. The Deferred fires with the member's answer; None from an original program.

    The Deferred fails with UndecipherableError if the signature, the key or the certificate is refused, and with other
    errors if there is no valid answer. To cancel the Deferred closes the connection.
    """
    contact = exchange.contact
    signed: dict[str, str] = {}  # an original's form has no body to sign
    notifier = quote(sync_message.name, safe="")
    if contact.original:
        state = sync_message.state
        assert state is not None, "originals get integers only, and an integer is in every statement"
        path = f"/notify/{state.value}/{state.generation}?notifier={notifier}"
        asked = call(client, signer.envelope, contact, path)
    else:
        body = encode_sync_message(sync_message)
        signed = signer.request(body)
        path = "/notify" if contact.sealed else f"/notify?notifier={notifier}"
        asked = call(client, signer.envelope, contact, path, body, signed)

    def understand(answer: CallResponse) -> SyncMessage | None:
        if answer.status != 200:
            raise RemoteProtocolError(
                f"the answer has status {answer.status}" + (f": {answer.why}" if answer.why else "")
            )
        return understand_answer(answer.body, signed, answer.signature, contact, signer)

    return asked.addCallback(understand)


def raise_reason(failure: Failure) -> NoReturn:
    """Raise the error inside one of Twisted's ResponseFailed errors.

    `addTimeout` needs to see the CancelledError, and the log needs the words of the real reason.
    """
    error = failure.value
    if isinstance(error, RequestTransmissionFailed | ResponseFailed):
        for each in error.reasons:
            if each.check(UndecipherableError):
                each.raiseException()
            if each.check(SSL.Error):
                why = ", ".join(part for *_, part in each.value.args[0]) if each.value.args else "it broke off"
                raise RemoteProtocolError(f"no TLS connection: {why}")
        if error.reasons:
            error.reasons[0].raiseException()
    failure.raiseException()


def answer_statement(
    replicator: Replicator,
    signer: Signer,
    journal: Journal,
    nonce: str | None,
    signature: str | None,
    body: bytes,
    now: float,
) -> "Deferred[tuple[bytes, dict[str, str]]]":
    """Take another node's statement. The Deferred fires with the body and the headers of the answer.

    If the other node asks for a confirmation, the answer waits until this node's state is on its disk.

    Args:
        replicator: takes the statement.
        signer: checks the request and signs the answer.
        journal: knows what is on the disk.
        nonce: header of the request.
        signature: header of the request.
        body: body of the request.
        now: seconds.

    Raises:
        UndecipherableError: the signature is missing or wrong. Nothing has changed.
        RemoteProtocolError: the body is no statement. Nothing has changed.
    """
    signer.check_request(nonce, signature, body)
    sync_message = decode_sync_message(body)
    outcome = replicator.receive_sync_message(sync_message, now)
    held = replicator.held

    def answer(before: State | None = None) -> tuple[bytes, dict[str, str]]:
        durable = sync_message.confirm and journal.durable is not None and held <= journal.durable
        told = replicator.answer_to(sync_message, held, durable=durable)
        if before is not None:  # a node does not read two large values in one answer
            told = replace(told, before=before, **stating(held, whole=False))
        encoded = encode_answer(told, changed=outcome.changed, refused=outcome.refused)
        return encoded, signer.answer(nonce, encoded)

    if isinstance(sync_message.before, str) and outcome.refused is None:
        return journal.history(HISTORY_MAX_LIMIT).addBoth(_state_before, sync_message.before).addCallback(answer)
    if not sync_message.confirm or outcome.refused is not None or journal.problem is not None:
        return succeed(answer())
    # Answer after a failure too: the answer then lacks `durable`.
    return journal.when_durable(held).addBoth(lambda _: answer())


def _state_before(history: list[HistoryEntry] | Failure, write: str) -> State | None:
    return None if isinstance(history, Failure) else state_before(layered_line(history), write)


def understand_answer(
    body: bytes, signed: Mapping[str, str], signature: str | None, contact: Contact, signer: Signer
) -> SyncMessage | None:
    """Return the statement in a member's answer; None if the member answered as the original program does.

    Args:
        body: body of the answer.
        signed: the signing headers of the request.
        signature: header of the answer.
        contact: the member that was called.
        signer: checks the signature.

    Raises:
        UndecipherableError: the signature is missing or wrong, or another node made it.
        RemoteProtocolError: the body is no statement.
    """
    signer.check_answer(signed.get(NONCE_HEADER), signature, body)
    if contact.original and not body:
        return None
    sync_message = decode_sync_message(body)
    if signer.requires_signatures and sync_message.name != contact.name:
        # Without this check, somebody between the nodes could pass our request on to another member, or back to us.
        raise UndecipherableError(f"the answer is signed by {shown(sync_message.name)}, who was not asked")
    return sync_message
