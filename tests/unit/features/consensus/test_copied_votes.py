"""Nodes of a strict cluster that start with a voter's data directory from elsewhere."""

from dataclasses import replace

import pytest

from onevalue.common.errors import NotReadyError
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.features.consensus.messages import encode_vote
from onevalue.features.consensus.register import Epoch, Vote
from onevalue.store.journal.identity import DirectoryIdentity
from onevalue.store.journal.records import EMPTY, Contents
from onevalue.store.state import State
from tests.support.consensus.strict_cluster import StrictCluster

ELSEWHERE = DirectoryIdentity("elsewhere").text


@pytest.mark.slow
class CopiedVoteTests(StrictCluster):
    """Staging has the same voter names as production, and more writes."""

    staging: tuple[Contents, ...] = ()

    def setUp(self) -> None:
        CopiedVoteTests.staging = self.staging or self.staging_disks()  # immutable, so all tests share them
        super().setUp()
        self.written(0, "production")
        self.production = [host.disk.contents for host in self.cluster.hosts]

    def staging_disks(self) -> tuple[Contents, ...]:
        super().setUp()
        self.cluster.seed += 1  # a restart with empty disks gives staging other disk ids than production
        self.restart(dict.fromkeys(range(self.nodes), EMPTY))
        for number in range(5):
            self.written(0, f"staging {number}")
        return tuple(host.disk.contents for host in self.cluster.hosts)

    def written(self, index: int, value: Value) -> None:
        result = self.write(index, value)
        self.run_for(3)
        self.successResultOf(result)

    def restart(self, directories: dict[int, Contents], *, copied: bool = True) -> None:
        for index, contents in directories.items():
            self.cluster.crash(self.cluster.hosts[index])
            self.cluster.hosts[index].disk.contents = replace(contents, home=ELSEWHERE) if copied else contents
        for index in directories:
            self.start(self.cluster.hosts[index])
        self.run_for(30)

    def assert_production_survives(self, index: int) -> None:
        """All nodes have production's value, also after another restart of this one."""
        assert {node.current.value for node in self.cluster.nodes} == {"production"}
        self.restart({index: self.cluster.hosts[index].disk.contents}, copied=False)
        assert {node.current.value for node in self.cluster.nodes} == {"production"}

    def test_a_foreign_directory_counts_as_a_lost_disk(self) -> None:
        self.restart({0: self.staging[0]})
        self.assert_production_survives(0)
        self.cluster.crash(self.cluster.hosts[1])
        self.run_for(15)
        self.written(0, "next")

    def test_a_non_voter_does_not_spread_a_foreign_value(self) -> None:
        self.restart({3: self.staging[0]})
        self.assert_production_survives(3)
        self.written(3, "next")

    def test_a_foreign_open_epoch_is_not_entered(self) -> None:
        """`--forget-voters` leaves a vote whose epoch is later than production's."""
        assert self.staging[0].state is not None
        state = self.staging[0].state.in_next_open_epoch()
        self.restart({0: replace(EMPTY, state=state, vote=encode_vote("disk", Vote(Epoch(base=state))))})
        self.assert_production_survives(0)

    def test_a_cluster_that_becomes_strict_keeps_its_value(self) -> None:
        """The other voters have no vote yet, but they are not empty."""
        opened = replace(EMPTY, state=State(Generation(7), "production"))
        copy = replace(self.staging[0], home=ELSEWHERE)
        self.restart({0: copy, 1: opened, 2: opened, 3: opened}, copied=False)
        self.assert_production_survives(0)
        self.written(0, "next")

    def test_one_restored_directory_counts_if_all_others_are_empty(self) -> None:
        """So the value can be rescued from a backup."""
        self.restart({0: self.production[0], 1: EMPTY, 2: EMPTY, 3: EMPTY})
        self.assert_production_survives(0)

    def test_a_voter_started_under_a_wrong_name_keeps_its_vote(self) -> None:
        """A node that is not a voter leaves the vote on disk."""
        self.restart({3: self.production[0]})
        assert self.cluster.hosts[3].disk.contents.vote == self.production[0].vote

    def test_an_unverified_voter_decides_nothing(self) -> None:
        """With another voter down, it cannot tell which vote is this cluster's."""
        self.cluster.crash(self.cluster.hosts[1])
        self.restart({0: self.staging[0]})
        assert "n00001" in self.why_not(0)
        self.failureResultOf(self.decider(0).submit_read(), NotReadyError)
        refused = self.write(2, "next")
        self.run_for(10)
        self.failureResultOf(refused, NotReadyError)
        self.restart({1: self.production[1]}, copied=False)
        self.assert_production_survives(0)

    def test_two_copies_are_two_lost_disks(self) -> None:
        """They do not form a majority with staging's value."""
        self.restart({0: self.staging[0], 1: self.staging[1]})
        self.assert_production_survives(0)
        assert "lost their disks" in self.why_not(2)

    def test_a_moved_cluster_keeps_its_value_and_votes(self) -> None:
        """Every directory looks like a copy then."""
        before = self.current(0)
        self.restart(dict(enumerate(self.production)))
        assert {node.current for node in self.cluster.nodes} == {before}
        self.written(0, "next")

    @pytest.mark.slow
    def test_a_moved_voter_needs_only_a_majority(self) -> None:
        """One voter that has stayed in place confirms its vote."""
        self.cluster.crash(self.cluster.hosts[1])
        self.restart({0: self.production[0]})
        self.written(0, "next")
