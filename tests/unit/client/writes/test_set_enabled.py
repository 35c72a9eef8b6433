"""One table of the rules for turning a flag on and off, for the command, each library and the web UI."""

import json
import os
from unittest.mock import patch
from urllib.parse import urlencode

import pytest
from twisted.internet.defer import Deferred
from twisted.logger import capturedLogs

import onevalue
from onevalue import ClientError, FixedFlags, Nodes, RefusedError, aio
from onevalue.client.environment import program_name
from onevalue.client.writes import findings_log
from onevalue.client.writes.findings_log import FindingsLog
from onevalue.common.protocol.limits import WRITE_ATTEMPTS_MAX
from onevalue.common.types import Generation
from onevalue.document.key_tags import KeyTag
from onevalue.store.state import State
from tests.support.client.awkward_messages import RECORDED_MESSAGES
from tests.support.client.one_node import URL, FailureError, OneNodeTestCase
from tests.support.client.simulated_urls import Other
from tests.support.golden import check_wording
from tests.support.web.node import WebNode
from tests.support.web.secured_node import ADMIN

NAV = {"enabled": True, "enabled_for": {"percent": 10}, "disabled_for": {"users": {"initech": True}}}
RULES = {"in": [{"var": "plan"}, ["pro"]]}
MENU = {"state": "ENABLED", "variants": {"true": True, "false": False}, "defaultVariant": "false", "targeting": RULES}
THEME = {"state": "ENABLED", "variants": {"dark": "dark"}, "defaultVariant": "dark"}
VALUE = {"shop": {"checkout": True, "nav": NAV, "menu": MENU, "theme": THEME, "banner": "false"}}


class SwitchTestCase(OneNodeTestCase):
    initial_value = VALUE

    def use_node_without_tokens(self):
        self.node = WebNode(state=State(Generation(1), VALUE))
        self.token = None

    def write(self, changes, query=""):
        response = self.node.call(ADMIN, f"PATCH /v1/value{query}", changes)
        assert response.status == 200, response.body
        return response.json

    @property
    def tag_of_nav(self):
        """With this condition, a patch replaces the flag instead of setting its switch."""
        return KeyTag.of(self.value, ("shop", "nav")).text

    def programs_get(self, name):
        return FixedFlags(self.value).enabled(name, default=None)


class Rules:
    """What holds for every caller. `switch` takes the name that programs read."""

    def test_off_and_on_keep_the_audience(self):
        self.switch("shop.nav", enabled=False)
        assert self.value["shop"]["nav"] == {**NAV, "enabled": False}
        self.switch("shop.nav", enabled=True)
        assert self.value == VALUE

    def test_off_and_on_keep_flagds_rules(self):
        self.switch("shop.menu", enabled=False)
        assert self.programs_get("shop.menu") is False
        self.switch("shop.menu", enabled=True)
        assert self.value == VALUE

    def test_a_plain_switch_stays_plain_and_gets_no_second_key(self):
        self.switch("shop.checkout", enabled=False)
        assert self.value == {"shop": {**VALUE["shop"], "checkout": False}}

    def test_what_is_not_a_switch_is_an_error_that_writes_nothing(self):
        tag = self.node.store.current.tag
        for name in ("shop.chekout", "shop.banner", "shop", "shop.nav.enabled_for"):
            with pytest.raises(FailureError):
                self.switch(name, enabled=False)
        assert self.node.store.current.tag == tag

    def test_off_also_writes_the_key_that_hides_the_flag(self):
        for hiding in ({"shop.checkout": True}, {"flags": {"shop.checkout": MENU}}):
            self.setUp()
            generation = self.write(hiding)["generation"]
            self.switch("shop.checkout", enabled=False)
            assert self.programs_get("shop.checkout") is False
            assert self.value["shop"]["checkout"] is False
            assert self.node.store.current.generation == generation + 1

    def test_off_fails_after_its_write_if_the_hiding_key_is_no_switch(self):
        self.write({"shop.checkout": "yes"})
        with pytest.raises(FailureError, match=r'\."shop.checkout"'):
            self.switch("shop.checkout", enabled=False)
        assert self.value["shop"]["checkout"] is False


class TokenRules(Rules):
    def test_off_fails_after_its_write_if_the_hiding_key_is_outside_the_scope(self):
        self.token = self.node.create("shop", write=[".shop"])
        self.write({"shop.checkout": True})
        with pytest.raises(FailureError, match=r'\."shop.checkout"'):
            self.switch("shop.checkout", enabled=False)
        assert self.value["shop"]["checkout"] is False
        assert self.value["shop.checkout"] is True

    def test_off_succeeds_if_the_key_outside_the_scope_is_off_already(self):
        self.token = self.node.create("shop", write=[".shop"])
        self.write({"shop.checkout": False})
        self.switch("shop.checkout", enabled=False)
        assert self.value["shop"]["checkout"] is False

    def test_another_teams_flag_is_refused(self):
        self.token = self.node.create("pay", write=[".pay"])
        with pytest.raises(FailureError):
            self.switch("shop.checkout", enabled=False)
        assert self.value == VALUE


