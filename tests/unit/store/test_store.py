"""Test the order and the tags of states, merging, and states as JSON."""

import hashlib
import json
import random
from itertools import pairwise

import pytest
from hypothesis import assume, example
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import GENERATION_MAX, Generation
from onevalue.document.values import VALUE_DEPTH_MAX, VALUE_MAX, VALUE_MIN, VALUE_SIZE_MAX, Value, canonical
from onevalue.store.state import ORIGIN_LENGTH_MAX, State, state_from_json
from onevalue.store.store import Change, Condition, Source, Store
from tests.support.seeds import given
from tests.support.strategies import PROPERTY, any_states, states, values


def state(generation: int, value: Value = 0) -> State:
    return State(Generation(generation), value)


class OrderTests(SynchronousTestCase):
    def test_the_order_of_all_kinds_of_values(self) -> None:
        """By generation; then integers by size, below everything else; then by canonical JSON, bytewise."""
        ascending = [
            state(0, {"z": 1}),
            state(1, -(2**80)),
            state(1, VALUE_MIN),
            state(1, -1),
            state(1, 0),
            state(1, 9),
            state(1, 10),
            state(1, VALUE_MAX),
            state(1, 2**80),
            state(1, ""),
            state(1, "10"),
            state(1, "9"),
            state(1, "Z"),
            state(1, "a"),
            state(1, "\u00e9"),
            state(1, "\uffee"),
            state(1, "\U0001f600"),
            state(1, -0.0),
            state(1, 0.0),
            state(1, 1.0),
            state(1, [10]),
            state(1, [9]),
            state(1, []),
            state(1, False),
            state(1, None),
            state(1, True),
            state(1, {"a": 2, "b": 1}),
            state(1, {}),
            state(2, VALUE_MIN),
        ]
        for lower, upper in pairwise(ascending):
            assert lower < upper, f"{lower} < {upper}"
            assert not upper <= lower, f"{upper} <= {lower}"
        shuffled = random.Random(7).sample(ascending, len(ascending))
        assert [s.tag for s in sorted(shuffled)] == [s.tag for s in ascending]

    def test_a_boolean_is_not_an_integer(self) -> None:
        for one, other in ((True, 1), (False, 0), (True, 1.0), (1, 1.0)):
            assert state(1, one) != state(1, other)
            assert state(1, one).tag != state(1, other).tag

    def test_the_canonical_text(self) -> None:
        value: Value = {"b": [1, 2.5, None], "a": "\u00e9\n\U0001f600", "": True}
        assert canonical(value) == '{"":true,"a":"é\\n😀","b":[1,2.5,null]}'.encode()

    def test_origin_and_time_do_not_affect_the_order(self) -> None:
        one, other = State(Generation(3), 7, "a", 1.0), State(Generation(3), 7, "b", 2.0)
        assert one == other
        assert hash(one) == hash(other)
        assert one.tag == other.tag
        assert not one < other
        assert not other < one

    def test_a_tag_is_generation_and_hash(self) -> None:
        assert state(12, 42).tag == "12-" + hashlib.sha256(b"42").hexdigest()[:16]
        assert state(0, {"a": "é"}).tag == "0-" + hashlib.sha256(b'{"a":"\xc3\xa9"}').hexdigest()[:16]

    @PROPERTY
    @given(any_states, any_states, any_states)
    def test_the_order_is_total(self, one: State, other: State, third: State) -> None:
        assert [one < other, one == other, other < one].count(True) == 1
        lowest, middle, highest = sorted([one, other, third])
        assert lowest <= middle <= highest
        assert lowest <= highest

    @PROPERTY
    @given(any_states, any_states)
    def test_equal_states_have_equal_tags_and_others_have_others(self, one: State, other: State) -> None:
        assert (one == other) == (one.tag == other.tag)

    @PROPERTY
    @given(values)
    def test_canonical_json_parses_back_to_the_value(self, value: Value) -> None:
        assert canonical(json.loads(canonical(value))) == canonical(value)


def joined(left: State, right: State) -> State:
    store = Store(left)
    store.merge(right, Source.NOTIFY)
    return store.current


def has_keys_and_a_number(seen: list[State]) -> bool:
    """Then the keys win against the number, whichever is newer, so the states have no total order."""
    has_keys = any(isinstance(one.value, dict) and one.value for one in seen)
    return has_keys and any(one.is_integer for one in seen)


class MergeTests(SynchronousTestCase):
    @pytest.mark.slow
    @PROPERTY
    @given(st.lists(any_states, min_size=1, max_size=6), st.randoms(use_true_random=False))
    def test_merge_is_commutative_and_idempotent(self, seen: list[State], chance: random.Random) -> None:
        assume(not has_keys_and_a_number(seen))
        again = seen + chance.choices(seen, k=5)
        chance.shuffle(again)
        for order in (seen, again):
            store = Store(state(0, VALUE_MIN))
            for one in order:
                store.merge(one, Source.NOTIFY)
            assert store.current == max([*seen, state(0, VALUE_MIN)])

    @pytest.mark.slow
    @PROPERTY
    @given(any_states, any_states, any_states)
    def test_merge_is_associative(self, one: State, other: State, third: State) -> None:
        assume(not has_keys_and_a_number([one, other, third]))
        assert joined(joined(one, other), third) == joined(one, joined(other, third))

    @pytest.mark.slow
    @PROPERTY
    @example(State(Generation(3), 0), State(Generation(2), None), State(Generation(1), {"a": 1}))
    @given(any_states, any_states, any_states)
    def test_nodes_that_merged_in_different_orders_agree_after_one_exchange(self, one, other, third) -> None:
        """In the example, one node keeps the keys against the number. The other has already replaced them with null."""
        left = joined(joined(one, other), third)
        right = joined(one, joined(other, third))
        assert joined(left, right) == joined(right, left)

    def test_merge_returns_whether_it_changed_anything(self) -> None:
        store = Store(State(Generation(3), 5, "here", 1.0))
        for other, changed in ((state(2, 9), False), (state(3, 4), False), (state(3, 5), False), (state(3, 6), True)):
            assert store.merge(other, Source.NOTIFY) is changed
            if not changed:
                assert store.current.origin == "here"
        assert store.current == state(3, 6)


