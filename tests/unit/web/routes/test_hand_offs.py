"""A node offers the signed state of a write that has not spread, and the other nodes accept it from the client."""

import base64
import json
import zlib
from dataclasses import replace

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.protocol.hand_offs import (
    HAND_OFF_HEADER,
    HAND_OFF_PATH,
    KILL_SPREAD_TIME_S,
    SIGNED_STATE,
    SPREAD_TIME_S,
)
from onevalue.common.security.tokens import parse_tokens
from onevalue.common.types import Generation
from onevalue.document.values import ITEMS_MAX, VALUE_SIZE_MAX, canonical
from onevalue.replication import acknowledgements, hand_offs
from onevalue.replication.hand_offs import AGE_MAX_S, PAYLOAD_SIZE_MAX, HandOffError
from onevalue.replication.settings import ReplicationSettings
from onevalue.replication.trust.cluster_name import ClusterName
from onevalue.replication.trust.signing import NONCE_HEADER, SIGNATURE_HEADER
from onevalue.store.crdt.causal import CausalContext
from onevalue.store.crdt.stamp_table import StampTable
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.state import State, context_of
from tests.support.simulation.served_cluster import ServedCluster

VALUE = {"checkout": True, "limit": 1}
OFF = {"checkout": False}
ADMIN = "the-administrators-token"
READER = "the-token-of-all-readers"


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


def payload_of(text):
    return base64.b64encode(zlib.compress(text)).decode()


def edited(signed_state, old, new):
    signature, _, payload = signed_state.partition(".")
    text = zlib.decompress(base64.b64decode(payload))
    assert old in text
    return f"{signature}.{payload_of(text.replace(old, new))}"


class HandOffTestCase(SynchronousTestCase):
    def start(self, size=3, value=VALUE, **more):
        self.cluster = ServedCluster(size, **more)
        self.headers = bearer(ADMIN)
        assert self.cluster.call(0, "PUT /v1/value", value, self.headers).status == 200
        self.cluster.run_for(0.5)
        return self.cluster

    def write(self, reach="all", patch=OFF, query="", at=0):
        began_s = self.cluster.clock.now
        response = self.cluster.call(at, f"PATCH /v1/value{query}", patch, {**self.headers, HAND_OFF_HEADER: reach})
        self.took_s = self.cluster.clock.now - began_s
        assert response.status == 200, response.body
        return response.json

    def stranded(self, patch=OFF, query=""):
        self.cluster.isolate(0)
        return self.write(patch=patch, query=query)[SIGNED_STATE]

    def hand_off(self, signed_state, to=1, **fields):
        return self.cluster.call(to, f"POST {HAND_OFF_PATH}", {SIGNED_STATE: signed_state, **fields}, self.headers)


