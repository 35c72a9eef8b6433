"""The lines in which a confirmation compares a flag's futures."""

import json

from twisted.trial.unittest import SynchronousTestCase

from tests.support.features.page_node import JSON, PageNode
from tests.support.flags.examples import on_for

WEEKEND = {"2100-03-20T09:00Z": 100, "2100-03-21T23:59Z": 0}
END = {"2100-03-21T23:59Z": 0}
PRO = {"pro": {"plan": "pro"}}
PRO_FORM = {"conditions": [{"attribute": "plan", "operator": "", "values": ["pro"]}], "suffix": "abc123"}


def node_with(schedule, percent=10, **audience):
    flag = on_for(percent=percent, **audience) | {"schedule": schedule, "disabled_for": {"users": {"globex": True}}}
    return PageNode({"sale": flag, "mb": 25})


def preview_for(node, for_s, action, path, text=""):
    body = json.dumps({"action": action, "path": path, "text": text}).encode()
    return node.request("POST", f"/v1/page/preview?for={for_s}", body, JSON)


def table_of(preview):
    [table] = preview.json["forecasts"]
    return table


def cells_of(preview):
    return [(line["now"], line["after"], line["differs"]) for line in table_of(preview)["lines"]]


class ForecastTableTests(SynchronousTestCase):
    def test_an_unchanged_audience_is_said_once(self):
        preview = node_with(WEEKEND, rules=PRO).preview("percent", ".sale", "25%")
        assert cells_of(preview) == [("10%", "25%", True), ("100%", "100%", False), ("0%", "0%", False)]
        assert table_of(preview)["constant"] == "Always: also users with plan pro; never the user globex"

    def test_a_parent_is_named(self):
        child = on_for(percent=10) | {"schedule": END, "disabled_for": {"$without": ["cart"]}}
        preview = PageNode({"sale": child, "cart": on_for(percent=50)}).preview("percent", ".sale", "25%")
        assert table_of(preview)["constant"] == "Always: only with cart"

    def test_a_row_says_an_unchanged_audience_once(self):
        brief = node_with(WEEKEND, rules=PRO).rows()[".sale"]["brief_forecast"]
        assert [period["text"] for period in brief["periods"]] == ["10%", "100%", "0%"]
        assert brief["constant"] == "Always: also users with plan pro; never the user globex"

    def test_a_raise_shows_the_end_that_changed_nothing_before(self):
        preview = node_with(END, percent=0).preview("percent", ".sale", "100%")
        assert cells_of(preview) == [("0%", "100%", True), ("0%", "0%", False)]
        assert preview.json["comparison"] == []

    def test_turning_on_promises_nothing_beside_the_table(self):
        node = node_with(END)
        node.change("off", ".sale")
        preview = node.preview("on", ".sale")
        assert cells_of(preview) == [("off", "10%", True), ("off", "0%", True)]
        assert preview.json["outcome"] is None
        assert table_of(preview)["constant"] == "While on: never the user globex"

    def test_a_lasting_change_of_the_audience_has_one_line(self):
        text = json.dumps({"sale": {"enabled_for": {"rules": PRO}}})
        preview = node_with(END).preview("forecast", ".sale", text)
        assert table_of(preview)["audience_changes"] == ["Added: also users with plan pro"]
        assert table_of(preview)["is_altered"]
        assert cells_of(preview) == [("10%", "10%", False), ("0%", "0%", False)]

    def test_only_the_new_name_of_a_list_is_marked(self):
        text = json.dumps({"sale": {"disabled_for": {"users": {"bob": True}}}})
        table = table_of(node_with(END).preview("forecast", ".sale", text))
        assert table["audience_changes"] == ["Added: never the user bob"]
        assert table["constant"] == "Always: never the user globex"

    def test_a_trial_appears_only_in_its_periods(self):
        text = json.dumps({"sale": {"enabled_for": {"users": {"qa": True}}}})
        preview = preview_for(node_with(END), 60, "forecast", ".sale", text)
        assert [after for _, after, _ in cells_of(preview)] == ["10%; also the user qa", "10%", "0%"]

    def test_a_raise_of_a_flag_that_is_off_shows_what_it_changes(self):
        node = node_with(END)
        node.change("off", ".sale")
        first, _ = cells_of(node.preview("percent", ".sale", "25%"))
        assert first == ("off (once on: 10%)", "off (once on: 25%)", True)

    def test_a_description_alters_no_forecast(self):
        preview = node_with(WEEKEND).preview("label", ".sale", json.dumps({"description": "Spring"}))
        assert not table_of(preview)["is_altered"]
        assert [fact["name"] for fact in preview.json["comparison"]] == ["Description"]

    def test_an_override_without_effect_needs_no_table(self):
        node = PageNode({"sale": on_for(percent=10)})
        node.override({"sale": {"enabled_for": {"percent": 10}}})
        preview = node.preview_form("rule", ".sale", rule=PRO_FORM)
        assert not table_of(preview)["is_altered"]
        [fact] = preview.json["comparison"]
        assert fact["new"] == "on: 10% of users, or users with plan pro"

    def test_many_rules_do_not_cut_off_who_is_kept_out(self):
        rules = {f"r{number}": {"plan": f"plan_{number}", "country": "DE"} for number in range(9)}
        table = table_of(node_with(END, rules=rules).preview("percent", ".sale", "25%"))
        assert table["constant"].endswith("never the user globex")
        assert table["after"][0]["text"].endswith("except the user globex")

    def test_a_long_list_of_who_is_kept_out_is_complete(self):
        names = [f"customer_{number:02}" for number in range(30)]
        node = node_with(END)
        kept_out = {"users": names, "rules": {"r": {"org": [f"org_of_{name}" for name in names]}}}
        node.write("PATCH", {"sale": {"disabled_for": kept_out}})
        constant = table_of(node.preview("percent", ".sale", "25%"))["constant"]
        assert ", ".join(names) in constant
        assert " or ".join(kept_out["rules"]["r"]["org"]) in constant

    def test_an_effect_names_all_who_are_kept_out(self):
        names = [f"customer_{number:02}" for number in range(30)]
        flag = on_for(percent=10) | {"disabled_for": {"users": names}}
        [effect] = PageNode({"sale": on_for(percent=10)}).preview("set", ".sale", json.dumps(flag)).json["effects"]
        assert effect.endswith('"customer_28", "customer_29"')

    def test_the_review_does_not_predict_what_follows_a_kill(self):
        node = node_with(END)
        node.request("PATCH", "/v1/value?for=600", b'{"sale": false}', JSON)
        assert node.preview("percent", ".sale", "25%").json["warnings"] == []

    def test_an_exception_s_flag_is_not_named(self):
        form = json.dumps({"value": "500", "entries": ["users=acme"], "suffix": "abc123"})
        preview = preview_for(node_with(END), 60, "exception", ".mb", form)
        assert table_of(preview)["title"] == "Who gets the exception"
        assert [after for _, after, _ in cells_of(preview)] == ["the user acme", "nobody"]

    def test_an_exception_s_entry_is_not_named(self):
        preview = preview_for(node_with(END), 60, "exception", ".mb", json.dumps({"value": "500", "flag": "sale"}))
        assert table_of(preview)["title"] == "The value of the exception"
