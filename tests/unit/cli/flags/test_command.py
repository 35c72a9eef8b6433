"""`onevalue flag`, against a node in memory."""

import json
import shlex
import subprocess
import sys

from onevalue import FixedFlags
from onevalue.common.types import Generation
from onevalue.flags.export.exported_document import export
from onevalue.store.state import EPOCH_SIZE, State
from tests.support.cli.flag_command import FlagTestCase
from tests.support.cli.summaries import without_summary
from tests.support.features.page_node import ON_OFF, RULES, PageNode
from tests.support.flags.prepared import DOUBLING
from tests.support.golden import check_wording
from tests.support.web.node import WebNode
from tests.support.web.secured_node import ADMIN, SecuredNode

NAV = {"enabled": True, "enabled_for": {"percent": 25}}


class LimitTests(FlagTestCase):
    def test_a_flag_beyond_the_limits_can_be_turned_off_but_not_on(self):
        self.node = WebNode(state=State(Generation(1), {"shop": {"nav": {**ON_OFF, "targeting": DOUBLING}}}))
        self.flag(".shop.nav off")
        assert FixedFlags(self.node.store.current.value).enabled("shop.nav", default=True) is False
        assert "steps" in self.refused(".shop.nav on")


class AudienceTests(FlagTestCase):
    def test_the_examples_work_on_a_fresh_node(self):
        self.node = WebNode()
        assert self.flag(".shop.nav 25%") == (
            f"{self.node.store.current.tag}\n",
            "written (was 42)\n.shop.nav is on for 25% of users\n",
        )
        self.flag(".shop.nav --add users=acme --for 14d")
        assert self.flag(".shop.nav --user acme") == ("true: the user is listed\n", "")
        self.flag(".shop.nav off -m INC-412")
        assert self.node.store.current.message == "INC-412"
        state, notes = self.flag(".shop.nav")
        assert state == "off; when on: 25% of users, or the user acme\n"
        assert notes.startswith("onevalue: .shop.nav.enabled_for.users is removed ")
        assert self.flag(".shop.nav --user 7 --with plan=pro")[0].startswith("false: the flag is off")
        assert self.permanent == {**NAV, "enabled": False}
        check_wording(self.at_terminal("flag", ".shop.nav", "on")[1])

    def test_an_initial_value_of_a_later_epoch_is_replaced_too(self):
        """A strict cluster starts in one."""
        for line in ("flag .shop.nav 25%", "set .shop.nav=true"):
            self.node = WebNode(state=State(Generation(2 * EPOCH_SIZE), 42))
            assert (self.run_(*line.split())[0], bool(self.nav)) == (0, True)

    def test_a_value_that_someone_wrote_is_not_replaced(self):
        check_wording(self.refused(".shop.nav 25%"))

    def test_percentages(self):
        self.hold(NAV)
        for text, stored in (("0%", "0"), ("100%", "100"), ("0.5%", "0.5"), ("10.0%", "10")):
            self.flag(f"shop.nav {text}")
            assert json.dumps(self.nav["enabled_for"]["percent"]) == stored
        for wrong in (
            "250%",
            "25",
            "nan%",
            "1e1%",
            "''",
            "maybe",
            "--add acme",
            "--add users=",
            "on --user 7",
            "--for 1h",
        ):
            self.refused(f".shop.nav {wrong}", 2)
        self.refused(".shop.nav --add percent=5")

    def test_names_are_literal(self):
        self.hold({**NAV, "enabled_for": {}})
        for name in ("ann@example.com", "Smith, Ann", "7", "a=b", "@file", "null"):
            self.flag(f".shop.nav --add 'users={name}'")
            assert self.nav["enabled_for"] == {"users": {name: True}}
            assert json.loads(self.flag(f".shop.nav --user '{name}' --json")[0])["value"] is True
            assert without_summary(self.flag(f".shop.nav --remove 'users={name}'")[1]) == ""
        self.flag(".shop.nav --add version=1.10")
        assert [self.flag(f".shop.nav --with version={each}")[0][:4] for each in ("1.10", "1.1")] == ["true", "fals"]

    def test_likely_mistakes_get_a_warning(self):
        self.hold({**NAV, "enabled": False})
        check_wording(self.flag(".shop.nav --add user=a,b --remove users=bob")[1])

    def test_only_on_turns_a_flag_on(self):
        for start, off in ((NAV, {"enabled": False}), (True, False), (None, {**NAV, "enabled": False})):
            for change in ("50%", "--add users=acme", "50% --for 1h"):
                self.hold(start)
                self.before_the_write({"nav": off})
                assert "stays off" in self.flag(f".shop.nav {change} --yes")[1]
                assert (self.nav["enabled"], self.permanent["enabled"]) == (False, False)

    def test_a_new_flag_outlasts_its_ttl(self):
        for self.node in (WebNode(), PageNode({"a": 1})):
            self.flag(".shop.nav 25% --add users=acme --for 1h")
            assert self.nav == {"enabled": True, "enabled_for": {"percent": 25, "users": {"acme": True}}}
            assert self.permanent == {**self.nav, "enabled": False}

    def test_a_refused_override_creates_nothing(self):
        self.node = PageNode(
            {}, {"properties": {"shop": {"properties": {"nav": {"properties": {"enabled_for": {"maxProperties": 0}}}}}}}
        )
        assert "enabled_for" in self.refused(".shop.nav 25% --for 1h")

    def test_repeating_a_change_makes_its_override_permanent(self):
        for start in (NAV, True, RULES, ON_OFF):
            self.hold(start)
            for change in ("off", "on"):
                self.flag(f".shop.nav {change} --for 1h")
                self.flag(f".shop.nav {change}")
                assert (self.node.overrides(), self.permanent) == ([], self.nav)
            assert self.nav == start

    def test_a_token_may_be_limited_to_adding_customers(self):
        self.node = SecuredNode()
        self.node.call(ADMIN, "PATCH /v1/value", {"shop": {"nav": NAV}})
        self.environ["ONEVALUE_TOKEN"] = self.node.create("sales", write=[".shop.nav.enabled_for.users"])
        self.flag(".shop.nav --add users=acme --for 14d")
        self.flag(".shop.nav --remove users=acme")
        for change in ("50%", "off", "--add plan=pro"):
            assert "may not change" in self.refused(f".shop.nav {change}")

    def test_a_key_that_is_not_a_flag_is_rejected(self):
        self.hold(NAV, rps=5, hosts=[True], broken={**ON_OFF, "state": "on"}, rules=RULES)
        lines = [".shop.nva off", ".other on", ".shop off", ".shop.rps off", ".shop.rps 5%", ".shop.rps.x 5%"]
        lines += [".shop.hosts.0 off", ".shop.broken off", ".shop.rules 5%", ".shop.nav.x 5%", ".flags 5%", ".shop.nva"]
        check_wording("".join(map(self.refused, lines)))

    def test_a_switch_that_has_become_a_string_gets_a_remedy_that_works(self):
        self.hold("false")
        assert "set .shop.nav=false" in self.refused(".shop.nav off")
        assert self.run_("set", ".shop.nav=false")[0] == 0
        assert self.nav is False

    def test_adding_to_a_list_of_public_flags_gets_a_remedy(self):
        self.hold(NAV, checkout=True, browser_flags=["nav"])
        status, _, err = self.run_("set", ".shop.browser_flags.checkout=true")
        assert status == 1
        assert "onevalue edit" in err

    def test_a_whole_document_warns_that_it_drops_the_audience(self):
        self.hold(NAV)
        [warning] = without_summary(self.run_("set", '{"shop": {"nav": false}}')[2]).splitlines()
        assert "drops the audience of .shop.nav, unlike `onevalue flag .shop.nav off`" in warning

    def test_a_switch_with_a_token_file_imports_neither_twisted_nor_the_stream_client(self):
        program = "import sys, onevalue.cli.flags.command, onevalue.common.security.tokens; print(*sys.modules)"
        modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
        assert "twisted" not in modules
        assert "onevalue.client.streams.event_stream" not in modules

    def test_a_switch_does_not_wait_for_the_modules_of_reports(self):
        program = "import sys, onevalue.cli.flags.command; print(*sys.modules)"
        modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
        assert "onevalue.features.usage" not in modules
        assert "onevalue.health" not in modules
        assert "onevalue.store.transition" not in modules

    def test_the_client_is_imported_only_after_the_command_has_tuned_the_garbage_collector(self):
        program = "import sys, onevalue.cli.main; sys.exit('onevalue.client' in sys.modules)"
        subprocess.run([sys.executable, "-c", program], check=True)

    def test_the_evaluator_is_imported_lazily(self):
        program = "import sys, onevalue.cli.flags.command, onevalue.cli.flags.reading\n"
        program += "sys.exit(bool({'openfeature', 'twisted'} & {*sys.modules}))"
        subprocess.run([sys.executable, "-c", program], check=True)


