"""A program moves between members that write, merge and lose writes. Its events come from real stores."""

import random

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.streams.event_stream import CATCH_UP_TIME_MAX_S, StateFollower
from onevalue.common.errors import RemoteProtocolError
from onevalue.store.crdt.local_writes import Intent
from onevalue.store.crdt.merging import merge
from tests.support.client.moving_programs import FIRST, KEYS, Cluster, Program, shop, with_rollout, with_whole
from tests.support.seeds import given
from tests.support.store.writes import write
from tests.support.strategies import PROPERTY


class ExampleTests(SynchronousTestCase):
    def test_a_switch_is_kept_while_the_other_writes_of_the_member_arrive(self):
        program = Program(write(FIRST, shop(k0="off"), "a"))
        member = write(write(FIRST, shop(k1=1), "b"), shop(k1=2), "b")
        program.connect(member)
        assert (program.value["shop"]["k0"], program.value["shop"]["k1"]) == ("off", 2)
        assert "keeping .shop.k0" in program.follower.trouble
        assert program.follower.reading.tag not in {member.tag, program.follower.reading.state.tag}
        rewritten = write(member, shop(k0=0), "b")
        program.member_has(rewritten)
        assert (program.follower.reading.tag, program.follower.trouble) == (rewritten.tag, None)

    def test_an_override_that_only_the_program_has_reverts_to_its_own_value(self):
        program = Program(write(write(FIRST, shop(k0="off"), "a"), shop(k0="trial"), "a", for_s=60))
        program.connect(FIRST)
        assert program.value["shop"]["k0"] == "trial"
        program.now_s = 62
        program.member_has(FIRST)
        assert program.value["shop"]["k0"] == "off"

    def test_lost_writes_are_forgotten_only_after_the_values_have_agreed_for_a_while(self):
        between = write(FIRST, shop(k0="on"), "a")
        for waited_s, expected in ((1, 0), (CATCH_UP_TIME_MAX_S, "on")):
            program = Program(write(between, shop(k0=0), "a"))
            program.connect(FIRST)
            program.now_s = waited_s
            program.member_has(between)
            assert program.value["shop"]["k0"] == expected

    def test_a_write_of_its_key_ends_a_rollout_that_only_the_program_has(self):
        program = Program(with_rollout(FIRST, "a"))
        member = write(FIRST, shop(k1=1), "b")
        program.connect(member)
        assert program.follower.reading.on("web").value["shop"] == {**member.value["shop"], "k0": "v2"}
        program.member_has(write(member, shop(k0="off"), "b"))
        assert program.follower.reading.on("web").value["shop"]["k0"] == "off"

    def test_a_new_object_arrives_whole_while_another_key_is_kept(self):
        program = Program(write(FIRST, shop(k0="off"), "a"))
        value = {**FIRST.value, "search": {"limits": {"rps": 5, "burst": 9}}}
        program.connect(with_whole(FIRST, value, "b", Intent()))
        assert (program.value["shop"]["k0"], program.value["search"]) == ("off", value["search"])

    def test_a_rollout_of_the_member_arrives_while_another_key_is_kept(self):
        program = Program(write(FIRST, shop(k1="off"), "a"))
        program.connect(with_rollout(FIRST, "b"))
        assert [program.value_on(host)["shop"]["k0"] for host in ("web", "db")] == ["v2", 0]
        assert program.value_on("web")["shop"]["k1"] == "off"

    def test_a_rollout_that_the_program_has_seen_end_does_not_return(self):
        running = with_rollout(FIRST, "a")
        program = Program(with_whole(running, FIRST.value, "a", Intent(sets_stage=True), 3.0))
        program.connect(write(running, shop(k1=1), "b"))
        assert program.value_on("web") == write(FIRST, shop(k1=1)).value

    def test_a_rollout_that_the_member_has_ended_ends_while_another_key_is_kept(self):
        running = with_rollout(FIRST, "a")
        program = Program(write(running, shop(k1="off"), "a"))
        program.connect(with_whole(running, FIRST.value, "b", Intent(sets_stage=True), 3.0))
        assert program.value_on("web") == write(FIRST, shop(k1="off")).value

    def test_only_a_few_kept_keys_are_named(self):
        program = Program(write(FIRST, {"shop": {name: "off" for _, name in KEYS}, "ads": {"k0": "off"}}, "a"))
        program.connect(FIRST)
        assert ".shop.k3, 2 more." in program.follower.trouble

    def test_a_malformed_cursor_event_is_a_protocol_error(self):
        for data in (b"[]", b"{}", b'{"changes": 1}', b'{"changes": {}, "update": {}}'):
            program = Program(FIRST)
            program.follower.begin()
            with pytest.raises(RemoteProtocolError, match="malformed cursor"):
                program.follower.receive(b"event: cursor\ndata: %s\n\n" % data)
        with pytest.raises(RemoteProtocolError, match="without a state"):
            StateFollower().receive(b'event: cursor\ndata: {"changes": {}}\n\n')


def check_schedule(seed):
    rng = random.Random(seed)
    cluster = Cluster(rng)
    program = Program(FIRST)
    reference = FIRST
    member = 0
    for step in range(2, 80):
        node = rng.randrange(3)
        has_restarted = cluster.step(node, float(step)) == "restarted"
        if (has_restarted and node == member) or rng.random() < 0.2:
            member = node
            program.connect(cluster.states[member])
        else:
            program.member_has(cluster.states[member])
        reference = merge(reference, cluster.states[member])
        for team, name in set(KEYS) - cluster.contested:
            assert program.value[team].get(name) == reference.value[team].get(name), (step, team, name)


class PropertyTests(SynchronousTestCase):
    @pytest.mark.slow
    @settings(PROPERTY, max_examples=60)
    @given(st.integers(0, 2**32))
    def test_a_key_without_concurrent_writes_reads_as_in_a_merge_of_all_received_states(self, seed):
        check_schedule(seed)
