"""The parser of server-sent events follows WHATWG HTML 9.2 under any chunking."""

from itertools import pairwise

import pytest
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.streams.sse import EventParser, ServerSentEvent
from onevalue.common.errors import RemoteProtocolError
from tests.support.seeds import given
from tests.support.strategies import PROPERTY

_FIELDS = ["data", "data: one", "data:two", "data:  x", "event: kind", "id: 7", "id", "id: a\0b", "retry: 10", ": beat"]
_FIELDS += ["retry: -1", "retry: 1x", "nonsense: 5", "data: héllo €", "\ufeffdata: no BOM here", ""]

streams = st.lists(st.sampled_from(_FIELDS) | st.text(max_size=5), max_size=20).flatmap(
    lambda lines: st.lists(st.sampled_from(["\n", "\r", "\r\n"]), min_size=len(lines), max_size=len(lines)).map(
        lambda ends: "".join(line + end for line, end in zip(lines, ends, strict=True)).encode()
    )
)
"""Streams of known and unknown fields, with all kinds of line endings."""


def events(*pieces: bytes) -> list[ServerSentEvent]:
    parser = EventParser()
    return [event for piece in pieces for event in parser.receive(piece)]


class ParsingTests(SynchronousTestCase):
    def test_lines_of_data_are_joined(self) -> None:
        assert events(b"data: YHOO\ndata:+2\ndata:  10\n\n") == [ServerSentEvent("message", "YHOO\n+2\n 10", "")]

    def test_an_event_ends_with_an_empty_line(self) -> None:
        assert events(b"data: first\n\nevent: x\n\ndata: second\n") == [ServerSentEvent("message", "first", "")]
        assert events(b"data\n\ndata\ndata\n\ndata:") == [
            ServerSentEvent("message", "", ""),
            ServerSentEvent("message", "\n", ""),
        ]

    def test_all_line_ends_are_equal(self) -> None:
        assert events(b"data: 1\r\rdata: 2\n\ndata: 3\r\n\r\n") == [
            ServerSentEvent("message", each, "") for each in "123"
        ]

    def test_a_crlf_may_span_two_chunks(self) -> None:
        assert events(b"data: 1\r", b"\n", b"\r", b"\ndata: 2\r", b"\r") == [
            ServerSentEvent("message", "1", ""),
            ServerSentEvent("message", "2", ""),
        ]

    def test_a_bom_is_skipped_at_the_beginning_only(self) -> None:
        assert events(b"\xef\xbb", b"\xbfdata: 1\n\n\xef\xbb\xbfdata: 2\n\n") == [ServerSentEvent("message", "1", "")]

    def test_comments_and_unknown_fields_are_ignored(self) -> None:
        assert events(b": beat\n\ndata: 1\n: beat\nfoo: bar\n\n:\n\n") == [ServerSentEvent("message", "1", "")]

    def test_the_id_persists_but_the_event_type_does_not(self) -> None:
        stream = b"id: 5\nevent: a\ndata: 1\n\ndata: 2\n\nid: 6\0\ndata: 3\n\nid\ndata: 4\n\n"
        assert events(stream) == [
            ServerSentEvent("a", "1", "5"),
            ServerSentEvent("message", "2", "5"),
            ServerSentEvent("message", "3", "5"),
            ServerSentEvent("message", "4", ""),
        ]

    def test_retry_is_digits_only(self) -> None:
        parser = EventParser()
        for line, retry_ms in [(b"", None), (b"retry: 250\n", 250), (b"retry: 3s\n", 250), (b"retry\n", 250)]:
            parser.receive(line)
            assert parser.retry_ms == retry_ms, line
        parser.receive(b"retry: " + b"9" * 5000 + b"\n")
        assert parser.retry_ms == 250

    def test_invalid_utf8_is_replaced(self) -> None:
        assert events(b"data: \xff\n\n") == [ServerSentEvent("message", "\ufffd", "")]


class BoundTests(SynchronousTestCase):
    def test_line_length_is_bounded(self) -> None:
        for pieces in [[b"data: 12345"], [b"dat", b"a: 1", b"2345"], [b":" + b"x" * 10]]:
            parser = EventParser(10)
            for piece in pieces[:-1]:
                assert parser.receive(piece) == []
            with pytest.raises(RemoteProtocolError):
                parser.receive(pieces[-1])
        assert EventParser(10).receive(b"data: 1234\n\n") == [ServerSentEvent("message", "1234", "")]

    def test_event_size_is_bounded(self) -> None:
        parser = EventParser(10)
        assert len(parser.receive(b"data:1\n\n" * 100)) == 100
        with pytest.raises(RemoteProtocolError):
            parser.receive(b"data\n" * 3)


class PropertyTests(SynchronousTestCase):
    @PROPERTY
    @given(streams, st.lists(st.integers(0, 400), max_size=30))
    def test_any_chunking_gives_the_same_events(self, stream: bytes, cuts: list[int]) -> None:
        whole = events(stream)
        places = [0, *sorted(min(cut, len(stream)) for cut in cuts), len(stream)]
        assert events(*(stream[a:b] for a, b in pairwise(places))) == whole
        assert events(*(bytes([byte]) for byte in stream)) == whole

    @PROPERTY
    @given(st.binary(max_size=200))
    def test_arbitrary_bytes_do_not_crash_it(self, stream: bytes) -> None:
        assert isinstance(events(stream), list)
