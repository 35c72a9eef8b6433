"""Send the calls of a guest to its kind on other nodes. `web/routes/feature_calls.py` answers them."""

from dataclasses import dataclass
from typing import Protocol

from treq.client import HTTPClient
from twisted.internet.defer import Deferred, fail
from twisted.internet.error import ConnectError

from onevalue.common.errors import NotReadyError, RemoteProtocolError
from onevalue.document.values import VALUE_SIZE_MAX
from onevalue.replication import Replicator
from onevalue.replication.http_exchange import CallResponse, call
from onevalue.replication.peers import Contact
from onevalue.replication.signing import NONCE_HEADER, Signer

CALL_TIME_MAX_S = 1.0
"""Seconds that a member has for its answer."""

ANSWER_SIZE_MAX = 3 * VALUE_SIZE_MAX
"""Bytes of an answer. It may have two values."""


class CallMember(Protocol):
    """Type of `call_member`, without its clients and signer."""

    def __call__(self, contact: Contact, body: bytes, *, once: bool, path: str = "/strict") -> "Deferred[bytes]":
        """See there."""


@dataclass(frozen=True, slots=True)
class MemberCalls:
    """Calls to members, by their names."""

    replicator: Replicator
    call_member: CallMember

    def call(self, name: str, body: bytes, *, once: bool = False) -> Deferred[bytes]:
        """Call a member as `call_member` does. Fail with ConnectError if there is none of this name."""
        contact = self.replicator.contact_of(name)
        if contact is None:
            return fail(ConnectError(string=f"{name} is no member"))
        return self.call_member(contact, body, once=once)

    def is_present(self, name: str) -> bool:
        """Return whether gossip calls the member alive."""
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
    """Send a call of a guest to a member. The Deferred fires with the body of the answer.

    It fails as that of `exchange_states`, and with NotReadyError if the member has refused to do anything. With `once`,
    a call that fails is not made again, so it gets a connection of its own. Other calls go by connections that are
    kept, which saves a third of the time.
    """
    signed = signer.request(body)

    def understand(answer: CallResponse) -> bytes:
        if answer.status != 200:
            if did_nothing(answer.status):
                raise NotReadyError(answer.why, 1.0)
            raise RemoteProtocolError(f"the answer has status {answer.status}: {answer.why}")
        signer.check_answer(signed.get(NONCE_HEADER), answer.signature, answer.body)
        return answer.body

    chosen = client if once else keeping
    asked = call(chosen, signer.envelope, contact, path, body, signed, size_max=ANSWER_SIZE_MAX)
    return asked.addCallback(understand)


def did_nothing(status: int) -> bool:
    """Return whether a member that answers a call with this HTTP status has refused to do anything."""
    return 400 <= status < 500 or status == 503
