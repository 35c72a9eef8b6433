"""Which pushes between nodes are accepted in a cluster with a key, and how the others are refused."""

import json
import os

import pytest
from twisted.logger import ILogObserver, LogEvent, formatEvent, globalLogPublisher
from twisted.trial.unittest import SynchronousTestCase
from zope.interface import provider

from onevalue.common.errors import UndecipherableError
from onevalue.common.monitoring.logs import LINES_MAX
from onevalue.common.types import Generation
from onevalue.gossip.wire.encryption import Envelope
from onevalue.replication.sync_messages import SyncMessage, decode_sync_message, encode_sync_message
from onevalue.replication.trust.signing import NONCE_HEADER, SIGNATURE_HEADER, Signer
from onevalue.store.state import State
from tests.support.replication.signed_exchanges import NEW, OLD, envelope
from tests.support.web.node import Response, WebNode, Wire

SYNC_MESSAGE = SyncMessage("n2", False, State(Generation(4), 8, "n2", 12.0))
BODY = encode_sync_message(SYNC_MESSAGE)


def push(node: WebNode, sender: Envelope | None = None, **changed: str | None) -> Response:
    """Return the response to a sync message that is signed with the key of `sender`. `changed` replaces headers."""
    headers = {} if sender is None else Signer(sender, os.urandom).request(BODY)
    headers |= {name.replace("_", "-"): value or "" for name, value in changed.items()}
    return node.request("POST", "/notify?notifier=n2", BODY, {name: v for name, v in headers.items() if v})


def counted(node: WebNode) -> tuple[int, int]:
    replicator = node.get("/v1/status").json["spread"]
    return replicator["statements_unauthenticated"], replicator["originals_refused"]


