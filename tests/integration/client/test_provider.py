"""`onevalue.openfeature.Provider`, through the OpenFeature SDK."""

import json
import os
import socket
import tempfile
from queue import Queue
from unittest import mock

import pytest
from openfeature import api
from openfeature.contrib.tools.flagd.core import FlagdCore
from openfeature.evaluation_context import EvaluationContext
from openfeature.event import ProviderEvent
from openfeature.exception import ErrorCode, OpenFeatureError, ProviderNotReadyError
from openfeature.provider import ProviderStatus

import onevalue
from onevalue.client.blocking.cache_file import CacheFile
from onevalue.client.responses import reading_of
from onevalue.client.streams import reconnection
from onevalue.client.streams.held_state import Held
from onevalue.client.usage.contents import contents_of
from onevalue.flags.controls import is_boolean
from onevalue.flags.export.exported_document import export
from onevalue.openfeature import Provider
from tests.lab.command_process import NOBODY
from tests.support.client.blocking_client import PATIENCE_S, BlockingClientTestCase, stream_of
from tests.support.client.scripted_node import event, raw_response, state_json

THEMES = {"state": "ENABLED", "variants": {"a": "light", "b": "dark"}, "defaultVariant": "a"}
NAV = {"enabled": True, "enabled_for": {"percent": 50, "plan": {"pro": True}}, "split": {"light": 1, "dark": 1}}


def experiment(**values):
    return {**NAV, "split": {**NAV["split"], "pinned": {"dark": {"users": ["user0"]}}, "values": values}}


DOCUMENT = {
    "metadata": {"team": "all"},
    "flags": {"sale": True},
    "shop": {
        "limits": {"rps": 100, "ratio": 0.5, "hosts": ["a"], "mode": "fast", "empty": None},
        "nav": NAV,
        "killed": {**NAV, "enabled": False},
        "launched": {**NAV, "enabled_for": {"percent": 100}},
        "child": {**NAV, "disabled_for": {"$without": ["shop.nav"]}},
        "orphan": {**NAV, "disabled_for": {"$without": ["shop.killed"]}},
        "sizes": experiment(off=0, light=1, dark=2),
        "shares": experiment(off=0.25, light=0.5, dark=1.5),
        "styles": experiment(off={}, light={"gray": 9}, dark={"gray": 1}),
        "fixed": {**THEMES, "metadata": {"team": "shop"}},
        "disabled": {**THEMES, "state": "DISABLED"},
        "hashed": {**THEMES, "targeting": {"fractional": [["a", 1], ["b", 1]]}},
        "for_pro": {**THEMES, "targeting": {"if": [{"==": [{"var": "plan"}, "pro"]}, "b", None]}},
        "unknown_variant": {**THEMES, "targeting": {"var": "plan"}},
        "invalid": {**THEMES, "defaultVariant": "c"},
    },
}
DEFAULTS = {"boolean": False, "string": "default", "integer": -1, "float": -1.5, "object": {"default": True}}
CONTEXTS = [None, *(EvaluationContext(f"user{number}", {"plan": ["pro", "free"][number % 2]}) for number in range(8))]
UNAVAILABLE = raw_response(503, {"detail": "starting"})


def outcome(resolve, *arguments):
    try:
        details = resolve(*arguments)
    except OpenFeatureError as error:
        return error.error_code
    return json.dumps(details.value), details.variant, details.reason, details.flag_metadata


class ProviderTestCase(BlockingClientTestCase):
    def setUp(self):
        super().setUp()
        self.addCleanup(api.clear_providers)
        self.client = api.get_client()


