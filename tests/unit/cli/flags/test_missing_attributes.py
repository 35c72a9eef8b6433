"""A rule that keeps users out also matches those who lack its attribute. The command says so."""

import pytest

from tests.support.cli.scheduling import ScheduleTestCase

RULE = """set '.segments.beta.rules.tier={"tier": "beta"}'"""
EXCLUSION = "flag .shop.nav --exclude segments=beta"
NOTE = "shop.nav also keeps out everyone without tier"


@pytest.mark.slow
class MissingAttributeTests(ScheduleTestCase):
    def setUp(self):
        super().setUp()
        self.command("flag .shop.nav 100%")
        self.command("""set '.segments.beta={"users": ["qa"], "rules": {"other": {"plan": "x", "percent": 0}}}'""")

    def test_the_rule_comes_first(self):
        assert NOTE not in self.command(RULE)
        assert NOTE in self.command(EXCLUSION)
        assert "tier is missing" in self.command("flag .shop.nav --user ann")

    def test_the_exclusion_comes_first(self):
        assert "everyone without" not in self.command(EXCLUSION)
        assert NOTE in self.command(RULE)
        assert NOTE not in self.command("flag .shop.nav 50%")
