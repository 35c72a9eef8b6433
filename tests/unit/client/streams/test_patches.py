"""A client that receives patches holds exactly what whole states would give it."""

import json
import pickle
import random

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.blocking.updater import Copy
from onevalue.client.responses import reading_of
from onevalue.client.streams.event_stream import WRONG_PATCHES_MAX, StateFollower
from onevalue.client.streams.patching import WrongPatchError
from onevalue.document import encoding
from onevalue.document.encoding import EDITED_SIZE_MIN
from onevalue.document.values import canonical
from onevalue.store.crdt.local_writes import Intent
from onevalue.store.store import Source
from onevalue.web.watch.event_stream import PIECE_SIZE
from tests.support.client.followers import start_stream
from tests.support.client.moving_programs import FIRST, Cluster, Program, shop, with_rollout, with_whole
from tests.support.client.scripted_node import state_json
from tests.support.seeds import given
from tests.support.store.writes import write
from tests.support.strategies import PROPERTY
from tests.support.web.node import WebNode, unchunked

LARGE = write(FIRST, {"ads": {"text": "x" * EDITED_SIZE_MIN}, "users": list(range(100))}, "first")
PATCH_SIZE_MAX = 500
PATCH = b"event: patch\n"


def damaged(events):
    return events.replace(b'{"patch": {', b'{"patch": {"stray":1,', 1).replace(b",}", b"}", 1)


class WatchCostTests(SynchronousTestCase):
    def setUp(self):
        self.program = Program(LARGE)
        self.copy = Copy()

    def state_after(self, changes):
        self.program.member_has(write(self.program.store.current, changes))
        follower = self.program.follower
        self.copy = self.copy.showing(follower.held, follower.reading, is_cached=False)
        return self.copy.reading.state

    def test_unchanged_groups_are_not_copied_again(self):
        first = self.state_after(shop(k0=1))
        second = self.state_after(shop(k0=True))
        assert second.value["ads"] is first.value["ads"]
        assert second.value["ads"] is not self.program.value["ads"]
        assert second.text == canonical(second.value) == self.program.store.current.text

    def test_what_a_caller_has_modified_is_copied_again(self):
        self.state_after(shop(k0=1)).value["ads"].clear()
        assert self.state_after(shop(k0=2)).value == self.program.store.current.value

    def test_a_patch_needs_no_cache_that_other_watches_could_flush(self):
        self.state_after(shop(k0=1))
        assert all(document is not self.program.value for document, _ in encoding.encoded._recent)


class SizeTests(SynchronousTestCase):
    def test_a_write_costs_what_it_changes(self):
        program = Program(LARGE)
        program.member_has(write(LARGE, {"users": list(range(101)), **shop(k0=None)}))
        assert program.follower.reading.tag == program.store.current.tag
        assert len(program.last_event) < PATCH_SIZE_MAX

    def test_a_rollout_costs_what_it_changes_from_start_to_end(self):
        program = Program(LARGE)
        started = with_rollout(LARGE, "a")
        beside = write(started, shop(k1=1))
        for state in (started, beside, with_whole(beside, beside.newest, "a", Intent(sets_stage=True))):
            program.member_has(state)
            assert program.follower.reading.state.whole == state.whole
            assert len(program.last_event) < PATCH_SIZE_MAX

    def test_unchanged_keys_are_shared_with_the_previous_state(self):
        for takes_patches in (True, False):
            program = Program(LARGE, takes_patches=takes_patches)
            before = program.value["ads"]
            program.member_has(with_rollout(LARGE, "a"))
            assert program.value["ads"] is before
            assert program.value_on("web")["ads"] is before

    def test_a_state_that_is_shorter_than_its_patch_is_sent_whole(self):
        program = Program(LARGE)
        program.member_has(with_whole(LARGE, {}, "a", Intent()))
        assert program.value == {}
        assert not program.last_event.startswith(PATCH)


class WrongPatchTests(SynchronousTestCase):
    def setUp(self):
        self.program = Program(LARGE)
        self.follower = self.program.follower

    def receive_wrong_patch(self, earlier_events=b""):
        state = write(self.program.store.current, shop(k0="wrong"))
        with pytest.raises(WrongPatchError):
            self.follower.receive(earlier_events + damaged(self.program.events_for(state)))
        return state

    def test_the_program_keeps_its_value_and_reconnects_without_delay(self):
        self.follower.receive(b"retry: 2000\n\n")
        self.receive_wrong_patch()
        assert self.program.value == LARGE.value
        assert self.follower.retry_s == 0

    def test_a_state_that_arrived_together_with_it_is_not_lost(self):
        right = write(LARGE, shop(k1="off"))
        self.receive_wrong_patch(self.program.events_for(right))
        self.follower.begin()
        assert [reading.tag for reading in self.follower.receive(Program(right).last_event)] == [right.tag]

    def test_after_several_the_next_stream_has_whole_states(self):
        for _ in range(WRONG_PATCHES_MAX):
            self.program.connect(self.receive_wrong_patch())
        self.program.member_has(write(self.program.store.current, shop(k1=1)))
        assert not self.program.last_event.startswith(PATCH)
        assert "OneValue-Patches" in self.follower.requests()[0].headers

    def test_a_patch_for_another_shape_or_without_a_state_is_wrong_too(self):
        event = PATCH + b'data: {"patch": {"users": {"a": 1}}}\n\n'
        for follower in (self.follower, StateFollower()):
            with pytest.raises(WrongPatchError):
                follower.receive(event)


