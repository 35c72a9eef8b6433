"""The audit trail of a simulated cluster: complete on every host, or honest about its gaps."""

from pathlib import Path
from random import Random
from typing import Any, cast

import pytest
from twisted.internet.defer import Deferred, fail, succeed
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import NotReadyError, RemoteProtocolError
from onevalue.document.paths import patched
from onevalue.document.values import Value
from onevalue.features.audit import local_log
from onevalue.features.audit.fleet_query import Audit, FleetQuery
from onevalue.features.audit.messages import PATH, decode_page, encode_page
from onevalue.features.audit.records import Entry, Query
from onevalue.simulation import cluster as simulated
from onevalue.simulation.clock import NodeClock
from onevalue.simulation.cluster import Cluster, Settings, SimNode
from onevalue.simulation.disk import Disk
from onevalue.simulation.network import LATENCIES, Link
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.sqlite import tables as sqlite_tables
from onevalue.store.journal.storage import MemoryStorage
from onevalue.web.extension import calls_of
from tests.support.simulation.settings import UNCOMPRESSED

A, B, C = NAMES = ("n00000", "n00001", "n00002")


class SqliteDisk(Disk):
    """A simulated disk with a real database, which outlives its node."""

    def __init__(self, test: SynchronousTestCase, original: SqliteDisk | None = None) -> None:
        super().__init__(Random(0))
        self.storage = MemoryStorage(1000)
        test.addCleanup(self.storage.close)
        test.patch(self.storage, "close", lambda: succeed(None))
        if original is not None:
            original.storage._connection.backup(self.storage._connection)

    def open(self, clock: NodeClock) -> Journal:
        return Journal(
            self.storage, clock, path=Path("/disk"), contents=sqlite_tables.read_contents(self.storage._connection)
        )


class ClusterTestCase(SynchronousTestCase):
    settings = Settings(swim=UNCOMPRESSED)

    def setUp(self) -> None:
        self.cluster = Cluster(1, 3, Link(LATENCIES["lan"]), self.settings)
        self.hosts = {host.name: host for host in self.cluster.hosts}
        for host in self.cluster.hosts:
            host.disk = SqliteDisk(self)
            self.cluster.start(host, [each.address for each in self.cluster.hosts])
        self.run_for(8)
        self.wait(self.node(A).parts.writer.write({}))

    def run_for(self, seconds: float) -> None:
        self.cluster.clock.run_until(self.cluster.clock.now + seconds)

    def wait(self, deferred: Deferred[Any], seconds: float = 1) -> Any:
        self.run_for(seconds)
        return self.successResultOf(deferred)

    def node(self, name: str) -> SimNode:
        node = self.hosts[name].node
        assert node is not None
        return node

    def restart(self, name: str, disk: Disk | None = None) -> None:
        host = self.hosts[name]
        self.cluster.crash(host)
        host.disk = disk or host.disk
        self.cluster.start(host, [each.address for each in self.cluster.hosts])
        self.run_for(8)

    def write(self, name: str, patch: Value) -> None:
        self.wait(Deferred.fromCoroutine(self.node(name).parts.writer.change(lambda old: patched(old, patch))))

    def audit(self, name: str = A, seconds: float = 0.1, **query: Any) -> Audit:
        trail: FleetQuery = cast("Any", calls_of(self.node(name).features)[PATH]).__self__
        return cast("Audit", self.wait(Deferred.fromCoroutine(trail.audit(Query(**query))), seconds))

    def entries(self, name: str = A, **query: Any) -> list[Entry]:
        pages = [self.audit(name, **query)]
        while pages[-1].more:
            pages.append(self.audit(name, before=pages[-1].entries[-1].order, **query))
        return [entry for page in pages for entry in page.entries]

    def gaps(self, name: str = A, **query: Any) -> list[tuple[str, str]]:
        return [(gap.host, gap.to_json()["reason"]) for gap in self.audit(name, **query).gaps]  # type: ignore[misc]  # a string


@pytest.mark.slow
class MergeTests(ClusterTestCase):
    def test_every_host_lists_every_write_once(self) -> None:
        self.patch(local_log, "PAGE_SIZE_MAX", 300)
        for number in range(12):
            self.write((A, A, A, B, A, C)[number % 6], {"n": number})
            if number == 6:
                self.restart(B)
        for name in NAMES:
            entries = self.entries(name, path=("n",), limit=4)
            assert [each.new for each in entries] == [str(number) for number in reversed(range(12))]
            assert self.gaps(name) == []

    def test_a_copied_directory_adds_no_duplicates(self) -> None:
        self.write(B, {"b": 1})
        self.restart(C, SqliteDisk(self, cast("SqliteDisk", self.hosts[B].disk)))
        self.write(C, {"c": 1})
        for _ in range(2):
            assert [(each.host, each.key) for each in self.entries(limit=1)[:-1]] == [(C, ".c"), (B, ".b")]
            assert self.gaps() == []
            self.restart(B, SqliteDisk(self))

    def test_positions_grow_after_a_lost_disk_and_a_clock_step(self) -> None:
        """An export continues where it stopped."""
        self.write(B, {"n": 1})
        exported = self.audit().newest[B]
        self.restart(B, SqliteDisk(self))
        self.write(B, {"n": 2})
        self.node(B).clock.wall_offset_s = -3600
        self.write(B, {"n": 3})
        audit = self.audit(after=(B, exported))
        assert ([each.new for each in audit.entries], audit.gaps) == (["2", "3"], [])

    def test_the_id_of_a_log_changes_only_with_its_disk(self) -> None:
        self.patch(local_log, "RUNS_MAX", 1)
        ids = []
        for number, disk in enumerate((None, None, None, SqliteDisk(self))):
            self.restart(B, disk)
            self.write(B, {"n": number})
            ids.append(self.audit().logs[B])
        assert [each == ids[0] for each in ids] == [True, True, True, False]


