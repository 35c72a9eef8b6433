"""The journal: durability, batching into transactions, and how callers see a slow disk.

The thread and its reactor are real; time is virtual.
"""

from typing import Any

import pytest
from twisted.internet.defer import CancelledError, Deferred, gatherResults, inlineCallbacks
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import JournalError
from onevalue.common.types import Generation
from onevalue.store.crdt.local_writes import apply_write
from onevalue.store.crdt.merging import merge
from onevalue.store.journal.durable_waiters import DURABLE_WAITERS_MAX
from onevalue.store.journal.history.read_limits import HISTORY_READS_MAX
from onevalue.store.journal.journal import LAZY_S, STALL_S
from onevalue.store.journal.opening import MEMORY_HISTORY_MAX, memory_journal
from onevalue.store.journal.records import HISTORY_MAX_DEFAULT, PEERS_MAX, Contents, LamportClocks, OwnWrite, Peer, Row
from onevalue.store.journal.sqlite.database import FILE_NAME, open_file
from onevalue.store.state import State, with_context
from onevalue.store.store import Source
from tests.support.store.open_journal import JournalTestCase, Steps, state


class DistrustTests(JournalTestCase):
    @inlineCallbacks
    def test_a_lower_state_replaces_a_distrusted_one(self) -> Steps:
        """It is reported durable only then. Earlier history entries stay below the later ones."""
        yield self.journal.commit([state(4), state(5)])
        yield self.reopen()
        self.journal.doubt()
        assert self.journal.durable is None
        self.journal.learn(state(0, 42), Source.JOIN)
        yield self.quiet()
        self.journal.learn(state(1, 7), Source.JOIN)
        yield self.journal.when_durable(state(1, 7))
        yield self.journal.commit([state(2, 8)])
        yield self.reopen()
        assert self.journal.contents.state == state(2, 8)
        history = yield self.journal.history(9)
        summary = [(entry.state.generation, entry.source) for entry in history]
        assert summary == [(2, Source.SET), (1, Source.JOIN), (5, Source.COPY), (4, Source.COPY)]

    @inlineCallbacks
    def test_an_emptied_history_starts_afresh(self) -> Steps:
        yield self.journal.commit([state(5), state(6)])
        yield self.reopen()
        self.journal.doubt()
        self.journal.learn(state(1, 7), Source.JOIN)
        for history_max in (0, HISTORY_MAX_DEFAULT):
            yield self.journal.close()
            self.journal = self.open(history_max)
            yield self.journal.commit([state(8 + history_max)])
        history = yield self.journal.history(9)
        assert [entry.source for entry in history] == [Source.SET]

    @inlineCallbacks
    def test_a_distrusted_state_can_be_trusted_again(self) -> Steps:
        yield self.journal.commit([state(5)])
        yield self.reopen()
        self.journal.doubt()
        self.journal.trust(state(5))
        yield self.journal.when_durable(state(5))
        self.journal.learn(state(1, 7), Source.NOTIFY)
        yield self.reopen()
        assert self.journal.contents.state == state(5)
        history = yield self.journal.history(9)
        assert [entry.source for entry in history] == [Source.SET]

    @inlineCallbacks
    def test_the_identity_is_saved_with_the_next_write(self) -> Steps:
        self.journal.save_home("n1")
        yield self.journal.commit([state(1)])
        contents = open_file(self.directory / FILE_NAME)
        assert (contents.home, contents.state) == ("n1", state(1))


