"""An export is the costliest step of a review, which can stop only where it checks its budget."""

import sys
from itertools import count

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.scheduling.work_budget import OverBudgetError, WorkBudget
from onevalue.flags.export.exported_document import export
from onevalue.flags.shapes import name_of
from tests.support.features.costly_requests import numbered

KEY_COUNT = 2000
SMALL = {"flags": {"a": True}}
LARGE = {"flags": {"a": True, "segments": {"big": {"users": numbered(KEY_COUNT), **numbered(KEY_COUNT, "x", "a")}}}}


class CallCounter:
    """A CPU clock that stands still, and counts the calls of Python functions between its readings."""

    def __init__(self):
        self.gaps = [0]

    def __call__(self):
        self.gaps.append(0)
        return 0.0

    def profile(self, _frame, event, _argument):
        if event == "call":
            self.gaps[-1] += 1


class ExportBudgetTests(SynchronousTestCase):
    def check_calls_between_checks(self, old, new):
        before = export(old)
        counter = CallCounter()
        self.addCleanup(sys.setprofile, sys.getprofile())
        sys.setprofile(counter.profile)
        with WorkBudget(counter, 1.0).enforced():
            export(new, before).changed_since(before)
        assert max(counter.gaps) < 100

    def test_the_budget_is_checked_while_many_keys_are_added(self):
        self.check_calls_between_checks(SMALL, LARGE)

    def test_the_budget_is_checked_while_many_keys_are_removed(self):
        self.check_calls_between_checks(LARGE, SMALL)

    def test_many_keys_are_exported_once_even_if_their_paths_are_too_long_for_names(self):
        document = {"x" * 10_000: numbered(KEY_COUNT)}
        assert export(document) is export(document)

    def test_the_budget_is_checked_for_each_name(self):
        """Below a long key, a name is long too, so a loop over names may take seconds."""
        with pytest.raises(OverBudgetError), WorkBudget(count().__next__, 10).enforced():
            list(map(name_of, [("shop", name) for name in numbered(20)]))
