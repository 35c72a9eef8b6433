"""Reading, changing, comparing and merging the keys of a JSON value."""

from copy import deepcopy
from itertools import product

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.diffs import MergeConflictError, changed_paths, differences, merged, within_lists, within_objects
from onevalue.document.paths import (
    ABSENT,
    PathError,
    patch_at,
    patched,
    path_of,
    path_of_pointer,
    path_text,
    take_path,
    value_at_path,
    with_key,
    with_keys,
)
from onevalue.document.values import Value, canonical
from tests.support.seeds import given
from tests.support.strategies import PROPERTY, values

FLAGS: Value = {"flags": {"checkout": True, "a.b": [10, {"x": None}]}, "percent": 25}


class PathTests(SynchronousTestCase):
    def test_dotted_paths(self) -> None:
        for text, path in {
            ".": (),
            ".flags.checkout": ("flags", "checkout"),
            '.flags."a.b".0': ("flags", "a.b", "0"),
            '."say \\"hi\\""': ('say "hi"',),
            '.""': ("",),
            ".größe-1_x": ("größe-1_x",),
        }.items():
            assert path_of(text) == path, text
            assert path_text(path) == text, text

    def test_an_invalid_path_is_rejected(self) -> None:
        for text in ("", "flags", "..", ".a.", ".a..b", ".a b", '."a', ".a=1", ".a[x]", '."\\x"'):
            with pytest.raises(PathError, match="invalid path"):
                path_of(text)

    def test_an_assignment_splits_into_path_and_remainder(self) -> None:
        assert take_path('.a."b=c"=1.5') == (("a", "b=c"), "=1.5")
        assert take_path("1.5") == ((), "1.5")

    def test_json_pointers(self) -> None:
        for text, path in {"": (), "/": ("",), "/a/0": ("a", "0"), "/a~1b/m~0n/~01": ("a/b", "m~n", "~1")}.items():
            assert path_of_pointer(text) == path
        for text in ("a", "/~", "/~2"):
            with pytest.raises(PathError, match="invalid JSON pointer"):
                path_of_pointer(text)

    def test_a_path_reaches_fields_and_list_elements(self) -> None:
        assert value_at_path(FLAGS, ()) == FLAGS
        assert value_at_path(FLAGS, ("flags", "a.b", "1", "x")) is None
        for path, missing in {
            ("flags", "b", "c"): ".flags.b",
            ("flags", "a.b", "2"): '.flags."a.b".2',
            ("flags", "a.b", "-1"): '.flags."a.b".-1',
            ("flags", "a.b", "01"): '.flags."a.b".01',
            ("percent", "x"): ".percent.x",
        }.items():
            with pytest.raises(PathError) as caught:
                value_at_path(FLAGS, path)
            assert str(caught.value) == f"the document has no {missing}"


class PatchTests(SynchronousTestCase):
    def test_rfc_examples(self) -> None:
        examples: list[tuple[Value, Value, Value]] = [
            ({"a": "b"}, {"a": "c"}, {"a": "c"}),
            ({"a": "b"}, {"b": "c"}, {"a": "b", "b": "c"}),
            ({"a": "b"}, {"a": None}, {}),
            ({"a": "b", "b": "c"}, {"a": None}, {"b": "c"}),
            ({"a": ["b"]}, {"a": "c"}, {"a": "c"}),
            ({"a": "c"}, {"a": ["b"]}, {"a": ["b"]}),
            ({"a": {"b": "c"}}, {"a": {"b": "d", "c": None}}, {"a": {"b": "d"}}),
            ({"a": [{"b": "c"}]}, {"a": [1]}, {"a": [1]}),
            (["a", "b"], ["c", "d"], ["c", "d"]),
            ({"a": "b"}, ["c"], ["c"]),
            ({"a": "foo"}, None, None),
            ({"a": "foo"}, "bar", "bar"),
            ({"e": None}, {"a": 1}, {"e": None, "a": 1}),
            ([1, 2], {"a": "b", "c": None}, {"a": "b"}),
            ({}, {"a": {"bb": {"ccc": None}}}, {"a": {"bb": {}}}),
        ]
        for value, patch, result in examples:
            assert patched(value, patch) == result, (value, patch)

    def test_one_key_is_set_or_removed(self) -> None:
        before = canonical(FLAGS)
        assert value_at_path(patched(FLAGS, patch_at(("flags", "checkout"), False)), ("flags", "checkout")) is False
        assert patched(FLAGS, patch_at(("flags",), None)) == {"percent": 25}
        assert canonical(FLAGS) == before

    def test_a_patch_shares_the_keys_that_it_restates(self) -> None:
        value: Value = {"nav": {"owner": "ann", "users": ["bob"]}, "limit": 1}
        result = patched(value, {"nav": {"users": ["bob"], "missing": None}, "limit": 2})
        assert value_at_path(result, ("nav",)) is value_at_path(value, ("nav",))

    def test_a_patch_replaces_an_equal_value_of_another_type(self) -> None:
        assert canonical(patched({"a": 0, "b": [1]}, {"a": False, "b": [1.0]})) == b'{"a":false,"b":[1.0]}'

    def test_the_setter_creates_parents_and_enters_lists_only_on_request(self) -> None:
        value: Value = {"a": [1, {"b": 2}]}
        assert with_key(value, ("c", "d"), None) == {"a": [1, {"b": 2}], "c": {"d": None}}
        assert with_key(value, ("a",), ABSENT) == {}
        assert with_key(value, ("a", "1", "b"), 3) == {"a": {"1": {"b": 3}}}
        assert with_key(value, ("a", "1", "b"), 3, in_lists=True) == {"a": [1, {"b": 3}]}
        assert with_key(value, (), ABSENT) == {"a": [1, {"b": 2}]}