class CommitTests(JournalTestCase):
    @inlineCallbacks
    def test_acknowledged_writes_survive_reopening(self) -> Steps:
        assert self.journal.contents == Contents(None, (), None)
        assert self.journal.durable is None
        result = yield self.journal.commit([state(1), state(2)])
        assert result is None
        assert self.journal.durable == state(2)
        yield self.reopen()
        assert self.journal.contents == Contents(state(2), (), None, changed=state(1))
        assert self.journal.durable == state(2)

    @inlineCallbacks
    def test_the_causal_context_survives_reopening(self) -> Steps:
        first = with_context(State(Generation(0), {"a": 0}))
        ann = apply_write(first, State(Generation(1), {"a": 1}, "n1", 1.0, "ann"), "n1~1")
        bob = apply_write(ann, State(Generation(2), {"a": 1, "b": 2}, "n2", 2.0, "bob"), "n2~1")
        eve = apply_write(bob, State(Generation(3), {"a": 1, "b": 3}, "n2", 3.0, "eve"), "n2~1")
        yield self.journal.commit([ann])
        self.journal.learn(eve, Source.EVENT)
        yield self.journal.when_durable(eve)
        yield self.reopen()
        assert self.journal.contents.state is not None
        assert self.journal.contents.state.context == eve.context
        newest, before = yield self.journal.history(2)
        assert newest.changes == {}, "all that differs is of its author"
        assert before.changes == {}
        merged = merge(eve, apply_write(ann, State(Generation(2), {"a": 5}, "n3", 9.0, "joe"), "n3~1"))
        self.journal.learn(merged, Source.EVENT)
        yield self.journal.when_durable(merged)
        [newest] = yield self.journal.history(1)
        assert {path: stamp.author for path, stamp in newest.changes.items()} == {("a",): "joe"}

    @inlineCallbacks
    def test_a_state_of_an_earlier_release_has_no_context(self) -> Steps:
        ann = apply_write(with_context(state(0)), state(1, 5), "n1~1")
        yield self.journal.commit([ann])
        yield self.journal.commit([state(2, 6)])  # it does not know of the table
        yield self.reopen()
        assert self.journal.contents.state == state(2, 6)
        assert self.journal.contents.state.context is None

    @inlineCallbacks
    def test_a_learnt_state_never_replaces_a_write_that_it_may_lack(self) -> Steps:
        """The replicated state gets its own transaction, after the one with the write."""
        yield self.quiet()
        sent: list[Any] = []
        write = self.journal._storage.write
        self.patch(self.journal._storage, "write", lambda each: sent.append(each) or write(each))
        release = self.hang()
        vote = self.journal.save_vote("{}")  # a transaction is under way
        committed = self.journal.commit([state(1, 5)])
        self.journal.learn(state(7, 70), Source.EVENT)
        release()
        yield vote
        yield committed
        yield self.journal.when_durable(state(7, 70))
        assert [[entry.state for entry in each.entries] for each in sent] == [[], [state(1, 5)], [state(7, 70)]]

    @inlineCallbacks
    def test_durable_keeps_the_order_of_states(self) -> Steps:
        yield self.journal.commit([state(2, 5)])
        yield self.journal.commit([state(2, 4)])
        assert self.journal.durable == state(2, 5)
        yield self.reopen()
        assert self.journal.contents.state == state(2, 5)

    @inlineCallbacks
    def test_a_saved_vote_survives_reopening(self) -> Steps:
        tables = yield self.in_thread(
            lambda connection: connection.execute("SELECT name FROM sqlite_schema").fetchall()
        )
        assert ("vote",) not in tables
        yield self.journal.save_vote("first")
        yield gatherResults([self.journal.save_vote("second"), self.journal.commit([state(1)])])
        yield self.reopen()
        assert (self.journal.contents.vote, self.journal.contents.state) == ("second", state(1))

    @inlineCallbacks
    def test_the_history_is_newest_first_and_limited(self) -> Steps:
        yield self.journal.commit([state(1), state(2)])
        self.journal.learn(state(5), Source.EVENT)
        yield self.quiet()
        entries = yield self.journal.history(2)
        assert [(entry.state, entry.source) for entry in entries] == [(state(5), Source.EVENT), (state(2), Source.SET)]
        assert len((yield self.journal.history(10**30))) == 3
        assert (yield self.journal.history(-1)) == []

    @inlineCallbacks
    def test_decided_writes_enter_the_history_once(self) -> Steps:
        """Gossip may deliver one of them before the voters respond."""
        self.journal.learn(state(2), Source.EVENT)
        yield self.journal.when_durable(state(2))
        self.journal.learn_decided([OwnWrite(None, state(number)) for number in (1, 2, 3)])
        self.journal.learn(state(3), Source.VOTE)
        yield self.journal.when_durable(state(3))
        yield self.quiet()
        entries = yield self.journal.history(10)
        assert [entry.state for entry in entries] == [state(3), state(2), state(1)]

    @inlineCallbacks
    def test_history_reads_are_bounded(self) -> Steps:
        resume = self.hang()
        readings = [self.journal.history(1) for _ in range(HISTORY_READS_MAX)]
        with pytest.raises(JournalError, match="already waiting"):
            yield self.journal.history(1)
        resume()
        yield gatherResults(readings)
        assert (yield self.journal.history(1)) == []

    @inlineCallbacks
    def test_a_read_has_a_deadline(self) -> Steps:
        """Fail after STALL_S, but count the read as pending until the disk responds."""
        resume = self.hang()
        readings = [self.journal.history(1) for _ in range(HISTORY_READS_MAX)]
        self.clock.advance(STALL_S)
        for reading in readings:
            with pytest.raises(JournalError, match="not responded"):
                yield reading
        with pytest.raises(JournalError, match="already waiting"):
            yield self.journal.history(1)
        done = self.quiet()
        resume()
        yield done
        assert (yield self.journal.history(1)) == []
        assert self.clock.getDelayedCalls() == []

    @inlineCallbacks
    def test_a_cancelled_read_leaks_nothing(self) -> Steps:
        reading = self.journal.history(1)
        reading.addErrback(lambda failure: failure.trap(CancelledError) and None)
        reading.cancel()
        assert self.clock.getDelayedCalls() == []
        assert (yield self.journal.history(1)) == []

    @inlineCallbacks
    def test_the_history_length_is_configurable(self) -> Steps:
        yield self.journal.commit([state(number) for number in range(1, 6)])
        for history_max, kept in [(2, [state(9), state(5)]), (0, [])]:
            yield self.journal.close()
            self.journal = self.open(history_max)
            assert self.journal.history_max == self.journal.status()["history_max"] == history_max
            yield self.journal.commit([state(9)])
            entries = yield self.journal.history(10)
            assert [entry.state for entry in entries] == kept


