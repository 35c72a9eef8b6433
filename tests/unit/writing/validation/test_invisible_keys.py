"""A pasted name with an invisible character must not create a twin of a key."""

import json

from onevalue.document.paths import path_of, path_text
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.features.page_node import JSON, PageNode

TWIN = "check\u200bout"
DOCUMENT = {"shop": {"checkout": True, "nav": {"enabled": True, "enabled_for": {"percent": 10}}}, "billing": {"a": 1}}
PASTED = (
    TWIN,
    "checkout\u200b",
    "\ufeffcheckout",
    "check\xadout",
    "checkout\u200e",
    "checkout\u200d",
    "ren\xe9\u200ce",
)
LEGITIMATE = (
    "\u0645\u06cc\u200c\u062e\u0648\u0627\u0647\u0645",  # Persian
    "\u0d05\u0d35\u0d28\u0d4d\u200d",  # Malayalam
    "\U0001f469\u200d\U0001f4bb",
    "\U0001f3f3\ufe0f\u200d\U0001f308",
    "1\ufe0f\u20e3",
    "\xa9\ufe0f",
    "\U0001f3f4\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f",
    "gr\xf6\xdfe",
)


class InvisibleKeyTests(CommandTestCase):
    def setUp(self):
        super().setUp()
        self.node = PageNode(DOCUMENT)

    def send(self, patch, method="PATCH"):
        return self.node.request(method, "/v1/value", json.dumps(patch).encode(), JSON)

    def add_twin(self):
        self.node.write("PATCH", {"shop": {TWIN: True}}, force="true")

    def test_a_new_key_is_refused_wherever_it_is(self):
        for name in PASTED:
            for patch in ({"shop": {name: False}}, {name: {"a": False}}, {"new": {"group": {name: 1}}}):
                assert self.send(patch).status == 422, patch
            assert self.send({**DOCUMENT, name: 1}, "PUT").status == 422
        assert self.node.value == DOCUMENT

    def test_the_commands_and_the_web_ui_show_the_character(self):
        for words in (("set", f".shop.{TWIN}=false"), ("flag", f".shop.{TWIN}", "off"), ("flag", f".{TWIN}", "5%")):
            status, _, err = self.run_(*words)
            assert status == 1
            assert "check\\u200bout" in err
        assert "U+200B" in self.node.preview("add", f".shop.{TWIN}", "false").json["refusal"]
        assert self.run_("check", json.dumps({TWIN: 1}), "--warnings-as-errors")[0] == 1
        assert self.node.value == DOCUMENT

    def test_names_that_need_a_joiner_are_accepted(self):
        for name in LEGITIMATE:
            assert self.send({"shop": {name: True}}).status == 200, ascii(name)
            assert path_text((name,)) == f".{name}"

    def test_an_exclusion_is_not_refused(self):
        assert self.send({"shop": {"nav": {"disabled_for": {"users": {TWIN: True}}}}}).status == 200

    def test_an_existing_twin_can_be_switched_removed_and_brought_back_by_an_undo(self):
        self.add_twin()
        assert self.run_("flag", f".shop.{TWIN}", "off")[0] == 0
        assert self.node.value["shop"][TWIN] is False
        assert self.run_("set", f"{path_text(('shop', TWIN))}=null")[0] == 0
        assert self.node.value == DOCUMENT
        assert self.run_("undo", "--yes")[0] == 0
        assert self.node.value["shop"][TWIN] is False

    def test_a_twin_beneath_an_override_can_be_killed(self):
        self.node.write("PATCH", {"shop": {TWIN: 1}}, force="true")  # an override cannot remove a switch
        self.node.override({"shop": {TWIN: None}})
        assert self.send({"shop": {TWIN: False}}).status == 200

    def test_a_path_shows_the_character_and_still_names_its_key(self):
        for name in PASTED:
            assert path_text((name,)).isprintable()
            assert path_of(path_text((name,))) == (name,)
