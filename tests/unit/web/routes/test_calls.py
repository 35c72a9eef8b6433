"""Calls between nodes on the gossip port: the real client and server, without a network."""

from random import Random
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import Generation
from onevalue.gossip.wire.encryption import Envelope
from onevalue.node.feature import Feature
from onevalue.replication.anti_entropy.http_exchange import exchange_states
from onevalue.replication.feature_calls import call_member
from onevalue.replication.peers import Contact
from onevalue.replication.sync_messages import Exchange, SyncMessage
from onevalue.replication.trust.signing import Signer
from onevalue.store.state import State
from onevalue.store.store import Source
from onevalue.web.extension import PeerCall
from onevalue.web.server.factory import CALLERS_MAX
from onevalue.web.service import make_call_site
from tests.support.replication.signed_exchanges import NEW, OLD, TamperingConnection, envelope
from tests.support.web.node import WebNode

OURS = State(Generation(3), "secret", "me", 1.0)
THEIRS = State(Generation(7), "hidden", "n1", 2.0)
FROM_A_PAGE = {"Host": "10.0.0.1:7946", "Origin": "http://shop.example"}
IT = Contact("n1", "10.0.0.1", 7946, "http", original=False, sealed=True)


async def upper_case(body: bytes) -> bytes:
    return body.upper()


class CallTests(SynchronousTestCase):
    def build(self, theirs: Envelope, **more: Any) -> Any:
        self.node = WebNode(state=THEIRS, envelope=theirs, **more)
        self.node.site = make_call_site(self.node.clock, self.node.context, self.node.features, self.node.site)
        self.between = TamperingConnection(self.node)
        return self.between

    def exchange(self, ours: Envelope, theirs: Envelope) -> Any:
        message = SyncMessage("me", learning=False, state=OURS)
        signer = Signer(ours, Random(3).randbytes)
        return exchange_states(self.build(theirs), signer, Exchange(IT, Source.ANTI_ENTROPY), message)

    def test_states_are_exchanged_in_the_envelope_of_the_cluster(self) -> None:
        for label in (b"", b"blue"):
            for keys in ((), (OLD,), (NEW, OLD)):
                both = envelope(*keys, label=label), envelope(*reversed(keys), label=label)
                response = self.successResultOf(self.exchange(*both))
                assert response == SyncMessage("n1", learning=False, state=THEIRS)
                [(_, asked, _)], [reply] = self.between.requests, self.between.responses
                readable = [b"secret" in asked, b"hidden" in reply.body]
                assert readable == [not keys, not keys]

    def test_another_cluster_is_refused(self) -> None:
        for ours, theirs in [
            (envelope(OLD), envelope(NEW)),
            (envelope(), envelope(OLD)),
            (envelope(OLD), envelope()),
            (envelope(OLD, label=b"red"), envelope(OLD, label=b"blue")),
            (envelope(label=b"red"), envelope()),
            (envelope(), envelope(label=b"blue")),
        ]:
            failure = self.failureResultOf(self.exchange(ours, theirs), RemoteProtocolError)
            assert "status 403: " in failure.getErrorMessage()
            assert self.node.replicator.counters["statements_unauthenticated"] == 1
            assert self.node.store.current == THEIRS

    def test_voters_are_called_there_too(self) -> None:
        client = self.build(envelope(OLD), features=[Feature(calls={PeerCall("/strict"): upper_case})])
        signer = Signer(envelope(OLD), Random(3).randbytes)
        response = self.successResultOf(call_member(client, client, signer, IT, b'{"vote"}', once=False))
        assert response == b'{"VOTE"}'
        assert b"vote" not in self.between.requests[0][1]

    def test_a_feature_is_called_only_at_its_own_path(self) -> None:
        self.build(envelope(), features=[Feature(calls={PeerCall("/peer/shout"): upper_case})])
        assert self.node.request("POST", "/peer/shout", b"{}", {"Host": "10.0.0.1:7946"}).status == 200
        assert self.node.request("POST", "/strict/shout", b"{}", {"Host": "10.0.0.1:7946"}).body == b"no such path\n"
        assert self.node.site.served.rows() == [("POST", "/peer/shout", 200, 1), ("POST", "none", 404, 1)]

    def test_the_gossip_port_serves_no_client_routes(self) -> None:
        self.build(envelope())
        for method, path in [
            ("GET", "/v1/value"),
            ("PUT", "/v1/value"),
            ("POST", "/set/7"),
            ("GET", "/get"),
            ("GET", "/"),
        ]:
            assert self.node.request(method, path, b"7" if method == "PUT" else b"").status == 404, path
        assert self.node.request("POST", "/notify", b"{}", FROM_A_PAGE).status == 403
        assert self.node.store.current == THEIRS

    def test_callers_have_a_separate_limit(self) -> None:
        self.build(envelope())
        taken = [self.node.connect(f"10.0.{n}.1") is not None for n in range(CALLERS_MAX + 1)]
        assert taken == [True] * CALLERS_MAX + [False]
