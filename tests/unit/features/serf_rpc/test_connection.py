"""The states of an RPC connection, and when it is closed."""

import msgpack
import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st

from onevalue.features.serf_rpc.server import CONNECTIONS_MAX, HANDSHAKE_TIME_MAX_S, INTERNAL_ERROR
from onevalue.gossip.agent import rpc
from onevalue.gossip.agent.flow import BEHIND_TIME_MAX_S, UNSENT_SIZE_MAX
from onevalue.gossip.agent.rpc import REQUEST_SIZE_MAX, REQUESTS, ErrorText, encode_request
from tests.support.features.rpc_node import Client, RpcTestCase
from tests.support.golden import check_wording
from tests.support.seeds import given

HELLO = encode_request("handshake", 0, rpc.Handshake())
NOBODY = encode_request("get-coordinate", 9, rpc.GetCoordinate("nobody"))
EVENT = encode_request("event", 4, rpc.Event("deploy", b"", coalesce=False))
BODIES = {
    "handshake": rpc.Handshake(),
    "auth": rpc.Auth(""),
    "event": rpc.Event("e", b"", coalesce=False),
    "force-leave": rpc.ForceLeave("nobody", prune=False),
    "join": rpc.Join((), replay=False),
    "members-filtered": rpc.MembersFiltered({}, "", ""),
    "tags": rpc.Tags({}),
    "stream": rpc.Stream("*"),
    "monitor": rpc.Monitor("err"),
    "stop": rpc.Stop(1),
    "query": rpc.Query("q"),
    "respond": rpc.Respond(1, b""),
    **dict.fromkeys(("install-key", "use-key", "remove-key"), rpc.Key("")),
    "get-coordinate": rpc.GetCoordinate(""),
}


def headers(objects: list[object]) -> list[tuple[str, int]]:
    return [(each["Error"], each["Seq"]) for each in objects if isinstance(each, dict) and "Error" in each]


class HandshakeTests(RpcTestCase):
    def test_every_command_needs_a_handshake(self) -> None:
        for command, struct in REQUESTS.items():
            if command != "handshake":
                client = Client(self)
                body = None if struct is None else BODIES[command]
                assert client.send(encode_request(command, 7, body)) == [
                    {"Error": ErrorText.HANDSHAKE_REQUIRED, "Seq": 7}
                ]
                assert client.is_closed, command

    def test_another_version_is_refused_and_this_one_may_follow(self) -> None:
        client = Client(self)
        sent = encode_request("handshake", 1, rpc.Handshake(2)) + encode_request("handshake", 2, rpc.Handshake())
        assert headers(client.send(sent)) == [(ErrorText.UNSUPPORTED_VERSION, 1), ("", 2)]
        assert not client.is_closed

    def test_a_second_handshake_is_refused(self) -> None:
        client = self.client()
        assert headers(client.send(HELLO)) == [(ErrorText.DUPLICATE_HANDSHAKE, 0)]
        assert headers(client.send(encode_request("handshake", 1, rpc.Handshake(0)))) == [
            (ErrorText.UNSUPPORTED_VERSION, 1)
        ]
        assert not client.is_closed

    def test_an_unknown_command_closes_the_connection(self) -> None:
        client = self.client()
        assert headers(client.send(msgpack.packb({"Command": "nix", "Seq": 3}) + NOBODY)) == [
            (ErrorText.UNSUPPORTED_COMMAND, 3)
        ]
        assert client.is_closed

    def test_without_a_key_only_the_empty_key_is_accepted(self) -> None:
        client = self.client()
        assert headers(client.call("auth", 1, rpc.Auth("x"))) == [(ErrorText.INVALID_TOKEN, 1)]
        assert client.call("auth", 2, rpc.Auth("")) == []
        assert not client.is_closed

    def test_the_handshake_times_out(self) -> None:
        silent, greeted = Client(self), self.client()
        self.wait(HANDSHAKE_TIME_MAX_S + 0.2)
        assert silent.is_aborted
        self.wait(600)
        assert not greeted.is_closed


