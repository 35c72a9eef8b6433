"""A client stays with its cluster, unless most of its URLs lead to another."""

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.node_choice.cluster_names import REMEMBERED_S, ClusterNames


class ClusterNamesTests(SynchronousTestCase):
    def in_production(self, *urls):
        self.clock = Clock()
        self.warnings = []
        names = ClusterNames(urls, self.clock.seconds, self.warnings.append)
        names.note(urls[0], "production")
        return names

    def test_a_url_of_another_cluster_is_foreign(self):
        names = self.in_production("a", "b", "c")
        names.note("b", "staging")
        assert names.is_foreign("b")
        assert not names.is_foreign("a")
        assert not names.is_foreign("c")

    def test_it_is_logged_once(self):
        names = self.in_production("a", "b", "c")
        for _ in range(2):
            names.note("b", "staging")
            names.warn_of_foreign()
        assert len(self.warnings) == 1

    def test_an_unnamed_node_matches_and_leaves_the_name(self):
        names = self.in_production("a", "b", "c")
        names.note("b", "")
        names.note("c", "")
        assert not names.is_foreign("b")
        assert names.own == "production"

    def test_the_name_of_most_urls_is_adopted(self):
        names = self.in_production("a", "b", "c")
        names.note("b", "renamed")
        names.note("c", "renamed")
        assert not names.is_foreign("b")
        assert names.is_foreign("a")

    def test_half_of_the_urls_are_too_few(self):
        names = self.in_production("a", "b")
        names.note("b", "staging")
        assert names.is_foreign("b")

    def test_a_repeated_url_counts_once(self):
        names = self.in_production("a", "b", "b")
        names.note("b", "staging")
        names.note("b", "staging")
        assert names.is_foreign("b")

    def test_a_single_url_may_change_its_name_until_the_program_has_flags(self):
        names = self.in_production("a")
        names.note("a", "staging")
        assert not names.is_foreign("a")
        names.keep("staging")
        names.note("a", "production")
        assert names.is_foreign("a")

    def test_several_urls_outvote_the_cluster_of_the_flags(self):
        names = self.in_production("a", "b")
        names.keep("production")
        names.note("a", "renamed")
        names.note("b", "renamed")
        assert names.own == "renamed"

    def test_a_url_that_was_wrong_long_ago_does_not_count(self):
        names = self.in_production("a", "b", "c")
        names.note("b", "staging")
        self.clock.advance(REMEMBERED_S)
        names.note("c", "staging")
        assert names.is_foreign("c")
