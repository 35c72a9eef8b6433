"""A node that is a few writes behind gets a patch, and ends with exactly the state that a whole response has."""

import json
from random import Random

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.document.encoding import encoded
from onevalue.document.paths import patched
from onevalue.document.values import VALUE_SIZE_MAX, canonical
from onevalue.replication.anti_entropy.patch_responses import PATCHED_SIZE_MIN
from onevalue.replication.delta_bases import KNOWN_MAX
from onevalue.replication.sync_messages import decode_sync_message, encode_sync_message
from onevalue.store.crdt.stamp_table import StampTable
from tests.support.replication.node import Node, member, state

DOCUMENT = {"padding": "x" * PATCHED_SIZE_MIN, "shop": {"on": True, "hosts": ["a", "b"]}}
PATCH_SIZE_MAX = PATCHED_SIZE_MIN // 8


class PatchResponseTests(SynchronousTestCase):
    def setUp(self):
        self.ahead = Node("ahead")
        self.ahead.write(DOCUMENT)
        self.behind = Node("behind")
        self.behind.set_peers(member("ahead"))
        self.behind.respond("ahead", self.ahead.store.current)

    def change(self, patch):
        self.ahead.write(patched(self.ahead.store.current.value, patch))

    def response(self, *, without=None):
        """Start an exchange, and return the JSON of its response. `without` is a field that the request lacks."""
        assert self.behind.round() == ["ahead"]
        request = json.loads(encode_sync_message(self.behind.replicator.request_for(self.behind.under_way["ahead"])))
        request.pop(without, None)
        replicator = self.ahead.replicator
        response = replicator.response_to(decode_sync_message(canonical(request)), replicator.held)
        return json.loads(encode_sync_message(response))

    def deliver(self, response):
        exchange = self.behind.under_way.pop("ahead")
        self.behind.replicator.responded(exchange, decode_sync_message(canonical(response)), self.behind.now)

    def assert_in_sync(self):
        ours = self.behind.store.current
        theirs = self.ahead.store.current
        assert ours.json == theirs.json
        assert ours.context_text == theirs.context_text

    def assert_patched(self):
        response = self.response()
        assert len(canonical(response)) < PATCH_SIZE_MAX
        self.deliver(response)
        self.assert_in_sync()

    def assert_whole(self, response):
        assert "patch" not in response
        self.deliver(response)
        self.assert_in_sync()

    def test_a_change_that_fits_in_no_event_travels_as_a_patch(self):
        self.change({"shop": {"description": "y" * 600}})
        self.assert_patched()

    def test_the_start_of_a_rollout_does_not_send_its_copy_of_the_document(self):
        new = patched(DOCUMENT, {"shop": {"on": False}})
        stage = {
            "on": ["ahead"],
            "next": new,
            "from": encoded(DOCUMENT).tag,
            "id": "r1",
            "start": [1.0, 2, "ahead", ""],
        }
        self.change({"$rollout": stage})
        self.assert_patched()
        assert self.behind.store.current.newest == new

    def test_random_changes(self):
        rng = Random(1)
        values = (None, 0, 1, 1.0, True, "", [], [None], [1, [2]], {"a": None}, {"a": {"b": 1}})
        for _ in range(60):
            for _ in range(rng.randint(1, 3)):
                self.change({"shop": {rng.choice("abc"): rng.choice(values)}})
            self.assert_patched()

    def test_a_concurrent_write_of_the_receiver_survives(self):
        self.change({"shop": {"on": False}})
        response = self.response()
        assert "patch" in response
        self.behind.write({**DOCUMENT, "search": 1})
        self.deliver(response)
        assert self.behind.store.current.value == patched(DOCUMENT, {"shop": {"on": False}, "search": 1})

    def test_concurrent_writes_exchange_neither_the_document_nor_all_stamps(self):
        for value in (0, 1):
            self.change({"flags": dict.fromkeys(map(str, range(500)), value)})
        self.deliver(self.response())
        self.change({"shop": {"on": False}})
        self.behind.write({**self.behind.store.current.value, "search": 1})
        response = self.response()
        assert len(canonical(response)) < len(self.ahead.store.current.text) / 20
        self.deliver(response)
        assert self.behind.store.current.value == {**self.ahead.store.current.value, "search": 1}

    def test_a_request_without_bases_gets_a_patch_with_all_stamps(self):
        self.change({"shop": {"on": False}})
        response = self.response(without="bases")
        assert "stamps" in response["patch"]["context"]
        self.deliver(response)
        self.assert_in_sync()

    def test_a_node_of_an_earlier_release_gets_the_whole_state(self):
        self.change({"shop": {"on": False}})
        self.assert_whole(self.response(without="wants_patch"))

    def test_a_node_that_is_far_behind_gets_the_whole_state(self):
        for number in range(KNOWN_MAX):
            self.change({"count": number})
        self.assert_whole(self.response())

    def test_a_rewritten_document_travels_whole(self):
        self.change({"padding": "y" * PATCHED_SIZE_MIN})
        self.assert_whole(self.response())

    def test_after_an_unusable_patch_the_whole_state_follows_and_then_patches_again(self):
        damages = (
            {"changes": {"count": -1}},
            {"changes": {"padding": [0, 0, []]}},
            {"after": "1-0000000000000000"},
            {"stamps": 1},
            {"stamps": StampTable().to_json()},
        )
        for number, damage in enumerate(damages):
            before = self.behind.store.current
            self.change({"count": number})
            response = self.response()
            response["patch"].update(damage)
            self.deliver(response)
            assert self.behind.store.current is before
            self.assert_whole(self.response())

    def test_an_unusable_patch_repeats_the_request_at_once_but_only_once(self):
        self.change({"count": 1})
        response = self.response()
        response["patch"]["after"] = "1-0000000000000000"
        for repeated in (["ahead"], []):
            self.deliver(response)
            self.behind.turn()
            assert list(self.behind.under_way) == repeated

    def test_a_patch_cannot_exceed_the_size_limit(self):
        before = self.behind.store.current
        self.change({"count": 1})
        response = self.response()
        added = {"more": "y" * (VALUE_SIZE_MAX - PATCHED_SIZE_MIN)}
        response["patch"]["changes"] = added
        response["tag"] = state(before.generation + 1, {**DOCUMENT, **added}).tag
        self.deliver(response)
        assert self.behind.store.current is before

    def test_a_malformed_patch_is_rejected(self):
        self.change({"count": 1})
        response = self.response()
        for patch in (None, {"after": 1, "changes": {}, "generation": 2}, {"after": "", "changes": {}}):
            with pytest.raises(RemoteProtocolError):
                decode_sync_message(canonical({**response, "patch": patch}))

    def test_malformed_bases_are_rejected(self):
        message = self.response()
        for bases in ("0" * 16, [1], ["0" * 17]):
            with pytest.raises(RemoteProtocolError):
                decode_sync_message(canonical({**message, "bases": bases}))
