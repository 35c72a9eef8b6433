"""Where flagd's providers are, which value of a rollout each gets, and what proxies change about that."""

import socket

from twisted.internet.address import IPv4Address

from onevalue.features.flagd_and_ofrep.flagd_sync.program_listing import RENEWAL_TIME_MAX_S
from onevalue.features.flagd_and_ofrep.flagd_sync.protocol import WAIT_TIME_MAX_S
from onevalue.programs.streams.records import Application, Ending, replica_id
from onevalue.store.rollout_stage import Stage, staged
from tests.support.flags.flagd_node import Client, SyncTestCase, message, state

OLD = {"parser": "v1"}
NEW = {"parser": "v2"}
ENVOY = {"x_forwarded_proto": "http", "grpc_timeout": "30000m"}


class ReplicaTestCase(SyncTestCase):
    def setUp(self):
        self.start("--flagd-proxied=0.0.0.0:8016", first=state(1, OLD))

    def provider(self, provider_id="api", address="10.0.0.9", **headers):
        client = Client(self.service, address)
        client.call(request=message(provider_id=provider_id), **headers)
        return client

    def newest(self):
        return list(self.service.programs.open)[-1]


class StageTests(ReplicaTestCase):
    def stage(self, *hosts, members=()):
        canaries = frozenset(replica_id(Application("api", ""), host) for host in hosts)
        self.write(staged(OLD, Stage(members, NEW, "r1", canaries=canaries)))

    def test_only_canaries_get_the_new_value_and_its_rollback(self):
        named = self.provider("api@web-3")
        addressed = self.provider(address="10.2.0.7")
        other = self.provider("api@web-4")
        self.stage("web-3")
        assert addressed.documents() == [OLD]
        self.stage("web-3", "10.2.0.7")
        self.write(OLD)
        assert named.documents() == [OLD, NEW, OLD]
        assert addressed.documents() == [OLD, NEW, OLD]
        assert other.documents() == [OLD]

    def test_only_local_providers_follow_a_member_that_a_percentage_added(self):
        self.stage(members=("n1",))
        assert self.provider(address="127.0.0.1").documents() == [NEW]
        assert self.provider(f"api@{socket.gethostname()}", "127.0.0.1").documents() == [NEW]
        assert self.provider("api@web-4", "127.0.0.1").documents() == [OLD]
        assert self.provider().documents() == [OLD]

    def test_all_providers_follow_their_member_in_a_stage_without_canaries(self):
        self.write(staged(OLD, Stage(("n1",), NEW)))
        assert self.provider("api@web-4").documents() == [NEW]

    def test_a_scoped_package_name_has_no_host(self):
        self.provider("@shop/api")
        assert self.newest().program == "@shop/api on 10.0.0.9"

    def test_a_connection_from_loopback_to_a_routable_address_is_remote(self):
        Client(self.service, "127.0.0.6", to=IPv4Address("TCP", "10.0.0.1", 8015)).call()
        assert self.newest().address == "127.0.0.6"
        assert self.newest().traits.is_remote


class Http2ProxyTests(ReplicaTestCase):
    def reset_after(self, time_s, **headers):
        client = self.provider(**headers)
        stream = self.newest()
        self.wait(time_s)
        client.h2.reset_stream(1)
        client.send()
        return client, stream

    def test_only_a_direct_stream_gives_proof(self):
        self.provider()
        assert self.newest().traits.gives_proof
        self.provider(**ENVOY)
        assert not self.newest().traits.gives_proof

    def test_a_reset_long_before_the_deadline_is_an_exit(self):
        for headers in (ENVOY, {"via": "2 proxy"}, {"grpc_timeout": "10M"}):
            _, stream = self.reset_after(5, **headers)
            assert stream.ending is Ending.CLOSED, headers

    def test_a_reset_near_the_deadline_is_a_renewal(self):
        client, stream = self.reset_after(29, **ENVOY)
        client.call(request=message(provider_id="api"), **ENVOY)
        self.wait(RENEWAL_TIME_MAX_S + 1)
        assert list(self.service.programs.open) == [stream]

    def test_a_stream_that_is_not_renewed_ended_at_its_reset(self):
        for closes_after_s in (3, RENEWAL_TIME_MAX_S + 1):
            client, stream = self.reset_after(30, **ENVOY)
            reset_s = self.reactor.seconds()
            self.wait(closes_after_s)
            client.socket.lose()
            assert abs(stream.ended_s - reset_s) < 0.001


class ProxyProtocolTests(ReplicaTestCase):
    def connect(self, header, proxy="10.0.0.9"):
        self.feature.services[1].startService()
        [factory] = [factory for port, factory, *_ in self.reactor.tcpServers if port == 8016]
        client = Client(self.service, proxy, factory)
        if header:
            client.socket.connection.dataReceived(header)
        return client

    def test_the_header_names_the_host_and_the_proxy_remains_the_address(self):
        client = self.connect(b"PROXY TCP4 10.2.0.7 10.0.0.9 40000 8015\r\n")
        client.call()
        assert client.documents() == [OLD]
        assert self.newest().host == "10.2.0.7"
        assert self.newest().address == "10.0.0.9"

    def test_a_program_on_the_host_of_its_proxy_is_named_after_that_host(self):
        self.connect(b"PROXY TCP4 127.0.0.1 127.0.0.1 40000 8015\r\n").call()
        assert self.newest().host == "10.0.0.9"

    def test_the_host_in_a_provider_id_wins(self):
        self.connect(b"PROXY TCP4 10.2.0.7 10.0.0.9 40000 8015\r\n").call(request=message(provider_id="api@web-3"))
        assert self.newest().program == "api on web-3"

    def test_a_loopback_address_in_the_header_is_not_local(self):
        self.connect(b"PROXY TCP4 127.0.0.1 127.0.0.1 40001 8015\r\n", "127.0.0.1").call()
        assert self.newest().traits.is_remote

    def test_a_loopback_address_in_the_header_does_not_lift_the_limit_per_address(self):
        self.service.connections_max = 4
        for _ in range(3):
            self.connect(b"PROXY TCP4 127.0.0.1 127.0.0.1 40001 8015\r\n")
        assert len(self.service.connections) == 2

    def test_without_an_address_in_the_header_the_proxy_stands_in(self):
        for header in (b"PROXY UNKNOWN \r\n", b"PROXY TCP4 web-3 10.0.0.9 40000 8015\r\n"):
            self.connect(header).call()
            assert self.newest().is_known_by_address

    def test_a_client_without_a_header_is_disconnected(self):
        client = self.connect(b"")
        client.call()
        assert client.socket.disconnecting
        assert self.service.events["malformed"] == 1

    def test_a_header_with_a_malformed_field_is_refused(self):
        for header in (b"PROXY TCP4 10.2.0.7 10.0.0.9 x y\r\n", b"PROXY TCP4 \xff 10.0.0.9 1 2\r\n"):
            assert self.connect(header).socket.disconnected
        assert self.service.events["malformed"] == 2

    def test_a_binary_header_names_the_host(self):
        self.connect(b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c" + bytes([10, 2, 0, 7, 10, 0, 0, 9, 0, 1, 0, 2])).call()
        assert self.newest().host == "10.2.0.7"

    def test_an_unfinished_header_times_out(self):
        client = self.connect(b"PROXY TCP4 10.2")
        self.wait(WAIT_TIME_MAX_S + 3)
        assert client.socket.disconnecting

    def test_the_open_port_gets_a_warning(self):
        [warning] = self.service.exposure()
        assert "0.0.0.0:8016" in warning