class ChangedPathsTests(SynchronousTestCase):
    def test_objects_are_compared_field_by_field(self) -> None:
        old: Value = {"a": {"b": 1, "c": [1, 2]}, "gone": {}, "same": {"x": 1}}
        new: Value = {"a": {"b": 2, "c": [1, 3]}, "new": {"x": 1}, "same": {"x": 1}}
        assert [*map(path_text, changed_paths(old, new))] == [".a.b", ".a.c", ".gone", ".new"]
        assert [*changed_paths(1, {"a": 1})] == [()]
        assert [*changed_paths(old, old)] == []


class MergeTests(SynchronousTestCase):
    def test_changes_to_different_keys_are_both_kept(self) -> None:
        base: Value = {"a": 1, "b": 2, "c": {"d": 3, "e": 4}, "f": 5}
        ours: Value = {"a": 10, "b": 2, "c": {"d": 3, "e": 40}, "f": 5, "new": 1}
        theirs: Value = {"a": 1, "c": {"d": 30, "e": 4}, "f": 5, "other": 2}
        assert merged(base, ours, theirs) == {"a": 10, "c": {"d": 30, "e": 40}, "f": 5, "new": 1, "other": 2}

    def test_changes_to_the_same_key_conflict(self) -> None:
        conflicts: list[tuple[Value, Value, Value, str]] = [
            (1, 2, 3, "."),
            ({"a": {"b": 1}}, {"a": {"b": 2}}, {"a": {"b": 3}}, ".a.b"),
            ({"a": {"b": 1}}, {"a": {}}, {"a": {"b": 3}}, ".a.b"),
            ({"a": 1}, {"a": True}, {"a": 3}, ".a"),
            ({}, {"a": [1]}, {"a": [2]}, ".a"),
        ]
        for base, ours, theirs, where in conflicts:
            with pytest.raises(MergeConflictError, match="both sides changed") as caught:
                merged(base, ours, theirs)
            assert path_text(caught.value.path) == where
        assert merged({"a": 1}, {"a": 2, "b": 1}, {"a": 2, "c": 1}) == {"a": 2, "b": 1, "c": 1}
        assert merged(1, True, 1) is True

    @PROPERTY
    @given(values, values)
    def test_merging_is_idempotent_with_the_base_as_identity(self, base: Value, changed: Value) -> None:
        for ours, theirs in ((base, changed), (changed, base), (changed, changed)):
            assert canonical(merged(base, ours, theirs)) == canonical(changed)


class DifferenceTests(SynchronousTestCase):
    def test_the_deepest_paths_are_reported(self) -> None:
        old: Value = {"flags": {"a": True, "b": 1, "c": {}}, "hosts": ["x", "y", "z"], "same": [1, {"q": None}]}
        new: Value = {"flags": {"a": 1, "b": 1, "d": None}, "hosts": ["w", "x", "z"], "same": [1, {"q": None}]}
        assert [(path_text(each.path), each.sides) for each in within_lists(differences(old, new))] == [
            (".flags.a", {"old": True, "new": 1}),
            (".flags.c", {"old": {}}),
            (".flags.d", {"new": None}),
            (".hosts.0", {"old": "x", "new": "w"}),
            (".hosts.1", {"old": "y", "new": "x"}),
        ]
        assert differences(7, 8) == [((), 7, 8)]

    def test_a_replaced_object_is_followed_by_its_keys(self) -> None:
        assert within_objects(differences({"a": {"b": {"c": 1}}}, {"x": 0, "a": 2, "y": {}})) == [
            (("a",), {"b": {"c": 1}}, 2),
            (("a", "b"), {"c": 1}, ABSENT),
            (("a", "b", "c"), 1, ABSENT),
            (("x",), ABSENT, 0),
            (("y",), ABSENT, {}),
        ]

    def test_a_list_insertion_does_not_shift_the_rest(self) -> None:
        for index in range(4):
            longer: list[Value] = [1, 2, 2]
            longer.insert(index, "new")
            assert [*within_lists(differences([1, 2, 2], longer))] == [((str(index),), ABSENT, "new")]

    @PROPERTY
    @given(values, values)
    def test_only_equal_values_have_no_differences(self, one: Value, other: Value) -> None:
        assert bool(list(differences(one, other))) == (canonical(one) != canonical(other))


class WithKeysTests(SynchronousTestCase):
    def test_it_equals_successive_edits_and_leaves_its_arguments_alone(self):
        group = {"b": {"c": 1}}
        document = {"a": group, "b": group}
        before = deepcopy(document)
        edits = product([(), ("a",), ("a", "b"), ("b", "b", "c"), ("c", "d")], [2, ABSENT, group])
        for first, second in product(edits, repeat=2):
            assert with_keys(document, [first, second]) == with_key(with_key(document, *first), *second)
            assert document == before