class EntryTests(FlagTestCase):
    def value_for(self, user):
        return json.loads(self.flag(f".shop.nav --user {user} --json")[0])["value"]

    def test_what_looks_like_a_comparison_or_a_pattern_needs_force(self):
        self.hold(NAV)
        typed = ["plan!=free", "age>=18", "plan==pro", "Users=carl", 'users="carl"', "email=*@a.com", "email=@a.com"]
        check_wording("".join(self.refused(f".shop.nav --add '{entry}'", 2) for entry in typed))
        assert "Only a rule compares" in self.refused(".shop.nav --exclude 'age>18'", 2)
        self.flag(".shop.nav --add 'plan!=free' --force")
        self.flag(".shop.nav --remove 'plan!=free'")
        assert self.nav["enabled_for"]["plan!"] == {}

    def test_a_missing_segment_is_refused(self):
        self.hold(NAV)
        for option in ("--add", "--exclude"):
            assert "segment staff does not exist" in self.refused(f".shop.nav {option} segments=staff")

    def test_removing_several_names_as_one_fails(self):
        self.hold({**NAV, "enabled_for": {"users": ["ann", "bob"]}})
        assert "repeat --remove" in self.refused(".shop.nav --remove users=ann,bob")

    def test_an_exclusion_wins_until_it_is_removed(self):
        self.hold({**NAV, "enabled_for": {"percent": 100}})
        self.flag(".shop.nav --exclude users=acme")
        assert self.flag(".shop.nav --user acme")[0] == "false: excluded: the user is listed\n"
        assert self.flag(".shop.nav")[0] == "on: everyone, except the user acme\n"
        assert "stays excluded" in self.flag(".shop.nav --add users=acme")[1]
        assert not self.value_for("acme")
        assert "now neither" in self.flag(".shop.nav --remove users=acme")[1]
        assert self.value_for("acme")

    def test_a_permanent_exclusion_outlasts_a_temporary_one(self):
        self.hold({**NAV, "enabled_for": {"percent": 100}})
        self.flag(".shop.nav --exclude users=acme --for 1h")
        self.flag(".shop.nav --exclude users=eve")
        self.node.clock.pump([0, 3601, 0])
        assert (self.value_for("acme"), self.value_for("eve")) == (True, False)

    def test_only_the_changed_name_of_a_list_expires(self):
        self.hold(
            {"enabled": True, "enabled_for": {"users": ["ann", 7], "plan": "pro"}, "disabled_for": {"users": "eve"}}
        )
        self.flag(".shop.nav --add users=acme --exclude users=ann --for 1h")
        assert [self.value_for(user) for user in ("acme", "7", "ann")] == [True, True, False]
        assert self.permanent["enabled_for"] == {"users": {"ann": True, "7": True}, "plan": "pro"}
        assert self.permanent["disabled_for"] == {"users": {"eve": True}}

    def test_converting_a_list_keeps_a_concurrent_change_of_it(self):
        for ttl in ("", "--for 1h"):
            self.hold({**NAV, "enabled_for": {"users": ["ann"]}})
            self.before_the_write({"nav": {"enabled_for": {"users": ["bob"]}}})
            self.flag(f".shop.nav --add users=acme {ttl}")
            assert self.nav["enabled_for"] == {"users": {"bob": True, "acme": True}}

    def test_converting_a_list_does_not_make_its_override_permanent(self):
        self.hold(NAV)
        self.run_("set", '.shop.nav.enabled_for.users=["ann"]', "--for", "1h")
        offered = self.refused(".shop.nav --add users=acme").partition("make it permanent: onevalue ")[2]
        assert self.run_(*shlex.split(offered))[0] == 0
        self.flag(".shop.nav --add users=acme")
        assert self.permanent["enabled_for"]["users"] == {"ann": True, "acme": True}

    def test_a_result_that_other_languages_may_not_share_has_a_note(self):
        for flag, user, has_note in (
            (NAV, "zoë", True),
            (NAV, "zoe", False),
            (RULES, "zoe", True),
            (True, "zoë", False),
        ):
            self.hold(flag)
            assert ("languages" in self.flag(f".shop.nav --user {user}")[1]) == has_note


