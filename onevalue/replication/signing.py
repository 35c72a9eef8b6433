"""Signatures of `POST /notify` between nodes, made with the cluster's gossip keys.

A signature is an HMAC-SHA256 of the cluster's label, the direction (request or answer), the request's nonce, and the
body. The nonce binds an answer to its request, and the direction keeps a request from being used as an answer. A node
signs with a key derived from its primary key, and accepts a signature by any key of its keyring. Nonce and signature
are HTTP headers.
"""

import hmac
import re
from collections.abc import Callable, Sequence
from enum import Enum

from onevalue.common.errors import LocalProtocolError, UndecipherableError
from onevalue.gossip.wire.encryption import Envelope, Keyring

NONCE_HEADER = "OneValue-Nonce"
"""Header of a request: 32 hex digits in lower case, different in each request."""

SIGNATURE_HEADER = "OneValue-Signature"
"""Header of a request or an answer: 64 hex digits in lower case."""

NONCE_SIZE = 16
"""Random bytes of a nonce: so many that the same nonce never comes twice."""

PURPOSE = b"onevalue notify"
"""The `info` of HKDF (RFC 5869), which derives the signing keys. No other use of a gossip key makes the same keys."""

_NONCE = re.compile(rf"[0-9a-f]{{{2 * NONCE_SIZE}}}")
_SIGNATURE = re.compile(r"[0-9a-f]{64}")


class Direction(Enum):
    """The signed byte that tells a request from an answer."""

    REQUEST = b"\x01"
    ANSWER = b"\x02"


class Signer:
    """Signs and checks for one node. Without a keyring it does neither.

    Args:
        envelope: has the node's label and keyring, and whether the node signs (`encrypts`) and demands signatures
            (`requires_encryption`). The keyring may change while the node runs, so each call reads it anew.
        entropy: returns n unpredictable bytes, as `os.urandom` does.

    Attributes:
        envelope: as given. It is around what nodes send each other at the port of gossip.
    """

    def __init__(self, envelope: Envelope, entropy: Callable[[int], bytes]) -> None:
        self.envelope = envelope
        self._entropy = entropy
        self._ring: Keyring | None = None
        self._keys: Sequence[bytes] = ()  # signing keys, derived from `_ring`

    @property
    def requires_signatures(self) -> bool:
        """True if unsigned requests and answers are refused."""
        return self.envelope.requires_encryption

    def request(self, body: bytes) -> dict[str, str]:
        """Return the headers for a request with this body: a new nonce and, if this node signs, a signature.

        An unsigned request has a nonce too, so that its answer can be signed.
        """
        if self.envelope.keyring is None:
            return {}
        raw = self._entropy(NONCE_SIZE)
        if len(raw) != NONCE_SIZE:
            raise LocalProtocolError(f"entropy must give {NONCE_SIZE} bytes, not {len(raw)}")
        nonce = raw.hex()
        return {NONCE_HEADER: nonce, **self._signed(Direction.REQUEST, nonce, body)}

    def answer(self, nonce: str | None, body: bytes) -> dict[str, str]:
        """Return the headers for an answer to the request with this nonce: a signature, if this node signs.

        A request without a valid nonce comes from a node without keys, which could not check a signature.
        """
        if nonce is None or not _NONCE.fullmatch(nonce):
            return {}
        return self._signed(Direction.ANSWER, nonce, body)

    def check_request(self, nonce: str | None, signature: str | None, body: bytes) -> None:
        """Check the signature of a request, if this node demands signatures.

        Raises:
            UndecipherableError: a header is missing or malformed, or no key of this node made the signature.
        """
        self._check(Direction.REQUEST, "the statement", nonce, signature, body)

    def check_answer(self, nonce: str | None, signature: str | None, body: bytes) -> None:
        """Check the signature of an answer to the request with this nonce, if this node demands signatures.

        Raises:
            UndecipherableError: as in `check_request`.
        """
        self._check(Direction.ANSWER, "the answer", nonce, signature, body)

    def _check(self, direction: Direction, what: str, nonce: str | None, signature: str | None, body: bytes) -> None:
        if not self.requires_signatures:
            return
        # Check the form first, so that the length of what is hashed and compared is bounded.
        if signature is None:
            raise UndecipherableError(f"{what} has no signature: does its sender have the cluster's key, and sign?")
        if not _SIGNATURE.fullmatch(signature):
            raise UndecipherableError(f"{what} is unsigned: {SIGNATURE_HEADER} must be 64 hex digits in lower case")
        if nonce is None or not _NONCE.fullmatch(nonce):
            form = f"{NONCE_HEADER} must be {2 * NONCE_SIZE} hex digits in lower case"
            raise UndecipherableError(f"{what} is unsigned: {form}")
        given = bytes.fromhex(signature)
        for key in self._derived():
            if hmac.compare_digest(given, self._mac(key, direction, nonce, body)):
                return
        raise UndecipherableError(
            f"no key of this node made the signature of {what}: does its sender have the cluster's key and label?"
        )

    def _signed(self, direction: Direction, nonce: str, body: bytes) -> dict[str, str]:
        if not self.envelope.encrypts:
            return {}
        return {SIGNATURE_HEADER: self._mac(self._derived()[0], direction, nonce, body).hex()}

    def _mac(self, key: bytes, direction: Direction, nonce: str, body: bytes) -> bytes:
        label = self.envelope.label
        # The label's length comes first, and only the body has no fixed length: different inputs give different bytes.
        head = bytes([len(label)]) + label + direction.value + bytes.fromhex(nonce)
        return hmac.digest(key, head + body, "sha256")

    def _derived(self) -> Sequence[bytes]:
        """Return the signing keys of the present keyring, first the one of the primary key."""
        ring = self.envelope.keyring
        if ring is not None and ring is not self._ring:
            self._ring, self._keys = ring, ring.derived(PURPOSE)
        return self._keys
