"""A program with a standby stream, against three simulated nodes in virtual time."""

import os
from itertools import pairwise
from random import Random
from unittest.mock import patch

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.streams.node_stream import SILENT_HEARTBEATS_MAX
from onevalue.client.streams.standby import OPENS_AFTER_S
from onevalue.common.protocol.fitness import STANDBY_HEADER
from onevalue.common.protocol.pacing import RECEIPT_DELAY_MAX_S, SPREAD_MAX_S
from onevalue.store.crdt import causal
from onevalue.web.watch.watchers import PROGRAM_HEARTBEAT_INTERVAL_S
from tests.support.client.simulated_urls import Node, SimulatedUrls
from tests.support.environment.isolation import use_virtual_time
from tests.support.simulation.served_cluster import ServedCluster

URLS = [f"http://10.0.0.{number}:{80 + number}" for number in (1, 2, 3)]
OWN = 0  # the program's node
SETTLE_S = max(OPENS_AFTER_S) + 0.2
QUICK_S = 0.15
SILENCE_S = SILENT_HEARTBEATS_MAX * PROGRAM_HEARTBEAT_INTERVAL_S

pytestmark = pytest.mark.slow


class StandbyTestCase(SynchronousTestCase):
    def setUp(self):
        use_virtual_time(self)
        self.enterContext(patch.dict(os.environ, ONEVALUE_USAGE="no"))

    def start(self, seed=1, **config):
        self.cluster = ServedCluster(**config)
        self.cluster.call(0, "PUT /v1/value", {"checkout": True, "release": "old", "a": 0, "b": 0, "c": 0})
        self.cluster.run_for(0.5)
        self.servers = [Node(self.cluster, index) for index in range(3)]
        self.watch(seed)

    def watch(self, seed):
        self.urls = SimulatedUrls([self.cluster], dict(zip(URLS, self.servers, strict=True)))
        self.program = self.urls.twisted_client(self, rng=Random(seed)).watch(name="shop")
        self.seen = seen = []
        self.program.observe(lambda reading: seen.append(reading.value))
        self.urls.run_for(SETTLE_S)

    def standbys_at(self, index):
        return [request for request in self.servers[index].requests if STANDBY_HEADER.title() in request.headers]

    @property
    def standby(self):
        [index] = [index for index in range(3) if self.standbys_at(index)]
        return index

    @property
    def third(self):
        return 3 - self.standby

    def freeze(self, *indexes):
        for index in indexes:
            self.cluster.isolate(index)
            self.servers[index].is_paused = True

    def heal(self):
        self.cluster.network.cuts.clear()
        for server in self.servers:
            server.is_paused = False

    def write(self, index, query="", **keys):
        assert self.cluster.call(index, f"PATCH /v1/value?{query}", keys).status == 200

    def time_until(self, **keys):
        began_s = self.urls.now_s
        self.urls.until(lambda: keys.items() <= self.program.value.items())
        return self.urls.now_s - began_s

    def programs_at(self, index):
        return self.cluster.call(index, "GET /v1/fleet").json["programs"]

    def own_streams(self):
        requests = [request for server in self.servers for request in server.requests]
        return [each for each in requests if each.path == "/v1/watch" and "Onevalue-Program" in each.headers]


