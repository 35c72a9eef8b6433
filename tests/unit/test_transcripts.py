"""The comparison of a page's sample output with the real output."""

from twisted.trial.unittest import SynchronousTestCase

from tests.support.manual.transcripts import Exchange, exchanges_of, first_missing


class TranscriptTests(SynchronousTestCase):
    def test_each_command_has_the_lines_below_it(self):
        found = exchanges_of("$ one \\\n  two\n1\n...\n2\n\n$ three\n")
        assert found == [Exchange("one \\\n  two", ["1", "2"]), Exchange("three")]

    def test_another_number_is_a_difference(self):
        assert first_missing(["43"], "42\r\n") == "43"
        assert first_missing(["43"], "430\r\n") == "43"

    def test_lines_must_be_in_order_but_others_may_come_between(self):
        assert first_missing(["a", "c"], "a\nb\nc") is None
        assert first_missing(["c", "a"], "a\nb\nc") == "a"

    def test_times_colours_and_spacing_may_differ(self):
        assert first_missing(["at 22:35  after 3 ms"], "\x1b[1mat 01:02\x1b[0m after 1.5 s") is None

    def test_a_word_may_differ_only_if_it_is_listed(self):
        assert first_missing(["by ann"], "by root") == "by ann"
        assert first_missing(["by ann"], "by root", ["ann"]) is None
