"""Command lines that are probably mistaken, and what the command says about them."""

import json

from onevalue.common.types import Generation
from onevalue.document.paths import path_of, path_text, similar_path
from onevalue.store.state import State
from tests.support.cli.command_in_memory import CommandTestCase, json_response
from tests.support.client.scripted_node import state_json
from tests.support.web.node import WebNode

VALUE = {"shop": {"checkout": True, "rate": 0.5}, "search": {"cache": 1, "hosts": ["a"]}}


class ShopTestCase(CommandTestCase):
    def setUp(self):
        super().setUp()
        self.node = WebNode(state=State(Generation(0), 42)).start_features()
        self.set(json.dumps(VALUE), "--yes")
        self.asked.clear()

    @property
    def value(self):
        return self.node.store.current.value

    def set(self, *words):
        status, _, err = self.run_("set", *words)
        assert status == 0, err
        return err


class ArgumentTests(ShopTestCase):
    def test_an_empty_path_is_not_the_whole_value(self):
        commands = ("token create ci --write", "token create ci --rollout", "apply f --overwrite", "apply f --at")
        for command in (*commands, "get", "dismiss", "edit", "history", "audit"):
            assert "empty" in self.usage(*command.split(), "")

    def test_options_may_appear_between_arguments(self):
        self.set(".a=1", "-m", "INC-412", ".b=-2", "--for", "1h", "--", ".c=3")
        assert (self.value, self.node.store.current.message[:7]) == (VALUE | {"a": 1, "b": -2, "c": 3}, "INC-412")
        for command in ("token create --write .shop ann", "event deploy --json 7"):
            assert self.run_(*command.split())[0] != 2
        assert "only one" in self.run_("set", "1", "--string", "a")[2]

    def test_unknown_options_and_commands_get_a_suggestion(self):
        cases = {"set 1 --mesage a": "--message", "set .a=1 --ttl=1h": "--for", "once --agian a b": "--again"}
        for command, meant in (cases | {"unset .a": "set .KEY=null", "rollback": "undo"}).items():
            assert meant in self.usage(*command.split())

    def test_bounds_of_durations_have_units(self):
        assert "from 1s to 31d" in self.usage("set", ".a=1", "--for", "60d")

    def test_an_error_does_not_repeat_a_password(self):
        for url in ("http://ann:se,cret@h", "ann:secret@h:1", "https://ann:a/cret@h", "http://h/?token=secret"):
            assert "cret" not in self.usage("get", "--url", url)

    def test_the_same_date_twice_is_that_day(self):
        assert self.run_("audit", "--since", "1970-01-02", "--until", "1970-01-02")[0] == 0
        assert "since=86400.0&until=172800.0" in self.asked[0][1].path


class SimilarKeyTests(ShopTestCase):
    TYPED = (".shop.chekout", ".checkout", "/shop/checkout", ".shp.checkout", ".shop_checkout", ".a.shop.checkout")

    def test_a_terminal_gets_a_prompt(self):
        for typed in self.TYPED:
            status, _, err = self.at_terminal("set", f"{typed}=false", types="\n")
            assert (status, "resembles .shop.checkout\n" in err, self.value) == (1, True, VALUE), typed

    def test_a_script_is_warned_that_the_switch_is_still_on(self):
        for typed in self.TYPED:
            assert ".shop.checkout is still true" in self.set(f"{typed}=false"), typed
            self.set(json.dumps(VALUE), "--yes")

    def test_no_prompt_for_unrelated_keys_a_rename_or_yes(self):
        for words in (".shop.banner=1", ".search.caches=1 .search.cache=null", ".checkout=false --yes"):
            assert self.at_terminal("set", *words.split())[0] == 0

    def test_a_name_that_many_groups_have_is_not_similar(self):
        value = {"a": {"enabled": True}, "b": {"enabled": True}, "c": {}}
        assert similar_path(value, path_of(".c.enabled")) is None
        assert path_text(similar_path(value, path_of(".b.enabeld"))) == ".b.enabled"


