"""A write does only what its author has named or seen. One table serves every way to write."""

import json
import re
import shlex
from urllib.parse import urlencode

import pytest
from twisted.internet.defer import Deferred

from onevalue import Nodes, RefusedError
from onevalue.document.paths import ABSENT, command_for, leaves, path_of, with_key
from tests.support.client.one_node import URL, FailureError, OneNodeTestCase
from tests.support.features.redis_node import TurnReactor, connect, make_service
from tests.support.features.usage_node import check
from tests.support.web.secured_node import ADMIN
from tests.support.web.whole_writes import BLIND

NAV = {"enabled": True, "enabled_for": {"percent": 10, "users": {"ann": True, "bob": True}}}
DARK = {"enabled": True, "enabled_for": {"percent": 0}}
PRO = {"in": [{"var": "plan"}, ["pro"]]}
MENU = {"state": "ENABLED", "variants": {"true": True, "false": False}, "defaultVariant": "false", "targeting": PRO}
KILLED_MENU = {**MENU, "targeting": {"if": [True, "false", PRO]}}
VALUE = {
    "shop": {"checkout": False, "coupons": True, "nav": NAV, "dark": DARK, "menu": MENU, "sale": KILLED_MENU},
    "pay": {"rps": 10, "segments": {"spare": {"users": {"eve": True}}}},
}


def changed(*changes):
    value = VALUE
    for path, item in changes:
        value = with_key(value, path_of(path), item)
    return value


REFUSED_DOCUMENTS = (
    (1, "would remove .pay, .shop"),
    ({}, "would remove .pay, .shop"),
    (changed((".pay", ABSENT)), "would remove .pay"),
    (changed((".pay.rps", ABSENT)), "would remove .pay.rps"),
    (changed((".pay", 5)), "would remove .pay.rps"),
    (changed((".shop.coupons", False), (".pay.segments.spare", ABSENT)), "would remove .pay.segments.spare"),
    (changed((".shop.checkout", True)), "would turn on .shop.checkout"),
    (changed((".shop.dark.enabled_for.percent", 50)), "would turn on .shop.dark"),
    (changed((".shop.nav.enabled_for.percent", 50)), "would give .shop.nav to more users"),
    (changed((".shop.nav.enabled_for.users.eve", True)), "would give .shop.nav to more users"),
    (changed((".shop.sale", MENU)), "would remove .shop.sale.targeting.if, and turn on .shop.sale"),
)

ACCEPTED_DOCUMENTS = (
    VALUE,
    changed((".pay.rps", 20), (".new", True)),
    changed((".shop.coupons", False)),
    changed((".shop.nav", False)),
    changed((".shop.nav.enabled_for.percent", 0)),
    changed((".shop.nav.enabled_for.users.bob", ABSENT)),
    changed((".shop.nav.disabled_for", {"users": ["bob"]})),
    changed((".shop.menu", KILLED_MENU)),
)

REFUSED_PATCHES = (
    {"shop": {"sale": {"targeting": {"if": None, **PRO}}}},
    {"shop": {"sale": {"variants": {"false": True, "true": False}, "targeting": {"if": [{"var": "a"}, "false"]}}}},
    {"shop.checkout": True},
    {"flags": {"shop.checkout": True}},
)


class BlindTestCase(OneNodeTestCase):
    initial_value = VALUE

    def hold(self, value):
        """Write the value, so that the history has it."""
        super().hold(None)
        self.send("PUT /v1/value", value)

    def call(self, route, body=None, headers=BLIND):
        text = b"" if body is None else json.dumps(body).encode()
        return self.node.request(*route.split(), text, {"Authorization": f"Bearer {ADMIN}", **headers})

    def send(self, *request):
        response = self.call(*request)
        if response.status != 200:
            raise FailureError(response.body.decode())

    def refusal(self, write, *arguments):
        """Return the message of a write that must fail, and change nothing."""
        before = self.node.store.current
        with pytest.raises((FailureError, RefusedError)) as raised:
            write(*arguments)
        assert self.node.store.current is before
        return str(raised.value)

    def run_suggestion(self, message):
        self.command(*shlex.split(re.search(r"onevalue ((?:set|flag|undo) [^`\n]*)", message)[1]))


