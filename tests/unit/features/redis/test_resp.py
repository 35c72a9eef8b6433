"""Parsing and serialization of RESP."""

import pytest
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.features.redis.resp import (
    ARGUMENTS_MAX,
    LINE_SIZE_MAX,
    REQUEST_SIZE_MAX,
    Push,
    Reply,
    Requests,
    Several,
    encode,
    encode_error,
)
from tests.support.features.redis_node import request
from tests.support.golden import check_wording
from tests.support.seeds import given


def read(*pieces: bytes) -> list[list[bytes]]:
    requests, found = Requests(), []
    for piece in pieces:
        requests.feed(piece)
        while (words := requests.next()) is not None:
            found.append(words)
    return found


class RequestTests(SynchronousTestCase):
    @given(st.lists(st.lists(st.binary(max_size=20), min_size=1, max_size=4), max_size=4), st.data())
    def test_requests_are_parsed_however_they_are_split(self, sent: list[list[bytes]], data: st.DataObject) -> None:
        stream = b"".join(request(*words) for words in sent)
        cuts = sorted(data.draw(st.lists(st.integers(0, len(stream)), max_size=5)))
        pieces = [stream[start:end] for start, end in zip([0, *cuts], [*cuts, len(stream)], strict=True)]
        assert read(*pieces) == sent

    def test_inline_commands(self) -> None:
        assert read(b"GET  value\r\nPING\n") == [[b"GET", b"value"], [b"PING"]]

    def test_quoted_inline_arguments(self) -> None:
        for line, words in [
            (b'"a b" ', [b"a b"]),
            (b'"a\\x41\\n\\"q" \'\'', [b'aA\n"q', b""]),
            (b"'a\\'b\\n \"c\"'", [b'a\'b\\n "c"']),
            (b'{"a":1} it\'s', [b'{"a":1}', b"it's"]),
        ]:
            assert read(b"SET value " + line + b"\r\n") == [[b"SET", b"value", *words]]
        for line in (b'SET value "a', b"SET value 'a\\'", b'SET value "a"b'):
            with pytest.raises(RemoteProtocolError, match="unbalanced quotes"):
                read(line + b"\r\n")

    def test_blank_lines_and_empty_arrays_have_no_words(self) -> None:
        assert read(b"\r\n*0\r\n") == [[], []]

    def test_http_is_refused_before_its_body(self) -> None:
        """A page of any site can have a browser send that."""
        for line in (b"POST / HTTP/1.1", b"Host: 127.0.0.1:6379", b"host: x"):
            with pytest.raises(RemoteProtocolError, match="HTTP"):
                read(line + b"\r\nSET value 1\r\n")
        with pytest.raises(RemoteProtocolError, match="HTTP"):
            read(b"GET / HTTP/1.1\r\nHost: 127.0.0.1:6379\r\n\r\nSET value 1\r\n")

    def test_malformed_requests_are_rejected(self) -> None:
        for data in [
            b"*x\r\n",
            b"*-1\r\n",
            b"*1\r\n+GET\r\n",
            b"*1\r\n$3\r\nGET value\r\n",
            b"*%d\r\n" % (ARGUMENTS_MAX + 1),
            b"*1\r\n$%d\r\n" % (REQUEST_SIZE_MAX + 1),
            b"*1\r\n$%s\r\n" % (b"9" * 1000),
            b"x" * LINE_SIZE_MAX,
        ]:
            with pytest.raises(RemoteProtocolError) as raised:
                read(data)
            check_wording(raised.value)

    def test_the_total_size_of_arguments_is_limited(self) -> None:
        word = b"x" * (REQUEST_SIZE_MAX // 2)
        assert read(request(word, word)) == [[word, word]]
        with pytest.raises(RemoteProtocolError, match=" 0 bytes"):
            read(request(word, word, b"x"))

    def test_size_counts_buffered_bytes(self) -> None:
        requests = Requests()
        requests.feed(request("GET", "value") + b"*2\r\n$3\r\nGET\r\n$5\r\nva")
        assert requests.next() == [b"GET", b"value"]
        assert requests.next() is None
        assert requests.size == len(b"GET$5\r\nva")
        requests.feed(b"lue\r\n")
        assert requests.next() == [b"GET", b"value"]
        assert requests.size == 0


class ReplyTests(SynchronousTestCase):
    def test_each_reply_type_is_encoded(self) -> None:
        forms: list[tuple[Reply, bytes, bytes]] = [
            (b"a\r\nb", b"$4\r\na\r\nb\r\n", b"$4\r\na\r\nb\r\n"),
            ("OK", b"+OK\r\n", b"+OK\r\n"),
            (-2, b":-2\r\n", b":-2\r\n"),
            (None, b"$-1\r\n", b"_\r\n"),
            ([1, []], b"*2\r\n:1\r\n*0\r\n", b"*2\r\n:1\r\n*0\r\n"),
            ({b"a": 1}, b"*2\r\n$1\r\na\r\n:1\r\n", b"%1\r\n$1\r\na\r\n:1\r\n"),
            (Push([1]), b"*1\r\n:1\r\n", b">1\r\n:1\r\n"),
            (Several([1, "OK"]), b":1\r\n+OK\r\n", b":1\r\n+OK\r\n"),
        ]
        for reply, resp2, resp3 in forms:
            assert encode(reply, resp3=False) == resp2
            assert encode(reply, resp3=True) == resp3

    def test_an_error_is_one_line(self) -> None:
        assert encode_error("ERR a\r\nb") == b"-ERR a b\r\n"
