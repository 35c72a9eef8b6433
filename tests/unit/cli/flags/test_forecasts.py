"""A node of 0.15 sends periods, but no lines."""

from unittest.mock import patch

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.writes import forecasts

KILLED = [{"text": "off", "on": False, "until": 60, "by": ["bob"]}, {"text": "on", "on": True}]
COMPARISON = {"path": ".sale", "now": KILLED, "after": KILLED[1:], "lost": []}
SENTENCE = "off until 1970-01-01T00:01:00Z (set by bob), then on"


class PreviousReleaseTests(SynchronousTestCase):
    def setUp(self):
        self.enterContext(patch.object(forecasts, "_comparison", return_value=COMPARISON))

    def test_the_future_is_a_sentence(self):
        assert forecasts.future_lines(None, ("sale",)) == [f".sale is {SENTENCE}"]

    def test_a_dry_run_compares_two_sentences(self):
        assert forecasts.planned_future_lines(None, ("sale",), {}, None) == [f"Now:    {SENTENCE}", "After:  on"]
