"""The replicated record of all tokens: a state-based CRDT that maps each token's digest to its grant or to REVOKED.

An entry only moves from absent to granted to revoked, so merging is a union in which a revocation wins, and a revoked
token never returns. The ledger is separate from the state, in which pruning, undo or an old node could lose an entry.

Two nodes find their differences by comparing the hashes of 256 buckets, and exchange only the buckets that differ.
"""

import re
from collections.abc import Collection, Mapping
from hashlib import sha256

from onevalue.common.errors import RemoteProtocolError

Entries = dict[str, str]
"""A `Grant.text` or REVOKED for each token, by the token's SHA-256 digest in hex, and the records of history.py."""

REVOKED = "revoked"

ISSUED_MAX = 10_000
"""No token is created once the ledger has this many, revoked ones included. Each has up to three entries."""

GRANTS_MAX = 6 * ISSUED_MAX
"""The most entries with which a merge still adds grants. Both sides of a partition may have created tokens."""

ENTRIES_MAX = 8 * ISSUED_MAX
"""The most entries with which a merge still adds revocations of unknown tokens. One of a known token always fits."""

GRANT_SIZE_MAX = 1024
"""The largest grant, in bytes of JSON. A larger grant gets status 413."""

BATCH_SIZE_MAX = 128 * 1024
"""Bytes of entries in one message between nodes. The rest follows in the next batch."""

_DIGEST = re.compile(r"[0-9a-f]{64}")
_BUCKET_LENGTH = 2  # hex digits of the digest


class Ledger:
    """One node's replica. Change `entries` only through `merge`."""

    def __init__(self) -> None:
        self.entries: Entries = {}
        self._buckets: dict[str, int] = {}  # the XOR of the hashes of a bucket's entries
        self._hash = 0

    @property
    def hash(self) -> str:
        """Identifies all entries; "" if there are none."""
        return f"{self._hash:016x}" if self.entries else ""

    def merge(self, entries: Mapping[str, str]) -> Entries:
        """Merge entries into the ledger, and return those that changed it."""
        changed: Entries = {}
        for digest, text in entries.items():
            old = self.entries.get(digest)
            if old is None and len(self.entries) >= (ENTRIES_MAX if text == REVOKED else GRANTS_MAX):
                continue
            if old is None or _rank(old) < _rank(text):
                change = _hash_of(digest, text) ^ (0 if old is None else _hash_of(digest, old))
                bucket = digest[:_BUCKET_LENGTH]
                self._buckets[bucket] = self._buckets.get(bucket, 0) ^ change
                self._hash ^= change
                self.entries[digest] = changed[digest] = text
        return changed

    def hashes(self) -> dict[str, str]:
        """Return the hash of each bucket that has entries."""
        return {bucket: f"{number:016x}" for bucket, number in self._buckets.items()}

    def differing(self, theirs: Mapping[str, str], known: Collection[tuple[str, str]] = ()) -> Entries:
        """Return a batch of the entries in the buckets that differ from a peer's `hashes`, except the `known` ones."""
        buckets = {bucket for bucket, ours in self.hashes().items() if theirs.get(bucket) != ours}
        batch: Entries = {}
        size = 0
        # Whole buckets, in order: those that are exchanged become equal, and make room for the next ones.
        for digest in sorted(digest for digest in self.entries if digest[:_BUCKET_LENGTH] in buckets):
            text = self.entries[digest]
            if (digest, text) not in known:
                size += len(digest) + len(text.encode())
                if size > BATCH_SIZE_MAX:
                    break
                batch[digest] = text
        return batch


def parse_entries(found: object) -> Entries:
    """Validate the entries in a peer's message. Raise RemoteProtocolError if one is malformed."""
    if not isinstance(found, dict) or not all(
        _DIGEST.fullmatch(digest) and isinstance(text, str) and 0 < len(text.encode()) <= GRANT_SIZE_MAX
        for digest, text in found.items()
    ):
        raise RemoteProtocolError(f"entries must map SHA-256 digests to strings of 1 to {GRANT_SIZE_MAX} bytes")
    return found


def _rank(text: str) -> tuple[bool, str]:
    return text == REVOKED, text


def _hash_of(digest: str, text: str) -> int:
    return int.from_bytes(sha256(f"{digest}{text}".encode()).digest()[:8])