class UnattendedRules:
    """What holds for the callers that have no confirmation with a preview."""

    def test_no_message_blocks_a_switch(self):
        for message, recorded in {**RECORDED_MESSAGES, "Gr\udcc3": "Gr?"}.items():
            self.write({"shop": {"checkout": True}})
            self.switch("shop.checkout", enabled=False, message=message)
            assert self.programs_get("shop.checkout") is False
            assert self.node.store.current.message == recorded

    def test_a_switch_does_not_drop_the_flag_that_its_override_hides(self):
        self.write({"shop": {"nav": False}}, f"?for=600&literal=true&if_key={self.tag_of_nav}")
        assert self.value["shop"]["nav"] is False
        self.switch("shop.nav", enabled=True)
        self.run_for(700)
        assert self.value["shop"]["nav"] == NAV


class HttpRules(TokenRules, UnattendedRules):
    def change_rules_before_each_patch(self, count):
        plans = [f"plan-{number}" for number in range(count)]

        def change():
            if plans:
                self.write({"shop": {"menu": {"targeting": {"in": [{"var": "plan"}, [plans.pop()]]}}}})

        self.before_patch = change

    def test_off_keeps_a_concurrent_change_of_the_rules(self):
        self.change_rules_before_each_patch(1)
        self.switch("shop.menu", enabled=False)
        assert self.programs_get("shop.menu") is False
        assert "plan-0" in json.dumps(self.value)

    def test_a_busy_cluster_does_not_block_off(self):
        self.change_rules_before_each_patch(WRITE_ATTEMPTS_MAX)
        self.switch("shop.menu", enabled=False)
        assert self.programs_get("shop.menu") is False

    def test_off_is_repeated_while_the_node_behind_a_proxy_restarts(self):
        node = self.servers[URL]
        restarting = Other(503)
        start = node.start
        refusals = iter(range(3))

        def refuse_writes(request):
            is_refused = request.method == "PATCH" and next(refusals, None) is not None
            return restarting.start(request) if is_refused else start(request)

        node.start = refuse_writes
        self.switch("shop.checkout", enabled=False)
        assert self.programs_get("shop.checkout") is False


class LibraryRules:
    """`call` calls a method of the library, and `logged` returns what it logs meanwhile."""

    def switch(self, name, *, enabled, message=None):
        try:
            self.call("set_enabled", name, enabled, message=message)
        except ClientError as error:
            raise FailureError(error) from None

    def authors(self, **options):
        """Return the authors that each kind of write records."""
        writes = (("set_enabled", "shop.checkout", True), ("patch", {"a": 1}), ("set", {**VALUE, "a": 2}))
        return {self.call(*write, **options).state.author for write in writes}

    def test_the_default_author_is_the_program(self):
        self.use_node_without_tokens()
        assert self.authors() == {program_name()}
        with patch.dict(os.environ, {"ONEVALUE_PROGRAM": "breaker"}):
            assert self.authors() == {"breaker"}

    def test_an_empty_author_stays_empty(self):
        self.use_node_without_tokens()
        assert self.authors(author="") == {""}

    def test_no_author_blocks_a_write(self):
        self.use_node_without_tokens()
        assert self.authors(author="ann\n" + "é" * 64) == {"ann " + "é" * 30}

    def test_a_message_need_not_be_a_string(self):
        for number, message in enumerate((OSError("disk\nfull"), b"disk\nfull")):
            assert self.call("patch", {"a": number}, message=message).state.message == "disk full"

    def test_only_a_boolean_is_accepted(self):
        for name, enabled in (("shop.checkout", "false"), ("shop.checkout", 0), ("shop.checkout", None), (7, False)):
            with pytest.raises(TypeError):
                self.call("set_enabled", name, enabled)
        assert self.value == VALUE

    def test_a_flag_with_other_variants_is_refused(self):
        with pytest.raises(RefusedError, match="not booleans"):
            self.call("set_enabled", "shop.theme", False)
        assert self.value == VALUE

    def test_a_flag_inside_a_list_is_refused(self):
        self.write({"flags": [{"key": "sale", **MENU}]})
        with pytest.raises(RefusedError, match="inside a list"):
            self.call("set_enabled", "sale", False)

    def test_the_names_are_those_that_programs_read(self):
        self.write({"flags": {"sale": True}})
        for name in ("sale", "flags.sale", ".shop.checkout"):
            for enabled in (False, True):
                written = self.call("set_enabled", name, enabled)
                assert FixedFlags(written.value).enabled(name, default=None) is enabled

    def test_a_patch_that_is_a_trap_is_written_and_logged_once(self):
        def fall_into_traps():
            for _ in range(2):
                for changes in ({"shop": {"nav": 0}}, {"shop.menu": True}, {"shop": {"checkout": "false"}}):
                    self.call("patch", changes)
                self.node.call(ADMIN, "PUT /v1/value", VALUE)

        lines = self.logged(fall_into_traps)
        assert len(lines) == 3
        check_wording("\n".join(lines))


