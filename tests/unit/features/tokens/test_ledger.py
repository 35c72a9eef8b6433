"""The ledger as a CRDT, its bounds, and its replication."""

import json
from dataclasses import replace
from hashlib import sha256

import pytest
from hypothesis import strategies as st
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import JournalError, NotReadyError, RemoteProtocolError
from onevalue.features.tokens import ledger
from onevalue.features.tokens.grants import Grant, parse_grant
from onevalue.features.tokens.ledger import REVOKED, Ledger
from onevalue.gossip.wire.encryption import Envelope
from onevalue.replication.sync_messages import decode_sync_message, encode_sync_message
from onevalue.store.journal.journal import Journal
from tests.support.seeds import given
from tests.support.store.journals import HeldStorage
from tests.support.strategies import PROPERTY
from tests.support.web.secured_node import SecuredNode


def digest(number):
    return sha256(b"%d" % number).hexdigest()


def grants(numbers):
    return {digest(each): Grant(name=f"t{each}", write=(("shop", "a.b"),)).text for each in numbers}


batches = st.lists(st.dictionaries(st.integers(0, 5).map(digest), st.sampled_from(["a", "z", REVOKED])), max_size=5)


class LedgerTests(SynchronousTestCase):
    @pytest.mark.slow
    @PROPERTY
    @given(batches, st.randoms())
    def test_any_order_gives_the_same_ledger_and_revocations_win(self, merged, random):
        one, other = Ledger(), Ledger()
        for each in merged:
            one.merge(each)
        for each in random.sample(merged * 2, 2 * len(merged)):
            other.merge(each)
        assert (one.entries, one.hash, one.hashes()) == (other.entries, other.hash, other.hashes())
        assert all(one.entries[key] == REVOKED for each in merged for key, text in each.items() if text == REVOKED)

    def test_a_full_ledger_takes_revocations_but_no_grants(self):
        self.patch(ledger, "GRANTS_MAX", 2)
        full = Ledger()
        assert len(full.merge(grants(range(3)))) == 2
        assert len(full.merge({digest(0): REVOKED, digest(9): REVOKED})) == 2

    def test_only_a_well_formed_grant_grants_anything(self):
        grant = Grant(name="ci", write=((), ("a.b",)), rollout=(("c",),), expires=5, created=1, created_by="ann")
        assert parse_grant(grant.text) == grant
        wrong = [{"name": "a b"}, {"write": ["a"]}, {"expires": "never"}, {"only_from": "10.0.0.1"}]
        assert [parse_grant(json.dumps(grant.to_json() | each)) for each in wrong] == [None] * 4
        assert parse_grant("{") is None


class SyncTests(SynchronousTestCase):
    def setUp(self):
        self.one, self.other = SecuredNode(hosts=2), SecuredNode(hosts=2)
        self.one.peers["n2"] = self.other

    def exchange(self):
        message = replace(self.other.replicator.sync_message(), name="n2")
        self.one.replicator.receive_sync_message(decode_sync_message(encode_sync_message(message)), 0.0)

    @pytest.mark.slow
    def test_large_ledgers_are_reconciled_in_both_directions(self):
        self.one.registry.merge(grants(range(2000)) | {digest(0): REVOKED})
        self.other.registry.merge(grants([0, *range(1500, 4000)]) | {digest(1): REVOKED})
        assert self.one.replicator.ack_digest != self.other.replicator.ack_digest
        self.exchange()
        assert self.one.registry.ledger.entries == self.other.registry.ledger.entries
        assert (len(self.one.registry.grants), self.one.replicator.ack_digest) == (
            3998,
            self.other.replicator.ack_digest,
        )

    def test_a_cluster_without_tokens_replicates_nothing_more(self):
        self.one.peers.clear()
        self.one.call_member = lambda *_: self.fail("a call")
        self.exchange()
        assert self.one.replicator.ack_digest == self.one.store.current.digest.encode()
        assert b"digests" not in encode_sync_message(self.one.replicator.sync_message())

    def test_a_failed_reconciliation_is_tried_again(self):
        self.other.registry.merge(grants([1]))
        peers, self.one.peers = self.one.peers, {}
        self.exchange()
        self.one.peers = peers
        self.exchange()
        assert list(self.one.registry.grants) == [digest(1)]

    def test_a_starting_node_takes_no_write_until_it_has_caught_up(self):
        self.other.registry.merge(grants([1]))
        self.one.replicator.start(0.0, has_peers=True)
        calling = Deferred()
        self.one.call_member = lambda *_: calling
        self.exchange()
        assert any(each() for each in self.one.context.writer.blockers)
        calling.callback(json.dumps({"entries": grants([1]), "hashes": self.other.registry.ledger.hashes()}).encode())
        assert not any(each() for each in self.one.context.writer.blockers)

    def test_a_push_of_known_entries_is_confirmed_only_once_they_are_on_disk(self):
        storage = HeldStorage()
        self.addCleanup(storage.close)
        node = SecuredNode(journal=Journal(storage, Clock()))
        node.registry.merge({digest(1): REVOKED})
        confirmed = Deferred.fromCoroutine(node.sync.receive(json.dumps({"entries": {digest(1): REVOKED}}).encode()))
        self.assertNoResult(confirmed)
        while storage.is_busy:
            storage.end()
        self.successResultOf(confirmed)

    def test_a_node_that_does_not_replicate_honours_no_grant(self):
        node = SecuredNode(envelope=Envelope())
        node.registry.merge(grants([1]))
        assert node.context.access.tokens.issued == {}

    def test_bad_calls_change_nothing(self):
        push = json.dumps({"entries": grants([1])}).encode()
        without_key = SecuredNode(envelope=Envelope())
        self.failureResultOf(Deferred.fromCoroutine(without_key.sync.receive(push)), NotReadyError)
        for body in (
            b"[]",
            b'{"entries": {"00": "x"}}',
            b'{"entries": {}, "hashes": 1}',
            push.replace(b"t1", b"t" * 2000),
        ):
            self.failureResultOf(Deferred.fromCoroutine(self.one.sync.receive(body)), RemoteProtocolError)
        assert (without_key.registry.grants, self.one.registry.grants) == ({}, {})

    def test_a_push_that_is_not_stored_takes_effect_but_is_not_confirmed(self):
        self.one.journal.close()
        push = json.dumps({"entries": grants([1])}).encode()
        self.failureResultOf(Deferred.fromCoroutine(self.one.sync.receive(push)), JournalError)
        assert self.one.registry.grants
