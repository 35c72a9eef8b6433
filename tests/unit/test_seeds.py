"""A failed property says how to repeat it, also under trial."""

import io
import unittest

from hypothesis import example, settings
from hypothesis import strategies as st
from twisted.trial.reporter import Reporter
from twisted.trial.unittest import SynchronousTestCase

from tests.support.seeds import SEED, given


def report_of(method):
    """Return what trial prints for a test method."""
    output = io.StringIO()
    reporter = Reporter(output)
    unittest.FunctionTestCase(method).run(reporter)
    reporter.done()
    return output.getvalue()


class GivenTests(SynchronousTestCase):
    def test_trial_prints_the_example_and_the_seed(self):
        @given(st.integers())
        def is_small(number):
            assert number < 1000

        report = report_of(is_small)
        assert "number=1000" in report
        assert f"SEED={SEED}" in report

    def test_outer_decorators_apply_and_each_run_has_the_same_examples(self):
        tried = []

        @example(0.5)
        @settings(max_examples=5)
        @given(st.integers())
        def record(number):
            tried.append(number)

        record()
        record()
        assert tried[0] == 0.5
        assert tried[:6] == tried[6:]