class AttributionTests(JournalTestCase):
    @inlineCallbacks
    def test_author_and_message_are_kept(self) -> Steps:
        yield self.journal.commit([state(1).changed(author="ann"), state(2)])
        self.journal.learn(state(3).changed(author="bob", message="INC-412"), Source.EVENT)
        yield self.quiet()
        self.journal.explain(state(3).changed(author="bob", message="INC-413"))
        yield self.quiet()
        entries = yield self.journal.history(10)
        found = [(entry.state.author, entry.state.message) for entry in entries]
        assert found == [("bob", "INC-413"), ("", ""), ("ann", "")]
        yield self.reopen()
        assert self.journal.contents.state is not None
        assert self.journal.contents.state.message == "INC-413"

    @inlineCallbacks
    def test_they_are_pruned_with_their_states(self) -> Steps:
        for first, history_max, kept in ((10, 3, 4), (20, 0, 1)):
            yield self.journal.close()
            self.journal = self.open(history_max)
            for generation in range(10):
                yield self.journal.commit([state(first + generation).changed(author="ann")])
            rows = yield self.in_thread(lambda connection: connection.execute("SELECT tag FROM credits").fetchall())
            assert len(rows) == kept


class BacklogTests(JournalTestCase):
    @inlineCallbacks
    def test_a_learnt_state_is_soon_durable(self) -> Steps:
        self.journal.learn(state(3), Source.EVENT)
        yield self.quiet()
        assert self.journal.durable == state(3)

    @inlineCallbacks
    def test_only_the_newest_is_written_when_behind(self) -> Steps:
        first = self.journal.commit([state(1)])
        for generation in (5, 9, 7):
            self.journal.learn(state(generation), Source.EVENT)
        yield first
        yield self.quiet()
        yield self.quiet()  # the first one was asked for before the next transaction
        assert self.commits() == 2
        entries = yield self.journal.history(10)
        assert [entry.state for entry in entries] == [state(9), state(1)]

    @inlineCallbacks
    def test_a_durable_state_is_not_rewritten(self) -> Steps:
        yield self.journal.commit([state(5)])
        self.journal.learn(state(5), Source.EVENT)
        self.journal.learn(state(4), Source.EVENT)
        yield self.quiet()
        assert self.commits() == 1
        assert not self.journal.status()["behind"]

    @inlineCallbacks
    def test_local_writes_around_a_learnt_state_all_enter_the_history(self) -> Steps:
        yield self.journal.commit([state(1)])
        self.journal.save_clocks(LamportClocks(1, 1, 1))
        self.clock.advance(LAZY_S)  # a transaction is under way
        second = self.journal.commit([state(2), state(4)])
        self.journal.learn(state(3), Source.EVENT)
        yield second
        entries = yield self.journal.history(10)
        assert [(entry.state, entry.source.value) for entry in entries] == [
            (state(4), "set"),
            (state(3), "event"),
            (state(2), "set"),
            (state(1), "set"),
        ]

    @inlineCallbacks
    def test_peers_and_clocks_are_written_lazily(self) -> Steps:
        for number in (1, 2):
            self.journal.save_peers([Peer(f"n{number}", "127.0.0.1", 7946)])
            self.journal.save_clocks(LamportClocks(number, number, number))
        self.clock.advance(LAZY_S - 0.01)
        yield self.quiet()
        assert self.commits() == 0
        self.clock.advance(0.01)
        yield self.quiet()
        assert self.commits() == 1
        yield self.reopen()
        assert self.journal.contents == Contents(None, (Peer("n2", "127.0.0.1", 7946),), LamportClocks(2, 2, 2))

    @inlineCallbacks
    def test_peers_and_clocks_join_the_next_write(self) -> Steps:
        self.journal.save_clocks(LamportClocks(2**64 - 1, 2, 3))
        yield self.journal.commit([state(1)])
        assert not self.journal.status()["behind"]
        assert self.clock.getDelayedCalls() == []
        yield self.reopen()
        assert self.journal.contents.clocks == LamportClocks(2**64 - 1, 2, 3)

    @inlineCallbacks
    def test_peers_are_bounded(self) -> Steps:
        self.journal.save_peers([Peer(str(number), "::1", number) for number in range(PEERS_MAX + 1)])
        assert len(self.journal._backlog.peers or ()) == PEERS_MAX
        yield self.reopen()
        assert len(self.journal.contents.peers) == PEERS_MAX