class KeyTests(RpcTestCase):
    key = "sesame"

    def test_every_command_but_two_needs_the_key(self) -> None:
        client = self.client()
        for command, struct in REQUESTS.items():
            if command not in {"handshake", "auth"}:
                body = None if struct is None else BODIES[command]
                assert client.send(encode_request(command, 7, body)) == [
                    {"Error": ErrorText.AUTHENTICATION_REQUIRED, "Seq": 7}
                ]
        assert not client.is_closed
        assert client.call("auth", 8, rpc.Auth("sesame")) == []
        assert headers(client.send(NOBODY)) == [("", 9)]

    def test_a_wrong_key_is_refused_and_the_right_one_may_follow(self) -> None:
        client = self.client()
        for wrong in ("", "sesam", "sesame ", "Sesame", "\udcff"):
            assert headers(client.call("auth", 1, rpc.Auth(wrong))) == [(ErrorText.INVALID_TOKEN, 1)]
            assert self.rpc._monitor._lines.pop()[1].endswith("an RPC client sent a wrong key")
        assert client.call("auth", 2, rpc.Auth("sesame")) == []
        assert headers(client.call("auth", 3, rpc.Auth("no"))) == [(ErrorText.INVALID_TOKEN, 3)]
        assert headers(client.send(NOBODY)) == [("", 9)]

    def test_authentication_is_checked_before_the_command_name(self) -> None:
        """Do not reveal which commands exist, as an agent does not."""
        client = self.client()
        assert headers(client.send(msgpack.packb({"Command": "nix", "Seq": 3}))) == [
            (ErrorText.AUTHENTICATION_REQUIRED, 3)
        ]
        assert not client.is_closed

    def test_the_handshake_comes_before_the_key(self) -> None:
        client = Client(self)
        assert headers(client.send(encode_request("auth", 1, rpc.Auth("sesame")))) == [
            (ErrorText.HANDSHAKE_REQUIRED, 1)
        ]
        assert client.is_closed

    def test_authentication_times_out(self) -> None:
        silent, known = self.client(), self.client()
        known.call("auth", 1, rpc.Auth("sesame"))
        self.wait(HANDSHAKE_TIME_MAX_S + 0.2)
        assert silent.is_aborted
        assert not known.is_closed

    def test_changing_the_key_disconnects_clients(self) -> None:
        client = self.client()
        client.call("auth", 1, rpc.Auth("sesame"))
        self.rpc.change_key("sesame")
        assert not client.is_closed
        self.rpc.change_key("other")
        assert client.is_aborted
        again = self.client()
        assert headers(again.call("auth", 1, rpc.Auth("sesame"))) == [(ErrorText.INVALID_TOKEN, 1)]
        assert again.call("auth", 1, rpc.Auth("other")) == []


class RequestTests(RpcTestCase):
    def test_an_invalid_body_closes_the_connection_silently(self) -> None:
        for body in (b"\x07", b"\xa1x", msgpack.packb({"Name": 7}), msgpack.packb({"Payload": {}}), b"\xc1"):
            client = self.client()
            assert client.send(msgpack.packb({"Command": "event", "Seq": 4}) + body + NOBODY) == []
            assert client.is_closed, body
        assert self.gossip.serf_side.stats()["event_time"] == "1"

    def test_an_invalid_header_closes_the_connection_silently(self) -> None:
        for data in (b"GET / HTTP/1.1\r\n\r\n", b"\xc1", msgpack.packb({"Command": "stats", "Seq": -1}), b"\x93\1\2\3"):
            client = self.client()
            assert client.send(data) == []
            assert client.is_closed, data

    def test_a_request_that_is_too_large_closes_the_connection(self) -> None:
        client = self.client()
        data = encode_request("event", 4, rpc.Event("e", b"x" * (REQUEST_SIZE_MAX + 1), coalesce=False))
        assert client.send(data[: REQUEST_SIZE_MAX + 100]) == []
        assert client.is_closed

    def test_input_after_closing_is_ignored(self) -> None:
        client = self.client()
        client.send(b"\xc1")
        assert client.send(EVENT) == []
        assert self.gossip.serf_side.stats()["event_time"] == "1"

    def test_an_internal_error_is_reported_and_logged(self) -> None:
        client = self.client()
        self.rpc.commands._stats = None
        assert client.call("stats", 4) == [{"Error": INTERNAL_ERROR, "Seq": 4}, {}]
        assert len(self.flushLoggedErrors(TypeError)) == 1
        assert not client.is_closed

    @settings(max_examples=200, deadline=None, suppress_health_check=list(HealthCheck))
    @given(st.lists(st.one_of(st.binary(max_size=60), st.sampled_from([HELLO, NOBODY, EVENT])), max_size=6))
    def test_arbitrary_bytes_are_handled_safely(self, pieces: list[bytes]) -> None:
        client = Client(self)
        for piece in pieces:
            client.send(piece)
        client.lose()
        assert not self.rpc.connections