class WholeRules:
    """`replace` writes a whole document without a condition, unless it is `on_purpose`."""

    remedy = "if_match"

    def test_its_refusal_names_the_callers_own_remedy(self):
        assert self.remedy in self.refusal(self.replace, 1)

    def test_it_may_neither_remove_a_key_nor_turn_a_flag_on(self):
        for document, harm in REFUSED_DOCUMENTS:
            assert harm in self.refusal(self.replace, document)

    def test_it_may_do_so_on_purpose(self):
        for document, _ in REFUSED_DOCUMENTS:
            self.hold(VALUE)
            self.replace(document, on_purpose=True)
            assert self.value == document

    def test_it_may_add_change_and_take_features_away(self):
        for document in ACCEPTED_DOCUMENTS:
            self.hold(VALUE)
            self.replace(document)
            assert self.value == document

    def test_a_value_without_keys_is_replaced_freely(self):
        self.hold(42)
        for value in (43, False, True, [1, 2], [], {}, 44, VALUE):
            self.replace(value)
            assert self.value == value

    def test_it_may_not_raise_a_flag_from_zero_that_still_lists_users(self):
        self.hold(changed((".shop.nav.enabled_for.percent", 0)))
        assert "would turn on .shop.nav" in self.refusal(self.replace, VALUE)

    def test_an_earlier_copy_does_not_let_an_excluded_customer_back_in(self):
        self.hold(changed((".shop.nav.disabled_for", {"users": ["acme", "eve"]})))
        stale = changed((".shop.nav.disabled_for", {"users": ["eve"]}))
        assert "would give .shop.nav to more users" in self.refusal(self.replace, stale)

    def test_its_refusal_suggests_no_command_that_reverts_other_writes(self):
        message = self.refusal(self.replace, changed((".shop.checkout", True), (".pay.rps", 3)))
        assert "onevalue set .KEY=VALUE" in message

    def test_the_refusal_of_a_runbooks_kill_gives_the_command_for_it(self):
        self.run_suggestion(self.refusal(self.replace, {"shop": {"coupons": False}}))
        assert self.value == changed((".shop.coupons", False))


class PatchRules:
    """`change` writes a merge patch without a condition."""

    def test_a_boolean_sets_the_switch_of_a_flag_and_keeps_its_audience(self):
        self.change({"shop": {"nav": False, "menu": False}})
        assert self.value == changed((".shop.nav.enabled", False), (".shop.menu", KILLED_MENU))
        self.change({"shop": {"nav": True, "menu": True}})
        assert self.value == VALUE

    def test_a_killed_flag_comes_on_only_by_its_switch(self):
        for patch in REFUSED_PATCHES:
            assert "is off" in self.refusal(self.change, patch), patch

    def test_the_refusal_of_a_twin_gives_the_command_that_turns_the_flag_on(self):
        message = self.refusal(self.change, {"shop.checkout": True})
        self.command(*shlex.split(re.search(r"`onevalue ([^`]*)`", message)[1]))
        assert self.value == changed((".shop.checkout", True))

    def test_new_rules_may_name_the_switch_too(self):
        self.change({"shop": {"sale": {"state": "ENABLED", "targeting": {"if": None, **PRO}}}})
        assert self.value == changed((".shop.sale", MENU))

    def test_a_flag_is_launched_by_its_switch_or_its_percentage(self):
        self.change({"shop": {"checkout": True, "dark": {"enabled_for": {"percent": 5}}}})
        assert self.value == changed((".shop.checkout", True), (".shop.dark.enabled_for.percent", 5))

    def test_a_twin_may_be_off_and_its_removal_may_not_uncover_a_flag_that_is_on(self):
        self.change({"shop.coupons": False})
        assert "is off" in self.refusal(self.change, {"shop.coupons": None})

    def test_a_plain_value_does_not_replace_a_group(self):
        assert "would remove .pay.rps, .pay.segments" in self.refusal(self.change, {"pay": False})

    def test_a_killed_flag_is_not_removed_while_its_default_is_true(self):
        self.send("POST /v1/usage", {"program": "api", "checks": [check("shop.checkout", default=True)]})
        assert "its default in api is true" in self.refusal(self.change, {"shop": {"checkout": None}})
        self.change({"shop": {"dark": None}})
        assert self.value == changed((".shop.dark", ABSENT))

    def test_a_repeated_off_passes(self):
        self.change({"shop": {"checkout": False, "sale": False}})
        assert self.value == VALUE


