"""Response headers: caching, the date, the reason phrase, and CORS."""

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.store.state import State
from onevalue.web.server.connection import REQUEST_TIME_MAX_S
from onevalue.web.server.factory import SWEEP_INTERVAL_S
from tests.support.web.node import Response, WebNode

SHOP = "https://shop.example"
REFUSED = [
    (400, b"GET /get HTTP/1.1\r\nOrigin: https://shop.example\r\n\r\n"),
    (413, b"PUT /v1/value HTTP/1.1\r\nHost: n1\r\nOrigin: https://shop.example\r\nContent-Length: 999999999\r\n\r\n"),
    (431, b"GET /get HTTP/1.1\r\nHost: n1\r\nOrigin: https://shop.example\r\nX: 1\r\nX: " + b"x" * 9000 + b"\r\n\r\n"),
    (408, b"GET /get HTTP/1.1\r\nHost: n1\r\nOrigin: https://shop.example\r\nX: 1\r\nX: 1\r\n"),
]
"""Requests that no route gets, each with its status."""


class HeaderTests(SynchronousTestCase):
    def refusals(self, **more: Any) -> list[Response]:
        found = []
        for status, data in REFUSED:
            node = WebNode(**more)
            wire = node.dial(data)
            if status == 408:
                node.clock.pump([REQUEST_TIME_MAX_S, SWEEP_INTERVAL_S])
            [response] = wire.take_responses()
            assert response.status == status
            found.append(response)
        return found

    def test_caches_must_revalidate(self) -> None:
        """`no-cache` where the ETag covers the whole response, also with 304, and `no-store` everywhere else.

        Otherwise a proxy would serve GET /set/7 from its cache, and show an old `last_contact_s`.
        """
        node = WebNode(state=State(Generation(3), {"a": 1}))
        for path, kept in [
            ("/v1/value.json", "no-cache"),
            ("/v1/value.json?pointer=/a", "no-cache"),
            ("/v1/openapi.json", "no-cache"),
            ("/page/main.js", "no-cache"),
            ("/", "no-cache"),
            ("/v1/value", "no-store"),
            ("/v1/value?max_stale=5", "no-store"),
            ("/v1/status", "no-store"),
            ("/metrics", "no-store"),
            ("/get", "no-store"),
            ("/readyz", "no-store"),
            ("/nothing", "no-store"),
            ("/v1/nothing", "no-store"),
        ]:
            response = node.get(path)
            assert response.headers["cache-control"] == kept, path
            if "etag" in response.headers:
                again = node.get(path, If_None_Match=response.headers["etag"])
                assert (again.status, again.headers["cache-control"]) == (304, kept), path
        assert node.get("/set/7").headers["cache-control"] == "no-store"
        assert node.put(b"8").headers["cache-control"] == "no-store"
        for chunked in ("/v1/history", "/v1/watch"):
            assert b"\r\nCache-Control: no-store\r\n" in node.start_request("GET", chunked).take_bytes()

    def test_rejections_before_routing_have_a_date_header(self) -> None:
        usual = WebNode().get("/get").headers
        for response in self.refusals():
            assert response.headers["cache-control"] == "no-store"
            assert set(response.headers) == {*usual, "connection"}

    def test_rejections_have_cors_headers_for_allowed_origins(self) -> None:
        for response in self.refusals(cors_origins=[SHOP]):
            assert response.headers["access-control-allow-origin"] == SHOP
        for response in self.refusals(cors_origins=["https://other.example"]):
            assert "access-control-allow-origin" not in response.headers

    def test_each_status_has_its_reason_phrase(self) -> None:
        wire = WebNode().start_request("GET", "/get", headers={"Host": "evil.example", "Accept-Language": "en"})
        assert wire.take_bytes().startswith(b"HTTP/1.1 421 Misdirected Request\r\n")