class OfferTests(HandOffTestCase):
    def test_a_write_that_spreads_is_not_offered_and_hardly_waits(self):
        self.start()
        assert SIGNED_STATE not in self.write()
        assert self.took_s < 0.05

    def test_a_write_that_peers_must_fetch_is_not_offered(self):
        self.start(value={**VALUE, "other": "x" * 20_000})
        assert SIGNED_STATE not in self.write(patch={"banner": "y" * 2000})
        assert self.took_s < 0.1

    def test_a_peer_needs_no_disk_to_count(self):
        self.start(with_journal=False)
        assert SIGNED_STATE not in self.write()

    def test_a_stranded_write_is_offered_after_the_spread_time(self):
        self.start()
        assert self.stranded({"limit": 2})
        assert SPREAD_TIME_S <= self.took_s < SPREAD_TIME_S + 0.05

    def test_a_kill_is_offered_sooner(self):
        self.start()
        assert self.stranded()
        assert KILL_SPREAD_TIME_S <= self.took_s < 2 * KILL_SPREAD_TIME_S

    def test_a_client_that_does_not_ask_gets_no_offer(self):
        self.start().isolate(0)
        assert SIGNED_STATE not in self.cluster.call(0, "PATCH /v1/value", OFF).json

    def test_one_missing_node_matters_only_if_the_write_must_reach_all(self):
        self.start().isolate(2)
        assert SIGNED_STATE not in self.write("majority")
        assert self.took_s < 0.05
        assert SIGNED_STATE in self.write("all")

    def test_nodes_that_are_known_to_be_down_still_count(self):
        self.start(cluster_size=None).isolate(0)
        self.cluster.run_for(20)
        assert SIGNED_STATE in self.write("majority")

    def test_a_minority_of_several_nodes_is_not_enough(self):
        self.start(5).isolate(0, 1)
        assert SIGNED_STATE in self.write("majority")

    def test_a_large_fleet_is_sampled(self):
        self.patch(hand_offs, "COUNTED_MAX", 3)
        self.start(4).isolate(3)
        assert SIGNED_STATE not in self.write("all")

    def test_a_single_node_does_not_wait(self):
        self.start(1)
        assert SIGNED_STATE not in self.write()

    def test_a_strict_cluster_offers_nothing(self):
        self.start(voters=("n00000", "n00001", "n00002")).isolate(2)
        assert SIGNED_STATE not in self.write()

    def test_a_write_is_offered_at_once_if_too_many_wait(self):
        self.start()
        self.patch(acknowledgements, "CONFIRMATIONS_MAX", 0)
        assert SIGNED_STATE in self.write()

    def test_an_unknown_reach_is_refused_before_the_write(self):
        self.start()
        assert self.cluster.call(0, "PATCH /v1/value", OFF, {HAND_OFF_HEADER: "3"}).status == 400
        assert self.cluster.value(0) == VALUE


class ReceiptTests(HandOffTestCase):
    def test_the_receiver_gets_the_very_same_write(self):
        cluster = self.start()
        assert self.hand_off(self.stranded()).json == {"node": "n00001"}
        assert cluster.parts(1).store.current.digest == cluster.parts(0).store.current.digest

    def test_the_receiver_announces_it_without_waiting_for_anti_entropy(self):
        cluster = self.start(5, members_to_notify=0, replication=ReplicationSettings(members_to_notify=0))
        self.hand_off(self.stranded())
        cluster.run_for(0.1)
        assert [cluster.value(index)["checkout"] for index in range(5)] == [False] * 5

    def test_a_concurrent_write_of_another_key_survives_without_a_conflict(self):
        cluster = self.start()
        signed_state = self.stranded()
        for limit in (2, 3):
            self.write("majority", {"limit": limit}, at=2)
        self.hand_off(signed_state)
        cluster.run_for(0.1)
        assert cluster.value(2) == {"checkout": False, "limit": 3}
        cluster.network.cuts.clear()
        cluster.run_for(30)
        assert cluster.value(0) == cluster.value(2)
        assert not context_of(cluster.parts(0).store.current).conflicts

    def test_a_ttl_keeps_its_deadline(self):
        cluster = self.start()
        signed_state = self.stranded(query="?for=60")
        self.hand_off(signed_state)
        [original] = cluster.parts(0).countdown.due.values()
        [received] = cluster.parts(1).countdown.due.values()
        assert 0 <= received - original < SPREAD_TIME_S

    def test_a_replay_changes_nothing(self):
        cluster = self.start()
        signed_state = self.stranded()
        self.hand_off(signed_state)
        self.write("majority", {"checkout": True}, at=1)
        before = cluster.parts(1).store.current
        assert self.hand_off(signed_state).status == 200
        assert cluster.parts(1).store.current.digest == before.digest

    def test_a_replay_does_not_revive_an_expired_override(self):
        cluster = self.start()
        signed_state = self.stranded(query="?for=2")
        self.hand_off(signed_state)
        cluster.run_for(15)
        assert self.hand_off(signed_state).status == 200
        assert cluster.value(1) == VALUE

    def test_a_hand_off_is_no_contact_with_a_peer(self):
        cluster = self.start()
        cluster.isolate(1)
        signed_state = self.stranded()
        cluster.run_for(20)
        messages = []
        cluster.parts(1).replicator.sync_messages.connect(messages.append)
        assert self.hand_off(signed_state).status == 200
        assert messages == []
        assert cluster.call(1, "GET /v1/value?max_stale=10").status == 503

    def test_a_cluster_without_a_key_needs_no_signature(self):
        self.start(keys=())
        assert self.hand_off(self.stranded()).status == 200