class DeliveryTests(StandbyTestCase):
    def setUp(self):
        super().setUp()
        self.start()

    def test_a_healthy_cluster_delivers_each_change_once_and_nothing_moves(self):
        for number in range(1, 31):
            self.write(number % 3, a=number)
            self.urls.run_for(0.2)
        self.urls.run_for(20)
        assert [value["a"] for value in self.seen] == list(range(31))
        assert len(self.own_streams()) == 1
        assert len(self.standbys_at(self.standby)) == 1

    def test_a_kill_passes_a_frozen_node(self):
        self.freeze(OWN)
        self.write(self.third, checkout=False)
        assert self.time_until(checkout=False) < QUICK_S

    def test_a_kill_passes_a_partitioned_node(self):
        self.cluster.isolate(OWN)
        self.write(self.third, checkout=False)
        assert self.time_until(checkout=False) < QUICK_S

    def test_a_kill_arrives_while_the_program_cannot_connect_again(self):
        self.cluster.isolate(OWN)
        self.servers[OWN].accepts = False
        for server in self.servers:
            server.delay_s = 30  # only for new requests, as in a storm of handshakes
        self.urls.run_for(0.5)
        self.write(self.third, checkout=False)
        assert self.time_until(checkout=False) < QUICK_S

    def test_the_last_survivor_delivers_a_kill(self):
        survivor = self.third
        self.freeze(OWN, self.standby)
        self.write(survivor, checkout=False)
        assert self.time_until(checkout=False) < 1

    def test_a_write_that_only_the_frozen_node_had_stays_beside_the_kill(self):
        self.cluster.isolate(OWN)
        self.write(OWN, a=1)
        self.time_until(a=1)
        self.freeze(OWN)
        self.write(self.third, checkout=False)
        assert self.time_until(checkout=False, a=1) < QUICK_S

    def test_a_kill_at_the_own_node_arrives_after_a_write_of_a_partitioned_standby(self):
        standby = self.standby
        self.cluster.isolate(standby)
        self.write(standby, a=1)
        self.time_until(a=1)
        self.write(OWN, checkout=False)
        assert self.time_until(checkout=False, a=1) < QUICK_S

    def test_a_node_that_resumes_does_not_take_the_program_back(self):
        self.servers[OWN].is_paused = True
        for number in (1, 2, 3):
            self.write(self.third, a=number)
            self.time_until(a=number)
        self.heal()
        self.urls.run_for(5)
        assert [value["a"] for value in self.seen] == [0, 1, 2, 3]
        assert len(self.own_streams()) == 1

    def test_the_program_leaves_a_frozen_node_and_is_counted_once(self):
        standby = self.standby
        self.freeze(OWN)
        self.write(standby, checkout=False)
        self.urls.run_for(SILENCE_S)
        assert len(self.own_streams()) == 2
        self.heal()
        self.urls.run_for(15)
        for index in range(3):
            assert len(self.cluster.parts(index).programs.table.unreplaced(self.cluster.parts(index).now)) == 0
        counts = [self.programs_at(index) for index in range(3)]
        assert [count["connected"] for count in counts] == [1, 1, 1]
        assert [count["have"] for count in counts] == [1, 1, 1]

    def test_a_short_stall_opens_no_connection(self):
        self.servers[OWN].is_paused = True
        self.write(self.third, checkout=False)
        assert self.time_until(checkout=False) < QUICK_S
        self.urls.run_for(5)
        self.heal()
        self.urls.run_for(20)
        assert len(self.own_streams()) == 1

    def test_a_pruned_version_vector_opens_no_connection(self):
        self.patch(causal, "WRITERS_MAX", 2)
        for number in range(1, 13):
            self.servers[OWN].is_paused = number % 2 == 0  # the standby delivers every other write
            self.write(number % 3, a=number)
            assert self.time_until(a=number) < QUICK_S
            self.heal()
            self.urls.run_for(2)
            assert self.program.trouble is None
        assert self.cluster.parts(OWN).store.current.context.versions_floor
        assert len(self.own_streams()) == 1

    def test_a_partitioned_standby_s_older_on_does_not_reach_a_new_program(self):
        for index in (1, 2):
            self.cluster.isolate(index)
        self.write(OWN, checkout=False)
        self.urls.run_for(0.1)
        for index in (1, 2):
            self.write(index, checkout=True, b=1)
        self.urls.run_for(0.1)
        self.write(OWN, checkout=False)
        self.watch(seed=2)
        self.write(1, c=1)
        self.write(2, c=1)
        self.time_until(b=1, c=1)
        self.urls.run_for(30)
        assert {value["checkout"] for value in self.seen} == {False}

    def test_writes_on_both_sides_of_a_partition_arrive_at_once_over_few_connections(self):
        standby = self.standby
        self.servers[self.third].accepts = False
        self.cluster.isolate(standby)
        for number in range(1, 21):
            for index, key in ((standby, "a"), (OWN, "b")):
                self.write(index, **{key: number})
                assert self.time_until(**{key: number}) < QUICK_S
                self.urls.run_for(0.5)
        assert len(self.own_streams()) == 2

    def test_an_override_of_a_standby_that_has_died_expires(self):
        standby = self.standby
        self.cluster.isolate(standby)
        self.write(standby, "for=20", checkout=False)
        self.time_until(checkout=False)
        self.freeze(standby)
        self.urls.run_for(10)
        assert "keeping .checkout" in self.program.trouble
        assert 9 < self.time_until(checkout=True) < 10 + PROGRAM_HEARTBEAT_INTERVAL_S

    def test_the_standby_leaves_a_node_without_a_majority(self):
        third = self.third
        self.cluster.isolate(self.standby)
        self.urls.run_for(25)
        assert len(self.standbys_at(third)) == 1