class CommandTests(HttpRules, SwitchTestCase):
    def switch(self, name, *, enabled, message=""):
        self.command("flag", f".{name}", "on" if enabled else "off", "-m", message)


class BlockingTests(LibraryRules, HttpRules, SwitchTestCase):
    def setUp(self):
        super().setUp()
        self.nodes = Nodes([URL])

    def call(self, method, *arguments, **options):
        self.nodes.token = self.token
        return getattr(self.nodes, method)(*arguments, **options)

    def logged(self, function):
        with self.assertLogs("onevalue") as logs:
            function()
        return [record.getMessage() for record in logs.records]

    def test_the_module_and_aio_have_the_method(self):
        assert onevalue.set_enabled.__wrapped__.__func__ is Nodes.set_enabled
        assert aio.set_enabled.__wrapped__ is Nodes.set_enabled

    def test_the_name_of_a_watch_is_the_default_author(self):
        self.use_node_without_tokens()
        self.nodes.watch(name="shop").stop()
        assert self.authors() == {"shop"}

    def test_the_message_is_recorded(self):
        self.nodes.token = ADMIN
        assert self.nodes.set_enabled("shop.checkout", enabled=False, message="INC-412").state.message == "INC-412"


class TwistedLogs:
    def logged(self, function):
        with capturedLogs() as events:
            function()
        return [event["text"] for event in events if event.get("log_format") == "{text}"]


class TwistedTests(LibraryRules, HttpRules, TwistedLogs, SwitchTestCase):
    def setUp(self):
        super().setUp()
        self.client = None

    def call(self, method, *arguments, **options):
        self.client = self.client or self.urls.twisted_client(self, token=self.token)
        return self.urls.result_of(getattr(self.client, method)(*arguments, **options))


class EmbeddedTests(LibraryRules, Rules, UnattendedRules, TwistedLogs, SwitchTestCase):
    def setUp(self):
        super().setUp()
        self.own = None

    def call(self, method, *arguments, author=None, message=""):
        self.own = self.own or self.embedded()
        if method == "set_enabled":
            work = self.own.set_enabled(arguments[0], author, message, enabled=arguments[1])
        else:
            work = getattr(self.own, method)(*arguments, None, author, message)
        return self.urls.result_of(Deferred.fromCoroutine(work))


class WebUiTests(TokenRules, SwitchTestCase):
    def switch(self, name, *, enabled):
        """Do what the browser does."""
        preview = self.node.call(
            self.token, "POST /v1/page/preview", {"path": name, "action": "on" if enabled else "off"}
        )
        if preview.status != 200:
            raise FailureError(preview.json["detail"])
        query = urlencode({"if_key": preview.json.get("if_key", [])}, doseq=True)
        assert self.node.call(self.token, f"PATCH /v1/value?{query}", json.loads(preview.json["patch"])).status == 200
        if "unfinished" in preview.json:
            assert preview.json["unfinished"] in preview.json["warnings"]
            raise FailureError(preview.json["unfinished"])


class FindingsTests(SwitchTestCase):
    def codes_of(self, changes):
        written = self.write(changes)
        assert "warnings" not in written
        return [(finding["code"], finding["path"]) for finding in written.get("findings", ())]

    def test_a_node_reports_a_dropped_audience(self):
        written = self.write({"shop": {"nav": False}}, f"?literal=true&if_key={self.tag_of_nav}")
        assert [(found["code"], found["path"]) for found in written["findings"]] == [("replaced_flag", ".shop.nav")]

    def test_a_node_reports_each_way_to_hide_a_flag(self):
        assert self.codes_of({"shop.checkout": True}) == [("hidden_flag", ".shop.checkout")]
        assert self.codes_of({"flags": {"shop": {"nav": True}}}) == [("hidden_flag", ".shop.nav")]

    def test_harmless_writes_get_no_finding(self):
        for changes in (
            {"shop": {"checkout": False}},
            {"a.b": True},
            {"shop": {"nav": None}},
            {"flags": {"new": True}},
        ):
            assert self.codes_of(changes) == []

    def test_the_log_of_findings_is_bounded(self):
        self.patch(findings_log, "REMEMBERED_MAX", 2)
        lines = []
        log = FindingsLog(lines.append)
        for text in "abcba":
            log.add({"findings": [{"text": text}, "not a finding"]})
        assert [line[-1] for line in lines] == [*"abca"]
