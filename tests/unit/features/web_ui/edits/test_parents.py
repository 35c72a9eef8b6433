"""A flag's parents in the web UI: their form, the rows, the confirmations, and Copy and Paste."""

import json

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.web_ui.edits.parent_edits import CHILDREN_NAMED_MAX
from onevalue.web.writes import reviews
from tests.support.costs import calls
from tests.support.features.page_node import ON_OFF, PageNode
from tests.support.flags.examples import on_for


def child_of(*parents, percent=25):
    return on_for(percent=percent) | {"disabled_for": {"$without": [*parents]}}


def shown_of(preview):
    """Return all that a confirmation shows."""
    assert preview.status == 200, preview.body
    fields = ("warnings", "effects", "notes", "comparison", "outcome", "forecasts")
    text = json.dumps([preview.json.get(name) for name in fields])
    assert preview.json.get("hides_json") or preview.json.get("comparison")
    assert "$without" not in text
    return text


class FormTests(SynchronousTestCase):
    def setUp(self):
        shop = {"cart": True, "login": on_for(percent=50), "pay": on_for(percent=25), "tips": child_of("shop.cart")}
        self.node = PageNode({"shop": shop | {"rps": 5, "sale": ON_OFF}, "beta": False, "search": {"new": True}})

    def choices(self, path):
        return self.node.preview("possible_parents", path).json["names"]

    def refusal(self, path, name):
        response = self.node.preview("add_parent", path, name)
        assert response.status == 400, response.body
        assert "$without" not in response.json["detail"]
        return response.json["detail"]

    def test_only_valid_parents_are_suggested(self):
        assert self.choices(".shop.pay") == ["beta", "shop.cart", "shop.login"]
        assert self.choices(".shop.tips") == ["beta", "shop.login", "shop.pay"]
        assert self.choices(".shop.cart") == []

    def test_a_parent_is_added_and_removed(self):
        assert "only with beta and shop.cart" in shown_of(self.node.preview("add_parent", ".shop.tips", "beta"))
        self.node.change("add_parent", ".shop.tips", " .shop.login")
        parents = self.node.rows()[".shop.tips"]["audience"]["parents"]
        assert [parent["path"] for parent in parents] == [".shop.cart", ".shop.login"]
        assert "no longer requires shop.cart" in shown_of(self.node.preview("remove_parent", ".shop.tips", "shop.cart"))
        self.node.change("remove_parent", ".shop.tips", "shop.cart")
        self.node.change("remove_parent", ".shop.tips", "shop.login")
        assert "$without" not in json.dumps(self.node.value)

    def test_the_only_parent_in_a_list_is_removed(self):
        self.node.change("remove_parent", ".shop.tips", "shop.cart")
        assert "$without" not in json.dumps(self.node.value)

    def test_removing_a_parent_that_is_off_is_a_surprise(self):
        assert self.node.preview("remove_parent", ".shop.tips", "shop.cart").json["warnings"] == []
        self.node.change("off", ".shop.cart")
        preview = self.node.preview("remove_parent", ".shop.tips", "shop.cart").json
        assert "launches shop.tips, although shop.cart is off" in preview["warnings"][0]
        assert "surprise" in [finding["level"] for finding in preview["findings"]]

    def test_a_plain_switch_gets_a_parent(self):
        self.node.change("add_parent", ".search.new", "beta")
        assert self.node.rows()[".search.new"]["why_off"] == "off, because beta is off"

    def test_an_invalid_parent_is_refused(self):
        assert "its own parent" in self.refusal(".shop.pay", "shop.pay")
        assert "is the parent of shop.tips" in self.refusal(".shop.cart", "beta")
        assert "has a parent itself" in self.refusal(".shop.pay", "shop.tips")
        assert "needs its full name" in self.refusal(".shop.pay", "cart")

    def test_a_parent_is_not_an_attribute(self):
        assert "add a parent" in self.node.preview("keep_out", ".shop.pay", "$without=beta").json["detail"]
        assert self.node.rows()[".shop.tips"]["audience"]["kept_out"] == []

    def test_a_temporary_parent_has_a_banner_in_words(self):
        self.node.override({"shop": {"pay": {"disabled_for": {"$without": {"beta": True}}}}})
        [override] = self.node.rows()[".shop.pay"]["expiring"]
        assert override["subject"] == "the temporary change of the parents"
        assert "labels" not in override


