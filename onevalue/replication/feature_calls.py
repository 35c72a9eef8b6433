"""The client side of RPCs between instances of a feature on different nodes.

`web/routes/feature_calls.py` serves them.
"""

from dataclasses import dataclass
from typing import Protocol

from treq.client import HTTPClient
from twisted.internet.defer import Deferred, fail
from twisted.internet.error import ConnectError

from onevalue.common.errors import NotReadyError, RemoteProtocolError
from onevalue.document.values import WHOLE_SIZE_MAX
from onevalue.replication import Replicator
from onevalue.replication.http_transport import CallResponse, call
from onevalue.replication.peers import Contact
from onevalue.replication.trust.signing import NONCE_HEADER, Signer

CALL_TIME_MAX_S = 1.0  # how long a member may take to respond
RESPONSE_SIZE_MAX = 3 * WHOLE_SIZE_MAX  # The largest response, in bytes. It may contain two values.


class CallMember(Protocol):
    """The type of `call_member`, with its clients and signer bound."""

    def __call__(self, contact: Contact, body: bytes, *, once: bool, path: str = "/strict") -> Deferred[bytes]:
        """See `call_member`."""


@dataclass(frozen=True, slots=True)
class MemberCalls:
    replicator: Replicator
    call_member: CallMember

    def call(self, name: str, body: bytes, *, once: bool = False) -> Deferred[bytes]:
        """Send a request to the named member with `call_member`. Fail with ConnectError if there is no such member."""
        contact = self.replicator.contact_of(name)
        if contact is None:
            return fail(ConnectError(string=f"{name} is not a member"))
        return self.call_member(contact, body, once=once)

    def is_present(self, name: str) -> bool:
        """Return whether gossip lists the member as alive or leaving."""
        return self.replicator.is_present(name)


def call_member(
    client: HTTPClient,
    keeping: HTTPClient,
    signer: Signer,
    contact: Contact,
    body: bytes,
    *,
    once: bool,
    path: str = "/strict",
) -> Deferred[bytes]:
    """Send a feature's request to a member, and fire with the body of the response.

    The Deferred fails with the same errors as `exchange_states`, or with NotReadyError if the member rejected the
    request without acting on it. With `once`, the request gets its own connection and is never retried. Other requests
    use persistent connections, which saves a third of the time.
    """
    signed = signer.request(body)

    def check(response: CallResponse) -> bytes:
        if response.status != 200:
            if had_no_effect(response.status):
                raise NotReadyError(response.why, 1.0)
            raise RemoteProtocolError(f"the response has status {response.status}: {response.why}")
        signer.check_response(signed.get(NONCE_HEADER), response.signature, response.body)
        return response.body

    chosen = client if once else keeping
    asked = call(chosen, signer.envelope, contact, path, body, signed, size_max=RESPONSE_SIZE_MAX)
    return asked.addCallback(check)


def had_no_effect(status: int) -> bool:
    """Return whether this HTTP status guarantees that the member did not act on the request."""
    return 400 <= status < 500 or status == 503
