"""Test changes that go back by themselves. tests/simulation/merging plays them on clusters that are cut."""

from typing import Any

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import TooLargeError
from onevalue.common.types import Generation
from onevalue.store.crdt.causal_parser import context_from_json
from onevalue.store.crdt.local_writes import Intent, apply_write
from onevalue.store.crdt.merging import merge
from onevalue.store.crdt.two_level_ttls import BEFORE_SIZE_MAX, TEMPORARY_MAX, check_two_level_limits, without
from onevalue.store.state import State, context_of, with_context

FIRST = with_context(State(Generation(0), {"debug": False, "flags": {"new": "a"}}))


def write(base: State, value: Any, for_s: float = 0.0, at: str = "n1", time: float = 1000.0) -> State:
    """Return the state that a write makes."""
    made = State(Generation(base.generation + 1), value, at, time, f"{at}'s")
    return apply_write(base, made, at, Intent(for_s=for_s))


def taken_back(state: State) -> Any:
    """Return the value without all changes for a while."""
    context = context_of(state)
    return without(state.value, context.temporary, context.conflicts)


class TemporaryTests(SynchronousTestCase):
    """One host."""

    def test_each_key_reverts_to_its_previous_value(self) -> None:
        """Whatever it was, and wherever it stands."""
        for before, during in (
            ({"debug": False}, {"debug": True}),
            ({"debug": False}, {"debug": False, "verbose": 1}),
            ({"debug": False}, {"debug": False, "log": {"level": "all"}}),
            ({"log": {"level": "all", "size": 1.5}}, {}),
            ({"log": {"level": "all"}}, {"log": 7}),
            ({"log": [1, None]}, {"log": {"level": "all"}}),
            ({"a": 1}, {"a": 1, "b": None}),
            ({"a": {"b": {"c": 1, "d": 2}}}, {"a": {"b": {"c": 5, "d": 2}}}),
            (42, {"debug": True}),
            ({"debug": True, "log": {}}, 42),
            (1, 2),
        ):
            state = write(write(FIRST, before), during, 60.0)
            assert (state.value, taken_back(state)) == (during, before)

    def test_the_expiry_time_is_recorded(self) -> None:
        """Also after a way over disk and wire."""
        state = write(FIRST, {"debug": True, "flags": {"new": "a"}}, 60.0)
        [each] = context_of(state).temporary
        assert (each.path, each.before, each.until, each.for_s) == (("debug",), b"false", 1060.0, 60.0)
        assert context_from_json(context_of(state).to_json()) == context_of(state)

    def test_a_later_change_stays(self) -> None:
        """Of the same part; all others do not matter."""
        state = write(write(FIRST, {"debug": True, "x": 1}, 60.0), {"debug": "sql", "x": 1})
        assert taken_back(state) == {"debug": "sql", "flags": {"new": "a"}}

    def test_a_removed_key_is_not_restored(self) -> None:
        """Not even a part of it."""
        first = write(FIRST, {"a": 1, "log": {"level": 1, "size": 2}})
        state = write(write(first, {"a": 1, "log": {"size": 2}}, 60.0), {"a": 1})
        assert taken_back(state) == {"a": 1}

    def test_an_extended_ttl_reverts_to_the_original_value(self) -> None:
        """Not to what was to end before."""
        state = write(write(FIRST, {"debug": True}, 60.0), {"debug": "sql"}, 600.0)
        assert taken_back(state)["debug"] is False

    def test_an_overwritten_concurrent_change_is_restored(self) -> None:
        """It would have stood without it."""
        first = write(FIRST, {"debug": False})
        ann = write(first, {"debug": True}, 60.0, "n1", 1002.0)
        both = merge(ann, write(first, {"debug": "sql"}, 0.0, "n2", 1001.0))
        assert (both.value, taken_back(both)) == ({"debug": True}, {"debug": "sql"})

    def test_the_context_is_bounded(self) -> None:
        """Refuse what would not go back, and keep the marks of what does."""
        check_two_level_limits(FIRST, write(FIRST, {"debug": True, "flags": {"new": "a"}}, 60.0))
        many = write(FIRST, {f"p{number}": 1 for number in range(TEMPORARY_MAX)}, 60.0)
        long = write(write(FIRST, {"a": "x" * BEFORE_SIZE_MAX}), {"a": 1}, 60.0)
        for state in (many, long):
            with pytest.raises(TooLargeError):
                check_two_level_limits(FIRST, state)
        state = write(FIRST, {"debug": True, "flags": {"new": "a"}}, 60.0)
        for number in range(700):
            state = write(state, {**state.value, f"p{number}": 1})
        assert taken_back(state)["debug"] is False
