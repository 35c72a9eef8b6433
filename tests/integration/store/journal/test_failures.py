"""Test the journal with a disk that is full, fails or hangs, and what remains after a close.

The thread and its reactor are real; time is virtual.
"""

import sqlite3
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any, cast

import pytest
from twisted.internet.defer import Deferred, gatherResults, inlineCallbacks

from onevalue.common.errors import JournalError
from onevalue.store.journal.journal import CLOSE_TIMEOUT_S, RETRY_MAX_S, RETRY_MIN_S, STALL_S
from onevalue.store.journal.records import PEERS_MAX, Contents, LamportClocks, Peer
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.environment.unprivileged import as_nobody
from tests.support.store.open_journal import JournalTestCase, Steps, state


def large(generation: int) -> list[State]:
    return [state(generation + number, number, "x" * 256) for number in range(100)]


class FullDiskTestCase(JournalTestCase):
    @contextmanager
    def broken(self) -> Iterator[None]:
        path = self.directory / "journal.sqlite"
        path.rename(self.directory / "away")
        yield
        (self.directory / "away").rename(path)

    def fill(self) -> Deferred[Any]:
        return self.in_thread(lambda connection: connection.execute("PRAGMA max_page_count=1").fetchone())

    def repair(self) -> Deferred[Any]:
        return self.in_thread(lambda connection: connection.execute("PRAGMA max_page_count=100000").fetchone())


