"""Test the Twisted client: Twisted's own agent over connections in memory, in virtual time."""

import json
import random
from typing import Any

import pytest
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.error import TimeoutError as ConnectTimeoutError
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client import (
    Client,
    ConditionFailedError,
    OutcomeOpenError,
    OvertakenError,
    Reading,
    RefusedError,
    RemoteProtocolError,
    UnconfirmedError,
    UnfitValueError,
    UnreachableError,
)
from onevalue.client.node_choice.addresses import LOOKUP_LIFETIME_S
from onevalue.client.twisted.api import CONNECT_SHARE, TIMEOUT_S
from onevalue.common.errors import ClientError
from onevalue.common.protocol.hand_offs import SPREAD_TIME_S
from tests.support.client.scripted_node import Loopback, Net, Peer, state_json

URLS = ["http://10.0.0.1:81", "http://10.0.0.2:82/"]
TAG = state_json(4, 1)["tag"]


class ClientTestCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.net = Net()
        self.client = Client(self.net, URLS, token="secret", rng=random.Random(1))

    def tearDown(self) -> None:
        self.successResultOf(self.client.stop())
        assert [call for call in self.net.getDelayedCalls() if call.active()] == []

    def failure(self, failing: Deferred[Any], kind: type[Exception]) -> Any:
        failure: Failure = self.failureResultOf(failing, kind)
        return failure.value

    def hang_lookups(self, port):
        """Never resolve the node with this port. Return the list that collects the waiting receivers."""
        waiting = []

        def resolve(receiver, host, portNumber):
            if portNumber == port:
                waiting.append(receiver)
            else:
                Loopback().resolveHostName(receiver, host, portNumber)

        self.net.nameResolver.resolveHostName = resolve
        return waiting


class GetTests(ClientTestCase):
    def test_get_returns_the_state(self) -> None:
        getting = self.client.get()
        peer = self.net.accept()
        for words in [b"GET /v1/value HTTP/1.1", b"Authorization: Bearer secret", b"Connection: close"]:
            assert words in peer.request
        self.assertNoResult(getting)
        peer.respond(200, {**state_json(5, {"a": 1}), "last_contact_s": 0.5})
        found: Reading = self.successResultOf(getting)
        assert (found.value, found.generation, found.tag) == ({"a": 1}, 5, state_json(5, {"a": 1})["tag"])
        assert found.document["last_contact_s"] == 0.5

    def test_the_tag_may_be_the_etag_alone(self) -> None:
        """An older node sends the tag only in the header."""
        getting = self.client.get()
        body = state_json(5, 43)
        tag = body.pop("tag")
        self.net.accept().respond(200, body, ETag=f'"{tag}"')
        assert self.successResultOf(getting).tag == tag

    def test_it_fails_over_to_the_next_node(self) -> None:
        getting = self.client.get()
        self.net.refuse()
        self.net.accept().respond(200, state_json(5, 43))
        assert self.successResultOf(getting).value == 43
        again = self.client.get()
        self.net.accept().respond(200, state_json(6, 44))
        assert self.successResultOf(again).value == 44
        assert self.net.attempts == [81, 82, 82]

    def test_every_step_has_a_deadline(self) -> None:
        getting = self.client.get()
        assert self.net.tcpClients[0][3] == CONNECT_SHARE * TIMEOUT_S
        self.net.refuse(ConnectTimeoutError())  # as a real reactor does then
        peer = self.net.accept()
        peer.send("HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n", b"{")
        self.net.advance(TIMEOUT_S)
        assert peer.closed
        error = self.failure(getting, UnreachableError)
        assert str(error).startswith(f"{URLS[0]}: User timeout caused connection failure")
        assert str(error).endswith("; http://10.0.0.2:82: timed out")

    def test_an_unresponsive_node_times_out(self) -> None:
        getting = self.client.get()
        peer = self.net.accept()
        self.net.advance(TIMEOUT_S)
        assert peer.closed
        self.net.refuse()
        self.failure(getting, UnreachableError)

    def test_invalid_responses_and_rejections_are_errors(self) -> None:
        self.client = Client(self.net, URLS[:1])
        responses: list[object] = [5, [], {}]
        for invalid in responses:
            getting = self.client.get()
            self.net.accept().respond(200, invalid)
            assert isinstance(self.failure(getting, RemoteProtocolError), ClientError)
        getting = self.client.get()
        self.net.accept().respond(401, {"status": 401, "detail": "a token\x1b is wanted"})
        error = self.failure(getting, RefusedError)
        assert (error.status, str(error)) == (401, "401 a token  is wanted")

    def test_the_caller_may_cancel(self) -> None:
        for step in range(3):
            net = Net()
            client = Client(net, URLS)
            getting = client.get()
            peers: list[Peer] = []
            if step > 0:
                peers.append(net.accept())
            if step > 1:
                peers[0].send("HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n", b"{")
            getting.cancel()
            self.failure(getting, CancelledError)
            assert [peer.closed for peer in peers] == [True] * len(peers)
            assert len(net.attempts) == 1
            assert [call for call in net.getDelayedCalls() if call.active()] == []

    def test_a_stopped_client_sends_nothing(self) -> None:
        getting = self.client.get()
        self.successResultOf(self.client.stop())
        self.failure(getting, CancelledError)
        self.failure(self.client.get(), UnreachableError)
        with pytest.raises(UnreachableError):
            self.client.watch()
        assert len(self.net.attempts) == 1

    def test_an_invalid_url_is_rejected(self) -> None:
        for urls in [[], ["10.0.0.1:8080"], "http://10.0.0.1:8080"]:
            with pytest.raises(ValueError, match="urls"):
                Client(self.net, urls)


