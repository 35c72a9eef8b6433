"""Fuzz target: Serf's agent RPC, in both directions.

An input is split into objects, both whole and in small chunks. Each object is decoded as a header and as every type of
body. It must either be rejected or survive a round trip.
"""

import json
from typing import Any

from onevalue.common.errors import RemoteProtocolError
from onevalue.gossip.agent import rpc
from onevalue.gossip.wire.msgpack_dialect import Splitter
from tests.fuzz import seeds
from tests.fuzz.targets import Target
from tests.support.gossip.wire_vectors import DATA

SIZE_MAX = 1 << 12
PIECE_SIZE = 13


def objects(data: bytes, size: int) -> tuple[list[bytes], bool]:
    """Return the objects decoded from chunks of this size, and whether all input was accepted."""
    splitter, found = Splitter(SIZE_MAX), list[bytes]()
    try:
        for start in range(0, len(data), size):
            found += splitter.feed(data[start : start + size])
    except RemoteProtocolError:
        return found, False
    return found, True


def run(data: bytes) -> None:
    whole, taken = objects(data, max(1, len(data)))
    assert (whole, taken) == objects(data, PIECE_SIZE)
    assert not taken or data.startswith(b"".join(whole))
    for item in whole:
        _decode_as_each_type(item)


def _decode_as_each_type(item: bytes) -> None:
    for command, kind in rpc.REQUESTS.items():
        if kind is not None and (body := _read(kind, item)) is not None:
            *_, again = objects(rpc.encode_request(command, 1, body), SIZE_MAX)[0]
            assert repr(_read(kind, again)) == repr(body), command
    for kind in (rpc.RequestHeader, rpc.ResponseHeader, *rpc.REPLIES.values()):
        if (body := _read(kind, item)) is not None:
            assert repr(_read(kind, rpc.encode(body))) == repr(body), kind
    for kind in rpc.RECORDS.values():
        if (body := _read(kind, item)) is not None:
            rpc.encode(body)


def _read(kind: type, item: bytes) -> Any:
    try:
        return rpc.decode(kind, item)
    except RemoteProtocolError:
        return None


def _seeds() -> list[bytes]:
    captured = [bytes.fromhex(each["hex"]) for each in json.loads((DATA / "rpc.json").read_text())["vectors"]]
    single = [item for data in captured for item in objects(data, len(data))[0]]
    return list(dict.fromkeys(each for each in [*captured, *single, *seeds.edges()] if len(each) <= SIZE_MAX))


TARGET = Target(run, _seeds, SIZE_MAX)
