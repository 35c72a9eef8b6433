"""Put a checksum into a stored JSON object, because SQLite does not notice a flipped bit within a row.

The checksum is the object's first field, so it costs no further page. Rows stored before 0.10 have no checksum,
and count as unchecked. If a flip hits the field's name, the rest is still intact.

The causal context, the stamps, the countdown, the vote and each token record have a checksum. These have none: the
authors and overrides in the history, the audit trail, the peers, the Lamport clocks, and the author, time and message
of a strict cluster's state.
"""

import re
from zlib import crc32

# A countdown that 0.9 saved after a rollback can hold a stale checksum. That has a space, so it must not match.
_FIELD = re.compile(r'\{"crc32":([0-9]+),')


def checksum_of(*columns: object) -> int:
    return crc32("\0".join(map(str, columns)).encode())


def with_checksum(text: str, key: str = "") -> str:
    """Add a checksum of a JSON object and of its row's key. A string without fields stays as it is."""
    if not text.startswith('{"'):
        return text
    return f'{{"crc32":{checksum_of(key, text)},{text[1:]}'


def checked(stored: object, key: object = "") -> str:
    """Reverse `with_checksum`. Raise ValueError if the row is damaged."""
    if not isinstance(stored, str):
        raise ValueError("a row has the wrong type")  # noqa: TRY004  # damage, not a caller's mistake
    field = _FIELD.match(stored)
    if field is None:
        return stored
    text = "{" + stored[field.end() :]
    if checksum_of(key, text) != int(field[1]):
        raise ValueError("a row does not match its checksum")
    return text