class SyncMessageTests(SynchronousTestCase):
    def test_a_signed_request_is_accepted_and_its_response_signed(self) -> None:
        node = WebNode(envelope=envelope(NEW, OLD, label=b"blue"))
        sender = Signer(envelope(OLD, NEW, label=b"blue"), os.urandom)
        headers = sender.request(BODY)
        response = node.request("POST", "/notify", BODY, headers)
        assert (response.status, response.json["changed"]) == (200, True)
        assert decode_sync_message(response.body) == SyncMessage("n1", False, SYNC_MESSAGE.state)
        assert node.store.current == SYNC_MESSAGE.state
        signature = response.headers[SIGNATURE_HEADER.lower()]
        sender.check_response(headers[NONCE_HEADER], signature, response.body)
        with pytest.raises(UndecipherableError):
            Signer(envelope(OLD, label=b"blue"), os.urandom).check_response(
                headers[NONCE_HEADER], signature, response.body
            )
        assert counted(node) == (0, 0)

    def test_a_request_without_a_valid_signature_is_403_and_changes_nothing(self) -> None:
        node = WebNode(envelope=envelope(OLD, label=b"blue"))
        ours = envelope(OLD, label=b"blue")
        before = node.store.current
        cases: list[tuple[Response, bytes]] = [
            (push(node), b"has no signature"),
            (push(node, envelope(NEW, label=b"blue")), b"cluster's key and label"),
            (push(node, envelope(OLD, label=b"red")), b"cluster's key and label"),
            (push(node, envelope(OLD)), b"cluster's key and label"),
            (push(node, envelope(OLD, label=b"blue", outgoing=False)), b"has no signature"),
            (push(node, ours, OneValue_Nonce=None), b"OneValue-Nonce must be 32 lowercase hex digits"),
            (push(node, ours, OneValue_Nonce="0" * 31), b"OneValue-Nonce must be 32 lowercase hex digits"),
            (push(node, ours, OneValue_Nonce="0" * 8000), b"OneValue-Nonce must be 32 lowercase hex digits"),
            (push(node, ours, OneValue_Nonce="0" * 32), b"cluster's key and label"),
            (push(node, ours, OneValue_Signature="0" * 63), b"OneValue-Signature must be 64 lowercase hex digits"),
            (push(node, ours, OneValue_Signature="\xff" * 64), b"OneValue-Signature must be 64 lowercase hex digits"),
            (push(node, ours, OneValue_Signature="0" * 64), b"cluster's key and label"),
        ]
        for response, why in cases:
            assert (response.status, response.headers["content-type"]) == (403, "text/plain; charset=utf-8")
            assert why in response.body, response.body
            assert SIGNATURE_HEADER.lower() not in response.headers
        assert node.store.current is before
        assert counted(node) == (len(cases), 0)

    def test_a_modified_body_is_403(self) -> None:
        node = WebNode(envelope=envelope(OLD))
        for body in (BODY.replace(b'"value":8', b'"value":9'), json.dumps(json.loads(BODY)).encode(), b"{"):
            headers = Signer(envelope(OLD), os.urandom).request(BODY)
            assert node.request("POST", "/notify", body, headers).status == 403
        assert node.store.current.generation == 0

    def test_two_signatures_are_refused(self) -> None:
        node = WebNode(envelope=envelope(OLD))
        headers = Signer(envelope(OLD), os.urandom).request(BODY)
        lines = "".join(f"{name}: {value}\r\n" * 2 for name, value in headers.items())
        head = f"POST /notify HTTP/1.1\r\nHost: n1\r\n{lines}Content-Length: {len(BODY)}\r\n\r\n"
        wire: Wire = node.dial(head.encode() + BODY)
        [response] = wire.take_responses()
        assert response.status == 403
        assert node.store.current.generation == 0

    def test_a_malformed_signed_sync_message_is_400(self) -> None:
        node = WebNode(envelope=envelope(OLD))
        headers = Signer(envelope(OLD), os.urandom).request(b"{}")
        assert node.request("POST", "/notify", b"{}", headers).status == 400

    def test_a_replayed_request_changes_nothing(self) -> None:
        node = WebNode(envelope=envelope(OLD))
        headers = Signer(envelope(OLD), os.urandom).request(BODY)
        assert node.request("POST", "/notify", BODY, headers).json["changed"]
        node.get("/set/9")
        newest = node.store.current
        again = node.request("POST", "/notify", BODY, headers)
        assert (again.status, again.json["changed"]) == (200, False)
        assert node.store.current is newest

    def test_a_key_change_applies_to_the_next_request(self) -> None:
        ours = envelope(OLD)
        node = WebNode(envelope=ours)
        assert push(node, envelope(NEW)).status == 403
        assert ours.keyring is not None
        ours.keyring = ours.keyring.installed(NEW)
        assert push(node, envelope(NEW)).status == 200
        ours.keyring = ours.keyring.used(NEW).removed(OLD)
        assert push(node, envelope(OLD)).status == 403

    def test_refusals_are_logged_with_their_reason_at_a_limited_rate(self) -> None:
        lines: list[str] = []

        @provider(ILogObserver)
        def observer(event: LogEvent) -> None:
            lines.append(formatEvent(event))

        globalLogPublisher.addObserver(observer)
        self.addCleanup(globalLogPublisher.removeObserver, observer)
        node = WebNode(envelope=envelope(OLD))
        for _ in range(LINES_MAX + 50):
            assert push(node).status == 403
        refusals = [line for line in lines if line.startswith("POST /notify from 10.0.0.9 was refused: ")]
        assert len(refusals) == LINES_MAX

    def test_unsigned_messages_are_accepted_during_the_migration(self) -> None:
        for sender, response_is_signed in ((None, False), (envelope(NEW), True), (envelope(OLD, outgoing=False), True)):
            node = WebNode(envelope=envelope(OLD, incoming=False))
            response = push(node, sender)
            assert (response.status, response.json["changed"]) == (200, True)
            assert (SIGNATURE_HEADER.lower() in response.headers) == response_is_signed
            assert counted(node) == (0, 0)

    def test_without_a_key_signatures_are_ignored(self) -> None:
        response = push(WebNode(), envelope(OLD))
        assert response.status == 200
        assert SIGNATURE_HEADER.lower() not in response.headers


class OriginalTests(SynchronousTestCase):
    def test_a_document_with_keys_gets_a_remedy_that_it_accepts(self) -> None:
        node = WebNode(envelope=envelope(OLD))
        assert b"/set/VALUE" in node.request("GET", "/notify/7/3").body
        node.request("PUT", "/v1/value", b'{"a": 1}', {"Content-Type": "application/json"})
        refusal = node.request("GET", "/notify/7/3").body
        assert b"/set/VALUE" not in refusal
        assert b"PATCH /v1/value" in refusal

    def test_a_key_excludes_original_peers(self) -> None:
        node = WebNode(envelope=envelope(OLD))
        for method in ("GET", "POST", "PUT"):
            for path in ("/notify/7/3?notifier=old", "/notify/x/y"):
                response = node.request(method, path)
                assert (response.status, response.headers["content-type"]) == (403, "text/plain; charset=utf-8")
                assert response.body.startswith(b"this cluster has a key")
        assert node.request("HEAD", "/notify/7/3").status == 403
        assert node.store.current.generation == 0
        assert counted(node) == (0, 7)

    def test_they_are_accepted_during_the_migration_and_without_a_key(self) -> None:
        for one in (envelope(), envelope(OLD, incoming=False), envelope(OLD, incoming=False, outgoing=False)):
            node = WebNode(envelope=one)
            assert node.get("/notify/7/3").json["changed"]
            assert counted(node) == (0, 0)

    def test_clients_still_read_and_write(self) -> None:
        node = WebNode(envelope=envelope(OLD))
        assert [node.get(path).body for path in ("/set/7", "/get")] == [b"7", b"7"]
        assert node.put(b"8").status == 200