class LabelTests(FlagTestCase):
    def test_labels_are_set_and_removed(self):
        self.hold(NAV)
        self.flag(".shop.nav --description 'The new menu' --owner storefront")
        assert self.nav == {**NAV, "description": "The new menu", "owner": "storefront"}
        self.flag(".shop.nav --description '' --owner ''")
        assert self.nav == NAV

    def test_a_flag_in_flagds_format_has_them_in_its_metadata(self):
        self.hold(ON_OFF)
        self.flag(".shop.nav off --owner ads")
        assert self.nav == {**ON_OFF, "defaultVariant": "off", "metadata": {"owner": "ads"}}

    def test_a_switch_keeps_its_meaning_in_both_positions(self):
        for position in (True, False):
            for change in ("--description 'Kill switch'", "--exclude users=acme"):
                self.hold(position)
                assert "--yes" in self.refused(f".shop.nav {change}")
                self.flag(f".shop.nav {change} --yes")
                assert FixedFlags({"nav": self.nav}).enabled("nav", default=not position) is position
                self.flag(".shop.nav true")
                assert FixedFlags({"nav": self.nav}).enabled("nav")

    def test_other_keys_have_none(self):
        self.hold(5)
        check_wording(self.refused(".shop.nav --owner ads") + self.refused(".shop.new --owner ads"))


