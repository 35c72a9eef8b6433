"""Every view and editor of the page, with each form that a flag can have."""

import json

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.web_ui.user_check import evaluation
from tests.support.features.page_node import PageNode
from tests.support.flags.audience_cases import TEAM
from tests.support.flags.examples import EXAMPLES
from tests.support.flags.rule_cases import generate_rules

NAV = ".shop.nav"
ON_MARS = {"conditions": [{"attribute": "planet", "operator": "", "values": ["mars"]}], "name": "mars"}


def typed(attributes):
    return "\n".join(f"{name}={value}" for name, value in attributes.items())


def gets_it(node, attributes):
    return json.loads(node.preview("evaluate", NAV, typed(attributes), user="ann").json["text"])


def check_users(node, example):
    assert gets_it(node, example.inside), example
    assert example.outside is None or not gets_it(node, example.outside), example


def with_audiences():
    for example in EXAMPLES.values():
        node = PageNode(example.document)
        row = node.rows()[NAV]
        if "audience" in row:
            yield example, node, row


@pytest.mark.slow
class ExampleTests(SynchronousTestCase):
    def test_the_list_the_filters_and_the_check_of_a_user(self):
        for example in EXAMPLES.values():
            node = PageNode(example.document)
            row = node.rows()[NAV]
            assert row["status"] == example.state
            assert ("removable_at" in row) == (example.state == "on")
            assert (row.get("who", "everyone") == "everyone") == (example.state == "on")
            assert all(words in row["state"] for words in example.words), example
            check_users(node, example)

    def test_the_line_of_code_passes_what_the_flag_reads(self):
        for example, _, row in with_audiences():
            assert row.get("arguments", []) == [f"{name}={name}" for name in sorted(example.inside)]

    def test_the_history_has_words_for_each_field(self):
        for example, node, _ in with_audiences():
            entries = [{"key": f"{NAV}.{name}", "new": json.dumps(field)} for name, field in example.flag.items()]
            [story] = node.preview("narrate", ".", json.dumps([entries])).json["writes"]
            assert story["others"] == [], example

    def test_the_switch_and_the_labels_keep_the_audience(self):
        for example in EXAMPLES.values():
            node = PageNode(example.document)
            node.change("off", NAV)
            assert not gets_it(node, example.inside)
            node.submit("label", NAV, owner="pam")
            node.change("on", NAV)
            check_users(node, example)

    def test_the_other_editors_keep_the_audience(self):
        for example, node, row in with_audiences():
            node.change("include", NAV, "users=bob")
            node.change("keep_out", NAV, "users=eve")
            node.change("percent", NAV, f"{row['audience']['percent']}%")
            node.submit("split", NAV, weights="a=1,b=1")
            node.submit("rule", NAV, rule=ON_MARS)
            check_users(node, example)

    def test_each_rule_can_be_entered_again_from_its_form(self):
        for example, node, row in with_audiences():
            for field, name in (("enabled_for", "rules"), ("disabled_for", "kept_out_rules")):
                for form in row["audience"].get(name, []):
                    form["field"] = field
                    assert node.preview_form("rule", NAV, rule=form).json["patch"] == "{}"
                    node.submit("remove_rule", NAV, rule=form)
                    del form["seen"]
                    node.submit("rule", NAV, rule=form)
            assert node.rows()[NAV]["state"] == row["state"]
            check_users(node, example)

    def test_the_check_of_a_user_agrees_with_generated_rules(self):
        keys, cases = generate_rules(seed=1, flags_count=30, contexts_count=20)
        document = {TEAM: keys}
        for case in (case for case in cases if not case.label):
            if type(case.attributes.get("app")) in {int, float} or case.attributes.get("email") in (7, True):
                continue  # a number or true that is typed for a version or an address means that string
            text = typed({name: json.dumps(value) for name, value in case.attributes.items()})
            found = evaluation(document, tuple(case.name.split(".")), case.user, text)
            assert json.loads(found["text"]) == case.expected, case
