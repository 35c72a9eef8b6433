"""The protobuf messages of flagd's sync protocol, each behind gRPC's prefix: a compression flag and the size."""

from collections.abc import Iterator
from itertools import chain, islice

from onevalue.common.errors import RemoteProtocolError

_VARINT = 0
_LENGTH_DELIMITED = 2
_FIXED_SIZES = {1: 8, 5: 4}  # by wire type
_INVALID = "the request is not a valid protobuf message"

EMPTY_METADATA = (2).to_bytes(5) + bytes([2 << 3 | _LENGTH_DELIMITED, 0])
"""The response to `GetMetadata`. Older Python providers require its field 2, a struct, to be present."""


def encode_response(flags: bytes) -> bytes:
    head = bytearray([1 << 3 | _LENGTH_DELIMITED])
    size = len(flags)
    while size >> 7:
        head.append(size & 0x7F | 0x80)
        size >>= 7
    head.append(size)
    return (len(head) + len(flags)).to_bytes(5) + head + flags


def parse_request(data: bytes) -> tuple[str, str]:
    """Return fields 1 and 2 of a request, `provider_id` and `selector`. Raise RemoteProtocolError if it is invalid."""
    if len(data) != 5 + int.from_bytes(data[:5]):
        raise RemoteProtocolError("the request must be one uncompressed gRPC message")
    rest = iter(data[5:])
    strings = {}
    for first in rest:
        number, kind = divmod(_varint(chain([first], rest)), 8)
        size = _varint(rest) if kind in {_VARINT, _LENGTH_DELIMITED} else _FIXED_SIZES.get(kind, len(data))
        if kind != _VARINT:
            content = bytes(islice(rest, min(size, len(data))))
            if len(content) < size:
                raise RemoteProtocolError(_INVALID)
            strings[number] = content.decode(errors="replace")
    return strings.get(1, ""), strings.get(2, "")


def _varint(rest: Iterator[int]) -> int:
    number = 0
    for index, byte in enumerate(rest):
        number |= (byte & 0x7F) << 7 * index
        if not byte >> 7:
            return number
    raise RemoteProtocolError(_INVALID)
