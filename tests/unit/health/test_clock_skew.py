"""Test that the host with the wrong clock reports it, and no other host does."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.health.clock_skew import SKEW_MAX_S, ClockSkew


class ClockSkewTests(SynchronousTestCase):
    """Host `a`, whose wall clock shows 10,000."""

    def setUp(self):
        self.wall, self.hosts = 10_000.0, ["a", "b", "c"]
        self.skew = ClockSkew("a", lambda: 5.0, lambda: self.wall, lambda: self.hosts)

    def problems(self, **clocks):
        for peer, clock in clocks.items():
            self.skew.sample(peer, clock)
        return [each.text for each in self.skew.problems()]

    def test_a_majority_decides(self):
        """One peer with a wrong clock is not this host's problem, even if it is the first to call."""
        assert self.problems(b=2800.0) == []
        assert self.problems(c=10_000.0 - SKEW_MAX_S) == []
        assert self.problems(c=2800.0) == ["the clock of a is 2 h ahead of the other nodes"]

    def test_a_jump_shows_without_new_readings(self):
        assert self.problems(b=10_000.0, c=10_000.0) == []
        self.wall -= 600
        assert self.problems() == ["the clock of a is 10 min behind the other nodes"]
        self.wall += 600
        assert self.problems() == []

    def test_two_hosts_name_each_other(self):
        self.hosts = ["a", "b"]
        assert self.problems(c=0.0, d=0.0) == []
        assert self.problems(b=15_400.0) == ["the clock of a is 90 min behind that of b"]
