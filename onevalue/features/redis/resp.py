"""RESP, the format in which clients and servers of Redis talk, in its versions 2 and 3.

A request is an array of texts, such as `*2 $3 GET $8 onevalue` with a line break after each word. People who type by
hand may send a line of words instead. https://redis.io/docs/latest/develop/reference/protocol-spec/ has the format.
"""

import re
from typing import Final, TypeAlias

from onevalue.common.errors import RemoteProtocolError
from onevalue.document.values import VALUE_SIZE_MAX

ARGUMENTS_MAX: Final = 1024
"""Words of a request; with more the connection is closed."""

REQUEST_SIZE_MAX: Final = 2 * VALUE_SIZE_MAX + 4096
"""Bytes of all words of a request: SET with IFEQ names two values. With more the connection is closed."""

LINE_SIZE_MAX: Final = 4096
"""Bytes of a line, and so of a request that somebody types; with more the connection is closed."""

NUMBER_LENGTH_MAX: Final = 9
"""Digits of a length; any length with more is too large."""

Reply: TypeAlias = "bytes | str | int | None | list[Reply] | dict[bytes, Reply]"
"""What a client gets: bytes as a text of any content, str as a short line such as OK."""

_HTTP = (b"post", b"host:")

_LENGTH = re.compile(rb"\$([0-9]{1,%d})\r?\n" % NUMBER_LENGTH_MAX)
_TYPED = re.compile(rb"""\s*(?:"((?:\\.|[^"\\])*+)"|'((?:\\'|[^'])*+)'|([^\s"'][^\s]*))(?!\S)""", re.DOTALL)
_ESCAPED = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|(.))", re.DOTALL)
_ESCAPES = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}


class Push(list[Reply]):
    """An array that answers no request, such as the message of a channel. RESP 3 marks it."""


class Several(list[Reply]):
    """Replies that follow one another."""


def encode(reply: Reply, *, resp3: bool) -> bytes:
    """Return a reply as bytes of version 3 or 2."""
    if isinstance(reply, bytes):
        return b"$%d\r\n%b\r\n" % (len(reply), reply)
    if isinstance(reply, str):
        return b"+%b\r\n" % reply.encode()
    if isinstance(reply, int):
        return b":%d\r\n" % reply
    if reply is None:
        return b"_\r\n" if resp3 else b"$-1\r\n"
    if isinstance(reply, dict):
        items = [each for pair in reply.items() for each in pair]
        head = b"%%%d\r\n" % len(reply) if resp3 else b"*%d\r\n" % len(items)
    else:
        items = reply
        head = b">%d\r\n" if resp3 and isinstance(reply, Push) else b"*%d\r\n"
        head = b"" if isinstance(reply, Several) else head % len(items)
    return head + b"".join([encode(each, resp3=resp3) for each in items])


def encode_error(text: str) -> bytes:
    """Return an error. Its first word, in capitals, tells programs the kind; `ERR` is any kind."""
    return b"-%b\r\n" % " ".join(text.split()).encode()


class Requests:
    """The requests in the bytes that a client sends."""

    def __init__(self) -> None:
        self._data, self._at = b"", 0  # bytes before `_at` are read
        self._words: list[bytes] = []
        self._words_left = self._words_size = 0

    @property
    def size(self) -> int:
        """Bytes that are held, as no whole request was taken out of them yet."""
        return len(self._data) - self._at + self._words_size

    def feed(self, data: bytes) -> None:
        """Add what has come."""
        self._data = data if self._at == len(self._data) else self._data[self._at :] + data
        self._at = 0

    def next(self) -> list[bytes] | None:
        """Return the words of the next request, none for a blank line; None if it is not complete yet.

        Raises:
            RemoteProtocolError: no request begins like this, or it is too large. Close the connection.
        """
        if not self._words_left:
            line = self._line()
            if line is None:
                return None
            if not line.startswith(b"*"):
                words = _split(line)
                if words and words[0].lower() in _HTTP:  # else a web page could write, by commands in a request's body
                    raise RemoteProtocolError("this is no HTTP")
                return words
            self._words, self._words_left = [], _number(line, ARGUMENTS_MAX, "words")
        return self._rest_of_words()

    def _rest_of_words(self) -> list[bytes] | None:
        """Read the words of an array as far as they have come. Return all of them, or None if some are missing."""
        data = self._data
        while self._words_left:
            room, found = REQUEST_SIZE_MAX - self._words_size, _LENGTH.match(data, self._at)
            if found is None or (length := int(found[1])) > room:
                self._refuse_length(room)
                return None
            end = found.end() + length
            if len(data) < end + 2:
                return None
            if data[end : end + 2] != b"\r\n":
                raise RemoteProtocolError("a word is longer than its length")
            self._words.append(data[end - length : end])
            self._at = end + 2
            self._words_size += length
            self._words_left -= 1
        self._words_size = 0
        return self._words

    def _refuse_length(self, room: int) -> None:
        """Raise RemoteProtocolError for what stands in place of a length, as soon as its line is complete."""
        if (line := self._line()) is not None:
            if line.startswith(b"$"):
                _number(line, room, "bytes")
            raise RemoteProtocolError("expected $ and the length of a word")

    def _line(self) -> bytes | None:
        end = self._data.find(b"\n", self._at, self._at + LINE_SIZE_MAX)
        if end < 0:
            if len(self._data) - self._at >= LINE_SIZE_MAX:
                raise RemoteProtocolError(f"a line has at most {LINE_SIZE_MAX} bytes")
            return None
        line = self._data[self._at : end]
        self._at = end + 1
        return line.removesuffix(b"\r")


def _split(line: bytes) -> list[bytes]:
    """Return the words of a line that somebody has typed; quotes hold words with blanks together.

    Redis also takes quotes inside a word away. Here they stay: `SET value {"a":1}` writes an object.
    """
    if b'"' not in line and b"'" not in line:
        return line.split()
    words, at = [], 0
    line = line.rstrip()
    while at < len(line):
        found = _TYPED.match(line, at)
        if found is None:
            raise RemoteProtocolError("unbalanced quotes in request")
        double, single, plain = found.groups()
        if double is not None:
            words.append(_ESCAPED.sub(lambda each: _unescaped(*each.groups()), double))
        else:
            words.append(plain if single is None else single.replace(b"\\'", b"'"))
        at = found.end()
    return words


def _unescaped(code: bytes | None, character: bytes) -> bytes:
    return _ESCAPES.get(character, character) if code is None else bytes.fromhex(code.decode())


def _number(line: bytes, number_max: int, what: str) -> int:
    """Return the number behind the first byte of a line."""
    digits = line[1:]
    if not digits.isdigit():
        raise RemoteProtocolError("expected a number behind * or $")
    if len(digits) > NUMBER_LENGTH_MAX or int(digits) > number_max:
        raise RemoteProtocolError(f"a request has at most {number_max} {what} here")
    return int(digits)
