"""Limits and shutdown of Redis connections."""

from unittest.mock import patch

from onevalue.common.net.services import STOP_GRACE_S
from onevalue.common.scheduling.scheduler import TURN_TIME_S
from onevalue.common.security.tokens import parse_tokens
from onevalue.features.redis import server
from onevalue.features.redis.server import AUTH_TIME_MAX_S, BEHIND_TIME_MAX_S, REQUEST_TIME_MAX_S
from tests.support.features.redis_node import RedisTestCase, connect, request
from tests.support.golden import check_wording
from tests.support.store.journals import SlowJournal
from tests.support.web.node import logged_errors

GET = request("GET", "value")
REPLY = b"$2\r\n42\r\n"


class LimitTests(RedisTestCase):
    def test_connections_above_the_limit_are_refused(self) -> None:
        """HTTP has the other four fifths of the node's connections."""
        clients = [self.client() for _ in range(4)]
        assert connect(self.service) is None
        assert self.service.events["clients_refused"] == 1
        clients[0].lose()
        assert connect(self.service) is not None

    def test_another_host_cannot_take_all_connections(self) -> None:
        """It gets half of them."""
        clients = [connect(self.service, "10.0.0.9") for _ in range(3)]
        assert [client is None for client in clients] == [False, False, True]
        assert clients[0] is not None
        clients[0].lose()
        assert connect(self.service, "10.0.0.9") is not None

    def test_a_malformed_request_closes_the_connection(self) -> None:
        client = self.client()
        reply = client.send(b"POST / HTTP/1.1\r\nSET value 7\r\n")
        assert reply.startswith(b"-ERR Protocol error: ")
        check_wording(reply.decode().strip())
        assert client.disconnecting
        assert client.send(b"SET value 7\r\n") == b""
        assert self.node.store.current.value == 42
        assert self.service.events["malformed"] == 1

    def test_an_incomplete_request_has_a_deadline(self) -> None:
        """Each packet may end with a part of the next request, but no request may take so long."""
        client = self.client()
        client.send(GET[:5])
        self.reactor.advance(REQUEST_TIME_MAX_S - 1)
        assert client.send(GET[5:] + GET[:5]) == REPLY
        self.reactor.advance(REQUEST_TIME_MAX_S - 1)
        assert not client.disconnecting
        client.send(GET[5:7])
        self.reactor.advance(1)
        assert client.disconnected
        assert self.service.events["clients_too_slow"] == 1

    def test_buffered_requests_have_a_shared_limit(self) -> None:
        with patch.object(server, "INCOMPLETE_SIZE_MAX", 100):
            one, other = self.client(), self.client()
            one.send(b"*2\r\n$90\r\n" + b"x" * 80)
            other.send(b"*2\r\n$90\r\n" + b"x" * 80)
        assert (one.disconnected, other.disconnected) == (False, True)
        assert self.service.incomplete_size == len(b"$90\r\n") + 80
        one.lose()
        assert self.service.incomplete_size == 0

    def test_idle_clients_stay_connected(self) -> None:
        client = self.client()
        self.reactor.advance(100_000)
        assert client.send(GET) == REPLY

    def test_a_client_that_does_not_read_is_not_read_from(self) -> None:
        client = self.client()
        client.bufferSize = 3 * len(REPLY)
        client.connection.dataReceived(GET * 10)
        assert client.unsent() == 4 * len(REPLY)
        client.connection.dataReceived(GET)
        assert client.producerState == "paused"
        while data := client.drain():
            assert data in {REPLY * 4, REPLY * 3}
        assert client.producerState == "producing"

    def test_a_client_that_never_reads_is_disconnected(self) -> None:
        client = self.client()
        client.bufferSize = 1
        client.connection.dataReceived(GET)
        self.reactor.advance(BEHIND_TIME_MAX_S)
        assert client.disconnected
        assert self.service.events["clients_too_slow"] == 1

    def test_a_slow_client_gets_only_the_last_change(self) -> None:
        client = self.client()
        client.call("SUBSCRIBE", "value")
        client.bufferSize = 1
        for value in ("one", "two", "three"):
            self.learn(value)
        assert b"$3\r\none\r\n" in client.drain()
        assert client.drain().count(b"message") == 1
        assert client.drain() == b""

    def test_connections_take_turns(self) -> None:
        flood, other = self.client(), self.client()
        self.service.turn.spent_s = TURN_TIME_S
        flood.connection.dataReceived(GET * 1000)
        other.connection.dataReceived(GET)
        assert flood.unsent() == other.unsent() == 0
        self.service.turn.mark_next()
        self.reactor.turn(2)
        assert other.drain() == REPLY
        self.reactor.turn(1000)
        assert flood.drain() == REPLY * 1000

    def test_thousands_of_writes_may_be_refused_at_once(self) -> None:
        self.node.context.writer.close()
        client = self.client()
        responses = client.send(b"SET value 7\r\n" * 5000)
        while more := client.drain():
            responses += more
        assert responses.count(b"-LOADING ") == 5000

    def test_a_client_must_authenticate(self) -> None:
        self.tokens = parse_tokens("read " + "r" * 16)
        idle, greeted = self.client(), self.client()
        greeted.call("AUTH", "r" * 16)
        self.reactor.advance(AUTH_TIME_MAX_S)
        assert (idle.disconnected, greeted.disconnected) == (True, False)


