"""Which overrides stay beneath a new one, within which limits, and how other nodes derive that."""

import json
from dataclasses import replace

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import ConflictError, RemoteProtocolError, TooLargeError
from onevalue.replication.delta_bases import KnownBases, basis_fields, basis_from_json
from onevalue.store.crdt.merging import merge
from onevalue.store.crdt.overrides import TIMERS_MAX, Layers
from onevalue.store.state import context_of
from onevalue.writing.validation.stacking import COVERED_MAX, COVERED_SIZE_MAX
from tests.support.store.writes import EMPTY, received, write

HOUR_S = 3600.0
START = write(
    EMPTY, {"on": True, "rps": 1, "shop": {"sale": True}, "nav": {"enabled": True, "enabled_for": {"percent": 50}}}
)


def authors(state):
    return sorted(override.stamp.author for override in context_of(state).overrides)


def after_expiry_of_newest(state):
    newest = max(context_of(state).timers)
    return Layers.of(state).without(newest).visible


def percent(number):
    return {"nav": {"enabled_for": {"percent": number}}}


class StackingTests(SynchronousTestCase):
    def test_the_clocks_of_the_two_nodes_do_not_matter(self):
        for skew_s in (-24 * HOUR_S, 24 * HOUR_S):
            killed = write(START, {"on": False}, "bob", 1e6, HOUR_S)
            tried = write(killed, {"on": True}, "ann", 1e6 + skew_s, 10.0)
            assert Layers.of(tried).visible["on"] is True
            assert after_expiry_of_newest(tried)["on"] is False

    def test_a_temporary_removal_of_an_object_covers_the_overrides_in_it(self):
        killed = write(START, {"shop": {"sale": False}}, "bob", 2.0, HOUR_S)
        removed = write(killed, {"shop": None}, "ann", 3.0, 10.0)
        assert "shop" not in Layers.of(removed).visible
        assert after_expiry_of_newest(removed)["shop"] == {"sale": False}

    def test_a_key_cannot_cover_the_removal_of_its_object(self):
        removed = write(START, {"shop": None}, "bob", 2.0, HOUR_S)
        for author in ("ann", "bob"):
            with pytest.raises(ConflictError, match=r"override of \.shop \(.* left, set by bob\)"):
                write(removed, {"shop": {"sale": True}}, author, 3.0, 10.0)

    def test_an_own_off_stays_beneath_a_longer_on(self):
        killed = write(START, {"on": False}, "ops", 2.0, 10.0)
        assert after_expiry_of_newest(write(killed, {"on": True}, "ops", 3.0, HOUR_S))["on"] is False


class LimitTests(SynchronousTestCase):
    def test_a_renewed_lease_has_one_layer(self):
        state = START
        for number in range(20):
            state = write(state, {"rps": 5}, f"job{number % 3}", 2.0 + number, 600.0)
        assert authors(state) == ["job1"]

    def test_a_full_stack_keeps_the_layer_that_will_show(self):
        state = write(START, {"rps": 5}, "oncall", 2.0, HOUR_S)
        for number in range(30):
            state = write(state, {"rps": 100 + number}, f"web{number}", 3.0, 60.0)
        assert len(authors(state)) == COVERED_MAX + 1
        assert "oncall" in authors(state)

    def test_covered_layers_do_not_count_against_a_kill(self):
        keys = [f"k{number}" for number in range(TIMERS_MAX // 2)]
        state = write(START, dict.fromkeys(keys, True))
        for key in keys:
            state = write(state, {key: False}, "bob", 2.0, HOUR_S)
            state = write(state, {key: True}, "ann", 3.0, 60.0)
        assert write(state, {"on": False}, "bob", 4.0, HOUR_S).value["on"] is False

    def test_large_values_do_not_pile_up(self):
        large = "x" * (COVERED_SIZE_MAX * 2 // 3)
        state = START
        for number in range(5):
            state = write(state, {"rps": f"{large}{number}"}, f"web{number}", 2.0, 60.0)
        assert len(authors(state)) <= 2
        assert write(state, percent(0), "bob", 3.0, HOUR_S).value["nav"]["enabled_for"] == {"percent": 0}

    def test_a_write_is_refused_if_a_layer_that_would_show_has_no_room(self):
        held = write(START, {"rps": "x" * COVERED_SIZE_MAX}, "bob", 2.0, HOUR_S)
        with pytest.raises(TooLargeError, match="set by bob"):
            write(held, {"rps": 2}, "ann", 3.0, 10.0)

    def test_a_kill_is_accepted_even_then(self):
        names = [f"user{number}" for number in range(9000)]
        state = write(START, {"nav": {"disabled_for": {"users": ["first"]}}})
        for count, for_s in ((5000, HOUR_S), (5001, 60.0)):
            state = write(
                state, {"nav": {"disabled_for": {"users": ["first", *names[:count]]}}}, f"h{count}", 2.0, for_s
            )
        assert state.value["nav"]["disabled_for"]["users"][-1] == "user5000"


class EventTests(SynchronousTestCase):
    def setUp(self):
        self.killed = write(START, {"on": False}, "b~1", 2.0, HOUR_S, author="bob")

    def derived(self, state, base, author):
        """Return what a node that holds `base` makes of the event of a write."""
        state = state.changed(origin="a")
        fields = basis_fields(KnownBases("a", "1", self.killed).basis_of(state))
        basis = basis_from_json({name: json.loads(text) for name, text in fields.items()})
        return KnownBases("c", "1", base).derived(state.changed(context=None, author=author), basis)

    def test_a_receiver_needs_neither_author_nor_a_fetch(self):
        context = context_of(self.killed)
        anonymous = {each._replace(stamp=each.stamp._replace(author="")) for each in context.overrides}
        base = self.killed.changed(context=replace(context, overrides=frozenset(anonymous)))
        for for_s, layer_count in ((10.0, 2), (2 * HOUR_S, 1)):
            state = write(self.killed, {"on": False}, "a~1", 3.0, for_s, author="bob")
            assert len(authors(state)) == layer_count
            assert self.derived(state, base, author="").digest == state.digest

    def test_a_concurrent_write_of_another_key_keeps_both_layers(self):
        tried = write(self.killed, {"on": True}, "ann", 3.0, 10.0)
        merged = merge(write(self.killed, {"rps": 2}, "eve", 4.0), received(tried))
        assert authors(merged) == ["ann", "bob"]
        assert not context_of(merged).conflicts

    def test_malformed_positions_are_rejected(self):
        for keeps in (1, ["0"], [-1], [True]):
            with pytest.raises(RemoteProtocolError):
                basis_from_json({"base": "", "keeps": keeps})
