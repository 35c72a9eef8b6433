"""Connect a client's follower to an in-memory node."""

from tests.support.web_node import unchunked


def connect(follower, node):
    """Return the follower's value after the start of a stream."""
    wire = node.start_request("GET", "/v1/watch", headers=follower.begin())
    node.clock.pump([0.01] * 10)
    follower.receive(unchunked(wire.take_bytes().split(b"\r\n\r\n", 1)[1]))
    wire.lose()
    return follower.reading.value
