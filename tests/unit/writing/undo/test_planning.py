"""Test what an undo would write."""

from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.store.countdown import Countdown
from onevalue.store.crdt.local_writes import apply_write
from onevalue.store.crdt.merging import merge
from onevalue.store.state import EPOCH_SIZE, State, with_context
from onevalue.store.store import Source, Store
from onevalue.store.write_search import ANY_VALUE, QUERIES_MAX, WriteSearch, state_before
from onevalue.writing.undo.planning import Undo
from onevalue.writing.undo.refusals import CANDIDATES_MAX, CannotUndoError, UnknownStateError
from onevalue.writing.undo.reversal import Reversal
from tests.support.golden import check_wording
from tests.support.store.journals import MemoryJournal


def state(generation: int, value: Value, origin: str = "n1") -> State:
    return State(Generation(generation), value, origin)


class UndoTests(SynchronousTestCase):
    def make(self, *history: State) -> None:
        self.store = Store(state(0, 42, ""))
        journal = MemoryJournal()
        for each in history:
            self.store.merge(each, Source.EVENT)
            journal.learn(each, Source.EVENT)
        self.known_elsewhere: dict[str, State] = {}
        self.asked: list[str] = []

        async def ask(_: str, write: str) -> State | None:
            self.asked.append(write)
            return self.known_elsewhere.get(write)

        self.undo = Undo(
            "n1",
            42,
            self.store,
            journal,
            ask,
            Countdown(self.store, float, float, ""),
            WriteSearch(journal, lambda *_: succeed(None), list),
        )

    def propose(self, tag: str | None = None) -> Reversal:
        return self.successResultOf(Deferred.fromCoroutine(self.undo.propose(tag)))

    def refusal(self, tag: str | None = None, kind: type[Exception] = CannotUndoError) -> Exception:
        failed = Deferred.fromCoroutine(self.undo.propose(tag))
        return self.failureResultOf(failed, kind).value

    def test_the_last_write_is_reverted(self) -> None:
        self.make(state(1, 43), state(2, 44))
        assert self.propose() == Reversal(state(2, 44), state(2, 44), state(1, 43), 43)
        self.make(state(1, 43))
        assert self.propose().value == 42

    def test_a_new_strict_epoch_is_not_a_write(self) -> None:
        self.make(state(4, 44), state(5, 55), state(5, 55).in_next_strict_epoch())
        assert self.propose().value == 44
        self.make(state(4, 44), state(5, 55).in_next_strict_epoch(), state(EPOCH_SIZE + 6, 66))
        assert self.propose().value == 55

    def test_undoing_an_undo_restores_the_value(self) -> None:
        self.make(state(1, 43), state(2, 42))
        assert self.propose().value == 43

    def test_writes_that_changed_nothing_are_skipped(self) -> None:
        self.make(state(1, 43), state(2, 44), state(3, 44), state(4, 44))
        found = self.propose()
        assert (found.undoes, found.value) == (state(2, 44), 43)

    def test_repeated_identical_writes_cost_one_query(self) -> None:
        self.make(
            state(1, 43, "n2"), *(state(generation, 44, "n2") for generation in range(2, 900) if generation != 500)
        )
        self.known_elsewhere[state(501, 44).tag] = state(500, 44, "n2")
        self.known_elsewhere[state(500, 44).tag] = state(499, 44, "n2")
        assert self.propose().undoes == state(2, 44)
        assert self.asked == [state(501, 44).tag, state(2, 44).tag]
        self.known_elsewhere.clear()
        check_wording(self.refusal())

    def test_queries_are_bounded_if_the_history_is_all_gaps(self) -> None:
        self.make(state(900, 44, "n2"))
        for generation in range(2, 901):
            self.known_elsewhere[state(generation, 44).tag] = state(generation - 1, 44, "n2")
        check_wording(self.refusal())
        assert len(self.asked) == QUERIES_MAX

    def test_later_changes_of_other_keys_stay(self) -> None:
        states = [state(1, {"a": 1}), state(2, {"a": 1, "b": 2}), state(3, {"a": 9, "b": 2}), state(4, {"b": 2})]
        self.make(*states)
        assert self.propose(states[1].tag).value == {}
        assert self.propose(states[3].tag).value == {"a": 9, "b": 2}
        assert str(self.refusal(states[2].tag)) == f".a was changed again after {states[2].tag}"

    def test_a_refusal_names_the_flag_instead_of_its_field(self) -> None:
        states = [state(step, {"nav": {"enabled": True, "enabled_for": {"percent": step}}}) for step in (1, 2, 3)]
        self.make(*states)
        assert str(self.refusal(states[1].tag)) == f".nav was changed again after {states[1].tag}"

    def test_untouched_keys_can_be_reverted_individually(self) -> None:
        before, written = {"a": 1, "b": {"c": True}}, {"a": 2, "b": {"c": False}, "d": 4}
        self.make(state(1, before), state(2, written), state(3, {**written, "a": 3}))
        assert self.refusal(state(2, written).tag).untouched == {".b.c": True, ".d": None}

    def test_a_similar_value_still_counts_as_changed(self) -> None:
        written = state(2, {"a": 0, "b": None, "c": 2})
        self.make(state(1, {"a": 1, "b": 1, "c": 1}), written, state(3, {"a": False, "c": 2}))
        assert self.refusal(written.tag).untouched == {".c": 1}

    def test_an_overwritten_write_cannot_be_reverted(self) -> None:
        self.make(state(1, 43), state(2, 42))
        assert "already been reverted" in str(self.refusal(state(1, 43).tag))

    def test_the_origin_knows_the_previous_state(self) -> None:
        write, missed = state(7, 70, "n2"), state(6, 60, "n2")
        self.make(state(5, 50), write)
        self.known_elsewhere[write.tag] = missed
        assert self.propose().value == 60

    def test_without_the_origin_a_gapless_local_history_is_used(self) -> None:
        self.make(state(5, 50), state(6, 60, "n2"))
        assert self.propose().value == 50
        self.make(*(state(generation, generation) for generation in range(1, 20)), state(21, 21, "n2"))
        error = self.refusal()
        assert isinstance(error, CannotUndoError)
        check_wording(error)
        assert [each.generation for each in error.candidates] == [*range(19, 19 - CANDIDATES_MAX, -1)]

    def test_the_newest_change_of_a_merged_state_is_reverted(self) -> None:
        first = with_context(state(1, {"a": 0, "b": 0}))
        ann = apply_write(first, State(Generation(2), {"a": 1, "b": 0}, "n1", 1.0), "n1")
        bob = apply_write(first, State(Generation(2), {"a": 0, "b": 2, "c": 3}, "n2", 2.0), "n2")
        self.make(first, ann, bob)
        assert self.store.current.value == {"a": 1, "b": 2, "c": 3}
        self.known_elsewhere[f"2-{ANY_VALUE}"] = first
        assert self.propose().value == {"a": 1, "b": 0}
        assert self.asked == [f"2-{ANY_VALUE}"]
        self.known_elsewhere.clear()
        assert self.propose().value == {"a": 1, "b": 0}, "the own history has the state before, too"
        self.make(ann, bob)
        assert "n2" in str(self.refusal())
        check_wording(self.refusal())

    def test_the_tag_of_a_merged_state_means_what_the_history_shows(self) -> None:
        first = with_context(state(1, {"a": 0, "b": 0}))
        ann = apply_write(first, State(Generation(2), {"a": 1, "b": 0}, "n1", 1.0, "ann"), "n1")
        bob = apply_write(first, State(Generation(2), {"a": 0, "b": 1}, "n2", 2.0, "bob"), "n2")
        bob = apply_write(bob, State(Generation(3), {"a": 0, "b": 2}, "n2", 3.0, "bob"), "n2")
        both = merge(ann, bob)
        later = apply_write(both, State(Generation(5), {"a": 1, "b": 2, "c": 3}, "n1", 4.0), "n1")
        for ours, theirs in [(ann, bob), (bob, ann)]:
            self.make(first, ours, both)
            found = self.propose(both.tag)
            assert (found.value, found.undoes.author) == (ours.value, theirs.author)
            self.make(first, ours, both, later)
            assert self.propose(both.tag).value == {**ours.value, "c": 3}

    def test_undo_restores_the_overwritten_concurrent_change(self) -> None:
        first = with_context(state(1, {"checkout": True}))
        ann = apply_write(first, State(Generation(2), {"checkout": False}, "n1", 1.0), "n1")
        bob = apply_write(first, State(Generation(2), {"checkout": "beta"}, "n2", 2.0), "n2")
        self.make(first, ann, bob)
        self.known_elsewhere[f"2-{ANY_VALUE}"] = first
        assert self.store.current.value == {"checkout": "beta"}
        assert self.propose().value == {"checkout": False}
        assert self.propose(self.store.current.tag).value == {"checkout": False}

    def test_an_error_offers_each_earlier_value_once(self) -> None:
        self.make(*(state(generation, generation % 3) for generation in range(1, 9)), state(10, 1, "n2"))
        error = self.refusal()
        assert isinstance(error, CannotUndoError)
        assert error.candidates == [state(8, 2), state(6, 0)]

    def test_nothing_to_undo(self) -> None:
        self.make()
        assert "nothing to undo" in str(self.refusal())
        self.refusal(state(3, 3).tag, UnknownStateError)

    def test_the_previous_state_is_the_greatest_of_the_previous_generation(self) -> None:
        history = [state(7, 1), state(6, 2), state(6, 1), state(5, 9)]
        assert state_before(history, state(7, 1).tag) == state(6, 2)
        assert state_before(history, state(5, 9).tag) is None
        assert state_before(history, state(7, 2).tag) is None
