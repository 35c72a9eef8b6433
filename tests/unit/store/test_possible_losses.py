"""A merge that cannot list what it overwrote says so, until someone dismisses it."""

from dataclasses import replace

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import Generation
from onevalue.store.merging import built, is_doubtful, joined, past_of, rooted
from onevalue.store.past import LOST_MAX, MARKS_MAX, POSSIBLE_LOSSES_MAX, WRITERS_MAX, Past, past_from_json
from onevalue.store.state import State


def write(base, host, keys, time=1.0):
    """Return the state after `host` has set these keys."""
    return built(base, State(Generation(base.generation + 1), {**base.value, **keys}, host, time), host)


def numbered(count, value, prefix="k"):
    """Return so many keys with one value."""
    return {f"{prefix}{number}": value for number in range(count)}


def dismissed(state):
    """Return the state after a dismissal of everything."""
    return write(state.changed(past=past_of(state).dismissed(())), "admin", {})


def after_many_writers(state):
    """Return a state whose version vector has been pruned."""
    for number in range(WRITERS_MAX + 5):
        state = write(state, f"pod{number}", {"busy": number})
    return state


EMPTY = rooted(State(Generation(0), {}))
FIRST = write(EMPTY, "n0", {"a": 0, "b": 0})


class ReportedTests(SynchronousTestCase):
    """Each limit of merging."""

    def test_more_conflicts_than_are_listed(self):
        for count, reported in ((LOST_MAX, False), (40, True)):
            past = past_of(joined(write(FIRST, "n1", numbered(count, 1)), write(FIRST, "n2", numbered(count, 2))))
            assert (len(past.lost), bool(past.possibly_lost)) == (LOST_MAX, reported)

    def test_listed_conflicts_that_newer_ones_displace(self):
        full = joined(write(FIRST, "n1", numbered(LOST_MAX, 1)), write(FIRST, "n2", numbered(LOST_MAX, 2)))
        assert past_of(joined(write(full, "n1", {"a": 1}), write(full, "n2", {"a": 2}))).possibly_lost

    def test_more_stamps_than_are_kept(self):
        base = write(FIRST, "n0", numbered(1000, 0, "x") | numbered(1000, 0, "y"))
        one, other = write(base, "n1", numbered(1000, 1, "x")), write(base, "n2", numbered(1000, 1, "y"))
        assert past_of(joined(one, other)).possibly_lost

    def test_a_node_that_returns_after_its_writer_would_have_been_pruned(self):
        offline = write(FIRST, "n1", {"a": 1})
        merged = joined(offline, after_many_writers(FIRST))
        assert (merged.value["a"], past_of(merged).possibly_lost) == (0, [offline.tag])

    def test_two_clusters(self):
        staging = write(EMPTY, "s1", {"db": "staging"}, time=500.0)
        assert past_of(joined(FIRST, staging)).possibly_lost == [min(FIRST, staging).tag]


class QuietTests(SynchronousTestCase):
    """Ordinary traffic raises no alarm, also where the context is pruned."""

    def assert_quiet(self, base):
        """Check a lagging node, and concurrent writes of different keys."""
        one, other = write(base, "n1", {"a": 1, "k1": 1}), write(base, "n2", {"b": 1, "k2": 1})
        both = joined(one, other)
        for merged in (joined(base, one), both, joined(base, both), joined(both, write(both, "n3", {"a": 2}))):
            assert not past_of(merged).possible_losses

    def test_a_large_document(self):
        self.assert_quiet(write(FIRST, "n0", numbered(MARKS_MAX + 100, 0)))

    def test_a_fleet_with_many_past_writers(self):
        self.assert_quiet(after_many_writers(FIRST))

    def test_a_write_of_a_release_without_contexts_is_only_logged(self):
        older = rooted(State(Generation(2), {"a": 5, "b": 0}))
        merged = joined(FIRST, older)
        assert (past_of(merged).possibly_lost, is_doubtful(FIRST, older, merged)) == ([], True)


class DismissalTests(SynchronousTestCase):
    """What a dismissal survives."""

    def setUp(self):
        self.sides = write(FIRST, "n1", numbered(40, 1)), write(FIRST, "n2", numbered(40, 2))
        self.merged = joined(*self.sides)

    def test_other_writes_do_not_clear_the_warning(self):
        assert past_of(write(self.merged, "n1", numbered(40, 3))).possibly_lost

    def test_no_lagging_node_raises_it_again(self):
        for stale in (FIRST, *self.sides, self.merged, write(self.merged, "n3", {"a": 7})):
            past = past_of(joined(stale, dismissed(self.merged)))
            assert (past.lost, past.possibly_lost) == (frozenset(), [])

    def test_a_conflict_that_the_dismissal_did_not_see_stays(self):
        unseen = joined(write(self.merged, "n1", {"a": 1}), write(self.merged, "n2", {"a": 2}))
        assert [each.path for each in past_of(joined(unseen, dismissed(self.merged))).lost] == [("a",)]

    def test_only_an_active_warning_changes_the_digest(self):
        """So it replicates, and earlier releases, which drop it, agree again after the dismissal."""
        for state, differs in ((self.merged, True), (dismissed(self.merged), False)):
            assert past_from_json(state.past.to_json()) == state.past
            assert (replace(state.past, possible_losses={}).digest(state.tag) != state.digest) == differs

    def test_active_warnings_are_pruned_last(self):
        old = {f"{generation}-x": True for generation in range(10, 10 + POSSIBLE_LOSSES_MAX)}
        past = Past().with_possible_losses(old, {"2-x": False})
        assert (len(past.possible_losses), past.possibly_lost) == (POSSIBLE_LOSSES_MAX, ["2-x"])
        with pytest.raises(RemoteProtocolError):
            past_from_json({"possible_losses": {"x" * 100: False}})