class DiskFailureTests(FullDiskTestCase):
    @inlineCallbacks
    def test_a_full_disk_fails_the_commit_and_the_one_after_repair_succeeds(self) -> Steps:
        yield self.journal.commit([state(1)])
        yield self.fill()
        with pytest.raises(JournalError, match="full"):
            yield self.journal.commit(large(2))
        assert "full" in str(self.journal.problem)
        assert str(self.directory) in str(self.journal.problem)
        assert self.journal.status()["healthy"] is False
        assert self.journal.durable == state(1)
        assert [entry.state for entry in (yield self.journal.history(10))] == [state(1)]
        yield self.repair()
        yield self.journal.commit(large(2))
        assert self.journal.problem is None
        yield self.reopen()
        assert self.journal.contents.state == large(2)[-1]

    @inlineCallbacks
    def test_a_vote_that_was_not_stored_fails(self) -> Steps:
        """A voter responds only once the vote is stored."""
        yield self.journal.save_vote("old")
        yield self.fill()
        with pytest.raises(JournalError, match="full"):
            yield self.journal.save_vote("new" * 100_000)
        yield self.repair()
        yield self.reopen()
        assert self.journal.contents.vote == "old"

    @inlineCallbacks
    def test_observers_are_notified_of_each_problem_change(self) -> Steps:
        reports: list[bool] = []
        self.journal.observe_problem(lambda: reports.append(self.journal.problem is not None))
        yield self.fill()
        for _ in range(2):
            with pytest.raises(JournalError):
                yield self.journal.commit(large(1))
        yield self.repair()
        for generation in (1, 200):
            yield self.journal.commit([state(generation)])
        assert reports == [True, False]

    @inlineCallbacks
    def test_learnt_states_are_retried_until_durable(self) -> Steps:
        """The backoff doubles from RETRY_MIN_S to RETRY_MAX_S, and the largest replicated state is kept."""
        yield self.fill()
        self.journal.save_peers([Peer(str(number), "x" * 40, number) for number in range(PEERS_MAX)])
        self.journal.learn(state(1), Source.EVENT)
        yield self.quiet()
        pause_s = RETRY_MIN_S
        for failures in range(1, 10):
            assert self.journal.status()["failures"] == failures
            self.journal.learn(state(failures + 1), Source.EVENT)
            self.clock.advance(pause_s * 0.99)
            yield self.quiet()
            assert self.journal.status()["failures"] == failures
            self.clock.advance(pause_s * 0.01 + 1e-6)
            yield self.quiet()
            pause_s = min(2 * pause_s, RETRY_MAX_S)
        yield self.repair()
        self.clock.advance(RETRY_MAX_S)
        yield self.quiet()
        assert (self.journal.problem, self.journal.durable) == (None, state(10))
        assert [entry.state for entry in (yield self.journal.history(10))] == [state(10)]
        self.journal.learn(state(11), Source.EVENT)
        yield self.quiet()
        assert self.journal.durable == state(11)

    @inlineCallbacks
    def test_a_commit_skips_the_backoff(self) -> Steps:
        yield self.fill()
        self.journal.learn(state(50), Source.EVENT)
        with pytest.raises(JournalError):
            yield self.journal.commit(large(1))
        yield self.repair()
        yield self.journal.commit([state(60)])
        entries = yield self.journal.history(10)
        assert entries[0].state == state(60)
        assert self.clock.getDelayedCalls() == []

    @inlineCallbacks
    def test_a_failed_database_connection_is_retried(self) -> Steps:
        with self.broken(), pytest.raises(JournalError, match="unable to open"):
            yield self.journal.commit([state(1)])
        yield self.journal.commit([state(1)])
        assert self.journal.durable == state(1)

    @inlineCallbacks
    def test_another_program_holding_the_file_is_reported(self) -> Steps:
        """The error names the program, not the disk, and clears when the program releases the file."""
        with closing(sqlite3.connect(self.directory / "journal.sqlite")) as other:
            other.execute("SELECT * FROM current").fetchall()
            with pytest.raises(JournalError, match="Another program has it open"):
                yield self.journal.commit([state(1)])
        yield self.journal.commit([state(1)])

    @inlineCallbacks
    def test_the_journal_recovers_automatically(self) -> Steps:
        with self.broken():
            with pytest.raises(JournalError):
                yield self.journal.commit([state(1)])
            for failures in (1, 2):
                with pytest.raises(JournalError, match="history cannot be read"):
                    yield self.journal.history(1)
                assert self.journal.status()["failures"] == failures
                self.clock.advance(RETRY_MIN_S)
        self.clock.advance(RETRY_MIN_S)  # the second pause is twice as long
        yield self.quiet()
        assert (self.journal.problem, self.journal.durable) == (None, None)
        assert self.clock.getDelayedCalls() == []

    @inlineCallbacks
    def test_a_read_only_file_fails_the_commit(self) -> Steps:
        yield self.journal.commit([state(1)])
        yield self.journal.close()
        self.directory.chmod(0o777)
        (self.directory / "lock").chmod(0o666)
        (self.directory / "journal.sqlite").chmod(0o444)
        with as_nobody():
            self.journal = self.open()
            assert self.journal.contents.state == state(1)
            with pytest.raises(JournalError, match="make the file writable"):
                yield self.journal.commit([state(2)])
        (self.directory / "journal.sqlite").chmod(0o666)
        with as_nobody():
            yield self.journal.commit([state(2)])
            yield self.journal.close()
        assert self.journal.durable == state(2)

    @inlineCallbacks
    def test_a_stall_fails_everything_but_the_running_transaction(self) -> Steps:
        resume = self.hang()
        under_way = self.journal.commit([state(1)])
        self.clock.advance(STALL_S)
        with pytest.raises(JournalError, match="not responded"):
            yield self.journal.commit([state(3)])
        with pytest.raises(JournalError, match="not responded"):
            yield self.journal.history(1)
        assert "not responded" in str(self.journal.problem)
        resume()
        yield under_way
        assert (self.journal.problem, self.journal.durable) == (None, state(1))
        yield self.journal.commit([state(2)])
        assert self.journal.durable == state(2)

    @inlineCallbacks
    def test_a_stall_fails_the_queued_commit(self) -> Steps:
        resume = self.hang()
        self.journal.learn(state(1), Source.EVENT)
        waiting = self.journal.commit([state(2)])
        self.clock.advance(STALL_S)
        with pytest.raises(JournalError, match="not responded"):
            yield waiting
        done = self.quiet()
        resume()
        yield done
        yield self.journal.commit([state(2)])
        assert self.journal.durable == state(2)

    @inlineCallbacks
    def test_an_internal_error_is_logged_and_does_not_stop_the_journal(self) -> Steps:
        with pytest.raises(JournalError):
            yield self.journal.commit([cast("State", object())])
        assert len(cast("Any", self).flushLoggedErrors(AttributeError)) == 1
        yield self.journal.commit([state(1)])
        assert self.journal.durable == state(1)


