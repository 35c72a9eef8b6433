"""Test `cached_property`."""

from functools import cached_property

from twisted.trial.unittest import SynchronousTestCase


class CachedPropertyTests(SynchronousTestCase):
    def test_it_is_computed_once_per_instance(self):
        computed = []

        class Thing:
            @cached_property
            def number(self):
                """Its number."""
                computed.append(self)
                return len(computed)

        one, other = Thing(), Thing()
        assert [one.number, other.number, one.number] == [1, 2, 1]
        assert Thing.number.__doc__ == "Its number."