class ListTests(FlagTestCase):
    def setUp(self):
        super().setUp()
        shop = {
            "checkout": True,
            "limit": 5,
            "nav": {**NAV, "owner": "storefront", "description": "The new menu"},
            "old": {**NAV, "enabled": False},
            "rules": RULES,
            "typo": {"enabled": True, "percent": 10},
        }
        self.node = PageNode({"shop": shop, "ads": {"top": False}, "segments": {"staff": {"users": {"ann": True}}}})
        self.node.start_features()

    def listed(self, group=""):
        return {flag["name"]: flag for flag in json.loads(self.flag(f"{group} --json")[0])["flags"]}

    def test_one_flag_has_the_fields_of_the_list_and_keeps_its_own(self):
        nav = {"enabled": True, "enabled_for": {"percent": 10}, "description": "the menu", "owner": "ann"}
        self.hold(nav)
        self.flag(".shop.nav 20% -m more")
        [listed] = json.loads(self.flag(".shop --json")[0])["flags"]
        sentence, *labels = self.flag(".shop.nav")[0].splitlines()
        assert labels == ["description: the menu", "owner: ann"]
        shown = json.loads(self.flag(".shop.nav --json")[0])
        assert shown == listed | {"on": True, "description": sentence, "value": self.nav}
        assert shown["last_change"]["message"] == "more"

    def test_a_setting_has_those_fields_too(self):
        self.hold(True, limit=5)
        shown = json.loads(self.flag(".shop.limit --json")[0])
        assert shown["path"] == ".shop.limit"
        assert shown["value"] == 5

    def test_the_list_has_switches_flags_and_near_misses(self):
        assert {name: flag["state"] for name, flag in self.listed().items()} == {
            "ads.top": "off",
            "shop.checkout": "on",
            "shop.nav": "partly on",
            "shop.old": "off",
            "shop.rules": "partly on",
            "shop.typo": "invalid",
        }
        assert [*self.listed(".ads")] == ["ads.top"]
        check_wording("".join(self.flag("")))

    def test_each_flag_has_its_own_last_change(self):
        self.node.clock.advance(100)
        self.flag(".shop.nav 50% -m 'Half'")
        nav, old = (self.listed()[name]["last_change"] for name in ("shop.nav", "shop.old"))
        assert (nav["message"], round(nav["time"] - old["time"])) == ("Half", 100)

    def test_a_value_without_flags_says_how_to_create_one(self):
        self.node = WebNode()
        assert self.flag("") == ("", "onevalue: there are no flags. To create one: onevalue flag .shop.nav 10%\n")
        assert self.listed() == {}

    def test_a_near_miss_shows_the_right_form(self):
        assert '"enabled_for": {"percent":10}' in self.refused(".shop.typo")