class RefusalTests(HandOffTestCase):
    def assert_refused(self, signed_state, status):
        before = self.cluster.parts(1).store.current
        response = self.hand_off(signed_state)
        assert response.status == status, response.body
        assert self.cluster.parts(1).store.current is before

    def test_a_forged_state_is_refused(self):
        self.start(keys=(b"another key, of the same length.",))
        forged = self.stranded()
        self.start()
        self.assert_refused(forged, 403)
        self.assert_refused("." + forged.partition(".")[2], 403)

    def test_an_edited_state_is_refused(self):
        self.start()
        self.assert_refused(edited(self.stranded(), b'"limit":1', b'"limit":9'), 403)

    def test_an_expired_state_is_refused(self):
        cluster = self.start()
        signed_state = self.stranded()
        cluster.hosts[1].node.clock.wall_offset_s = AGE_MAX_S + 1
        self.assert_refused(signed_state, 409)

    def test_a_state_of_another_cluster_with_the_same_key_is_refused(self):
        self.start(5)
        foreign = self.stranded()
        self.cluster = ServedCluster()
        self.assert_refused(foreign, 409)  # it has no document yet
        self.cluster.call(1, "PUT /v1/value", VALUE)
        self.assert_refused(foreign, 409)

    def test_a_copy_of_the_cluster_with_another_name_is_refused_without_an_alarm(self):
        cluster = self.start()
        staging = replace(cluster.parts(0).hand_offs, cluster=ClusterName(name="staging"))
        production = replace(cluster.parts(1).hand_offs, cluster=ClusterName(name="production"))
        with pytest.raises(HandOffError):
            production.receive(staging.sign(staging.store.current), cluster.clock.now)
        assert list(production.cluster.problems()) == []

    def test_a_node_in_its_initial_sync_refuses(self):
        cluster = self.start()
        signed_state = self.stranded()
        cluster.crash(cluster.hosts[1])
        cluster.isolate(1)
        cluster.start_node(1)
        self.assert_refused(signed_state, 503)

    def test_its_signature_is_worthless_between_nodes(self):
        cluster = self.start()
        signature, _, payload = self.stranded().partition(".")
        headers = {SIGNATURE_HEADER: signature, NONCE_HEADER: "0" * 32}
        assert (
            cluster.await_response(cluster.start_request(1, "POST", "/notify", payload.encode(), headers)).status == 403
        )

    def test_a_malformed_state_is_refused(self):
        self.start(keys=())
        signed_state = self.stranded()
        self.assert_refused("no state", 400)
        self.assert_refused(".é", 400)
        self.assert_refused("." + payload_of(b" " * PAYLOAD_SIZE_MAX + b"{}"), 400)
        self.assert_refused(edited(signed_state, b'"writer":', b'"other":'), 400)
        self.assert_refused(edited(signed_state, b'"quorum":null', b'"quorum":2'), 400)

    def test_without_a_key_millions_of_items_are_refused_unparsed(self):
        self.start(keys=())
        self.patch(hand_offs, "load_json", lambda *_: self.fail("the items were parsed"))
        self.assert_refused("." + payload_of(b"[" + b"[]," * (PAYLOAD_SIZE_MAX // 3 - 1) + b"0]"), 413)


class LargestStateTests(HandOffTestCase):
    """Without a key, the receiver counts the items."""

    def assert_handed_off(self, value, stamps):
        parts = self.start(keys=()).parts(0)
        context = context_of(parts.store.current)
        context = CausalContext({"n9~a": 10**6}, stamps=StampTable(stamps), founded=context.founded)
        state = State(Generation(10**6), value, context=context)
        received = self.cluster.parts(1).hand_offs.receive(parts.hand_offs.sign(state), self.cluster.clock.now)
        assert received.state.value == value

    @pytest.mark.slow
    def test_a_merge_of_three_forced_writes_at_the_size_limit(self):
        value = {side: [10] * (2 * ITEMS_MAX) for side in "abc"} | {"rest": ""}
        value["rest"] = "x" * (VALUE_SIZE_MAX - len(canonical(value)))
        self.assert_handed_off(value, {})

    @pytest.mark.slow
    def test_a_document_in_which_each_key_has_its_own_stamp(self):
        value = {f"{number:x}": 0 for number in range(ITEMS_MAX)}
        stamps = {(key,): Stamp(1.6e9 + number, number + 1, "n9~a") for number, key in enumerate(value)}
        self.assert_handed_off(value, stamps)


class TokenTests(HandOffTestCase):
    def setUp(self):
        cluster = self.start(tokens=parse_tokens(f"write {ADMIN} root\nread {READER}"))
        created = cluster.call(1, "POST /v1/tokens", {"name": "ads", "write": [".ads"]}, self.headers)
        assert created.status == 200, created.body
        self.scoped = created.json["token"]
        self.signed_state = self.stranded()

    def test_a_write_token_of_any_scope_may_hand_off(self):
        self.headers = bearer(self.scoped)
        assert self.hand_off(self.signed_state).status == 200

    def test_a_reader_may_not(self):
        self.headers = bearer(READER)
        assert self.hand_off(self.signed_state).status == 403

    def test_the_signed_state_has_nothing_but_the_write_and_its_ttls(self):
        fields = json.loads(zlib.decompress(base64.b64decode(self.signed_state.partition(".")[2])))
        assert fields.keys() == {"state", "writer", "cluster", "clock", "remainders", "quorum"}


class AcknowledgementTests(HandOffTestCase):
    def setUp(self):
        self.start()

    def test_a_write_that_spreads_is_acknowledged_as_usual(self):
        assert self.write(query="?ack=3")["acks"] == {"needed": 3, "held": 3}

    def test_the_offer_does_not_wait_for_the_timeout(self):
        self.stranded(query="?ack=2&timeout=20")
        assert self.took_s < 1

    def test_the_receiver_responds_once_the_write_is_on_its_disk(self):
        assert self.hand_off(self.stranded(query="?ack=2")).json == {"node": "n00001", "is_stored": True}
        assert self.cluster.hosts[1].disk.state.value["checkout"] is False

    def test_a_node_with_a_failed_disk_merges_but_does_not_count(self):
        signed_state = self.stranded(query="?ack=2")
        self.cluster.hosts[1].disk.broken = "the disk is full"
        assert self.hand_off(signed_state).json["is_stored"] is False
        assert self.cluster.value(1)["checkout"] is False

    def test_the_origin_finishes_the_count(self):
        response = self.hand_off(self.stranded(query="?ack=all"), to=0, stored_at=["n00001", "n00002"])
        assert response.json == {"acks": {"needed": 3, "held": 3}}

    def test_no_node_counts_twice(self):
        response = self.hand_off(self.stranded(query="?ack=3"), to=0, stored_at=["n00000", "n00001", "n00001"])
        assert response.status == 504
        assert response.json["acks"] == {"needed": 3, "held": 2}

    def test_a_peer_that_is_only_slow_may_use_the_whole_timeout(self):
        self.cluster.hosts[2].node.clock.stalled_until = self.cluster.clock.now + 2
        signed_state = self.write(query="?ack=3")[SIGNED_STATE]
        assert self.hand_off(signed_state, to=0, stored_at=[]).json == {"acks": {"needed": 3, "held": 3}}