class CrowdedNodeTests(StandbyTestCase):
    """The program's node has 299 others. Each random time is near the top of its range."""

    def setUp(self):
        super().setUp()
        self.enterContext(patch.object(Random, "uniform", lambda _, low, high: low + 0.9 * (high - low)))
        self.start()
        for key in range(299):
            self.cluster.parts(OWN).programs.connect(key, "other", "10.2.0.7")
        self.write(OWN, a=1)  # the response to this receipt has the count
        self.urls.run_for(1)

    def kill_own_node(self):
        self.cluster.isolate(OWN)
        self.servers[OWN].accepts = False

    def time_until_move(self):
        began_s = self.urls.now_s
        self.urls.until(lambda: len(self.own_streams()) == 2)
        return self.urls.now_s - began_s

    def test_a_receipt_waits_for_the_delivery_to_the_others(self):
        programs = self.cluster.parts(OWN).programs
        self.write(OWN, checkout=False)
        assert self.time_until(checkout=False) < QUICK_S
        self.urls.run_for(RECEIPT_DELAY_MAX_S / 3)
        assert programs.tally().have == 0
        self.urls.run_for(RECEIPT_DELAY_MAX_S)
        assert programs.tally().have == 1

    def test_the_standby_delivers_until_the_program_s_turn_to_reconnect(self):
        self.kill_own_node()
        for number in range(2, 7):
            self.urls.run_for(1)
            self.write(self.third, a=number)
            assert self.time_until(a=number) < QUICK_S
        assert 3 < self.time_until_move() < SPREAD_MAX_S - 5

    def test_the_program_leaves_a_frozen_node_in_its_turn(self):
        self.freeze(OWN)
        self.write(self.third, checkout=False)
        assert self.time_until(checkout=False) < QUICK_S
        assert SILENCE_S < self.time_until_move() < SILENCE_S + SPREAD_MAX_S

    def test_the_wait_ends_when_the_standby_is_lost(self):
        standby = self.standby
        survivor = self.third
        self.kill_own_node()
        self.urls.run_for(1)
        self.cluster.isolate(standby)
        self.servers[standby].accepts = False
        self.write(survivor, checkout=False)
        assert self.time_until(checkout=False) < QUICK_S

    def test_the_wait_ends_when_the_standby_is_silent(self):
        survivor = self.third
        self.kill_own_node()
        self.urls.run_for(1)
        self.freeze(self.standby)
        self.write(survivor, checkout=False)
        assert self.time_until(checkout=False) < 2

    def test_a_kill_is_merged_with_a_write_of_the_dead_node_during_the_wait(self):
        self.cluster.isolate(OWN)
        self.write(OWN, b=1)
        self.time_until(b=1)
        self.kill_own_node()
        self.urls.run_for(1)
        self.write(self.third, checkout=False)
        assert self.time_until(checkout=False, b=1) < QUICK_S


