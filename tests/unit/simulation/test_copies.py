"""Nodes that start with a copy of another node's data directory, in simulated clusters."""

from dataclasses import replace
from functools import partial

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.simulation import cluster as cluster_module
from onevalue.simulation.cluster import Cluster, Host
from onevalue.simulation.network import LATENCIES, Link
from onevalue.store.crdt.local_writes import apply_write
from onevalue.store.journal.identity import DirectoryIdentity
from onevalue.store.journal.records import EMPTY
from onevalue.store.state import State
from tests.support.simulation.settings import SETTINGS

IMAGE = DirectoryIdentity("image").text


class CopyTests(SynchronousTestCase):
    def build(self, size: int, seed: int = 1) -> list[Host]:
        self.cluster = Cluster(seed, size, Link(LATENCIES["lan"]), SETTINGS)
        return self.cluster.hosts

    def copy(self, host: Host, generation: int, value: int, home: str = IMAGE) -> None:
        host.disk.contents = replace(EMPTY, state=State(Generation(generation), value), home=home)

    def start(self, *hosts: Host, seconds: float = 10.0) -> None:
        join = [self.cluster.hosts[0].address, self.cluster.hosts[-1].address]
        for host in hosts:
            self.cluster.start(host, join)
        self.wait(seconds)

    def wait(self, seconds: float) -> None:
        self.cluster.clock.run_until(self.cluster.clock.now + seconds)

    def write(self, host: Host, value: Value) -> None:
        assert host.node is not None
        writing = host.node.parts.writer.write(value)
        self.wait(0.1)
        self.successResultOf(writing)

    def held(self) -> list[object]:
        return [(node.current.generation, node.current.value) for node in self.cluster.nodes]

    def test_the_cluster_wins_over_a_copy_with_a_higher_generation(self) -> None:
        first, second, third = self.build(3)
        self.start(first, second)
        self.write(first, 7)
        self.copy(third, 5, 1)
        self.start(third)
        assert self.held() == [(1, 7)] * 3
        self.cluster.crash(third)
        self.start(third)
        assert self.held() == [(1, 7)] * 3
        assert third.disk.contents.home == DirectoryIdentity(third.name).text

    def test_nothing_of_a_copy_is_merged_into_the_value_of_the_cluster(self) -> None:
        first, second, third = self.build(3)
        self.start(first, second)
        self.write(first, 7)
        assert first.node is not None
        held = first.node.current
        made = State(Generation(2), {"a": 1}, "image", held.time + 1)
        third.disk.contents = replace(EMPTY, state=apply_write(held, made, "image"), home=IMAGE)
        self.start(third)
        assert self.held() == [(1, 7)] * 3

    def _machine_id(self, machine: str) -> None:
        self.patch(cluster_module, "DirectoryIdentity", partial(DirectoryIdentity, machine=machine))

    def test_a_new_machine_id_loses_no_acknowledged_write(self) -> None:
        for more in ({}, {"b": 2}):
            self._machine_id("first boot")
            a, b = self.build(2)
            self.start(a, b)
            self.write(a, {"a": 1})
            self.wait(1.0)
            self.cluster.crash(b)
            self.write(a, {"a": 1, "hotfix": True})
            self.cluster.crash(a)
            self.start(b)
            if more:
                self.write(b, {"a": 1, **more})
            self._machine_id("second boot")
            self.start(a)
            expected = {"a": 1, "hotfix": True, **more}
            assert [node.current.value for node in self.cluster.nodes] == [expected] * 2
            self.cluster.crash(a, power=True)
            self.cluster.power_on(a)
            assert self.cluster.start(a).current.value == expected

    def test_a_directory_of_the_same_name_from_another_cluster_is_still_a_copy(self) -> None:
        self._machine_id("production")
        first, second = self.build(2)
        self.start(first)
        self.write(first, 7)
        assert first.node is not None
        staging = apply_write(
            State(Generation(0), 42), State(Generation(5), 1, "n", first.node.current.time - 3600), "n"
        )
        second.disk.contents = replace(EMPTY, state=staging, home=DirectoryIdentity(second.name, "staging").text)
        self.start(second)
        assert self.held() == [(1, 7)] * 2

    def test_a_cluster_that_starts_has_its_value_too(self) -> None:
        first, second, third = self.build(3)
        for host in (first, second):
            self.copy(host, 1, 7, DirectoryIdentity(host.name).text)
        self.copy(third, 5, 1)
        self.start(third, first, second)
        assert self.held() == [(1, 7)] * 3

    def test_a_copy_is_used_if_no_node_has_a_value(self) -> None:
        for others_run in (True, False):
            first, second, third = self.build(3)
            self.copy(third, 5, 1)
            if others_run:
                self.start(first, second)
            self.start(third, *(() if others_run else (first, second)))
            assert self.held() == [(5, 1)] * 3
        first, second = self.build(2)
        self.copy(second, 5, 1)
        self.start(second)
        assert self.held() == [(5, 1)]

    @pytest.mark.slow
    def test_of_several_copies_the_newest_counts(self) -> None:
        for seed in range(20):
            hosts = self.build(4, seed)
            for generation, host in enumerate(hosts, 5):
                self.copy(host, generation, generation)
            self.start(*hosts)
            assert self.held() == [(8, 8)] * 4, seed

    def test_what_was_written_after_the_copy_counts(self) -> None:
        first, second = self.build(2)
        self.copy(second, 5, 1)
        self.start(second)
        self.write(second, 2)
        self.cluster.crash(second, power=True)
        self.start(first)
        self.write(first, 7)
        self.cluster.power_on(second)
        self.start(second)
        assert self.held() == [(6, 2)] * 2

    def test_a_directory_without_an_identity_is_trusted(self) -> None:
        """Earlier releases stored no identity."""
        first, second = self.build(2)
        self.start(first)
        self.write(first, 7)
        self.copy(second, 5, 1, "")
        self.start(second)
        assert self.held() == [(5, 1)] * 2