class SetTests(ClientTestCase):
    """With one URL, a write is the only request."""

    def setUp(self) -> None:
        super().setUp()
        self.client = Client(self.net, URLS[:1], token="secret")

    def test_set_returns_the_new_state(self) -> None:
        setting = self.client.set({"a": [1, "é"]}, if_match=TAG, ack="majority", timeout_s=2, author="")
        peer = self.net.accept()
        head, _, body = peer.request.partition(b"\r\n\r\n")
        assert head.startswith(b"PUT /v1/value?ack=majority&timeout=2 HTTP/1.1\r\n")
        assert f'If-Match: "{TAG}"'.encode() in head
        assert b"Content-Type: application/json" in head
        assert json.loads(body) == {"a": [1, "é"]}
        peer.respond(200, state_json(5, {"a": [1, "é"]}))
        assert self.successResultOf(setting).generation == 5

    def test_a_write_sends_its_author_and_message(self) -> None:
        setting = self.client.set(1, author="nightly job", message="INC-412 é")
        peer = self.net.accept()
        assert peer.request.startswith(
            b"PUT /v1/value?author=nightly+job&message=INC-412+%C3%A9&kind=plain HTTP/1.1\r\n"
        )
        peer.respond(200, {**state_json(5, 1), "author": "nightly job"})
        assert self.successResultOf(setting).document["author"] == "nightly job"

    def test_a_patch_changes_some_keys(self) -> None:
        """A patch that may have arrived is not retried, since its result depends on the node."""
        patching = self.client.patch({"a": None}, if_match=TAG, ack=2, author="", message="INC-4")
        peer = self.net.accept()
        assert peer.request.startswith(
            b"PATCH /v1/value?ack=2&timeout=5.0&message=INC-4&kind=plain&literal=false HTTP/1.1\r\n"
        )
        assert peer.request.endswith(b'{"a":null}')
        peer.respond(200, state_json(5, {"b": 1}))
        assert self.successResultOf(patching).value == {"b": 1}
        patching = self.client.patch({"a": 1})
        self.net.accept().respond(409, {"detail": "the value is no JSON object; use PUT"})
        self.failure(patching, RefusedError)
        patching = self.client.patch({"a": 1}, if_match=TAG)
        self.net.accept().lose()
        self.failure(patching, OutcomeOpenError)

    def test_invalid_json_is_not_sent(self) -> None:
        round_: list[Any] = []
        round_.append(round_)
        deep: Any = 1
        for _ in range(65):
            deep = [deep]
        unfit: list[Any] = [float("nan"), [1e400], object(), {1: 2}, {"a": {None: 1}}, (1, 2), 2**63, "\ud800", b"x"]
        for value in [*unfit, {"a": 1, 2: 3}, round_, deep]:
            assert "nothing was sent" in str(self.failure(self.client.set(value), UnfitValueError))
        assert self.net.attempts == []

    def test_each_rejection_has_its_exception(self) -> None:
        body = {"detail": "no", "current": 1, "winner": 2, "acks": 3}
        for status, more, kind in [
            (412, {}, ConditionFailedError),
            (409, {}, OvertakenError),
            (504, {"written": 4}, UnconfirmedError),
            (413, {}, RefusedError),
        ]:
            setting = self.client.set(1)
            self.net.accept().respond(status, {**body, **more})
            assert self.failure(setting, kind).document == {**body, **more}

    def test_the_ack_timeout_extends_the_deadline(self) -> None:
        setting = self.client.set(1, ack=2, timeout_s=20)
        self.net.accept()
        self.net.advance(TIMEOUT_S + 19.9)
        self.assertNoResult(setting)
        self.net.advance(0.2)
        self.failure(setting, OutcomeOpenError)

    def test_a_write_whose_lookup_times_out_was_not_sent(self) -> None:
        lookups = self.hang_lookups(81)
        setting = self.client.set(1)
        self.net.advance(TIMEOUT_S)
        assert str(self.failure(setting, UnreachableError)) == f"{URLS[0]}: DNS lookup failed: timed out."

        Loopback().resolveHostName(lookups[0], "", 81)
        self.net.advance(0)
        assert self.net.attempts == []