class BooleanTests(FlagTestCase):
    def test_a_switch_stays_plain(self):
        self.hold(True)
        self.flag(".shop.nav off")
        assert (self.nav, self.flag(".shop.nav")[0]) == (False, "off\n")

    def test_becoming_an_object_needs_confirmation(self):
        self.hold(False)
        check_wording(self.refused(".shop.nav 25%"))
        assert (self.at_terminal("flag", ".shop.nav", "25%", types="\n")[0], self.nav) == (1, False)
        self.before_the_write({"other": 1})  # which asks no second time
        assert self.at_terminal("flag", ".shop.nav", "25%", types="y\n")[0] == 0
        assert self.nav == {**NAV, "enabled": False}

    def test_true_is_for_everyone_again_after_an_expiry(self):
        self.hold(True)
        self.flag(".shop.nav 25% --for 1h --yes")
        assert (self.nav, self.permanent) == (NAV, {"enabled": True, "enabled_for": {"percent": 100}})

    def test_an_override_is_not_made_permanent(self):
        self.hold(False)
        self.flag(".shop.nav on --for 1h")
        self.flag(".shop.nav 25% --yes")
        assert self.nav == {"enabled": True, "enabled_for": {"percent": 25}}
        assert self.permanent["enabled"] is False

    def test_on_keeps_the_audience_that_an_override_hides(self):
        self.hold(NAV)
        self.run_("set", '{"shop": {"nav": false}}', "--for", "1h")
        self.flag(".shop.nav on")
        assert self.nav == NAV


class FlagdTests(FlagTestCase):
    def values(self):
        return {json.loads(self.flag(f".shop.nav --user {user} --json")[0])["value"] for user in range(12)}

    def test_off_is_false_for_everyone_and_on_restores_the_rules(self):
        by_plan = {**ON_OFF, "targeting": {"if": [{"==": [{"var": "plan"}, "pro"]}, "off", None]}}
        for start in (RULES, by_plan, ON_OFF, {**RULES, "defaultVariant": None}):
            self.hold(start)
            assert True in self.values()
            self.flag(".shop.nav off")
            self.flag(".shop.nav off")
            assert (self.values(), self.flag(".shop.nav")[0][:3]) == ({False}, "off")
            self.flag(".shop.nav on")
            assert self.nav == start

    def test_off_is_false_even_if_the_flag_was_disabled_or_has_no_false(self):
        for start in ({**RULES, "state": "DISABLED"}, {**ON_OFF, "variants": {"on": True, "off": True}}):
            self.hold(start)
            self.flag(".shop.nav off")
            assert self.values() == {False}

    def test_off_keeps_a_concurrent_change_of_the_rules(self):
        self.hold(RULES)
        self.before_the_write({"nav": {"targeting": {"fractional": None, "if": [True, "on"]}}})
        self.flag(".shop.nav off")
        assert self.values() == {False}
        self.flag(".shop.nav on")
        assert self.nav["targeting"] == {"if": [True, "on"]}

    def test_a_busy_cluster_does_not_block_off(self):
        self.hold(RULES)
        self.before_the_write(*({"count": count} for count in range(20)))
        self.flag(".shop.nav off")
        assert self.values() == {False}

    def test_another_type_is_disabled(self):
        self.hold({**ON_OFF, "variants": {"on": "red"}})
        lines = [self.flag(f".shop.nav {each}") for each in ("", "--user 7", "off", "--user 7")]
        check_wording(lines[0][0] + lines[1][0] + lines[2][1] + lines[3][0])