class HttpTests(WholeRules, PatchRules, BlindTestCase):
    remedy = "If-Match with the tag that you have read"

    def replace(self, value, *, on_purpose=False):
        self.send("PUT /v1/value", value, {"If-Match": "*"} if on_purpose else BLIND)

    def change(self, patch):
        self.send("PATCH /v1/value", patch)

    def test_only_if_match_means_it(self):
        assert self.call("PUT /v1/value?force=true", 1).status == 428
        assert self.call("PUT /v1/value/dry-run", 1).status == 428
        assert self.call("PUT /v1/value", 1, {"If-None-Match": '"1-0"'}).status == 428
        self.send("PUT /v1/value", 1, {"If-Match": f'"{self.node.store.current.tag}"'})

    def test_a_literal_patch_is_stored_as_it_is_given(self):
        self.send(
            "PATCH /v1/value?literal=true", {"shop": {"nav": True}}, {"If-Match": f'"{self.node.store.current.tag}"'}
        )
        assert self.value["shop"]["nav"] is True

    def test_a_temporary_false_keeps_the_audience_too(self):
        self.send("PATCH /v1/value?for=60", {"shop": {"nav": False}})
        assert self.value == changed((".shop.nav.enabled", False))
        self.run_for(61)
        assert self.value == VALUE

    def test_set_needs_a_condition_where_there_are_keys(self):
        assert "would remove .pay, .shop" in self.refusal(self.send, "GET /set/1")
        self.send("GET /set/1", None, {"If-Match": "*"})
        self.send("GET /set/2")
        assert self.value == 2

    def test_a_rollout_needs_the_old_value_or_a_condition(self):
        stage = {"id": "r1", "on": ["n1"], "next": {"pay": VALUE["pay"]}}
        assert "would remove .shop" in self.refusal(self.send, "PUT /v1/rollout", stage)
        self.send("PUT /v1/rollout/dry-run", stage, {"If-Match": "*"})
        self.send("PUT /v1/rollout", {**stage, "old": VALUE})

    def test_an_undo_that_names_no_write_turns_no_flag_on(self):
        self.change({"shop": {"coupons": False}})
        self.run_suggestion(self.refusal(self.send, "POST /v1/undo", {}).replace('"}', " --yes"))
        assert self.value == VALUE


class CommandTests(WholeRules, PatchRules, BlindTestCase):
    remedy = "--yes"

    def replace(self, value, *, on_purpose=False):
        self.command("set", json.dumps(value), *(["--yes"] if on_purpose else []))

    def change(self, patch):
        self.command(*shlex.split(command_for({path: json.dumps(item) for path, item in leaves(patch)}))[1:])

    def test_an_assignment_sets_the_switch_also_with_a_condition(self):
        self.command("set", ".shop.nav=false", "--if-match", self.node.store.current.tag)
        assert self.value == changed((".shop.nav.enabled", False))

    def test_a_rollout_of_a_whole_value_is_refused_too(self):
        for document, harm in REFUSED_DOCUMENTS[2:]:
            assert harm in self.refusal(self.command, "rollout", json.dumps(document), "--check", "true")

    def test_a_condition_that_the_command_adds_does_not_stand_for_the_switch(self):
        assert "is off" in self.refusal(self.command, "rollout", f".shop.sale.targeting={json.dumps(PRO)}")
        assert "is off" in self.refusal(self.command, "set", ".shop.sale.targeting.if[0]=false")

    def test_an_earlier_document_needs_yes_if_it_turns_a_flag_on(self):
        self.change({"pay": {"rps": 11}})
        tag = self.node.store.current.tag
        self.change({"shop": {"coupons": False}})
        assert "turn on .shop.coupons" in self.refusal(self.command, "set", "--from-history", tag)
        self.command("set", "--from-history", tag, "--yes")
        assert self.value["shop"]["coupons"] is True

    def test_a_script_needs_yes_to_empty_a_group_however_many_keys_other_teams_have(self):
        rates = {f"r{number}": number for number in range(20)}
        others = {f"k{number}": number for number in range(400)}
        for document in ({"rates": rates}, {"rates": rates, "others": others}):
            self.hold(document)
            assert "removes 20 of 20 keys" in self.refusal(self.command, "set", ".rates={}")
            self.command("set", ".rates={}", "--yes")
            assert self.value["rates"] == {}

    def test_yes_replaces_a_group_by_a_plain_value(self):
        self.command("set", ".pay=false", "--yes")
        assert self.value == changed((".pay", False))

    def test_a_stale_copy_of_a_group_needs_yes_to_turn_a_flag_on(self):
        stale = f".shop={json.dumps(VALUE['shop'])}"
        self.change({"shop": {"coupons": False}})
        for command in ("set", "rollout"):
            assert "would turn on .shop.coupons" in self.refusal(self.command, command, stale)
        self.command("set", stale, "--yes")
        assert self.value == VALUE

    def test_a_stale_copy_of_a_group_needs_yes_to_raise_a_flag_again(self):
        stale = f".shop={json.dumps(VALUE['shop'])}"
        self.change({"shop": {"nav": {"enabled_for": {"percent": 1}}}})
        for command in ("set", "rollout"):
            assert "would give .shop.nav to more users" in self.refusal(self.command, command, stale)
        self.command("set", stale, "--yes")
        assert self.value == VALUE

    def test_a_switch_that_is_off_needs_yes_to_become_a_number(self):
        assert "their default, which may be on" in self.refusal(self.command, "set", ".shop.checkout=0")
        self.command("set", ".shop.checkout=0", "--yes")

    def test_the_undo_of_a_group_turns_none_of_its_flags_on(self):
        for group in (".shop", "."):
            self.change({"shop": {"coupons": False}})
            self.run_suggestion(self.refusal(self.command, "undo", group, "--yes"))
            assert self.value == VALUE

    def test_a_script_may_empty_an_audience(self):
        self.hold({"nav": {"enabled": True, "enabled_for": {"users": {f"u{n}": True for n in range(20)}}}})
        self.command("set", ".nav.enabled_for.users={}")
        assert self.value["nav"]["enabled_for"] == {"users": {}}

    def test_undo_with_yes_turns_a_flag_on_only_if_it_names_the_write(self):
        for kill in ("off", "off --for 1h", "0%", "--exclude users=ann"):
            self.hold(VALUE)
            self.command("flag", ".shop.nav", *kill.split())
            message = self.refusal(self.command, "undo", "--yes")
            assert "would turn on .shop.nav" in message
            self.run_suggestion(message)
            assert self.value == VALUE

    def test_undo_with_yes_does_not_make_a_permanent_kill_temporary(self):
        self.command("flag", ".shop.coupons", "off", "--for", "1h")
        self.command("flag", ".shop.coupons", "off")
        assert "would turn on .shop.coupons" in self.refusal(self.command, "undo", "--yes")

    def test_undo_with_yes_reverts_a_launch_or_a_setting(self):
        for assignment in (".shop.checkout=true", ".pay.rps=20"):
            self.command("set", assignment)
            self.command("undo", "--yes")
            assert self.value == VALUE