class WriteFailoverTests(ClientTestCase):
    def accept_write(self) -> Peer:
        peer = self.net.accept()
        if peer.request.startswith(b"GET "):
            peer.send(f'HTTP/1.1 304 X\r\nETag: "{TAG}"\r\n\r\n')
            peer.lose()
            peer = self.net.accept()
        return peer

    def test_an_unsent_write_fails_over(self) -> None:
        setting = self.client.set(1)
        self.net.refuse()
        self.accept_write().respond(200, state_json(5, 1))
        self.successResultOf(setting)
        setting = self.client.set(2)
        self.accept_write().respond(503, {"detail": "learning"})
        self.accept_write().respond(200, state_json(6, 2))
        self.successResultOf(setting)

    def test_a_write_fails_over_if_its_lookup_times_out(self) -> None:
        """The probe used the last lookup, which expired before the write."""
        getting = self.client.get()
        self.net.accept().respond(200, state_json(4, 1))
        self.successResultOf(getting)
        self.net.advance(LOOKUP_LIFETIME_S - 0.1)
        self.hang_lookups(81)

        patching = self.client.patch({"checkout": False})
        probe = self.net.accept()
        self.net.advance(0.2)
        probe.respond(200, state_json(4, 1))
        self.net.advance(TIMEOUT_S + SPREAD_TIME_S)
        self.assertNoResult(patching)

        self.accept_write().respond(200, state_json(5, {"checkout": False}))
        assert self.successResultOf(patching).generation == 5
        assert self.net.attempts[-1] == 82

    def test_a_write_that_may_have_arrived_is_not_repeated(self) -> None:
        for end in ["lost", "late"]:
            setting = self.client.set(1)
            peer = self.accept_write()
            peer.lose() if end == "lost" else self.net.advance(TIMEOUT_S + SPREAD_TIME_S)
            self.failure(setting, OutcomeOpenError)
        assert self.net.attempts == [81] * 3  # one probe, and each write once

    def test_a_conditional_write_is_retried(self) -> None:
        """Repeat a write with `if_match`, because it makes the same state at the next node."""
        setting = self.client.set(1, if_match=TAG)
        self.accept_write().lose()
        self.accept_write().respond(412, {"detail": "no", "current": state_json(5, 1)})
        assert self.successResultOf(setting).generation == 5

    def test_a_retried_write_still_needs_acknowledgements(self) -> None:
        cases: list[tuple[int | str, type[Exception] | None]] = [("majority", OutcomeOpenError), (2, OutcomeOpenError)]
        for ack, kind in [*cases, (1, None)]:
            setting = self.client.set(1, if_match=TAG, ack=ack)
            self.accept_write().lose()
            self.accept_write().respond(412, {"detail": "no", "current": state_json(5, 1)})
            if kind is None:
                assert self.successResultOf(setting).generation == 5
            else:
                assert self.failure(setting, kind).document == {"written": state_json(5, 1)}


class RefusedPortTests(ClientTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.client = Client(self.net, ["http://10.0.0.1"])

    def test_an_error_names_the_port_that_its_url_lacks(self) -> None:
        getting = self.client.get()
        self.net.refuse()
        assert str(self.failure(getting, UnreachableError)).endswith(" (port 80)")

    def test_a_watch_names_it_too(self) -> None:
        watched = self.client.watch()
        self.net.refuse()
        assert str(watched.trouble).endswith(" (port 80)")
