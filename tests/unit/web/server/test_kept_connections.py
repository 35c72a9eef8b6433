"""Programs keep the connections of their receipts open, but only in room that nothing else needs."""

import json
from types import SimpleNamespace

from twisted.internet.interfaces import ISSLTransport
from twisted.trial.unittest import SynchronousTestCase
from zope.interface import implementer

from onevalue.common.net.connections_per_host import CONNECTIONS_PER_ADDRESS_PERCENT_MAX
from onevalue.common.protocol.keep_open import KEEP_OPEN, KEPT_IDLE_TIME_MAX_S
from onevalue.common.protocol.stream_ids import addressed_id
from onevalue.web.server.connection import IDLE_TIME_MAX_S
from onevalue.web.server.factory import SWEEP_INTERVAL_S
from onevalue.web.server.kept_connections import KEPT_PER_ADDRESS_MAX
from onevalue.web.watch.admission import WATCHERS_PERCENT_MAX
from tests.support.web.node import WebNode, Wire

PROXY = "10.0.0.9"


@implementer(ISSLTransport)
class TlsWire(Wire):
    server_name = b"n1"

    def setTcpNoDelay(self, _enabled):
        pass

    def unregisterProducer(self):
        self.producer = None  # like a TLS transport, it accepts a second call

    def getHandle(self):
        return SimpleNamespace(get_servername=lambda: self.server_name)


class ProxyWire(TlsWire):
    server_name = None


class KeptConnectionTests(SynchronousTestCase):
    """The node has 100 connections, so each is one percent."""

    def setUp(self):
        self.node = WebNode(connections_max=100)

    def receipt(self, peer=PROXY, kind=TlsWire, stream_id="a"):
        wire = self.node.connect(peer, kind=kind)
        head = f"POST /v1/heartbeat HTTP/1.1\r\nHost: N1:8080\r\nConnection: {KEEP_OPEN}\r\n"
        body = json.dumps({"id": stream_id, "program": "apply.sh", "state": "idle"})
        self.node.send(wire, f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
        [response] = wire.take_responses()
        assert (KEEP_OPEN.lower() in response.headers) != wire.lost
        return wire

    def open_streams(self, peers):
        before = self.node.site.traffic.watchers
        for peer in peers:
            self.node.start_request("GET", "/v1/watch", peer=peer)
        assert self.node.site.traffic.watchers == before + len(peers)

    def test_a_kept_connection_outlasts_the_usual_idle_time_but_not_its_own(self):
        wire = self.receipt()
        self.node.clock.advance(10 * IDLE_TIME_MAX_S)
        assert not wire.lost
        self.node.clock.advance(KEPT_IDLE_TIME_MAX_S)
        assert wire.disconnecting

    def test_a_receipt_for_another_node_keeps_no_connection(self):
        assert self.receipt(stream_id=addressed_id("a", "elsewhere")).lost

    def test_a_proxy_that_ends_tls_keeps_no_connection(self):
        assert self.receipt(kind=ProxyWire).lost
        assert self.receipt(kind=Wire).lost

    def test_few_connections_of_a_proxy_are_kept(self):
        kept = [self.receipt() for _ in range(KEPT_PER_ADDRESS_MAX)]
        assert not any(wire.lost for wire in kept)
        assert self.receipt().lost
        kept[0].lose()
        assert not self.receipt().lost

    def test_no_connection_is_kept_in_the_reserve_of_the_node(self):
        self.open_streams(hosts(WATCHERS_PERCENT_MAX - 1))
        assert not self.receipt().lost
        self.open_streams([PROXY])
        assert self.receipt().lost

    def test_no_connection_is_kept_in_the_reserve_of_an_address(self):
        self.open_streams([PROXY] * CONNECTIONS_PER_ADDRESS_PERCENT_MAX)
        assert self.receipt().lost

    def test_kept_connections_give_way_to_all_streams_and_to_a_switch(self):
        kept = [self.receipt(peer) for peer in hosts(WATCHERS_PERCENT_MAX)]
        assert not any(wire.lost for wire in kept)
        self.open_streams(hosts(WATCHERS_PERCENT_MAX))
        assert all(wire.lost for wire in kept)
        assert self.node.put(b'{"sale": false}').status == 200

    def test_spare_files_hold_kept_connections_until_they_are_claimed(self):
        self.node.site.spare_files = lambda: 10
        self.open_streams(hosts(WATCHERS_PERCENT_MAX))
        kept = [self.receipt() for _ in range(10)]
        assert self.receipt().lost
        assert not any(wire.lost for wire in kept)
        assert self.node.site.traffic.connections == WATCHERS_PERCENT_MAX
        self.node.site.spare_files = lambda: 4
        self.node.clock.advance(SWEEP_INTERVAL_S)
        assert [wire.lost for wire in kept] == 6 * [True] + 4 * [False]

    def test_each_connection_of_a_burst_evicts_only_one(self):
        kept = [self.receipt(peer) for peer in hosts(WATCHERS_PERCENT_MAX)]
        for peer in hosts(5):
            self.node.connect(peer)
        assert sum(wire.disconnecting for wire in kept) == 5

    def test_a_full_address_loses_only_its_own_kept_connections(self):
        other = self.receipt("10.0.0.1")
        kept = [self.receipt() for _ in range(KEPT_PER_ADDRESS_MAX)]
        self.open_streams([PROXY] * CONNECTIONS_PER_ADDRESS_PERCENT_MAX)
        assert all(wire.lost for wire in kept)
        assert not other.lost
        assert self.node.put(b'{"sale": false}').status == 200


def hosts(count):
    return [f"10.0.1.{number}" for number in range(count)]
