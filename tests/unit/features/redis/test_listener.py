"""Change notifications for Redis clients."""

from onevalue.features.redis.listener import NAMES_MAX
from tests.support.features.redis_node import Client, RedisTestCase, request
from tests.support.golden import check_wording

OK = b"+OK\r\n"
OLD = b">2\r\n$10\r\ninvalidate\r\n*2\r\n$5\r\nvalue\r\n$8\r\nonevalue\r\n"


class ChannelTests(RedisTestCase):
    def test_each_change_is_a_message(self) -> None:
        for resp3, mark in ((False, b"*"), (True, b">")):
            client = self.client(resp3=resp3)
            assert client.call("SUBSCRIBE", "value") == mark + b"3\r\n$9\r\nsubscribe\r\n$5\r\nvalue\r\n:1\r\n"
            self.learn("new")
            assert client.drain() == mark + b"3\r\n$7\r\nmessage\r\n$5\r\nvalue\r\n$3\r\nnew\r\n"
            self.learn("new")
            assert client.drain() == b"", "a write of the same value is no change"
            self.learn("old")

    def test_a_pattern_subscribes_to_the_channel(self) -> None:
        client = self.client()
        assert client.call("PSUBSCRIBE", "one*") == b"*3\r\n$10\r\npsubscribe\r\n$4\r\none*\r\n:1\r\n"
        assert client.call("PSUBSCRIBE", "val*") == b"*3\r\n$10\r\npsubscribe\r\n$4\r\nval*\r\n:2\r\n"
        self.learn("new")
        assert client.drain() == (
            b"*4\r\n$8\r\npmessage\r\n$4\r\none*\r\n$8\r\nonevalue\r\n$3\r\nnew\r\n"
            b"*4\r\n$8\r\npmessage\r\n$4\r\nval*\r\n$5\r\nvalue\r\n$3\r\nnew\r\n"
        )

    def test_other_channels_are_refused(self) -> None:
        client = self.client()
        for words in [("SUBSCRIBE", "news"), ("PSUBSCRIBE", "news*"), ("PSUBSCRIBE", *["*"] * (NAMES_MAX + 1))]:
            reply = client.call(*words)
            assert reply.startswith(b"-ERR ")
            check_wording(reply.decode().strip())
        for number in range(NAMES_MAX):
            assert client.call("PSUBSCRIBE", "*" * (number + 1)).startswith(b"*3")
        assert b"limit %d" % NAMES_MAX in client.call("SUBSCRIBE", "value")

    def test_unsubscribing_stops_messages(self) -> None:
        client = self.client()
        client.call("SUBSCRIBE", "value", "onevalue")
        assert client.call("UNSUBSCRIBE", "value") == b"*3\r\n$11\r\nunsubscribe\r\n$5\r\nvalue\r\n:1\r\n"
        assert client.call("UNSUBSCRIBE") == b"*3\r\n$11\r\nunsubscribe\r\n$8\r\nonevalue\r\n:0\r\n"
        assert client.call("PUNSUBSCRIBE") == b"*3\r\n$12\r\npunsubscribe\r\n$-1\r\n:0\r\n"
        self.learn("new")
        assert client.drain() == b""
        assert self.service.database.listeners == {}

    def test_resp2_rejects_other_commands_while_subscribed(self) -> None:
        client = self.client()
        client.call("SUBSCRIBE", "value")
        assert client.call("GET", "value").startswith(b"-ERR Can't execute 'get'")
        assert client.call("PING") == b"*2\r\n$4\r\npong\r\n$0\r\n\r\n"
        client = self.client(resp3=True)
        client.call("SUBSCRIBE", "value")
        assert client.call("GET", "value") == b"$2\r\n42\r\n"


class TrackingTests(RedisTestCase):
    def test_a_caching_client_gets_invalidations(self) -> None:
        assert self.client().call("CLIENT", "TRACKING", "ON").startswith(b"-ERR ")
        client = self.client(resp3=True)
        assert client.call("CLIENT", "TRACKING", "ON") == OK
        self.learn("new")
        assert client.drain() == OLD
        assert client.call("CLIENT", "TRACKING", "OFF") == OK
        self.learn("newer")
        assert client.drain() == b""

    def test_a_caching_client_reads_its_own_write(self) -> None:
        """The invalidation must arrive before the acknowledgement."""
        client = self.client(resp3=True)
        client.call("CLIENT", "TRACKING", "ON")
        assert client.call("SET", "value", "7") == OLD + OK

    def test_a_reverted_change_still_invalidates(self) -> None:
        """Rapid changes are coalesced, so the value may equal the last one sent."""
        reader, listener, writer = self.client(resp3=True), self.client(), self.client()
        reader.call("CLIENT", "TRACKING", "ON")
        listener.call("SUBSCRIBE", "value")
        writer.call("SET", "value", "new")
        assert reader.call("GET", "value") == b"$3\r\nnew\r\n"
        writer.call("SET", "value", "42")
        self.reactor.turn(2)
        assert reader.drain() == OLD
        assert listener.drain().endswith(b"$2\r\n42\r\n")

    def tracking(self, *options: str) -> Client:
        client = self.client(resp3=True)
        assert client.call("CLIENT", "TRACKING", "ON", *options) == OK
        return client

    def test_noloop_suppresses_own_writes(self) -> None:
        client = self.tracking("NOLOOP")
        assert client.call("SET", "value", "7") == OK
        self.learn("new")
        assert client.drain() == OLD
        client.bufferSize = 1
        client.connection.dataReceived(request("SET", "value", "8"))
        self.reactor.turn(3)
        self.learn("newer")
        assert client.drain() + client.drain() == OK + OLD

    def test_optin_invalidates_only_after_caching(self) -> None:
        client = self.tracking("OPTIN")
        self.learn("new")
        assert client.drain() == b""
        assert client.call("CLIENT", "CACHING", "YES") == OK
        assert client.call("GET", "value") == b"$3\r\nnew\r\n"
        self.learn("newer")
        assert client.drain() == OLD

    def test_a_prefix_chooses_the_names(self) -> None:
        one, none = self.tracking("BCAST", "PREFIX", "x", "PREFIX", "val"), self.tracking("BCAST", "PREFIX", "x")
        self.learn("new")
        assert one.drain() == b">2\r\n$10\r\ninvalidate\r\n*1\r\n$5\r\nvalue\r\n"
        assert none.drain() == b""

    def test_wrong_options_change_nothing(self) -> None:
        client = self.tracking()
        for words in (
            "TRACKING",
            "TRACKING NOW",
            "TRACKING ON NOW",
            "TRACKING ON OFF",
            "TRACKING OFF NOW",
            "TRACKING ON PREFIX x",
            "TRACKING ON BCAST PREFIX",
            "TRACKING ON OPTIN OPTOUT",
            "TRACKING ON OPTIN BCAST",
            "TRACKING ON REDIRECT 7",
            "CACHING YES",
            "CACHING NO",
            "CACHING MAYBE",
        ):
            assert client.call("CLIENT", *words.split()).startswith(b"-ERR "), words
        self.learn("new")
        assert client.drain() == OLD

    def test_resp2_gets_no_invalidations(self) -> None:
        """A RESP2 client would mistake the message for a reply."""
        client = self.tracking("OPTOUT")
        assert client.call("CLIENT", "CACHING", "NO") == OK
        client.call("HELLO", "2")
        self.learn("new")
        assert client.drain() == b""