class RouteTests(SynchronousTestCase):
    def setUp(self):
        self.node = WebNode(state=LARGE)
        self.follower = StateFollower()

    def write(self, patch):
        self.node.store.merge(write(self.node.store.current, patch), Source.EVENT)

    def events(self, wire):
        self.node.clock.pump([0.01] * 10)
        data = wire.take_bytes()
        return unchunked(data.split(b"\r\n\r\n", 1)[1] if data.startswith(b"HTTP/") else data)

    def test_only_a_stream_that_asks_gets_patches(self):
        wires = [start_stream(self.follower, self.node), self.node.start_request("GET", "/v1/watch", b"", {})]
        self.write(shop(k0=1))
        assert [PATCH in self.events(wire) for wire in wires] == [True, False]

    def test_a_client_that_reconnects_with_the_current_state_gets_no_whole_state(self):
        self.follower.receive(self.events(start_stream(self.follower, self.node)))
        wire = start_stream(self.follower, self.node)
        self.write(shop(k0=1))
        events = self.events(wire)
        assert [reading.tag for reading in self.follower.receive(events)] == [self.node.store.current.tag]
        assert b"xxx" not in events

    def test_a_long_state_is_written_in_pieces_and_one_patch_follows_for_all_missed_writes(self):
        self.write({"long": "y" * 3 * PIECE_SIZE})
        wire = start_stream(self.follower, self.node)
        self.follower.receive(self.events(wire))
        write_all = wire.write

        def write_and_pause(data):
            write_all(data)
            wire.producer.pauseProducing()

        wire.write = write_and_pause
        self.write({"long": "z" * 3 * PIECE_SIZE})
        pieces = [self.events(wire)]
        self.write(shop(k0=1))
        self.write(shop(k1=1))
        self.node.clock.advance(5)  # a heartbeat must not land inside the event
        while pieces[-1]:
            wire.producer.resumeProducing()
            pieces.append(self.events(wire))
        assert max(map(len, pieces)) == PIECE_SIZE
        readings = self.follower.receive(b"".join(pieces))
        assert len(readings) == 2
        assert readings[-1].tag == self.node.store.current.tag


class CopyTests(SynchronousTestCase):
    def test_modifying_a_copy_harms_neither_the_next_patch_nor_the_next_copy(self):
        program = Program(LARGE)
        program.follower.reading.copied().value["ads"].clear()
        state = write(LARGE, shop(k0=1))
        program.member_has(state)
        assert program.follower.reading.copied().value == state.value

    def test_the_value_is_copied_only_when_it_is_read(self):
        copy = reading_of(state_json(4, {"a": [1]})).copied()
        assert copy.generation == 4
        assert "state" not in vars(copy)
        assert copy.value is copy.document["value"]

    def test_a_copy_behaves_like_any_reading(self):
        reading = reading_of(state_json(4, {"a": [1]}))
        assert reading.copied() == reading
        assert repr(reading.copied()) == repr(reading)
        assert pickle.loads(pickle.dumps(reading.copied())).document == reading.document  # our own data
        assert not hasattr(reading.copied(), "missing")


def change_rollout(cluster, node, time):
    state = cluster.states[node]
    writer = cluster.writers[node]
    if state.stage is None:
        cluster.states[node] = with_rollout(state, writer)
    else:
        ending = cluster.rng.choice([state.value, state.newest])
        cluster.states[node] = with_whole(state, ending, writer, Intent(sets_stage=True), time)


def check_schedule(seed):
    rng = random.Random(seed)
    cluster = Cluster(rng)
    cluster.states = [LARGE] * 3
    cluster.snapshots = [LARGE] * 3
    patched = Program(LARGE)
    reference = Program(LARGE, takes_patches=False)
    member = 0
    patch_count = 0
    for step in range(2, 100):
        node = rng.randrange(3)
        if rng.random() < 0.1:
            change_rollout(cluster, node, float(step))
        has_restarted = cluster.step(node, float(step)) == "restarted"
        must_connect = (has_restarted and node == member) or rng.random() < 0.1
        if must_connect:
            member = node
        elif rng.random() < 0.05 and patched.topic is not patched.states:
            with pytest.raises(WrongPatchError):
                patched.follower.receive(damaged(patched.events_for(cluster.states[member])))
            must_connect = True
        for program in (patched, reference):
            if must_connect:
                program.connect(cluster.states[member])
            else:
                program.member_has(cluster.states[member])
        patch_count += patched.last_event.startswith(PATCH)
        reading = patched.follower.reading
        assert reading.document == reference.follower.reading.document, step
        assert reading.state.text == canonical(reference.follower.reading.state.whole), step
        assert json.loads(reading.on("web").state.text) == reference.value_on("web"), step
    assert patch_count > 20


class PropertyTests(SynchronousTestCase):
    @pytest.mark.slow
    @settings(PROPERTY, max_examples=15)
    @given(st.integers(0, 2**32))
    def test_patches_give_the_same_readings_as_whole_states(self, seed):
        check_schedule(seed)
