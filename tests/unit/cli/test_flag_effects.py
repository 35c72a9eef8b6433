"""What the commands and the page say about the users of flags, against a node in memory that has no flag options."""

import json
import re
from pathlib import Path
from tempfile import TemporaryDirectory

from onevalue.document.paths import patched
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.features.page_node import PageNode
from tests.support.golden import check_wording

NAV = {"enabled": True, "enabled_for": {"percent": 50}, "disabled_for": {"segments": {"blocked": True}}}
SHOP = {"shop": {"nav": NAV}, "segments": {"blocked": {"users": ["initech"]}}}
NEARER = '.shop.segments.blocked={"users": ["bob"]}'


class EffectTests(CommandTestCase):
    def setUp(self):
        super().setUp()
        self.node = PageNode(SHOP).start_features()

    def messages(self, *arguments, status=0):
        found, _, err = self.run_(*arguments)
        assert found == status, err
        return err

    def file(self, patch):
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        path = Path(directory.name, "prod.json")
        path.write_text(json.dumps(patched(SHOP, patch)))
        return str(path)

    def test_a_nearer_segment_is_reported_and_a_pipe_gets_only_the_tag(self):
        _, out, err = self.run_("set", NEARER)
        assert out == f"{self.node.store.current.tag}\n"
        assert "shop.nav" in err
        check_wording(err)

    def test_a_nearer_segment_fails_a_strict_set(self):
        assert "shop.nav" in self.messages("set", NEARER, "--warnings-as-errors", status=1)
        assert self.node.value == SHOP

    def test_a_nearer_segment_fails_a_strict_apply_unless_it_is_accepted(self):
        file = self.file({"shop": {"segments": {"blocked": {"users": ["bob"]}}}})
        assert '"initech"' in self.messages("apply", file, "--warnings-as-errors", status=1)
        self.messages("apply", file, "--warnings-as-errors", "--yes")

    def test_removing_a_segment_that_an_expiry_needs_is_a_warning(self):
        self.messages("flag", ".shop.nav", "--remove", "segments=blocked", "--for", "1h")
        [warning] = self.node.preview("remove", ".segments.blocked").json["warnings"]
        assert warning in self.messages("set", ".segments.blocked=null", "--warnings-as-errors", status=1)
        assert warning in self.messages("set", ".segments.blocked=null")
        check_wording(warning)

    def test_using_a_temporary_segment_permanently_is_a_warning(self):
        self.node.override({"segments": {"staff": {"users": ["ann"]}}})
        assert "expires" in self.messages("flag", ".shop.nav", "--add", "segments=staff")

    def test_the_undo_of_a_segments_creation_names_its_flags_before_it_asks(self):
        self.messages("set", NEARER)
        assert 'shop.nav: no longer keeps out "bob"' in self.messages("undo", status=1)

    def test_removing_a_flag_says_what_follows_but_fails_no_pipeline(self):
        [effect] = self.node.preview("remove", ".shop.nav").json["effects"]
        assert effect in self.messages("set", ".shop.nav=null", "--warnings-as-errors")

    def test_a_flag_that_is_off_temporarily_is_said_to_turn_on_by_itself(self):
        self.messages("flag", ".shop.nav", "off", "--for", "1h")
        messages = self.messages("flag", ".shop.nav", "100%")
        assert re.search(r"until \S+ +off .*\n.* then +100%\n", messages), messages
        assert "stays off" not in messages
        self.messages("flag", ".shop.nav", "off")
        assert "stays off" in self.messages("flag", ".shop.nav", "90%")

    def test_a_kill_switch_has_no_report(self):
        assert self.at_terminal("flag", ".shop.nav", "off")[2] == ""

    def test_setting_an_exclusion_to_false_is_not_taken_for_a_kill_switch(self):
        out = self.at_terminal("set", ".shop.nav.disabled_for.segments.blocked=false")[1]
        assert 'no longer keeps out "initech"' in out

    def test_a_new_flag_is_one_line_of_a_plan_on_a_terminal(self):
        file = self.file({"shop": {"sale": NAV}})
        assert self.at_terminal("apply", file, "--dry-run")[1].count(".shop.sale") == 1
        assert self.run_("apply", file, "--dry-run")[1].count(".shop.sale") == 3

    def test_the_page_reviews_a_whole_value(self):
        review = self.node.preview("review", "", json.dumps({"shop": {"nav": NAV}})).json
        assert len(review["effects"]) == 1
        assert [finding["code"] for finding in review["findings"]] == ["narrows", "invalid", "moved_segment"]

    def test_the_node_reports_a_broken_flag_until_it_is_repaired(self):
        self.messages("set", ".segments=null", "--force")
        [problem] = self.node.context.health.here().problems
        assert "shop.nav" in problem.text
        self.messages("undo", ".segments", "--yes")
        assert not self.node.context.health.here().problems