class SpreadTests(StandbyTestCase):
    def test_standbys_go_to_all_other_nodes(self):
        self.start()
        for seed in range(2, 13):
            self.watch(seed)
        assert not self.standbys_at(OWN)
        assert len(self.standbys_at(1)) >= 3
        assert len(self.standbys_at(2)) >= 3


class OtherClusterTests(StandbyTestCase):
    def check(self, own_name, other_name, *, is_on_in_staging=True):
        self.cluster = ServedCluster(cluster_name=own_name)
        staging = ServedCluster(cluster_name=other_name)
        staging.run_for(1)
        self.cluster.call(0, "PUT /v1/value", {"checkout": False})
        staging.call(1, "PUT /v1/value", {"checkout": is_on_in_staging})
        self.urls = SimulatedUrls([self.cluster, staging], {URLS[0]: Node(self.cluster, 0), URLS[1]: Node(staging, 1)})
        program = self.urls.twisted_client(self, rng=Random(1)).watch(name="shop")
        self.urls.run_for(SETTLE_S)
        for number in range(10):
            self.urls.run_for(1)
            staging.call(1, "PATCH /v1/value", {"a": number})
            assert program.value == {"checkout": False}
        assert any(STANDBY_HEADER.title() in request.headers for request in self.urls.servers[URLS[1]].requests)

    def test_a_standby_of_another_name_gives_nothing(self):
        self.check("production", "staging")

    def test_nor_does_one_of_another_history(self):
        self.check("", "")

    def test_nor_does_one_with_the_same_document_at_the_same_generation(self):
        self.check("", "", is_on_in_staging=False)


class RolloutTests(StandbyTestCase):
    def stage(self, index):
        stage = {
            "id": "r1",
            "on": [self.cluster.parts(index).name],
            "next": {**self.cluster.value(0), "release": "new"},
        }
        assert self.cluster.call(self.standby, "PUT /v1/rollout", stage).status == 200

    def test_the_stage_of_the_standby_s_node_is_withheld(self):
        self.start()
        standby = self.standby
        self.stage(standby)
        self.urls.run_for(1)
        self.freeze(OWN)
        self.write(standby, checkout=False)
        assert self.time_until(checkout=False) < QUICK_S
        self.urls.run_for(15)
        assert {value["release"] for value in self.seen} == {"old"}

    def test_the_stage_of_the_own_node_stays(self):
        self.start()
        standby = self.standby
        self.stage(OWN)
        self.time_until(release="new")
        count = len(self.seen)
        self.freeze(OWN)
        self.write(standby, checkout=False)
        assert self.time_until(checkout=False) < QUICK_S
        self.urls.run_for(15)
        assert {value["release"] for value in self.seen[count:]} == {"new"}
        assert self.cluster.call(standby, "DELETE /v1/rollout").status == 200
        assert self.time_until(release="old") < QUICK_S


class RandomFaultTests(StandbyTestCase):
    """Each node counts a key of its own up, also while it is partitioned. One node at a time has a fault."""

    SEEDS = range(4)

    def run_with(self, seed):
        rng = Random(seed)
        self.start(seed)
        counts = dict.fromkeys("abc", 0)
        for _ in range(4):
            faulty = rng.randrange(3)
            is_frozen = rng.random() < 0.5
            self.cluster.isolate(faulty)
            self.servers[faulty].is_paused = is_frozen
            for _ in range(6):
                index = rng.choice([index for index in range(3) if index != faulty or not is_frozen])
                key = "abc"[index]
                counts[key] += 1
                self.write(index, **{key: counts[key]})
                if index != faulty:
                    assert self.time_until(**{key: counts[key]}) < 1, seed
                self.urls.run_for(rng.choice((0, 0.05, 0.3, 2)))
            self.heal()
            self.urls.run_for(25)
            assert counts.items() <= self.program.value.items(), seed
        for earlier, later in pairwise(self.seen):
            assert later != earlier, seed
            assert all(later[key] >= earlier[key] for key in counts), seed

    def test_writes_of_the_majority_arrive_within_a_second_and_no_key_goes_back(self):
        for seed in self.SEEDS:
            self.run_with(seed)
