"""Connect a client's follower to an in-memory node."""

from tests.support.web.node import unchunked


def start_stream(follower, node, **options):
    """Send the follower's request, and return the connection."""
    request = follower.requests()[0]
    follower.begin()
    headers = {"User-Agent": "onevalue", **request.headers}
    return node.start_request(request.method, request.path, request.body or b"", headers, **options)


def connect(follower, node):
    """Return the follower's value after the start of a stream."""
    wire = start_stream(follower, node)
    node.clock.pump([0.01] * 10)
    follower.receive(unchunked(wire.take_bytes().split(b"\r\n\r\n", 1)[1]))
    wire.lose()
    return follower.reading.value
