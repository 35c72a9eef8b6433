"""No request header causes status 500. The test finds the headers by recording which ones each route looks up."""

import inspect
import re
from itertools import islice
from traceback import walk_stack

import pytest
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase
from twisted.web.http_headers import Headers

from onevalue.common.protocol.fitness import FITNESS_HEADER
from tests.support.web.node import WebNode

MALFORMED = [
    "\xff\xfe",  # not UTF-8
    '"\xe9"',  # nor inside an entity tag
    "%ff%00%0a%ed%a0%80",  # nor once it is unquoted
    "",
    "\xc2\xb2",  # a digit that int() rejects
    "9" * 5000,  # too many digits for int()
    "[" * 5000,  # too deep for a JSON parser
    "http://[",  # urlsplit() raises
]

CLIENTS = {
    "curl": {},
    "program": {"OneValue-Program": "shop", "OneValue-Cursor": "{}", "Accept": "text/event-stream"},
}
"""Some headers are read only beside others."""

CALLERS_COMPARED = 3
"""A lookup from the same lines of code is tried on only one route, which saves most of the time."""


class MalformedHeaderTests(SynchronousTestCase):
    def setUp(self):
        self.node = WebNode(options=["--ofrep", "--cors-origin=https://shop.example"])
        self.lookups = set()
        self.record("getRawHeaders")
        self.record("hasHeader")

    def record(self, method_name):
        method = getattr(Headers, method_name)

        def recording(headers, name, *default):
            text = name.decode() if isinstance(name, bytes) else name
            callers = islice(walk_stack(inspect.currentframe().f_back), CALLERS_COMPARED)
            self.lookups.add((text.title(), tuple((frame.f_code, line) for frame, line in callers)))
            return method(headers, name, *default)

        self.patch(Headers, method_name, recording)

    def send(self, route, headers):
        """Return what the node has sent at once, which is only the beginning of a stream."""
        path = re.sub(r"\{\w+\}", "1", route.path)
        body = b"" if route.method == "GET" else b"{}"
        wire = self.node.start_request(route.method, path, body, headers)
        response = wire.take_bytes()
        wire.lose()
        return response

    @pytest.mark.slow
    def test_no_route_fails_on_a_header_that_it_reads(self):
        self.node.membership.query = lambda _request: Deferred()  # no other node responds
        tried = set()
        failures = set()
        for route in WebNode(options=["--ofrep"]).router.routes.values():
            for client, usual in CLIENTS.items():
                self.lookups.clear()
                self.send(route, usual)
                new = {(client, *lookup) for lookup in self.lookups} - tried
                tried |= new
                names = {name for _, name, _ in new}
                failures.update((route.line, name) for name in names if self.fails(route, usual, name))
        assert not failures
        assert {FITNESS_HEADER.title(), "If-Match", "Onevalue-Pid", "Origin"} <= {name for _, name, _ in tried}

    def fails(self, route, usual, name):
        others = {other: text for other, text in usual.items() if other.title() != name}
        return any(self.send(route, others | {name: text}).startswith(b"HTTP/1.1 500") for text in MALFORMED)
