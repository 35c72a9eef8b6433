"""Test how a node decides from its journal whether to enforce its cluster name."""

from dataclasses import replace
from unittest.mock import Mock

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import HTTP_TAG, Candidate
from onevalue.node.cluster.isolation import ClusterIsolation
from onevalue.replication.trust.cluster_name import SETTLE_S, ClusterName
from onevalue.store.journal.identity import DirectoryIdentity
from onevalue.store.journal.records import EMPTY, Contents
from onevalue.store.store import Store
from tests.support.replication.node import state

HOME = DirectoryIdentity("n1", "machine", "production")
UPGRADED = replace(EMPTY, state=state(5), home=HOME.text)


class IsolationTests(SynchronousTestCase):
    def start(self, contents: Contents) -> ClusterName:
        self.saved: list[str] = []
        journal = Mock(contents=contents, save_enforced=self.saved.append)
        return ClusterIsolation(Mock(home=HOME, journal=journal, reactor=Clock()), Store(state(0)), Mock()).name

    def test_only_an_upgraded_directory_starts_lenient(self) -> None:
        """A new machine id does not make it a copy, but another cluster name does."""
        for contents, tag, saved in (
            (EMPTY, "production", ["production"]),
            (replace(UPGRADED, enforced="production"), "production", []),
            (replace(UPGRADED, home=replace(HOME, cluster="staging").text), "production", ["production"]),
            (UPGRADED, "production/any", []),
            (replace(UPGRADED, home=replace(HOME, machine="other").text), "production/any", []),
        ):
            assert (self.start(contents).tag, self.saved) == (tag, saved)

    def test_changes_are_saved(self) -> None:
        """A new node joins a cluster in mid-upgrade, which then completes."""
        name = self.start(EMPTY)
        name.refuse_members([Candidate("old", "10.0.0.2", {HTTP_TAG: "http:8080"})])
        name.members_changed([], [])
        name.tick(1.0)
        name.tick(1.0 + SETTLE_S)
        assert self.saved == ["production", "", "production"]
