"""Parse and encode RESP, the Redis wire protocol, in versions 2 and 3.

A request is an array of bulk strings, such as `*2 $3 GET $8 onevalue` with CRLF after each item, or an inline command
typed on one line. See https://redis.io/docs/latest/develop/reference/protocol-spec/. Exceeding a limit closes the
connection.
"""

import re
from typing import Final

from onevalue.common.errors import RemoteProtocolError
from onevalue.document.values import VALUE_SIZE_MAX

ARGUMENTS_MAX: Final = 1024
"""Maximum number of arguments in a request. Exceeding it closes the connection."""

REQUEST_SIZE_MAX: Final = 2 * VALUE_SIZE_MAX + 4096
"""Maximum total size of the arguments in bytes. SET with IFEQ carries two values.

Exceeding it closes the connection.
"""

LINE_SIZE_MAX: Final = 4096
"""Maximum size of a line in bytes, and so of an inline command. Exceeding it closes the connection."""

NUMBER_LENGTH_MAX: Final = 9  # maximum number of digits in the length prefix of an array or a bulk string

type Reply = bytes | str | int | None | list[Reply] | dict[bytes, Reply]
"""A reply. `bytes` is a bulk string, and `str` a simple string such as OK."""

_HTTP = (b"post", b"host:")

_LENGTH = re.compile(rb"\$([0-9]{1,%d})\r?\n" % NUMBER_LENGTH_MAX)
_INLINE_ARGUMENT = re.compile(rb"""\s*(?:"((?:\\.|[^"\\])*+)"|'((?:\\'|[^'])*+)'|([^\s"'][^\s]*))(?!\S)""", re.DOTALL)
_ESCAPED = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|(.))", re.DOTALL)
_ESCAPES = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}


class Push(list[Reply]):
    """An out-of-band array, such as a Pub/Sub message. RESP 3 has a separate type for it."""


class Several(list[Reply]):
    """Several consecutive replies."""


def encode(reply: Reply, *, resp3: bool) -> bytes:
    if isinstance(reply, bytes):
        return b"$%d\r\n%b\r\n" % (len(reply), reply)
    if isinstance(reply, str):
        return b"+%b\r\n" % reply.encode()
    if isinstance(reply, int):
        return b":%d\r\n" % reply
    if reply is None:
        return b"_\r\n" if resp3 else b"$-1\r\n"
    if isinstance(reply, dict):
        items = [item for pair in reply.items() for item in pair]
        head = b"%%%d\r\n" % len(reply) if resp3 else b"*%d\r\n" % len(items)
    else:
        items = reply
        if isinstance(reply, Several):
            head = b""
        elif resp3 and isinstance(reply, Push):
            head = b">%d\r\n" % len(items)
        else:
            head = b"*%d\r\n" % len(items)
    return head + b"".join([encode(item, resp3=resp3) for item in items])


def encode_error(text: str) -> bytes:
    """Encode an error. Its first word is the error prefix, such as the generic `ERR`."""
    return b"-%b\r\n" % " ".join(text.split()).encode()


class Requests:
    """An incremental parser for a client's requests."""

    def __init__(self) -> None:
        self._data = b""
        self._at = 0  # bytes before it have been consumed
        self._args: list[bytes] = []
        self._args_left = self._args_size = 0

    @property
    def size(self) -> int:
        """The number of buffered bytes that have not yet been returned as a request."""
        return len(self._data) - self._at + self._args_size

    def feed(self, data: bytes) -> None:
        self._data = data if self._at == len(self._data) else self._data[self._at :] + data
        self._at = 0

    def next(self) -> list[bytes] | None:
        """Return the arguments of the next request (empty for a blank line), or None if it is incomplete.

        Raises:
            RemoteProtocolError: the request is malformed or too large. The caller must close the connection.
        """
        if not self._args_left:
            line = self._line()
            if line is None:
                return None
            if not line.startswith(b"*"):
                args = _split(line)
                if args and args[0].lower() in _HTTP:  # a web page could send commands in a request body
                    raise RemoteProtocolError("this is not an HTTP port")
                return args
            self._args = []
            self._args_left = _number(line, ARGUMENTS_MAX, "arguments")
        return self._read_array()

    def _read_array(self) -> list[bytes] | None:
        """Continue parsing an array. Return its items, or None if some have not arrived."""
        data = self._data
        while self._args_left:
            room = REQUEST_SIZE_MAX - self._args_size
            found = _LENGTH.match(data, self._at)
            length = 0 if found is None else int(found[1])
            if found is None or length > room:
                self._refuse_length(room)
                return None
            end = found.end() + length
            if len(data) < end + 2:
                return None
            if data[end : end + 2] != b"\r\n":
                raise RemoteProtocolError("an argument is longer than its declared length")
            self._args.append(data[end - length : end])
            self._at = end + 2
            self._args_size += length
            self._args_left -= 1
        self._args_size = 0
        return self._args

    def _refuse_length(self, room: int) -> None:
        """Raise RemoteProtocolError for an invalid length prefix, but only once its whole line has arrived."""
        if (line := self._line()) is not None:
            if line.startswith(b"$"):
                _number(line, room, "bytes")
            raise RemoteProtocolError("expected $ and the length of an argument")

    def _line(self) -> bytes | None:
        end = self._data.find(b"\n", self._at, self._at + LINE_SIZE_MAX)
        if end < 0:
            if len(self._data) - self._at >= LINE_SIZE_MAX:
                raise RemoteProtocolError(f"line too long (limit {LINE_SIZE_MAX} bytes)")
            return None
        line = self._data[self._at : end]
        self._at = end + 1
        return line.removesuffix(b"\r")


def _split(line: bytes) -> list[bytes]:
    """Split an inline command on whitespace, except inside quotes.

    Unlike Redis, keep quotes inside an argument, so that `SET value {"a":1}` writes an object.
    """
    if b'"' not in line and b"'" not in line:
        return line.split()
    args = []
    at = 0
    line = line.rstrip()
    while at < len(line):
        found = _INLINE_ARGUMENT.match(line, at)
        if found is None:
            raise RemoteProtocolError("unbalanced quotes in request")
        double, single, plain = found.groups()
        if double is not None:
            args.append(_ESCAPED.sub(lambda escape: _unescaped(*escape.groups()), double))
        else:
            args.append(plain if single is None else single.replace(b"\\'", b"'"))
        at = found.end()
    return args


def _unescaped(code: bytes | None, character: bytes) -> bytes:
    return _ESCAPES.get(character, character) if code is None else bytes.fromhex(code.decode())


def _number(line: bytes, number_max: int, what: str) -> int:
    """Parse the number that follows a line's type byte."""
    digits = line[1:]
    if not digits.isdigit():
        raise RemoteProtocolError("expected a number after * or $")
    if len(digits) > NUMBER_LENGTH_MAX or int(digits) > number_max:
        raise RemoteProtocolError(f"request too large (limit {number_max} {what})")
    return int(digits)
