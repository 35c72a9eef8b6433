"""The form for variants writes only what its user has edited."""

from twisted.trial.unittest import SynchronousTestCase

from tests.support.features.page_node import PageNode
from tests.support.flags.examples import on_for


def node_with(split):
    return PageNode({"nav": on_for(percent=100) | {"split": split}})


class VariantTests(SynchronousTestCase):
    def test_a_colleague_s_change_stays(self):
        for stored, expected in (
            ({"a": 50, "b": 50, "c": 10}, {"a": 60, "b": 50, "c": 10}),
            ({"a": 50, "b": 20}, {"a": 60, "b": 20}),
            ({"a": 50, "c": 10}, {"a": 60, "c": 10}),
        ):
            node = node_with(stored)
            node.submit("split", ".nav", seen="a=50,b=50", weights="a=60,b=50")
            assert node.value["nav"]["split"] == expected

    def test_only_a_variant_that_was_seen_is_removed(self):
        node = node_with({"a": 50, "b": 50, "c": 10})
        node.submit("split", ".nav", seen="a=50,b=50", weights="a=50")
        assert node.value["nav"]["split"] == {"a": 50, "c": 10}

    def test_changes_that_are_invalid_together_are_refused(self):
        response = node_with({"a": 50, "b": 0}).preview_form("split", ".nav", seen="a=50,b=50", weights="a=0,b=50")
        assert "changed in the meantime" in response.json["detail"]


RULE = {"rules": {"staff": {"email": {"ends_with": "@shop.example"}}}}
VALUES = {"off": 0.5, "a": 1.5, "b": 2.5}
EXPERIMENT = {"a": 50, "b": 50, "by": "org", "pinned": {"b": {"users": ["qa1"], **RULE}}, "values": VALUES}


def options_with(type_name, by="", **texts):
    return {"by": by, "type": type_name, "values": [{"name": name, "text": text} for name, text in texts.items()]}


class OptionTests(SynchronousTestCase):
    def setUp(self):
        self.node = node_with(EXPERIMENT)
        seen = self.node.rows()[".nav"]["audience"]["split_options"]
        self.form = {"seen": "a=50,b=50", "weights": "a=50,b=50", "seen_options": seen, "options": seen}

    def saved(self, **edits):
        self.node.submit("split", ".nav", **self.form | edits)
        return self.node.value["nav"].get("split")

    def refusal(self, **edits):
        return self.node.preview_form("split", ".nav", **self.form | edits).json["detail"]

    def test_new_weights_keep_the_other_fields(self):
        assert self.saved(weights="a=10,b=90") == EXPERIMENT | {"a": 10, "b": 90}

    def test_a_colleague_s_attribute_and_value_stay(self):
        self.node.write("PATCH", {"nav": {"split": {"by": "team", "values": {"a": 7.5}}}})
        split = self.saved(options=options_with("number", "org", off="0.5", a="1.5", b="9.5"))
        assert split["by"] == "team"
        assert split["values"] == {"off": 0.5, "a": 7.5, "b": 9.5}

    def test_floats_stay_floats(self):
        values = self.saved(options=options_with("number", "org", off="1", a="2", b="3"))["values"]
        assert {type(value) for value in values.values()} == {float}

    def test_another_type_replaces_all_values(self):
        values = self.saved(options=options_with("string", "org", off="0.5", a="1.5", b="dark"))["values"]
        assert values == {"off": "0.5", "a": "1.5", "b": "dark"}

    def test_emptied_fields_are_removed(self):
        assert self.saved(options=options_with("")).keys() == {"a", "b", "pinned"}

    def test_a_removed_variant_takes_its_pin_and_its_value_and_says_so(self):
        [effect] = self.node.preview_form("split", ".nav", **self.form | {"weights": "a=50"}).json["effects"]
        assert 'no longer pins b for "qa1"' in effect
        assert self.saved(weights="a=50") == {"a": 50, "by": "org", "values": {"off": 0.5, "a": 1.5}}

    def test_without_variants_there_is_no_split(self):
        assert self.saved(weights="") is None

    def test_mistakes_are_refused_in_the_form_s_words(self):
        assert "for b must be a number" in self.refusal(options=options_with("number", off="1", a="2", b="true"))
        assert "for off must be a JSON object" in self.refusal(options=options_with("object", off="", a="{}", b="{}"))
        assert "has a null" in self.refusal(options=options_with("object", off='{"x": null}', a="{}", b="{}"))
        for by in ("user", "50%"):
            assert "leave the field empty" in self.refusal(options=options_with("", by))


class PinTests(SynchronousTestCase):
    def setUp(self):
        self.node = PageNode({"nav": on_for(percent=100) | {"split": EXPERIMENT}, "segments": {"qa": {"users": []}}})

    def pins(self):
        return self.node.value["nav"]["split"].get("pinned")

    def test_a_pin_s_rule_is_shown_and_survives_edits(self):
        [pin] = self.node.rows()[".nav"]["audience"]["pins"]
        assert pin["rules"] == ["users with email ending with @shop.example"]
        self.node.submit("pin", ".nav", name="b", value="segments=qa\nplan=pro")
        self.node.submit("unpin", ".nav", name="b", value="users=qa1")
        assert self.pins() == {"b": {"segments": {"qa": True}, "plan": {"pro": True}, **RULE}}

    def test_an_emptied_pin_is_removed(self):
        self.node.submit("pin", ".nav", name="a", value="users=ann")
        self.node.submit("unpin", ".nav", name="a", value="users=ann")
        assert self.node.value["nav"]["split"] == EXPERIMENT

    def test_a_user_has_only_one_pin(self):
        assert "is pinned to b" in self.node.preview_form("pin", ".nav", name="a", value="users=qa1").json["detail"]

    def test_a_variant_that_is_gone_gets_no_pin(self):
        assert "in the meantime" in self.node.preview_form("pin", ".nav", name="c", value="users=ann").json["detail"]

    def test_a_temporary_pin_does_not_become_permanent(self):
        self.node.override({"nav": {"split": {"pinned": {"a": {"users": {"bob": True}}}}}})
        assert "temporary change" in self.node.preview_form("pin", ".nav", name="b", value="users=ann").json["detail"]