class TypeTests(ShopTestCase):
    def test_a_terminal_asks_before_a_switch_becomes_a_string_or_a_number(self):
        for word in ('.shop.checkout="false"', ".shop.checkout=0", '.shop={"checkout": "no"}'):
            status, _, err = self.at_terminal("set", word, types="\n")
            assert status == 1
            assert "the switch .shop.checkout would become" in err
            assert self.value == VALUE

    def test_a_terminal_asks_before_a_boolean_flag_becomes_a_string(self):
        flags = {
            "nav": {"enabled": False, "enabled_for": {"percent": 10}},
            "colours": {"enabled": True, "enabled_for": {"percent": 10}, "split": {"red": 1, "blue": 1}},
            "sale": {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off"},
        }
        for name, flag in flags.items():
            self.set(f".shop.{name}={json.dumps(flag)}")
            status, _, err = self.at_terminal("set", f'.shop.{name}="off"', types="\n")
            assert status == 1
            assert f"the switch .shop.{name} would become a string" in err
            assert self.value["shop"][name] == flag

    def test_a_flag_of_strings_becomes_a_string_without_a_prompt(self):
        flag = {"state": "ENABLED", "variants": {"a": "red", "b": "blue"}, "defaultVariant": "a"}
        self.set(f".shop.theme={json.dumps(flag)}")
        assert self.at_terminal("set", '.shop.theme="blue"', types="\n")[0] == 0
        assert self.value["shop"]["theme"] == "blue"

    def test_a_confirmed_change_of_a_switchs_type_is_written(self):
        assert self.at_terminal("set", ".shop.checkout=0", types="y\n")[0] == 0
        assert self.value["shop"]["checkout"] == 0

    def test_a_float_that_becomes_an_integer(self):
        for word in (".shop.rate=0", '.shop={"rate": 0}', '{"shop": {"rate": 0}}'):
            assert "write 0.0" in self.set(word, "--yes")
            assert "is not a whole number" in self.set(json.dumps(VALUE), "--yes")


class KeyHistoryTests(ShopTestCase):
    def undo(self, path):
        return self.run_("undo", path, "--yes")[0]

    def test_the_oldest_entry_of_a_truncated_history_is_not_blamed(self):
        history = [state_json(generation, VALUE | {"n": generation}) for generation in (91, 90)]
        self.script["GET /v1/history"] = [
            json_response(200, {"earlier": [], "history": history, "truncated": True})
        ] * 2
        status, out, err = self.run_("history", ".shop.checkout")
        assert (status, out, "onevalue audit .shop.checkout" in err) == (1, "", True)

    def test_undo_skips_later_writes_of_other_keys(self):
        self.set(".search.cache=2")
        self.set(".shop.checkout=false")
        assert (self.undo(".search.cache"), self.value["search"]) == (0, VALUE["search"])
        assert self.value["shop"]["checkout"] is False

    def test_undo_keeps_the_other_keys_of_the_write(self):
        self.set(".search.cache=2", ".search.hosts[0]=b", ".n=1", ".new=1")
        assert (self.undo(".search.hosts[0]"), self.value["search"]) == (0, {"cache": 2, "hosts": ["a"]})
        self.set(".n=2")
        assert (self.undo(".search.cache"), self.undo(".new"), self.value) == (0, 0, VALUE | {"n": 2})

    def test_undo_ends_only_the_override_of_its_key(self):
        self.set(".search.cache=2", ".n=1", "--for", "1h")
        assert (self.undo(".search.cache"), self.value) == (0, VALUE | {"n": 1})
        self.node.clock.pump([0, 7200, 0])
        assert self.value == VALUE

    def test_undo_does_not_make_an_override_permanent(self):
        self.set(".search.cache=2", "--for", "1h")
        self.set(".search.cache=3")
        assert (self.undo(".search.cache"), self.value["search"]["cache"]) == (0, 2)
        self.set(".search.cache=3", ".n=1")
        assert (self.undo(".search.cache"), self.value["search"]["cache"]) == (1, 3)

    def test_undo_of_a_key_without_changes_fails(self):
        assert (self.undo(".nothing"), self.value) == (1, VALUE)


class OtherTeamTests(CommandTestCase):
    def setUp(self):
        super().setUp()
        self.run_("set", '{"shop": {"checkout": true}, "ads": {"banner": true}}')

    def test_a_key_of_another_team_is_no_typo(self):
        for path in (".shop.banner", ".search.checkout"):
            assert "similar" not in self.run_("set", f"{path}=false")[2]

    def test_a_misspelt_or_missing_team_is(self):
        for path in (".shpo.checkout", ".banner"):
            assert "similar" in self.run_("set", f"{path}=false")[2]
