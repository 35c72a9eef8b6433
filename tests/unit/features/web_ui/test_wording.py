"""States and buttons say what users get."""

from tests.support.cli.flag_command import FlagTestCase
from tests.support.flags.examples import on_for, with_rule


class WordingTests(FlagTestCase):
    def test_a_flag_at_zero_differs_from_a_killed_flag(self):
        self.hold(on_for(percent=0), sale={**on_for(percent=0), "enabled": False})
        assert [row["state"] for row in self.node.rows().values()] == ["on, but for nobody yet", "off for everyone"]
        _, at_zero, killed = self.flag("")[0].splitlines()
        assert "on for nobody" in at_zero
        assert killed.split()[1] == "off"

    def expiry(self, flag, override):
        self.hold(flag)
        self.node.override({"shop": {"nav": override}})
        [expiry] = self.node.rows()[".shop.nav"]["expiring"]
        return expiry

    def test_the_button_that_ends_an_override_names_the_result(self):
        flag = {**on_for(percent=10, users={"ann": True}), "disabled_for": {"users": {"bob": True}}}
        for override, label in (
            ({"enabled_for": {"percent": 0}}, "Back to 10% now"),
            ({"enabled_for": {"users": {"acme": True}}}, "End trial now"),
            ({"enabled_for": {"users": {"ann": None}}}, "Include again now"),
            ({"disabled_for": {"users": {"acme": True}}}, "Stop keeping out"),
            ({"disabled_for": {"users": {"bob": None}}}, "Keep out again now"),
        ):
            assert self.expiry(flag, override)["labels"]["end"] == label

    def test_a_rule_without_a_percentage_returns_to_all_its_users(self):
        expiry = self.expiry(with_rule(plan="pro"), {"enabled_for": {"rules": {"r": {"percent": 0}}}})
        assert expiry["labels"] == {"keep": "Keep 0%", "end": "Back to 100% now"}

    def test_keep_on_does_not_overwrite_a_kill_since_its_preview(self):
        self.expiry({**on_for(), "enabled": False}, {"enabled": True})
        preview = self.node.preview("keep", ".shop.nav.enabled").json
        self.flag(".shop.nav off")
        assert self.node.write_reviewed(preview) == 412