class SwitchTests(SynchronousTestCase):
    def node_with(self, count):
        children = {f"c{number}": child_of("shop.cart") for number in range(count)}
        return PageNode({"shop": {"cart": on_for(percent=100), **children}})

    def test_both_confirmations_name_the_children(self):
        for count in (1, CHILDREN_NAMED_MAX + 1):
            node = self.node_with(count)
            assert "shop.c0" in shown_of(node.preview("off", ".shop.cart"))
            node.override({"shop": {"cart": {"enabled": False}}})
            assert "shop.c0" in shown_of(node.preview("on", ".shop.cart"))
            assert "shop.c0" in shown_of(node.preview("end", ".shop.cart.enabled"))

    def test_a_kill_does_not_review_each_of_many_children(self):
        def cost(count):
            node = self.node_with(count)
            node.rows()
            return calls(lambda: node.preview("off", ".shop.cart"))

        cost(1)  # it imports modules
        assert (cost(200) - cost(100)) / 100 < 100  # reviewing one takes many hundreds of calls

    def test_a_kill_names_many_children_even_without_time_for_a_review(self):
        node = self.node_with(CHILDREN_NAMED_MAX + 1)
        self.patch(reviews, "REVIEW_TIME_MAX_S", -1)
        preview = node.preview("off", ".shop.cart").json
        assert json.loads(preview["patch"]) == {"shop": {"cart": False}}
        assert "also turns off its 11 children" in preview["effects"][0]

    def test_a_child_s_dialog_has_its_parent_s_override(self):
        node = self.node_with(1)
        node.write("PATCH", {"shop": {"cart": {"enabled": False}}}, author="bob", **{"for": 3600})
        [forecast] = node.preview("percent", ".shop.c0", "50%").json["forecasts"]
        assert [line["after"] for line in forecast["lines"]] == ["off, because shop.cart is off (set by bob)", "50%"]


class PasteTests(SynchronousTestCase):
    def preview(self, node, staging):
        text = PageNode({"shop": staging}).preview("copy", ".shop.pay").json["text"]
        return node.preview("paste", ".", text)

    def paste(self, node, staging):
        preview = self.preview(node, staging)
        shown = shown_of(preview)
        assert node.write_reviewed(preview.json) == 200
        return shown

    def parents_in(self, node):
        return [parent["name"] for parent in node.rows()[".shop.pay"]["audience"]["parents"]]

    def test_a_child_arrives_with_its_parent_s_name_but_does_not_change_it(self):
        node = PageNode({"shop": {"cart": False}})
        assert "Here, shop.cart is off" in self.paste(node, {"cart": True, "pay": child_of("shop.cart")})
        assert node.value == {"shop": {"cart": False, "pay": child_of("shop.cart")}}

    def test_a_missing_parent_is_refused(self):
        for shop in ({}, {"pay": on_for(percent=5)}):
            refusal = self.preview(PageNode({"shop": shop}), {"cart": True, "pay": child_of("shop.cart")})
            assert "Paste shop.cart first" in refusal.json["detail"]

    def test_a_parent_that_the_copy_lacks_stays(self):
        for staging in (on_for(percent=50), child_of("shop.login", percent=50)):
            node = PageNode({"shop": {"cart": False, "login": True, "pay": child_of("shop.cart")}})
            assert "keeps its parent shop.cart" in self.paste(node, {"login": True, "pay": staging})
            assert "shop.cart" in self.parents_in(node)
        assert self.parents_in(node) == ["shop.cart", "shop.login"]

    def test_a_flag_that_keeps_users_out_gains_the_parent(self):
        node = PageNode({"shop": {"cart": True, "pay": on_for(percent=5) | {"disabled_for": {"users": ["eve"]}}}})
        self.paste(node, {"cart": True, "pay": child_of("shop.cart")})
        assert node.value["shop"]["pay"]["disabled_for"] == {"users": ["eve"], "$without": {"shop.cart": True}}

    def test_an_experiment_arrives_with_its_pinned_segment(self):
        values = {"off": 1, "a": 10, "b": 100}
        split = {"a": 1, "b": 1, "by": "org", "pinned": {"b": {"segments": ["qa"]}}, "values": values}
        staging = {"pay": on_for(percent=50) | {"split": split}, "segments": {"qa": {"users": ["tess"]}}}
        for shop in ({}, {"pay": on_for(percent=50) | {"split": {"c": 1, "pinned": {"c": {"users": ["bob"]}}}}}):
            node = PageNode({"shop": shop})
            assert "100 for b" in self.paste(node, staging)
            assert node.value["shop"] == staging
