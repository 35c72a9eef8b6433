"""The page's alternatives to a surprise, and its public keys."""

from twisted.trial.unittest import SynchronousTestCase

from tests.support.features.page_node import PageNode
from tests.support.flags.examples import on_for, with_rule
from tests.support.golden import check_wording

IN_GERMANY = {"attribute": "country", "values": ["DE"]}


class AlternativeTests(SynchronousTestCase):
    def preview(self, flag, name, *conditions):
        self.node = PageNode({"nav": flag})
        forms = {form["name"]: form for form in self.node.rows()[".nav"]["audience"].get("rules", ())}
        self.form = {**forms.get(name, {}), "name": name, "conditions": conditions}
        preview = self.node.preview_form("rule", ".nav", rule=self.form).json
        assert "surprise" in [finding["level"] for finding in preview["findings"]]
        return preview

    def test_each_alternative_has_no_surprise(self):
        not_france = {"attribute": "country", "operator": "not", "values": ["FR"]}
        for flag, name, condition, expected in (
            (on_for(), "r", IN_GERMANY, {"country": "DE", "percent": 0}),
            (on_for(percent=10), "r", IN_GERMANY, {"country": "DE", "percent": 10}),
            (with_rule(plan="pro", percent=5), "R", IN_GERMANY, {"plan": "pro", "country": "DE", "percent": 5}),
            (with_rule(country=["DE", "FR"]), "r", not_france, {"country": ["DE"]}),
        ):
            alternative = self.preview(flag, name, condition)["alternative"]
            check_wording(alternative["label"])
            preview = self.node.preview("rule", ".nav", alternative["text"]).json
            assert preview["warnings"] == []
            assert self.node.write_reviewed(preview) == 200
            assert self.node.value["nav"]["enabled_for"]["rules"] == {"r": expected}

    def test_taking_a_value_out_does_not_make_another_s_trial_permanent(self):
        node = PageNode({"nav": with_rule(country=["DE", "FR"])})
        node.override({"nav": {"enabled_for": {"rules": {"r": {"country": ["DE", "FR", "US"]}}}}})
        [form] = node.rows()[".nav"]["audience"]["rules"]
        form["conditions"] = [{"attribute": "country", "operator": "not", "values": ["FR"]}]
        alternative = node.preview_form("rule", ".nav", rule=form).json["alternative"]
        assert b"has a temporary change" in node.preview("rule", ".nav", alternative["text"]).body

    def test_a_launch_is_stated_once(self):
        preview = self.preview(on_for(), "r", IN_GERMANY)
        assert "country DE" in preview["comparison"][0]["new"]
        assert preview["warnings"] == []
        assert preview["effects"] == []

    def test_a_removed_condition_has_none(self):
        assert "alternative" not in self.preview(with_rule(plan="pro", country="DE"), "r", IN_GERMANY)
        assert self.node.preview_form("rule", ".nav", rule={**self.form, "takes_alternative": True}).status == 400


class PublicKeyTests(SynchronousTestCase):
    def test_the_row_follows_the_list_in_both_spellings(self):
        for listed in (["sale"], {"sale": True}):
            node = PageNode({"shop": {"nav": True, "sale": True, "browser_flags": listed}})
            for action, expected in (("publish", {".shop.nav", ".shop.sale"}), ("unpublish", {".shop.sale"})):
                assert self.write(node, action) == 200
                assert {path for path, row in node.rows().items() if row.get("is_public")} == expected
                assert node.preview(action, ".shop.nav").json["patch"] == "{}"

    def write(self, node, action):
        return node.write_reviewed(node.preview(action, ".shop.nav").json)

    def test_entries_are_not_shown_as_switches(self):
        rows = PageNode({"nav": True, "browser_flags": {"nav": True}}).rows()
        assert {path: row["control"] for path, row in rows.items()} == {".nav": "switch", ".browser_flags": "json"}
        assert "problems" not in rows[".browser_flags"]

    def test_a_segment_cannot_be_public(self):
        assert PageNode({"segments": {"staff": {"users": ["ann"]}}}).preview("publish", ".segments.staff").status == 400

    def test_a_colleague_s_unlisting_is_not_undone(self):
        node = PageNode({"nav": True, "sale": True, "browser_flags": ["sale"]})
        preview = node.preview("publish", ".nav").json
        node.write("PATCH", {"browser_flags": []})
        assert node.write_reviewed(preview) == 412
