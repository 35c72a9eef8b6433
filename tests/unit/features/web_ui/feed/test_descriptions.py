"""The words for a write, from the entries that the audit trail has for it."""

import json

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.text.durations import duration_in_words
from onevalue.common.types import Generation
from onevalue.document.paths import leaves, patch_at, path_text
from onevalue.features.web_ui.feed.change_json import serialize_change
from onevalue.features.web_ui.feed.descriptions import CHANGES_MAX
from onevalue.store.state import State
from onevalue.store.transition import Transition
from tests.support.features.page_node import ON_OFF, RULES, PageNode

DOCUMENT = {
    "nav": {"enabled": True, "enabled_for": {"percent": 50}},
    "split": RULES,
    "upload_mb": 25,
    "sale": ON_OFF,
    "segments": {"staff": {"users": ["ann"]}},
}
ACME = ".nav.enabled_for.users.acme"
TWO_WEEKS_S = 14 * 86400


def entry(key, old=None, new=None, **more):
    sides = {side: json.dumps(value) for side, value in (("old", old), ("new", new)) if value is not None}
    return {"key": key, **sides, **more}


class NarrationTests(SynchronousTestCase):
    def setUp(self):
        self.node = PageNode(DOCUMENT)

    def story(self, *entries):
        [story] = self.node.preview("narrate", ".", json.dumps([entries])).json["writes"]
        return story

    def words(self, *entries):
        story = self.story(*entries)
        assert story["others"] == []
        [line] = story["lines"]
        return line["text"]

    def test_parents(self):
        key = ".nav.disabled_for.$without"
        assert self.words(entry(f'{key}."shop.cart"', None, new=True)) == "added the parent shop.cart"
        assert self.words(entry(key, ["cart"], ["login"])) == "added the parent login, removed the parent cart"

    def test_an_unreadable_list_of_parents_has_no_words(self):
        assert self.story(entry(".nav.disabled_for.$without", None, [[]]))["others"] == [0]

    def test_the_fields_of_an_experiment(self):
        rule = {"rules": {"staff": {"plan": "pro"}}}
        for key, old, new, words in (
            ("by", None, "org", "chose variants by org"),
            ("by", "org", None, "chose variants by user"),
            ("pinned.green.users.qa1", None, True, "pinned the user qa1 to green"),
            ("pinned.green.segments", ["qa"], None, "unpinned the segment qa from green"),
            ("pinned.green", None, rule, "in the pin of green, added the rule staff (users with plan pro)"),
            ("values.green", 10, 100, "set the value of green to 100"),
            ("values.green", 10, None, "removed the value of green"),
            ("values.off.rps", None, 1, "set rps in the value without the flag to 1"),
        ):
            assert self.words(entry(f".nav.split.{key}", old, new)) == words

    def test_an_invalid_field_of_an_experiment_has_no_words(self):
        for key, new in (("by", ["org"]), ("values", "many"), ("pinned.green", 7)):
            assert self.story(entry(f".nav.split.{key}", None, new))["others"] == [0]

    def test_a_generated_name_of_a_rule_is_left_out(self):
        key = ".nav.enabled_for.rules.pro_3fa9c2"
        assert self.words(entry(key, None, {"plan": "pro"})) == "added a rule (users with plan pro)"
        assert self.words(entry(f"{key}.percent", 10, 25)) == "a rule goes from 10% to 25%"

    def test_a_rule_with_a_generated_name_is_called_by_its_current_conditions(self):
        self.node.write("PATCH", {"nav": {"enabled_for": {"rules": {"pro_3fa9c2": {"plan": "pro", "percent": 25}}}}})
        change = entry(".nav.enabled_for.rules.pro_3fa9c2.percent", 10, 25)
        assert self.words(change) == "the rule for plan pro goes from 10% to 25%"

    def test_a_change_of_a_rule(self):
        for key, old, new, words in (
            ("", None, {"plan": "pro", "percent": 10}, "added the rule de (10% of users with plan pro)"),
            ("", {"segments": ["gone"]}, None, "removed the rule de (users in the segment gone)"),
            (".percent", 10, 25, "the rule de goes from 10% to 25%"),
            (".percent", 10, None, "removed the limit of 10% from the rule de, which no longer exists"),
            (".percent", None, 10, "the rule de takes 10%"),
            (".percent_by", None, "org", "the rule de chooses by org"),
            (".plan", "pro", None, "removed plan pro from the rule de, which no longer exists"),
            (".seats.below", 5, 9, "the rule de needs seats below 9 instead of seats below 5"),
        ):
            assert self.words(entry(f".nav.enabled_for.rules.de{key}", old, new)) == words

    def test_an_invalid_or_partial_condition_has_no_words(self):
        for key, new in (("plan.team", True), ("seats.below", "few"), ("percent", 250), ("plan", [])):
            assert self.story(entry(f".nav.enabled_for.rules.de.{key}", None, new))["others"] == [0]

    def test_a_change_of_an_exception(self):
        key = ".exceptions.upload_mb.nav"
        assert self.words(entry(".exceptions", None, {"upload_mb": {"nav": 5}})) == "set the exception for nav to 5"
        assert self.words(entry(key, 5)) == "removed the exception for nav"
        assert self.words(entry(key, 5, event="expire")).endswith("the exception for nav ended")
        assert self.story(entry(".exceptions.other.nav", 5))["others"] == [0]

    def test_an_edit_of_one_field(self):
        for change, words in (
            (entry(".nav.enabled_for.percent", "25%", 50), "25% → 50%"),
            (entry(".nav.enabled", True, False), "turned off"),
            (entry(".plain", False, True), "turned on"),
            (entry(".nav.disabled_for.plan.free", None, True), "kept out users with plan free"),
            (entry(".nav.disabled_for.users.acme", True), "stopped keeping out the user acme"),
            (entry(".nav.owner", "ann"), "removed the owner"),
            (entry(".segments.staff.users", ["ann"], ["ann", "bob", 7]), "added the users 7, bob"),
            (entry(".sale.defaultVariant", "off", "on"), "default variant off → on"),
        ):
            assert self.words(change) == words

    def test_the_life_of_a_trial(self):
        for change, words in (
            (entry(ACME, None, True, event="override", ttl=TWO_WEEKS_S), "added the user acme for 14 days"),
            (entry(ACME, True, True, event="extend", ttl=3600), "acme's trial renewed for 1 hour"),
            (entry(ACME, True, True, event="permanent"), "acme's trial made permanent"),
            (entry(ACME, True, event="expire"), "acme's trial ended"),
        ):
            assert self.words(change) == words

    def test_a_flag_that_is_created_or_removed_is_one_line(self):
        fields = {".old.enabled": True, ".old.enabled_for.segments.staff": True, ".old.description": "Menu"}
        created = [entry(key, None, value) for key, value in fields.items()]
        assert self.words(*created) == "created the flag, added the segment staff"
        assert self.words(*(entry(key, value) for key, value in fields.items())) == "removed the flag"

    def test_a_removed_flag_does_not_list_its_parts(self):
        launch = {"enabled": True, "enabled_for": {"rules": {"de": {"country": "DE"}}}, "split": {"a": 1}, "jira": 7}
        for flag in (launch, RULES):
            parts = [entry(path_text(key), value) for key, value in leaves(flag, ("old",))]
            assert self.words(*parts) == "removed the flag"

    def test_a_change_of_the_public_keys(self):
        assert self.words(entry(".browser_flags", ["nav", "sale"], ["sale"])) == "no longer public"
        assert self.words(entry(".browser_flags.nav", None, True)) == "made public"

    def test_a_latest_change_of_an_array_of_names(self):
        def lines(old, new):
            transition = Transition(State(Generation(1), old, "n1", 1.0), State(Generation(2), new, "n1", 2.0))
            entries = [{**change, "key": change["path"]} for change in serialize_change(transition)["differences"]]
            story = self.story(*entries)
            assert story["others"] == []
            return [f"{line['path']}: {line['text']}" for line in story["lines"]]

        assert lines({"browser_flags": ["nav"]}, {"browser_flags": ["nav", "sale"]}) == [".sale: made public"]
        assert lines({"browser_flags": ["a", "nav"]}, {"browser_flags": ["nav", "sale"]}) == [
            ".a: no longer public",
            ".sale: made public",
        ]
        for path, expected in (
            (("nav", "enabled_for", "users"), ".nav: added the user bob"),
            (("nav", "disabled_for", "country"), ".nav: kept out users with country bob"),
            (("segments", "staff", "users"), ".segments.staff: added the user bob"),
        ):
            assert lines(patch_at(path, ["ann"]), patch_at(path, ["ann", "bob"])) == [expected]

    def test_the_time_until_a_date_is_rounded(self):
        assert self.words(entry(".nav.enabled", True, False, ttl=2403 * 60)) == "turned off for about 40 hours"

    def test_a_conversion_shows_only_what_it_changes(self):
        assert self.words(entry(".nav.enabled_for.users", ["a"], {"a": True, "b": True})) == "added the user b"
        assert self.words(entry(".nav", True, DOCUMENT["nav"])) == "100% → 50%"
        assert self.words(entry(".nav.enabled_for.users", "a", {"a": True})).startswith("kept the same users")

    def test_rules_that_are_wrapped_are_turned_off(self):
        rules = RULES["targeting"]
        removed = entry(".split.targeting.fractional", rules["fractional"])
        assert self.words(removed, entry(".split.targeting.if", None, [True, "off", rules])) == "turned off"

    def test_a_change_without_words_is_left_over(self):
        excerpt = {"key": ".nav.description", "old": '"Me…', "new": '"Menu"'}
        rules = entry(".split.targeting.fractional", [["on", 1]], [["on", 2]])
        story = self.story(entry(".rps", 1, 2), entry(".nav.enabled", False, True), excerpt, rules, {}, 7)
        assert story == {"lines": [{"path": ".nav", "text": "turned on"}], "others": [0, 2, 3, 4, 5]}

    def test_a_change_is_not_hidden_by_the_words_for_another(self):
        for unread in (entry(".nav.enabled_for.percent", 0, "ten"), entry(".nav.enabled_for.users.a", None, "yes")):
            assert self.story(entry(".nav.enabled", False, True), unread)["others"] == [1]

    def test_invalid_input_is_refused(self):
        for text in ("", "{}", "[1]", json.dumps([[{}] * (CHANGES_MAX + 1)])):
            assert self.node.preview("narrate", ".", text).status == 400

    def test_a_duration_has_its_largest_exact_unit(self):
        assert [*map(duration_in_words, (1, 90, 5400, 86400, 129600))] == [
            "1 second",
            "90 seconds",
            "90 minutes",
            "1 day",
            "36 hours",
        ]