class RolloutTests(FlagTestCase):
    def roll_out(self, **shop):
        self.node.write("PUT", {"id": "r", "on": ["n1"], "next": {"shop": shop}}, "/v1/rollout")

    def test_off_reaches_the_canaries(self):
        for start, pending in ((NAV, {**NAV, "enabled_for": {"percent": 50}}), (ON_OFF, RULES), (True, NAV)):
            self.hold(start)
            self.roll_out(nav=pending)
            assert "rollout" in self.flag(".shop.nav")[1]
            self.flag(".shop.nav off")
            assert "targeting" not in export(self.node.store.here.value).flags["shop.nav"].definition
            assert self.flag(".shop.nav")[0].startswith("off")

    def test_a_flag_that_only_the_rollout_has(self):
        self.hold(True)
        self.roll_out(nav=True, new=NAV)
        assert "rollout --back" in self.refused(".shop.new off")


class SplitTests(FlagTestCase):
    def test_a_split_creates_a_flag_for_everyone_unless_the_command_names_users(self):
        for options, audience in (("", {"percent": 100}), ("5%", {"percent": 5}), ("--add a=b", {"a": {"b": True}})):
            self.hold(None)
            self.flag(f".shop.nav {options} --split light=50,dark=12.5")
            assert self.nav == {"enabled": True, "enabled_for": audience, "split": {"light": 50, "dark": 12.5}}

    def test_a_split_replaces_all_weights_and_says_who_moves(self):
        self.hold({**NAV, "split": {"a": 1, "b": 1}})
        self.before_the_write({"nav": {"split": {"z": 0}}})
        _, err = self.flag(".shop.nav --split a=3,c=1")
        assert self.nav == {**NAV, "split": {"a": 3, "c": 1}}
        assert "moves 50% of its users" in err

    def test_an_empty_split_removes_the_variants(self):
        self.hold({**NAV, "split": {"a": 1}})
        self.flag(".shop.nav --split ''")
        assert self.nav == NAV

    def test_a_temporary_split_expires(self):
        self.hold({**NAV, "split": {"a": 1, "b": 1}})
        self.flag(".shop.nav --split a=3,c=1 --for 1h")
        assert self.nav["split"] == {"a": 3, "c": 1}
        self.node.clock.pump([0, 3601, 0])
        assert self.nav["split"] == {"a": 1, "b": 1}

    def test_a_plain_switch_keeps_its_position(self):
        self.hold(False)
        self.flag(".shop.nav --split a=1 --yes")
        assert self.nav == {"enabled": False, "enabled_for": {"percent": 100}, "split": {"a": 1}}

    def test_an_invalid_split_is_refused(self):
        self.hold(NAV, other=ON_OFF)
        for text in ("a", "a=1,a=2", "off=1", "a=-1", "a=0", "a=1,", "=1", "a=nan", "'a b=1'"):
            assert "--split" in self.refused(f".shop.nav --split {text}", 2)
        check_wording(self.refused(".shop.other --split a=1"))

    def test_the_variant_of_a_user_is_shown(self):
        self.hold({"enabled": True, "enabled_for": {"users": ["ann"]}, "split": {"dark": 1}})
        assert self.flag(".shop.nav --user ann")[0].splitlines()[:2] == ["true: the user is listed", "variant: dark"]
        assert json.loads(self.flag(".shop.nav --user bob --json")[0])["variant"] == "off"
        assert self.flag(".shop.nav")[0] == "on: the user ann; variants: dark 100%\n"
