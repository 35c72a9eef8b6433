"""Tests of the counters of the agent RPC, for status and metrics."""

import msgpack

from onevalue.features.serf_rpc.server import CONNECTIONS_MAX
from onevalue.gossip.agent import rpc
from onevalue.gossip.agent.flow import BEHIND_TIME_MAX_S
from tests.support.features.rpc_node import Client, RpcTestCase


class StatisticsTests(RpcTestCase):
    key = "sesame"

    def test_the_address_and_client_count_are_reported(self) -> None:
        clients = [self.client() for _ in range(3)]
        clients[0].lose()
        figures = self.rpc.figures()
        assert (figures.clients, figures.clients_max) == (2, CONNECTIONS_MAX)
        assert figures.address == "0.0.0.0:7373"

    def test_requests_count_by_command(self) -> None:
        client = self.client()
        client.call("auth", 1, rpc.Auth("sesame"))
        client.call("stats", 2)
        client.call("stats", 3)
        client.send(msgpack.packb({"Command": "nix", "Seq": 4}))
        requests = self.rpc.figures().requests
        assert {name: count for name, count in requests.items() if count} == {"handshake": 1, "auth": 1, "stats": 2}
        assert self.rpc.figures().status["requests"] == 4

    def test_refused_requests_are_counted(self) -> None:
        client = self.client()
        client.call("stats", 1)
        client.call("auth", 2, rpc.Auth("guess"))
        client.call("auth", 3, rpc.Auth("sesame"))
        events = self.rpc.figures().events
        assert (events["refused"], events["wrong_keys"]) == (2, 1)

    def test_rejected_and_disconnected_clients_are_counted(self) -> None:
        clients = [self.client() for _ in range(CONNECTIONS_MAX)]
        assert self.rpc.buildProtocol(None) is None
        for client in clients:
            client.call("auth", 1, rpc.Auth("sesame"))
        clients[0].protocol._outgoing.pauseProducing()
        self.wait(BEHIND_TIME_MAX_S + 0.2)
        events = self.rpc.figures().events
        assert (events["clients_refused"], events["clients_too_slow"]) == (1, 1)

    def test_status_omits_only_the_command_counts(self) -> None:
        Client(self)
        assert dict(self.rpc.figures().status) == {
            "address": "0.0.0.0:7373",
            "clients": 1,
            "clients_max": CONNECTIONS_MAX,
            "requests": 0,
            "refused": 0,
            "wrong_keys": 0,
            "clients_refused": 0,
            "clients_too_slow": 0,
        }
