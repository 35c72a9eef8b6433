"""Fuzz target: input from a Redis client.

Two nodes receive the same input, one whole and one in small chunks. Invariants: both send the same replies and hold the
same value, no request causes an internal error, and a disconnected client leaves no state behind.
"""

from onevalue.features.redis.commands import COMMANDS
from tests.fuzz.targets import Target
from tests.support.features.redis_node import TurnReactor, connect, make_service, request
from tests.support.web.node import WebNode

SIZE_MAX = 1 << 12
PIECE_SIZE = 13
WORDS = ("value", "3", '{"a": 1}', "ON")


def replies(data: bytes, size: int) -> tuple[bytes, bytes]:
    """Return the node's output and final value for a client that sends the input in chunks of this size."""
    reactor = TurnReactor()
    node = WebNode(clock=reactor, serves=False)
    service = make_service(reactor, node)
    client = connect(service)
    assert client is not None
    written = b"".join([client.send(data[start : start + size]) for start in range(0, len(data), size)])
    client.connection.connectionLost()
    assert (service.connections, service.database.listeners, service.incomplete_size) == ({}, {}, 0)
    return written, node.store.current.text


def run(data: bytes) -> None:
    written, value = replies(data, max(1, len(data)))
    assert b"-ERR internal error" not in written
    assert (written, value) == replies(data, PIECE_SIZE)


def _seeds() -> list[bytes]:
    found = [request(name, *WORDS[:count]) for name in COMMANDS for count in range(len(WORDS) + 1)]
    greeted = [request("HELLO", "3") + each for each in found]
    return [
        *found,
        *greeted,
        b"GET value\r\nSET value 7\n",
        b"SET value \"a\\x41 b\" 'c'\n",
        b"POST / HTTP/1.1\r\n",
        b"*1\r\n",
    ]


TARGET = Target(run, _seeds, SIZE_MAX)
