"""The agent RPC: what real agents and clients sent is decoded as recorded, and encoded to the same bytes."""

import contextlib
import json
from collections.abc import Iterator
from typing import Any

import pytest
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import LocalProtocolError, RemoteProtocolError
from onevalue.gossip.agent import rpc
from onevalue.gossip.wire.msgpack_dialect import Splitter
from tests.support.gossip.wire_vectors import DATA
from tests.support.seeds import given

SIZE_MAX = 1 << 20

AGENT_VECTORS = {
    "rpc auth, errors, join, members, stats, query and more, agent to client": {
        6: "join",
        7: "members",
        8: "stats",
        9: "query",
    },
}
"""The command of each sequence number, where the name of the vector does not give it."""


def vectors() -> list[dict[str, Any]]:
    """Return what was captured on both sides of connections."""
    found: list[dict[str, Any]] = json.loads((DATA / "rpc.json").read_text())["vectors"]
    return found


def objects(vector: dict[str, Any], size: int = SIZE_MAX) -> list[bytes]:
    data, splitter = bytes.fromhex(vector["hex"]), Splitter(SIZE_MAX)
    return [each for start in range(0, len(data), size) for each in splitter.feed(data[start : start + size])]


def requests(items: list[bytes]) -> Iterator[tuple[bytes, bytes | None]]:
    left = iter(items)
    for header in left:
        yield header, None if rpc.REQUESTS[rpc.decode(rpc.RequestHeader, header).command] is None else next(left)


class VectorTests(SynchronousTestCase):
    def test_a_stream_is_split_into_objects_whatever_the_chunks(self) -> None:
        assert len(vectors()) == 28
        for vector in vectors():
            whole = objects(vector)
            assert len(whole) == len(vector["decoded"]["objects"]), vector["name"]
            assert objects(vector, 1) == whole == objects(vector, 7), vector["name"]

    def test_recorded_requests_decode_and_round_trip(self) -> None:
        count = 0
        for vector in vectors():
            if not vector["name"].endswith("client to agent"):
                continue
            for header, body in requests(objects(vector)):
                request = rpc.decode(rpc.RequestHeader, header)
                kind = rpc.REQUESTS[request.command]
                decoded: Any = None if kind is None or body is None else rpc.decode(kind, body)
                assert rpc.encode_request(request.command, request.seq, decoded) == header + (body or b""), vector[
                    "name"
                ]
                count += 1
        assert count == 25

    def test_recorded_replies_decode_and_round_trip(self) -> None:
        kinds = []
        for vector in vectors():
            name = vector["name"].removeprefix("rpc ").partition(",")[0]
            if not vector["name"].endswith("agent to client") or name not in rpc.REPLIES:
                continue
            items, meanings = objects(vector), vector["decoded"]["objects"]
            for position, (item, meaning) in enumerate(zip(items, meanings, strict=True)):
                if "Error" in meaning and "Seq" in meaning:
                    header = rpc.decode(rpc.ResponseHeader, item)
                    assert header == rpc.ResponseHeader(meaning["Error"], meaning["Seq"])
                    assert rpc.encode(header) == item
                else:
                    decoded: Any = rpc.decode(rpc.REPLIES[name], item)
                    assert sorted(rpc.encode(decoded)) == sorted(item), (vector["name"], position)
                    kinds.append(name)
        assert sorted(set(kinds)) == [
            *("get-coordinate", "install-key", "list-keys", "members-filtered", "remove-key", "stats", "use-key"),
        ]

    def test_recorded_stream_records_decode_and_round_trip(self) -> None:
        found = []
        for vector in vectors():
            for item, meaning in zip(objects(vector), vector["decoded"]["objects"], strict=True):
                kind = next((kind for key, kind in _RECORD_KEYS.items() if key in meaning), None)
                if kind is None or "client to agent" in vector["name"]:
                    continue
                record: Any = rpc.decode(rpc.RECORDS[kind], item)
                assert rpc.encode(record) == item, vector["name"]
                found.append(record)
        assert rpc.LogRecord("2026/11/23 05:48:46 [INFO] agent: Serf agent starting") in found
        assert rpc.StreamRecord(rpc.USER, ltime=1, name="deploy", payload=b"\0\xffbin") in found
        assert rpc.QueryRecord("a1", b"up 5 days\n", rpc.RESPONSE) in found
        assert {each.event for each in found if isinstance(each, rpc.StreamRecord)} >= {"member-update", "query"}

    def test_a_member_has_all_its_fields(self) -> None:
        vector = next(each for each in vectors() if each["name"] == "rpc members-filtered, agent to client")
        members = rpc.decode(rpc.Members, objects(vector)[-1]).members
        assert rpc.encode_members(list(map(rpc.encode, members))) == rpc.encode(rpc.Members(members))
        assert members[0] == rpc.RpcMember(
            "a4", bytes([127, 0, 0, 5]), 7946, {"role": "web"}, "alive", 1, 5, 2, 2, 5, 5
        )


_RECORD_KEYS = {"Log": "monitor", "Event": "stream", "Type": "query"}


class SplitterTests(SynchronousTestCase):
    def test_an_object_that_is_too_large_is_refused(self) -> None:
        splitter = Splitter(100)
        with pytest.raises(RemoteProtocolError):
            list(splitter.feed(b"\xc5\xff\xff" + bytes(200)))

    def test_invalid_msgpack_is_rejected(self) -> None:
        with pytest.raises(RemoteProtocolError):
            list(Splitter(100).feed(b"\xc1"))

    def test_buffer_size_is_independent_of_the_object_count(self) -> None:
        splitter = Splitter(100)
        assert sum(len(list(splitter.feed(b"\xa3abc" * 20))) for _ in range(1000)) == 20_000

    def test_the_size_limit_applies_per_object_and_not_per_chunk(self) -> None:
        assert len(list(Splitter(1 << 16).feed(b"\xa3abc" * 100_000))) == 100_000

    @given(st.binary(max_size=300))
    def test_arbitrary_bytes_are_handled_safely(self, data: bytes) -> None:
        with contextlib.suppress(RemoteProtocolError):
            assert b"".join(Splitter(1000).feed(data)) == data[: sum(map(len, Splitter(1000).feed(data)))]

    def test_a_string_with_invalid_utf_8_survives(self) -> None:
        body = rpc.ForceLeave(b"\xff\xfe".decode("utf-8", "surrogateescape"), prune=False)
        data = rpc.encode_request("force-leave", 1, body)
        _, item = Splitter(1000).feed(data)
        assert rpc.decode(rpc.ForceLeave, item) == body
        with pytest.raises(LocalProtocolError):
            rpc.encode_request("force-leave", 1, rpc.ForceLeave("\ud800", prune=False))
