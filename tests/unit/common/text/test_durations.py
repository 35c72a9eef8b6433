"""Each format of a duration, at the points where its unit changes."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.text import durations


def check(formatter, expected):
    assert {seconds: formatter(seconds) for seconds in expected} == expected


class DurationTests(SynchronousTestCase):
    def test_a_span_uses_a_unit_that_fits_twice(self):
        check(durations.span, {-5: "0 s", 119.9: "119 s", 120: "2 min", 7199: "119 min", 7200: "2 h", 172800: "2 days"})

    def test_an_unknown_span_is_a_dash(self):
        check(durations.span, {None: "-", "5": "-"})

    def test_the_time_left_is_rounded(self):
        check(durations.time_left, {-5: "0 s", 14399: "4 h"})

    def test_an_age_tolerates_a_second_of_skew(self):
        check(durations.ago, {-1: "in the future", -0.5: "0 s ago", 300: "5 min ago"})

    def test_a_coarse_duration_changes_rarely(self):
        check(durations.coarse_duration, {None: "", 9.9: "", 59: "50 s", 119: "1 min", 7199: "1 h", 172799: "47 h"})

    def test_an_exact_duration_loses_nothing(self):
        check(durations.exact_duration, {0.5: "0.5 s", 5400: "90 min", 86400: "1 d", 2678399: "2678399 s"})

    def test_words_agree_with_their_count(self):
        check(durations.duration_in_words, {1.5: "1 second", 3600: "1 hour", 5400: "90 minutes"})

    def test_an_option_has_no_space(self):
        check(durations.duration_as_option, {0: "0s", 0.1: "0.1s", 5400: "90m", 86400: "1d"})