class BlockingTests(WholeRules, PatchRules, BlindTestCase):
    def replace(self, value, *, on_purpose=False):
        Nodes([URL], token=ADMIN).set(value, if_match="*" if on_purpose else None)

    def change(self, patch):
        Nodes([URL], token=ADMIN).patch(patch)


class TwistedTests(WholeRules, PatchRules, BlindTestCase):
    def replace(self, value, *, on_purpose=False):
        client = self.urls.twisted_client(self, token=ADMIN)
        self.urls.result_of(client.set(value, if_match="*" if on_purpose else None))

    def change(self, patch):
        self.urls.result_of(self.urls.twisted_client(self, token=ADMIN).patch(patch))


class EmbeddedTests(WholeRules, PatchRules, BlindTestCase):
    def replace(self, value, *, on_purpose=False):
        self.urls.result_of(Deferred.fromCoroutine(self.embedded().set(value, "*" if on_purpose else None, None, "")))

    def change(self, patch):
        self.urls.result_of(Deferred.fromCoroutine(self.embedded().patch(patch, None, None, "")))


class RedisTests(WholeRules, BlindTestCase):
    remedy = "IFEQ"

    def replace(self, value, *, on_purpose=False):
        client = connect(make_service(TurnReactor(), self.node, lambda: self.node.context.access.tokens))
        client.call("AUTH", ADMIN)
        condition = ("IFEQ", json.dumps(self.value)) if on_purpose else ()
        reply = client.call("SET", "value", json.dumps(value), *condition)
        if reply != b"+OK\r\n":
            raise FailureError(reply.decode())


class WebUiTests(BlindTestCase):
    """Its user has seen each change, so the node stores what the preview has shown."""

    def confirm(self, action, path, text="", query=""):
        preview = self.call("POST /v1/page/preview", {"action": action, "path": path, "text": text}).json
        conditions = urlencode({"if_key": preview["if_key"], "literal": "true"} if "if_key" in preview else {}, True)
        self.send(f"PATCH /v1/value?{conditions}&{query}", json.loads(preview["patch"]))
        return preview

    def test_an_edit_replaces_a_flag(self):
        self.confirm("set", ".shop.nav", "false")
        assert self.value == changed((".shop.nav", False))

    def test_an_edit_replaces_a_group(self):
        self.confirm("set", ".pay", "5")
        assert self.value == changed((".pay", 5))

    def test_an_edit_gives_a_killed_flag_new_rules(self):
        self.confirm("set", ".shop.sale.targeting", json.dumps(PRO))
        assert self.value == changed((".shop.sale", MENU))

    def test_turning_a_switch_off_depends_on_nothing(self):
        for path in (".shop.coupons", ".shop.nav"):
            assert "if_key" not in self.confirm("off", path)

    def test_the_preview_of_a_twin_shows_its_refusal(self):
        preview = self.call("POST /v1/page/preview", {"action": "set", "path": '."shop.checkout"', "text": "true"})
        assert ".shop.checkout is off" in preview.json["refusal"]
