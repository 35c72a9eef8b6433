"""Reloading tokens ends the streams and long polls of tokens that were removed or changed."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.security.tokens import parse_tokens
from onevalue.web.access import Access
from tests.support.web.node import WebNode, Wire, start_service

ANN, BOB = "a" * 16, "b" * 16
BOTH = f"write {ANN}\nread {BOB}"


class NewTokenTests(SynchronousTestCase):
    def serve(self, tokens: str, *, is_insecure: bool = False) -> None:
        self.node = WebNode(access=Access(parse_tokens(tokens), is_insecure=is_insecure))
        self.service = start_service(self.node)

    def watch(self, token: str = "", path: str = "/v1/watch") -> Wire:
        wire = self.node.start_request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
        wire.take_bytes()
        return wire

    def change(self, tokens: str) -> None:
        self.node.context.access.tokens = parse_tokens(tokens)

    def test_only_clients_of_a_removed_or_changed_token_are_disconnected(self) -> None:
        self.serve(BOTH)
        ann, bob, waiting = self.watch(ANN), self.watch(BOB), self.watch(BOB, "/v1/value?min_generation=1&wait=9")
        self.change(BOTH)
        assert self.node.site.traffic.watchers == 3
        self.change(f"write {ANN}\nread {'c' * 16}")
        assert self.node.site.traffic.watchers == 1
        assert bob.take_bytes().endswith(b"0\r\n\r\n")
        assert waiting.take_bytes().startswith(b"HTTP/1.1 504 ")
        assert ann.take_bytes() == b""
        self.change(f"read {ANN}")
        assert self.node.site.traffic.watchers == 0

    def test_removing_the_last_read_token_ends_its_stream_and_admits_nobody(self) -> None:
        self.serve(BOTH)
        bob = self.watch(BOB)
        self.change(f"write {ANN}")
        assert bob.take_bytes().endswith(b"0\r\n\r\n")
        assert self.node.get("/v1/value", Authorization=f"Bearer {BOB}").status == 401
        assert self.node.get("/v1/value").status == 401

    def test_a_client_without_a_token_stays_until_it_needs_one(self) -> None:
        self.serve(f"write {ANN}", is_insecure=True)
        anonymous = self.watch()
        self.change(f"write {BOB}")
        assert anonymous.take_bytes() == b""
        self.change(BOTH)
        assert anonymous.take_bytes().endswith(b"0\r\n\r\n")
