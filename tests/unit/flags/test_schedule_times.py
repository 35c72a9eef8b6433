"""A step's time means the same on each release of Python."""

from datetime import UTC, datetime

from twisted.trial.unittest import SynchronousTestCase

from onevalue.flags.schedules.times import parsed_time


class TimeTests(SynchronousTestCase):
    def test_spellings_of_one_time(self):
        for text in (
            "2027-01-12T00:00Z",
            "2027-01-12 01:00+01:00",
            "2027-01-12t01:00:00+0100",
            "2027-01-12T01:00:00,000+01",
            "2027-01-12T01:00 +01:00",
            "2027-01-12_01+01:00:00",
            "20270112T0100+0100",
            "2027-W02-2T00:00Z",
            "2027-01-11T24:00Z",
        ):
            assert parsed_time(text) == datetime(2027, 1, 12, tzinfo=UTC), text

    def test_texts_that_are_not_times(self):
        for text in (
            "2027-01-12T09.30+01:00",
            "2027-01-12T09:30.5Z",
            "2027-01-12T09:00+01.5",
            "2027-01-12T24:30Z",
            "2027-02-30T09:00Z",
            "2027-01-00T24:00Z",
            "20270100T24Z",
            "9999-12-31T24:00Z",
            "2027-01-12\n09:00Z",
        ):
            assert parsed_time(text) is None, text
