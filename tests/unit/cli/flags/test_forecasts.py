"""What the command prints of a forecast."""

from unittest.mock import patch

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.writes import forecasts
from tests.support.cli.flag_command import FlagTestCase

KILLED = [{"text": "off", "on": False, "until": 60, "by": ["bob"]}, {"text": "on", "on": True}]
COMPARISON = {"path": ".sale", "now": KILLED, "after": KILLED[1:], "lost": []}
SENTENCE = "off until 1970-01-01T00:01:00Z (set by bob), then on"


class IdleTtlTests(FlagTestCase):
    def test_a_temporary_kill_says_whether_the_flag_stays_off(self):
        for on in (True, False):
            for flag in (on, {"enabled": on, "enabled_for": {"percent": 50}}):
                self.hold(flag)
                printed = self.flag(".shop.nav off --for 1h")[1]
                assert ("stays off when that TTL expires" in printed) is not on


class PreviousReleaseTests(SynchronousTestCase):
    """A node of 0.15 sends periods, but no lines."""

    def setUp(self):
        self.enterContext(patch.object(forecasts, "_comparison", return_value=COMPARISON))

    def test_the_future_is_a_sentence(self):
        assert forecasts.future_lines(None, ("sale",)) == [f".sale is {SENTENCE}"]

    def test_a_dry_run_compares_two_sentences(self):
        assert forecasts.planned_future_lines(None, ("sale",), {}, None) == [f"Now:    {SENTENCE}", "After:  on"]