@pytest.mark.slow
class GapTests(ClusterTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.write(B, {"b": 1})

    def now(self) -> float:
        return self.node(A).clock.wall_clock()

    def test_a_host_that_is_down(self) -> None:
        self.cluster.crash(self.hosts[B], power=True)
        assert self.gaps(seconds=2.5) == [(B, "unreachable")]
        self.run_for(30)
        assert self.gaps() == [(B, "down")]

    def test_a_writer_that_left_and_was_forgotten(self) -> None:
        """The version vector still names it, and the history says until when it wrote."""
        self.wait(self.cluster.stop(self.hosts[B]), 10)
        assert self.gaps() == [(B, "left")]
        membership = self.node(A).parts.membership
        members = [each for each in membership.members() if each.name != B]
        self.patch(membership, "members", lambda: members)
        self.patch(membership, "absent", dict)
        assert (self.gaps(), self.gaps(since=self.now())) == ([(B, "gone")], [])

    def test_a_lost_disk(self) -> None:
        """Every host reports it, including the one that lost the disk."""
        self.restart(B, SqliteDisk(self))
        since = self.now()
        self.write(B, {"b": 2})
        assert [self.gaps(name) for name in NAMES] == [[(B, "missing")]] * 3
        assert self.gaps(since=since) == []

    def test_a_restored_backup(self) -> None:
        """The log knows the run, but not its last write."""
        backup = SqliteDisk(self, cast("SqliteDisk", self.hosts[B].disk))
        self.write(B, {"b": 2})
        self.restart(B, backup)
        assert self.gaps() == [(B, "missing")]

    def test_writes_during_a_downgrade(self) -> None:
        """An older release writes to the same journal, without the hook."""
        self.restart(B)
        self.node(B).parts.journal.hooks.clear()
        self.write(B, {"b": 2})
        self.restart(B)
        self.write(B, {"b": 3})
        assert self.gaps() == [(B, "missing")]

    def test_a_failed_call_and_a_refusal_are_gaps(self) -> None:
        replies = {B: lambda: fail(NotReadyError("404", 1.0)), C: lambda: succeed(encode_page(C, None))}
        self.patch(simulated, "_call_member", lambda _, contact, *__, **___: replies[contact.name]())
        self.restart(A)
        assert self.gaps() == [(B, "unreachable"), (C, "no_key")]

    def test_an_unreadable_local_log(self) -> None:
        self.node(A).parts.journal.close()
        assert (self.gaps(), [each.key for each in self.entries()]) == ([(A, "unreachable")], [".b"])

    def test_a_malformed_response_is_refused(self) -> None:
        for body in (encode_page(B, None), b'{"host": "n00000", "page": {"entries": [[1]]}}'):
            with pytest.raises(RemoteProtocolError):
                decode_page(A, body)


@pytest.mark.slow
class MemoryTests(ClusterTestCase):
    settings = Settings(with_journal=False)

    def test_a_restart_is_a_gap(self) -> None:
        self.write(B, {"b": 1})
        assert (self.gaps(), self.entries()[0].key) == ([], ".b")
        self.restart(B)
        assert self.gaps() == [(B, "no_journal")]


@pytest.mark.slow
class StrictTests(ClusterTestCase):
    settings = Settings(voters=NAMES)

    def test_concurrent_writes_have_their_true_old_values(self) -> None:
        """Only the leader knows in which order it applied them."""
        values: list[Value] = [{"n": 0, "gone": {}}, *({"n": number} for number in range(1, 9))]
        written = [self.node(NAMES[at % 3]).parts.writer.write(value) for at, value in enumerate(values)]
        self.run_for(3)
        states = sorted(self.successResultOf(each) for each in written)
        logged = {each.tag: each for each in self.entries(C, path=("n",))}
        assert [logged[state.tag].old for state in states] == [None, *(str(state.value["n"]) for state in states[:-1])]
        assert [logged[state.tag].host for state in states] == [state.origin for state in states]
        assert (len(self.entries(path=("n",))), len(self.entries(path=("gone",))), self.gaps()) == (9, 2, [])

    def test_the_history_reveals_a_lost_disk(self) -> None:
        """A strict cluster has no version vector."""
        self.write(C, {"c": 1})
        self.restart(C, SqliteDisk(self))
        assert self.gaps() == [(C, "missing")]
