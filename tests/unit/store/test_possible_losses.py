"""A merge that cannot list what it overwrote says so, until someone dismisses it."""

from dataclasses import replace

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import Generation
from onevalue.store.crdt.causal import CONFLICTS_MAX, POSSIBLE_LOSSES_MAX, STAMPS_MAX, WRITERS_MAX, CausalContext
from onevalue.store.crdt.causal_parser import context_from_json
from onevalue.store.crdt.local_writes import apply_write
from onevalue.store.crdt.merging import is_doubtful, merge
from onevalue.store.state import State, context_of, with_context


def write(base, host, keys, time=1.0):
    """Return the state after `host` has set these keys."""
    return apply_write(base, State(Generation(base.generation + 1), {**base.value, **keys}, host, time), host)


def numbered(count, value, prefix="k"):
    """Return so many keys with one value."""
    return {f"{prefix}{number}": value for number in range(count)}


def dismissed(state):
    """Return the state after a dismissal of everything."""
    return write(state.changed(context=context_of(state).dismissed(())), "admin", {})


def after_many_writers(state):
    """Return a state whose version vector has been pruned."""
    for number in range(WRITERS_MAX + 5):
        state = write(state, f"pod{number}", {"busy": number})
    return state


EMPTY = with_context(State(Generation(0), {}))
FIRST = write(EMPTY, "n0", {"a": 0, "b": 0})


class ReportedTests(SynchronousTestCase):
    """Each limit of merging."""

    def test_more_conflicts_than_are_listed(self):
        for count, reported in ((CONFLICTS_MAX, False), (40, True)):
            context = context_of(merge(write(FIRST, "n1", numbered(count, 1)), write(FIRST, "n2", numbered(count, 2))))
            assert (len(context.conflicts), bool(context.possibly_lost)) == (CONFLICTS_MAX, reported)

    def test_listed_conflicts_that_newer_ones_displace(self):
        full = merge(write(FIRST, "n1", numbered(CONFLICTS_MAX, 1)), write(FIRST, "n2", numbered(CONFLICTS_MAX, 2)))
        assert context_of(merge(write(full, "n1", {"a": 1}), write(full, "n2", {"a": 2}))).possibly_lost

    def test_more_stamps_than_are_kept(self):
        base = write(FIRST, "n0", numbered(1000, 0, "x") | numbered(1000, 0, "y"))
        one, other = write(base, "n1", numbered(1000, 1, "x")), write(base, "n2", numbered(1000, 1, "y"))
        assert context_of(merge(one, other)).possibly_lost

    def test_a_node_that_returns_after_its_writer_would_have_been_pruned(self):
        offline = write(FIRST, "n1", {"a": 1})
        merged = merge(offline, after_many_writers(FIRST))
        assert (merged.value["a"], context_of(merged).possibly_lost) == (0, [offline.tag])

    def test_two_clusters(self):
        staging = write(EMPTY, "s1", {"db": "staging"}, time=500.0)
        assert context_of(merge(FIRST, staging)).possibly_lost == [min(FIRST, staging).tag]


class QuietTests(SynchronousTestCase):
    """Ordinary traffic raises no alarm, also where the context is pruned."""

    def assert_quiet(self, base):
        """Check a lagging node, and concurrent writes of different keys."""
        one, other = write(base, "n1", {"a": 1, "k1": 1}), write(base, "n2", {"b": 1, "k2": 1})
        both = merge(one, other)
        for merged in (merge(base, one), both, merge(base, both), merge(both, write(both, "n3", {"a": 2}))):
            assert not context_of(merged).possible_losses

    def test_a_large_document(self):
        self.assert_quiet(write(FIRST, "n0", numbered(STAMPS_MAX + 100, 0)))

    def test_a_fleet_with_many_past_writers(self):
        self.assert_quiet(after_many_writers(FIRST))

    def test_a_write_of_a_release_without_contexts_is_only_logged(self):
        older = with_context(State(Generation(2), {"a": 5, "b": 0}))
        merged = merge(FIRST, older)
        assert (context_of(merged).possibly_lost, is_doubtful(FIRST, older, merged)) == ([], True)


class DismissalTests(SynchronousTestCase):
    """What a dismissal survives."""

    def setUp(self):
        self.sides = write(FIRST, "n1", numbered(40, 1)), write(FIRST, "n2", numbered(40, 2))
        self.merged = merge(*self.sides)

    def test_other_writes_do_not_clear_the_warning(self):
        assert context_of(write(self.merged, "n1", numbered(40, 3))).possibly_lost

    def test_no_lagging_node_raises_it_again(self):
        for stale in (FIRST, *self.sides, self.merged, write(self.merged, "n3", {"a": 7})):
            context = context_of(merge(stale, dismissed(self.merged)))
            assert (context.conflicts, context.possibly_lost) == (frozenset(), [])

    def test_a_conflict_that_the_dismissal_did_not_see_stays(self):
        unseen = merge(write(self.merged, "n1", {"a": 1}), write(self.merged, "n2", {"a": 2}))
        assert [each.path for each in context_of(merge(unseen, dismissed(self.merged))).conflicts] == [("a",)]

    def test_only_an_active_warning_changes_the_digest(self):
        """So it replicates, and earlier releases, which drop it, agree again after the dismissal."""
        for state, differs in ((self.merged, True), (dismissed(self.merged), False)):
            assert context_from_json(state.context.to_json()) == state.context
            assert (replace(state.context, possible_losses={}).digest(state.tag) != state.digest) == differs

    def test_active_warnings_are_pruned_last(self):
        old = {f"{generation}-x": True for generation in range(10, 10 + POSSIBLE_LOSSES_MAX)}
        context = CausalContext().with_possible_losses(old, {"2-x": False})
        assert (len(context.possible_losses), context.possibly_lost) == (POSSIBLE_LOSSES_MAX, ["2-x"])
        with pytest.raises(RemoteProtocolError):
            context_from_json({"possible_losses": {"x" * 100: False}})