class WaitTests(FullDiskTestCase):
    @inlineCallbacks
    def test_a_failed_transaction_fails_all_waiters(self) -> Steps:
        with self.broken():
            self.journal.learn(state(3), Source.EVENT)
            for waiter in [self.journal.when_durable(state(number)) for number in (2, 3, 4)]:
                with pytest.raises(JournalError, match="unable to open"):
                    yield waiter
        yield self.quiet()
        waiter = self.journal.when_durable(state(3))
        self.clock.advance(RETRY_MIN_S)
        yield waiter

    @inlineCallbacks
    def test_a_stall_fails_current_and_new_waiters(self) -> Steps:
        resume = self.hang()
        self.journal.learn(state(1), Source.EVENT)
        waiting = self.journal.when_durable(state(1))
        self.clock.advance(STALL_S)
        for waiter in (waiting, self.journal.when_durable(state(1))):
            with pytest.raises(JournalError, match="not responded"):
                yield waiter
        done = self.quiet()
        resume()
        yield done
        yield self.journal.when_durable(state(1))

    @inlineCallbacks
    def test_a_close_ends_every_wait(self) -> Steps:
        self.journal.learn(state(1), Source.EVENT)
        durable, failing = self.journal.when_durable(state(1)), self.journal.when_durable(state(2))
        closing = self.journal.close()
        for refused in (failing, self.journal.when_durable(state(2))):
            with pytest.raises(JournalError, match="closed"):
                yield refused
        yield closing
        yield durable
        self.successResultOf(self.journal.when_durable(state(1)))
        assert self.clock.getDelayedCalls() == []

    @inlineCallbacks
    def test_a_close_does_not_wait_for_a_disk_that_hangs(self) -> Steps:
        resume = self.hang()
        self.journal.learn(state(1), Source.EVENT)
        waiting = self.journal.when_durable(state(1))
        closing = self.journal.close()
        self.clock.advance(CLOSE_TIMEOUT_S)
        yield closing
        with pytest.raises(JournalError, match="before the disk responded"):
            yield waiting
        done = self.quiet()
        resume()
        yield done
        assert self.clock.getDelayedCalls() == []


class CloseTests(FullDiskTestCase):
    @inlineCallbacks
    def test_close_flushes_the_backlog(self) -> Steps:
        made = self.journal.commit([state(1)])
        self.journal.learn(state(3), Source.EVENT)
        self.journal.save_clocks(LamportClocks(1, 2, 3))
        yield self.reopen()
        yield made
        assert self.journal.contents == Contents(state(3), (), LamportClocks(1, 2, 3), changed=state(1))

    @inlineCallbacks
    def test_close_leaks_nothing(self) -> Steps:
        yield self.journal.commit([state(1)])
        threads = threading.active_count()
        yield self.journal.close()
        assert threading.active_count() == threads - 1
        assert self.clock.getDelayedCalls() == []
        assert sorted(each.name for each in self.directory.iterdir()) == ["journal.sqlite", "lock"]
        self.open()

    @inlineCallbacks
    def test_close_is_idempotent(self) -> Steps:
        yield gatherResults([self.journal.close(), self.journal.close()])
        yield self.journal.close()

    @inlineCallbacks
    def test_a_closed_journal_rejects_requests(self) -> Steps:
        closing = self.journal.close()
        for refused in (self.journal.commit([state(1)]), self.journal.history(1)):
            with pytest.raises(JournalError, match="closed"):
                yield refused
        self.journal.learn(state(1), Source.EVENT)
        self.journal.save_peers([])
        yield closing
        assert self.clock.getDelayedCalls() == []
        assert self.open().contents == Contents(None, (), None)

    @inlineCallbacks
    def test_close_completes_on_a_full_disk(self) -> Steps:
        yield self.journal.commit([state(1)])
        yield self.fill()
        failing = self.journal.commit(large(2))
        self.journal.learn(state(200, 0, "x" * 10_000), Source.EVENT)
        yield self.reopen()
        with pytest.raises(JournalError):
            yield failing
        assert self.journal.contents.state == state(1)

    @inlineCallbacks
    def test_close_does_not_wait_for_a_disk_that_hangs(self) -> Steps:
        """Fire after CLOSE_TIMEOUT_S, and keep the lock, because the thread may still write."""
        resume = self.hang()
        self.journal.learn(state(1), Source.EVENT)
        waiting = self.journal.commit([state(2)])
        closing = self.journal.close()
        self.clock.advance(CLOSE_TIMEOUT_S)
        yield closing
        with pytest.raises(JournalError, match="before the disk responded"):
            yield waiting
        with pytest.raises(JournalError, match="another onevalue"):
            self.open()
        done = self.quiet()
        resume()
        yield done
        assert self.clock.getDelayedCalls() == []

    def test_a_second_open_is_refused(self) -> None:
        with pytest.raises(JournalError, match=f"{self.directory}: in use by another"):
            self.open()

    @inlineCallbacks
    def test_a_refused_open_frees_the_lock(self) -> Steps:
        yield self.journal.close()
        path = self.directory / "journal.sqlite"
        whole = path.read_bytes()
        path.write_bytes(b"garbage")
        with pytest.raises(JournalError, match=str(path)):
            self.open()
        path.write_bytes(whole)
        self.open()

    @inlineCallbacks
    def test_the_lock_is_held_throughout(self) -> Steps:
        """Keep other programs from changing the file while the journal is in use."""
        yield self.journal.commit([state(1)])
        other = sqlite3.connect(self.directory / "journal.sqlite", timeout=0)
        self.addCleanup(other.close)
        with pytest.raises(sqlite3.OperationalError, match="locked"):
            other.execute("DELETE FROM current")