class ShutdownTests(RedisTestCase):
    def test_quit(self) -> None:
        client = self.client()
        assert client.send(b"QUIT\r\nGET value\r\n") == b"+OK\r\n"
        assert client.disconnecting

    def test_a_half_closed_client_gets_its_replies(self) -> None:
        journal = SlowJournal()
        self.make(journal)
        client = self.client()
        client.send(b"SET value 7\r\nGET value\r\n")
        client.connection.readConnectionLost()
        assert not client.disconnecting
        journal.commits[0].callback(None)
        assert client.drain() == b"+OK\r\n$1\r\n7\r\n"
        assert client.disconnecting

    def test_changed_tokens_disconnect_their_clients(self) -> None:
        ann, bob, eve = ("write " + "a" * 16, "read " + "b" * 16, "write " + "e" * 16 + " eve")

        def end_by(*lines: str) -> list[bool]:
            clients = [self.client() for _ in range(4)]
            for client, character in zip(clients, "abe", strict=False):
                assert client.call("AUTH", character * 16) == b"+OK\r\n"
            self.tokens = parse_tokens("\n".join(lines))
            self.service.tokens_changed()
            ended = [client.disconnected for client in clients]
            for client in clients:
                client.lose()
            return ended

        self.tokens = parse_tokens(f"{ann}\n{bob}\n{eve}")
        self.service.tokens_changed()
        assert end_by(ann, bob, eve) == [False] * 4
        assert end_by(eve, "write " + "b" * 16, ann) == [False, True, False, False]
        assert end_by(ann + " ann", "write " + "b" * 16, eve) == [True, False, False, False]
        assert end_by(ann + " ann", bob) == [False, True, True, False]

    def test_shutdown_waits_for_the_reply_to_a_write(self) -> None:
        journal = SlowJournal()
        self.make(journal)
        idle, busy, stuck = self.client(), self.client(), self.client()
        busy.call("SET", "value", "7")
        stuck.call("SET", "value", "8")
        stopped = self.service.stopService()
        assert connect(self.service) is None
        assert (idle.disconnecting, busy.disconnecting) == (True, False)
        journal.commits[0].callback(None)
        assert busy.drain() == b"+OK\r\n"
        self.assertNoResult(stopped)
        self.reactor.advance(STOP_GRACE_S)
        self.reactor.turn(3)
        self.successResultOf(stopped)
        assert stuck.disconnected
        assert self.service.connections == {}

    def test_stop_without_clients_is_immediate(self) -> None:
        self.successResultOf(self.service.stopService())

    def test_an_internal_error_is_logged_and_keeps_the_connection(self) -> None:
        journal = SlowJournal()
        self.make(journal)
        client = self.client()
        client.call("SET", "value", "7")
        self.patch(self.service.database, "tokens", lambda: 1 / 0)
        journal.commits[0].callback(None)
        assert client.drain() == b"+OK\r\n"
        assert client.call("GET", "value").startswith(b"-ERR internal error")
        assert len(logged_errors(self, ZeroDivisionError)) == 1
