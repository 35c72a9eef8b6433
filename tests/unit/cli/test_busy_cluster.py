"""A command that reads and then writes depends only on the keys that it read."""

import json

from onevalue.client.plans import Request
from onevalue.document.key_tags import KeyTag
from tests.support.cli.command_in_memory import URL, CommandTestCase
from tests.support.cli.prompts import PromptTestCase
from tests.support.web.whole_writes import on_purpose

RULES = {
    "state": "ENABLED",
    "variants": {"on": True, "off": False},
    "defaultVariant": "off",
    "targeting": {"if": [{"==": [{"var": "plan"}, "pro"]}, "on", "off"]},
}


class BusyTests(PromptTestCase):
    """Another team writes just before each write of the command."""

    is_busy = False

    def setUp(self):
        super().setUp()
        self.count = 0
        self.is_busy = True

    def send(self, method, body, query=""):
        headers = on_purpose(method, "/v1/value", {"Content-Type": "application/json"})
        request = Request(method, f"/v1/value{query}", json.dumps(body).encode(), headers)
        return CommandTestCase.exchange(self, URL, request, 1, None)

    def exchange(self, url, request, *rest):
        if self.is_busy and request.method != "GET":
            self.count += 1
            self.send("PATCH", {"ads": self.count})
        return super().exchange(url, request, *rest)

    def succeed(self, *arguments):
        status, _, err = self.run_(*arguments)
        assert status == 0, err
        assert self.value["ads"] == self.count

    def test_undo_of_a_key(self):
        self.succeed("undo", ".on", "--yes")
        assert self.value["on"] is True

    def test_undo_of_many_keys(self):
        old = {f"key{number}": 0 for number in range(50)}
        self.send("PATCH", old)
        self.send("PATCH", dict.fromkeys(old, 1))
        self.succeed("undo", "--yes")
        assert old.items() <= self.value.items()

    def test_undo_that_restores_null(self):
        self.send("PUT", {"on": None})
        self.succeed("undo", self.write(".on=1"), "--yes")
        assert self.value["on"] is None

    def test_undo_of_an_override(self):
        self.succeed("undo", self.write(".percent=1", "--for", "1h"), "--yes")
        assert self.value["percent"] == 10

    def test_turning_on_a_flag_with_rules(self):
        self.send("PATCH", {"shop": {"nav": RULES}})
        self.succeed("flag", ".shop.nav", "off")
        self.succeed("flag", ".shop.nav", "on")
        assert self.value["shop"]["nav"] == RULES

    def test_creating_a_flag(self):
        self.succeed("flag", ".shop.nav", "25%", "--for", "1h")
        assert self.value["shop"]["nav"]["enabled_for"]["percent"] == 25

    def test_setting_an_element_of_a_list(self):
        self.write(".hosts=[1, 2]")
        self.succeed("set", ".hosts[0]=3")
        assert self.value["hosts"] == [3, 2]

    def test_the_users_own_condition_covers_the_whole_state(self):
        assert self.run_("flag", ".shop.nav", "25%", "--if-match", self.node.store.current.tag)[0] == 3

    def test_a_changed_key_fails_the_condition(self):
        for key in ("percent", "missing"):
            query = f"?if_key={KeyTag.of(self.value, (key,)).text}"
            assert self.send("PATCH", {key: 1}, query).status == 200
            assert self.send("PATCH", {key: 2}, query).status == 412

    def test_a_condition_that_cannot_be_checked_is_refused(self):
        assert self.send("PATCH", {}, "?if_key=percent").status == 400
        assert self.send("PUT", {}, "?if_key=.missing").status == 400