class EvaluationTests(ProviderTestCase):
    def setUp(self):
        super().setUp()
        self.provider = Provider(onevalue.FixedFlags(DOCUMENT))
        api.set_provider_and_wait(self.provider)

    def test_a_split_without_a_targeting_key_is_logged_once(self):
        nav = {"enabled": True, "enabled_for": {"percent": 100}, "split": {"a": 1, "b": 1}}
        provider = Provider(onevalue.FixedFlags({"nav": nav}))
        with self.assertLogs("onevalue") as logs:
            for _ in range(2):
                assert provider.resolve_string_details("nav.variant", "").value == "a"
        (line,) = logs.output
        assert "targeting key" in line

    def test_every_flag_resolves_as_with_flagds_provider_for_every_type(self):
        flags = export(DOCUMENT)
        reference = FlagdCore()
        reference.set_flags(flags.flagd_json().decode())
        assert "shop.nav.variant" in flags.flags
        for name in [*flags.flags, "missing"]:
            for kind, default in DEFAULTS.items():
                for context in CONTEXTS:
                    ours = outcome(getattr(self.provider, f"resolve_{kind}_details"), name, default, context)
                    theirs = outcome(getattr(reference, f"resolve_{kind}_value"), name, default, context)
                    if kind == "float" and isinstance(theirs, tuple) and theirs[1] and is_boolean(flags.flags[name]):
                        theirs = ErrorCode.TYPE_MISMATCH  # flagd's library reads true as 1.0
                    assert ours == theirs, (name, kind, context)

    def test_an_error_gives_the_default_and_its_code(self):
        codes = {
            "shop.missing": ErrorCode.FLAG_NOT_FOUND,
            "shop.nav": ErrorCode.TYPE_MISMATCH,
            "shop.invalid": ErrorCode.PARSE_ERROR,
            "shop.unknown_variant": ErrorCode.GENERAL,
        }
        for name, code in codes.items():
            details = self.client.get_string_details(name, "default", CONTEXTS[1])
            assert details.value == "default"
            assert details.error_code is code

    def test_numbers_are_converted_as_by_a_watch(self):
        api.set_provider_and_wait(Provider(onevalue.FixedFlags({"whole": 100.0, "half": 0.5})))
        assert repr(self.client.get_integer_value("whole", -1)) == "100"
        assert self.client.get_integer_details("half", -1).error_code is ErrorCode.TYPE_MISMATCH

    def test_it_logs_what_a_watch_logs(self):
        for name in ("shop.limits.rsp", "shop.limits.mode", "shop.limits.ratio", "shop.invalid", "shop.disabled"):
            onevalue.FixedFlags(DOCUMENT).get(name, -1)
            [expected] = self.take_log()
            for _ in range(2):
                assert self.client.get_integer_value(name, -1) == -1
            assert self.take_log() == [expected]

    def test_modifying_an_object_changes_no_later_result(self):
        self.client.get_object_value("shop.limits.hosts", []).clear()
        assert self.client.get_object_value("shop.limits.hosts", []) == ["a"]

    def test_anything_but_a_watch_is_refused(self):
        with pytest.raises(TypeError, match="not str"):
            Provider("http://127.0.0.1:8080")


class SelectorTests(ProviderTestCase):
    def test_a_flag_outside_the_selector_is_not_found_without_a_warning(self):
        member = self.member(stream_of(1, {"shop": {"nav": True}, "ads": {"banner": True}}))
        api.set_provider_and_wait(Provider(self.watch(member.url, select="shop")))
        assert self.client.get_boolean_value("shop.nav", default_value=False) is True
        for name in ("ads.banner", "unmoved"):
            assert self.client.get_boolean_details(name, default_value=False).error_code is ErrorCode.FLAG_NOT_FOUND
        assert self.take_log() == []

    def test_it_is_not_found_during_an_outage_either(self):
        provider = Provider(self.watch(self.member(UNAVAILABLE, b"").url, select="shop"))
        assert outcome(provider.resolve_string_details, "unmoved", "") is ErrorCode.FLAG_NOT_FOUND
        assert outcome(provider.resolve_string_details, "shop.nav", "") is ErrorCode.PROVIDER_NOT_READY

    def test_a_flag_of_a_selected_set_is_found(self):
        member = self.member(stream_of(1, {"theme": {**THEMES, "metadata": {"flagSetId": "shop"}}}))
        provider = Provider(self.watch(member.url, select="flagSetId=shop"))
        assert provider.resolve_string_details("theme", "").value == "light"

    def test_the_usage_report_marks_it_so_that_a_kill_names_the_program(self):
        member = self.member(stream_of(1, {"ads": {"banner": True}}))
        watched = self.watch(member.url, select="shop")
        outcome(Provider(watched).resolve_boolean_details, "ads.banner", True)
        [entry] = contents_of(watched._recorder)["checks"]
        assert entry["names"] == ["ads.banner"]
        assert entry["unselected"] is True


