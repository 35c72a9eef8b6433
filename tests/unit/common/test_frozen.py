"""Test classes whose objects never change. They must behave as frozen dataclasses do."""

import pickle
from dataclasses import field, replace

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.frozen import derived, frozen


@frozen
class Joined:
    """A class with each kind of field."""

    name: str
    port: int = 7946
    key: bytes = field(default=b"", repr=False)
    times: tuple[float, ...] = field(default=(), compare=False)


@frozen
class Moved(Joined):
    """One with the same fields."""


@frozen
class Done:
    """One without fields."""


class FrozenTests(SynchronousTestCase):
    """What a class gets."""

    def test_objects_are_equal_by_their_fields(self):
        assert {Joined("a"), Joined("a", times=(1.0,)), Joined("a", 1), Joined("a", key=b"k")} == {
            Joined("a"),
            Joined("a", 1),
            Joined("a", key=b"k"),
        }
        assert Joined("a") != Joined("b")

    def test_objects_of_two_classes_differ(self):
        assert Joined("a") != Moved("a")
        assert Joined("a") != ("a", 7946, b"")

    def test_objects_without_fields_are_all_equal(self):
        assert len({Done(), Done()}) == 1

    def test_a_secret_is_not_shown(self):
        assert repr(Moved("a", key=b"secret")) == "Moved(name='a', port=7946, times=())"

    def test_a_class_keeps_its_own_methods(self):
        @frozen
        class Key:
            secret: bytes

            def __repr__(self):
                return "a key"

        assert repr(Key(b"secret")) == "a key"

    def test_it_is_a_dataclass(self):
        moved = replace(Joined("a"), port=1)
        assert pickle.loads(pickle.dumps(moved)) == Joined("a", 1)


class DerivedTests(SynchronousTestCase):
    """A property that is kept."""

    def test_it_is_computed_once_for_each_object(self):
        computed = []

        class Thing:
            @derived
            def number(self):
                """Its number."""
                computed.append(self)
                return len(computed)

        one, other = Thing(), Thing()
        assert [one.number, other.number, one.number] == [1, 2, 1]
        assert Thing.number.__doc__ == "Its number."