class JsonTests(SynchronousTestCase):
    @PROPERTY
    @given(states)
    def test_a_round_trip_keeps_all_fields(self, one: State) -> None:
        back = state_from_json(json.loads(canonical(one.to_json())))
        assert (back.generation, back.value, back.origin, back.time) == (
            one.generation,
            one.value,
            one.origin,
            one.time,
        )

    def test_boundary_values_are_accepted(self) -> None:
        for obj in (
            {"generation": 0, "value": VALUE_MIN},
            {"generation": GENERATION_MAX, "value": VALUE_MAX, "origin": "x" * ORIGIN_LENGTH_MAX, "time": 2**53 - 1},
            {"generation": 1, "value": 1, "origin": "\u00e9", "time": 0, "else": [1]},
            {"generation": 1, "value": "x" * (VALUE_SIZE_MAX - 2)},
            {"generation": 1, "value": json.loads("[" * VALUE_DEPTH_MAX + "]" * VALUE_DEPTH_MAX)},
        ):
            read = state_from_json(obj)
            assert (read.generation, read.value) == (obj["generation"], obj["value"])
            assert (read.origin, read.time) == (obj.get("origin", ""), obj.get("time", 0.0))

    def test_malformed_states_are_refused(self) -> None:
        good: dict[str, object] = {"generation": 1, "value": 1, "origin": "a", "time": 1.0}
        bad: dict[str, list[object]] = {
            "generation": [True, -1, GENERATION_MAX + 1, 10**400, 1.0, "1", None, [1]],
            "value": ["x" * VALUE_SIZE_MAX, json.loads("[" * 65 + "]" * 65)],
            "origin": [None, 1, b"a", "x" * (ORIGIN_LENGTH_MAX + 1), "\ud800", "a\udcff"],
            "time": [None, True, "1", -1, -0.5, float("nan"), float("inf"), float("-inf"), 2**53, 10**400],
        }
        odd: list[object] = [None, [], "1", 1, {}, {"generation": 1}, {"value": 1}]
        odd += [{**good, name: one} for name, several in bad.items() for one in several]
        state_from_json(good)
        for obj in odd:
            with pytest.raises(RemoteProtocolError):
                state_from_json(obj)


class ObserverTests(SynchronousTestCase):
    def test_observers_get_each_change_once_in_order_with_its_source(self) -> None:
        store, calls = Store(state(5, 50)), []
        store.observe(lambda change: calls.append((change, store.current)))
        for one, source in ((state(6, 60), Source.EVENT), (state(6, 60), Source.NOTIFY), (state(8, 2), Source.SET)):
            store.merge(one, source)
        assert calls == [
            (Change(state(5, 50), state(6, 60), Source.EVENT, state(6, 60)), state(6, 60)),
            (Change(state(6, 60), state(8, 2), Source.SET, state(8, 2)), state(8, 2)),
        ]

    def test_an_unsubscribed_observer_is_not_called(self) -> None:
        store, calls = Store(state(0)), []

        def once(_: Change) -> None:
            calls.append("first")
            end()

        end = store.observe(once)
        store.observe(lambda _: calls.append("second"))
        store.merge(state(1), Source.NOTIFY)
        store.merge(state(2), Source.NOTIFY)
        assert calls == ["first", "second", "second"]

    def test_an_equal_state_fills_in_author_and_message(self) -> None:
        store, changes, explained = Store(state(5)), [], []
        store.observe(changes.append)
        store.observe_explanations(explained.append)
        for author, message in (("ann", ""), ("", ""), ("bob", "INC-412"), ("eve", "nothing")):
            assert not store.merge(State(Generation(5), 0, author=author, message=message), Source.NOTIFY)
        assert (store.current.author, store.current.message) == ("ann", "INC-412")
        assert ([each.message for each in explained], changes) == (["", "INC-412"], [])


class ConditionTests(SynchronousTestCase):
    def test_if_match_and_if_none_match(self) -> None:
        here, other, more = state(5, 50).tag, state(5, 51).tag, state(6, 50).tag
        for condition, made in (
            (Condition(), True),
            (Condition((here,)), True),
            (Condition((other, here)), True),
            (Condition((other, more)), False),
            (Condition(()), False),
            (Condition(none_match=(other, more)), True),
            (Condition(none_match=(other, here)), False),
            (Condition((here,), none_match=(other,)), True),
            (Condition((here,), none_match=(here,)), False),
            (Condition(no_state=True), False),
            (Condition((here,), no_state=True), False),
        ):
            assert (condition.refusal(state(5, 50)) is None) is made, condition