class EventTests(ProviderTestCase):
    def setUp(self):
        super().setUp()
        self.patch(reconnection, "PAUSE_MAX_S", reconnection.RETRY_MIN_S)
        self.events = {kind: Queue() for kind in ProviderEvent}

    def start(self, watched):
        try:
            api.set_provider_and_wait(Provider(watched))
        finally:  # the SDK at once calls the handler of the current status
            for kind, queue in self.events.items():
                self.client.add_handler(kind, queue.put)
                self.addCleanup(self.client.remove_handler, kind, queue.put)

    def next_event(self, kind):
        return self.events[kind].get(timeout=PATIENCE_S)

    def test_a_change_names_the_selected_flags_and_their_groups(self):
        shop = {"checkout": True, "old": 1, "same": 1}
        member = self.member(stream_of(1, {"shop": shop, "ads": 1}))
        self.start(self.watch(member.url, select="shop"))
        member.send(event(2, {"shop": shop, "ads": 2}))
        member.send(event(3, {"shop": {"checkout": False, "same": 1}, "ads": 3}))
        changed = self.next_event(ProviderEvent.PROVIDER_CONFIGURATION_CHANGED)
        assert changed.flags_changed == ["shop", "shop.checkout", "shop.old"]
        assert self.client.get_boolean_value("shop.checkout", default_value=True) is False

    def test_a_parents_kill_names_its_children_even_if_it_is_not_selected(self):
        shop = {"pay": {**NAV, "disabled_for": {"$without": ["cart"]}}, "fee": 1, "exceptions": {"fee": {"pay": 0}}}
        member = self.member(stream_of(1, {"shop": shop, "cart": True}))
        self.start(self.watch(member.url, select="shop"))
        member.send(event(2, {"shop": shop, "cart": False}))
        changed = self.next_event(ProviderEvent.PROVIDER_CONFIGURATION_CHANGED)
        assert {"shop.fee", "shop.pay", "shop.pay.variant"} <= set(changed.flags_changed)

    def test_an_outage_makes_it_stale_until_a_node_responds(self):
        member = self.member(stream_of(1, {"checkout": True}), UNAVAILABLE, b"")
        self.start(self.watch(member.url))
        self.next_event(ProviderEvent.PROVIDER_READY)
        member.connection().link.shutdown(socket.SHUT_RDWR)
        assert "starting" in self.next_event(ProviderEvent.PROVIDER_STALE).message
        assert self.client.get_boolean_value("checkout", default_value=False) is True
        member.send(stream_of(1, {"checkout": True}), index=2)
        self.next_event(ProviderEvent.PROVIDER_READY)
        assert self.client.get_provider_status() is ProviderStatus.READY

    def test_without_a_value_it_is_not_ready_until_one_arrives(self):
        member = self.member(UNAVAILABLE, b"")
        with pytest.raises(ProviderNotReadyError, match="starting"):
            self.start(self.watch(member.url))
        self.next_event(ProviderEvent.PROVIDER_ERROR)
        details = self.client.get_boolean_details("checkout", default_value=False)
        assert details.error_code is ErrorCode.PROVIDER_NOT_READY
        member.send(stream_of(1, {"checkout": True}), index=1)
        self.next_event(ProviderEvent.PROVIDER_READY)
        assert self.client.get_boolean_value("checkout", default_value=False) is True
        assert self.next_event(ProviderEvent.PROVIDER_CONFIGURATION_CHANGED).flags_changed == ["checkout"]

    def test_it_starts_from_the_cache_file_and_becomes_stale(self):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        CacheFile(directory, onevalue.Nodes([NOBODY]).urls).save(Held(reading_of(state_json(4, {"checkout": False}))))
        self.start(self.watch(NOBODY, cache_dir=directory))
        assert self.client.get_boolean_value("checkout", default_value=True) is False
        self.next_event(ProviderEvent.PROVIDER_STALE)

    def test_a_process_that_was_forked_without_hooks_during_the_initialization_becomes_ready(self):
        member = self.member(stream_of(1, {"checkout": False}))
        watched = self.watch(member.url)
        provider = Provider(watched)
        statuses = []
        provider.attach(lambda _provider, status, _details: statuses.append(status))
        with mock.patch("os.getpid", return_value=os.getpid() + 1):
            provider.get_provider_hooks()
            watched.stop()
        assert statuses[0] is ProviderEvent.PROVIDER_READY

    def test_its_own_watch_ends_with_the_shutdown_and_can_start_again(self):
        member = self.member(stream_of(1, {"checkout": True}), stream_of(2, {"checkout": False}))
        self.enterContext(mock.patch.dict(os.environ, ONEVALUE_URL=member.url))
        provider = Provider()
        api.set_provider_and_wait(provider)
        api.clear_providers()
        assert member.connection().closed.wait(PATIENCE_S)
        api.set_provider_and_wait(provider)
        assert self.client.get_boolean_value("checkout", default_value=True) is False
