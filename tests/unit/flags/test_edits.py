"""Edits that would lose data, or have no meaning, are refused."""

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import InputError
from onevalue.flags.edits import Edit, plan_edit, plan_segment_edit

ANN = {("users", "ann"): True}


class RefusedEditTests(SynchronousTestCase):
    def test_a_segment_has_no_exclusions(self):
        with pytest.raises(InputError, match="in each flag"):
            plan_segment_edit({"users": ["bob"]}, Edit(exclusions=ANN))

    def test_a_segment_has_no_variants(self):
        with pytest.raises(InputError, match="no variants"):
            plan_segment_edit({"users": ["bob"]}, Edit(split={"a": 1, "b": 1}))

    def test_a_list_with_an_unreadable_entry_is_not_converted(self):
        document = {"nav": {"enabled": True, "enabled_for": {"users": ["bob", {"name": "eve"}]}}}
        with pytest.raises(InputError, match="correct enabled_for first"):
            plan_edit(document, ("nav",), Edit(entries=ANN))