class WaitTests(JournalTestCase):
    @inlineCallbacks
    def test_it_fires_when_the_state_or_a_larger_one_is_durable(self) -> Steps:
        waiting = [self.journal.when_durable(state(number)) for number in (1, 2, 3)]
        yield self.quiet()
        assert self.commits() == 0
        yield self.journal.commit([state(1)])
        assert [waiter.called for waiter in waiting] == [True, False, False]
        self.journal.learn(state(5), Source.EVENT)
        yield gatherResults(waiting)
        assert self.journal.durable == state(5)
        self.successResultOf(self.journal.when_durable(state(5)))
        yield self.reopen()
        self.successResultOf(self.journal.when_durable(state(4)))
        assert self.clock.getDelayedCalls() == []

    @pytest.mark.slow
    @inlineCallbacks
    def test_too_many_waiters_are_refused(self) -> Steps:
        waiting = [self.journal.when_durable(state(1)) for _ in range(DURABLE_WAITERS_MAX)]
        with pytest.raises(JournalError, match="already waiting"):
            yield self.journal.when_durable(state(1))
        waiting[0].addErrback(lambda failure: failure.trap(CancelledError) and None)
        waiting[0].cancel()
        waiting[0] = self.journal.when_durable(state(1))
        yield self.journal.commit([state(1)])
        yield gatherResults(waiting)
        assert self.clock.getDelayedCalls() == []

    @inlineCallbacks
    def test_a_callback_may_cancel_another_waiter_and_wait_again(self) -> Steps:
        """Do not fire the cancelled waiter, and fire the new one later."""
        first, second = (self.journal.when_durable(state(1)) for _ in range(2))
        again: list[Deferred[None]] = []
        second.addErrback(lambda failure: failure.trap(CancelledError) and None)

        def on_stored(_: None) -> None:
            second.cancel()
            again.append(self.journal.when_durable(state(2)))

        first.addCallback(on_stored)
        yield self.journal.commit([state(1)])
        assert not again[0].called
        yield self.journal.commit([state(2)])
        yield again[0]


class MemoryTests(SynchronousTestCase):
    def test_it_is_synchronous_and_not_durable(self) -> None:
        clock: Any = Clock()
        journal = memory_journal(clock)
        for generation in range(1, MEMORY_HISTORY_MAX + 2):
            self.successResultOf(journal.commit([state(generation)]))
        journal.learn(state(1000), Source.EVENT)
        self.successResultOf(journal.when_durable(state(1000)))
        entries = self.successResultOf(journal.history(1000))
        assert [entry.state for entry in entries[:2]] == [state(1000), state(MEMORY_HISTORY_MAX + 1)]
        assert len(entries) == journal.history_max == MEMORY_HISTORY_MAX
        assert (journal.durable, journal.problem, journal.status()["kind"]) == (None, None, "none")
        self.successResultOf(journal.close())
        assert clock.getDelayedCalls() == []

    def test_history_can_be_disabled(self) -> None:
        clock: Any = Clock()
        journal = memory_journal(clock, 0)
        self.successResultOf(journal.commit([state(1)]))
        assert self.successResultOf(journal.history(10)) == []


class FeatureRowTests(JournalTestCase):
    @inlineCallbacks
    def test_rows_are_added_replaced_and_deleted_durably(self) -> Steps:
        first = [Row("a", "1", "old"), Row("a", "2", "gone"), Row("b", "1", "other")]
        saved = [self.journal.save_rows(first), self.journal.save_rows([Row("a", "1", "new"), Row("a", "2", "")])]
        assert (yield gatherResults(saved)) == [None, None]
        yield self.reopen()
        assert self.journal.contents.rows == (Row("a", "1", "new"), Row("b", "1", "other"))

    @inlineCallbacks
    def test_a_closed_journal_reports_an_error(self) -> Steps:
        yield self.journal.close()
        assert isinstance((yield self.journal.save_rows([Row("a", "1", "x")])), JournalError)