TEXT = st.one_of(st.sampled_from(["", "n1", "*", "user:a", "(", "err", "http", "::1"]), st.text(max_size=8))
VALUES = st.recursive(
    st.one_of(st.none(), st.booleans(), st.integers(-(2**63), 2**64 - 1), st.floats(), TEXT, st.binary(max_size=8)),
    lambda inner: st.one_of(st.lists(inner, max_size=3), st.dictionaries(TEXT, inner, max_size=3)),
    max_leaves=5,
)
FIELDS = st.sampled_from(
    [
        *("Version", "AuthKey", "Name", "Payload", "Coalesce", "Node", "Prune", "Existing", "Replay", "Tags", "Status"),
        *(
            "DeleteTags",
            "Type",
            "LogLevel",
            "Stop",
            "FilterNodes",
            "FilterTags",
            "RequestAck",
            "RelayFactor",
            "Timeout",
        ),
        *("ID", "Key"),
    ]
)
BODY = st.one_of(VALUES, st.dictionaries(FIELDS, st.one_of(TEXT, VALUES, st.dictionaries(TEXT, TEXT, max_size=2))))
REQUEST = st.tuples(st.sampled_from([each for each in REQUESTS if each != "leave"]), st.integers(0, 3), BODY)


class RequestFuzzTests(RpcTestCase):
    @pytest.mark.slow
    @settings(max_examples=300, deadline=None, suppress_health_check=list(HealthCheck))
    @given(st.lists(REQUEST, max_size=5))
    def test_no_body_causes_an_internal_error(self, requests: list[tuple[str, int, object]]) -> None:
        client = self.client()
        found = []
        for command, seq, body in requests:
            data = msgpack.packb({"Command": command, "Seq": seq})
            found += client.send(data if REQUESTS[command] is None else data + msgpack.packb(body))
        client.lose()
        self.turn()
        assert INTERNAL_ERROR not in [error for error, _ in headers(found)]
        assert self.own_tags()["http"] == "http:8080"
        assert not self.rpc.connections
        assert not self.gossip.serf_side._observers
        assert not self.rpc._monitor._watchers


