"""Shared Hypothesis strategies for values and states, and its settings.

With `database=None`, a failing test prints its example and leaves no file behind.
"""

from hypothesis import settings
from hypothesis import strategies as st

from onevalue.common.types import GENERATION_MAX, Generation
from onevalue.document.values import VALUE_MAX, VALUE_MIN, Value
from onevalue.store.state import State

PROPERTY = settings(database=None, deadline=None, max_examples=200)
"""Settings for a law about one call."""

LONG_PROPERTY = settings(database=None, deadline=None, max_examples=150, stateful_step_count=40)
"""Settings for a law about many steps."""

integers = st.integers(VALUE_MIN, VALUE_MAX)
"""The values that an original program can hold."""

strings = st.text(st.characters(exclude_categories=["Cs"]), max_size=8)
"""Text that UTF-8 can express."""

values: st.SearchStrategy[Value] = st.recursive(
    st.none() | st.booleans() | integers | st.floats(allow_nan=False, allow_infinity=False) | strings,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(strings, inner, max_size=3),
    max_leaves=6,
)
"""Any JSON value."""

generations = st.integers(0, GENERATION_MAX).map(Generation) | st.integers(0, 3).map(Generation)
"""All generations, with small ones often, so that some are equal."""

states = st.builds(
    State, generations, integers | st.integers(0, 3) | values, strings, st.floats(0, 2.0**52), strings, strings
)
"""States of all kinds, often with equal generations and small integers."""

any_states = st.builds(State, generations, values)
"""States of all kinds of JSON values."""