class OrderTests(RpcTestCase):
    def test_pipelined_requests_get_responses_in_order(self) -> None:
        data = b"".join(encode_request("get-coordinate", n, rpc.GetCoordinate("n1" * (n % 2))) for n in range(1, 6))
        client = self.client()
        found: list[object] = client.send(data)
        for byte in data:
            found += client.send(bytes([byte]))
        for _ in range(5):
            found += client.more()
        assert [seq for _, seq in headers(found)] == [1, 2, 3, 4, 5] * 2
        assert [each["Ok"] for each in found[1::2]] == [True, False, True, False, True] * 2

    def test_a_slow_request_blocks_the_next(self) -> None:
        client = self.client()
        assert client.send(encode_request("join", 1, rpc.Join(("somewhere",), replay=False)) + NOBODY) == []
        assert client.transport.producerState == "paused"
        self.names.respond(0)
        assert [seq for _, seq in headers(client.more())] == [1, 9]
        assert client.transport.producerState == "producing"

    def test_a_disconnect_during_a_request_is_harmless(self) -> None:
        client = self.client()
        client.send(encode_request("join", 1, rpc.Join(("somewhere",), replay=False)) + NOBODY)
        client.lose()
        self.names.respond(0)
        self.turn()
        assert not self.rpc.connections

    def test_a_client_that_does_not_read_gets_no_further_responses(self) -> None:
        client = self.client()
        client.protocol._outgoing.pauseProducing()
        assert client.send(NOBODY * 3) == []
        assert client.transport.producerState == "paused"
        client.protocol._outgoing.resumeProducing()
        assert [seq for _, seq in headers([*client.more(), *client.more()])] == [9, 9, 9]


class BusyTests(RpcTestCase):
    key = "sesame"

    def test_each_response_is_scheduled(self) -> None:
        client = Client(self)
        client.protocol.dataReceived(HELLO)
        assert not client.transport.value()
        assert headers(client.more()) == [("", 0)]
        client.protocol.dataReceived(encode_request("members", 1) * 100)
        assert not client.transport.value()
        assert client.transport.producerState == "paused"
        assert len(client.more()) == 100
        assert client.transport.producerState == "producing"

    def test_a_half_closed_client_gets_all_responses(self) -> None:
        client = Client(self)
        client.protocol.dataReceived(HELLO + encode_request("auth", 1, rpc.Auth("sesame")) + NOBODY)
        client.protocol.dataReceived(encode_request("stream", 2, rpc.Stream("*")))
        client.protocol.readConnectionLost()
        assert not client.is_closed
        assert [seq for _, seq in headers(client.more())] == [0, 1, 9, 2]
        assert client.is_closed
        assert not self.gossip.serf_side._observers
        greeted = self.client()
        greeted.protocol.readConnectionLost()
        assert greeted.is_closed

    def test_a_disconnected_client_gets_no_response(self) -> None:
        client = Client(self)
        client.protocol.dataReceived(HELLO + encode_request("members", 1))
        client.lose()
        assert client.more() == []


class SlowTests(RpcTestCase):
    def test_a_stalled_client_is_disconnected(self) -> None:
        slow, fast = self.client(), self.client()
        for client in (slow, fast):
            client.protocol._outgoing.pauseProducing()
        self.wait(BEHIND_TIME_MAX_S / 2)
        fast.protocol._outgoing.resumeProducing()
        self.wait(BEHIND_TIME_MAX_S / 2 + 0.2)
        assert slow.is_aborted
        assert not fast.is_closed
        check_wording(self.rpc._monitor._lines[-1][1].partition(": ")[2])

    def test_a_client_with_a_large_backlog_is_disconnected(self) -> None:
        """Records are never dropped instead."""
        client = self.client()
        client.call("stream", 1, rpc.Stream("user"))
        client.protocol._outgoing.pauseProducing()
        record = bytes(1 << 20)
        for _ in range(UNSENT_SIZE_MAX >> 20):
            assert not client.is_aborted
            client.protocol._send_record(1, record)
        assert client.is_aborted
        client.protocol._send_record(1, record)
        client.lose()
        assert self.rpc.commands._subscriptions._streams == {}

    def test_only_records_written_while_the_client_is_behind_count_as_backlog(self) -> None:
        client = self.client()
        client.call("stream", 1, rpc.Stream("user"))
        for _ in range(2 * UNSENT_SIZE_MAX >> 20):
            client.protocol._send_record(1, bytes(1 << 20))
            client.transport.clear()
        assert not client.is_closed

    def test_the_number_of_clients_is_limited(self) -> None:
        clients = [self.client() for _ in range(CONNECTIONS_MAX)]
        assert self.rpc.buildProtocol(None) is None
        clients[0].lose()
        self.client()
