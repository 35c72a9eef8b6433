"""What an import from Unleash writes and says. tests/e2e/commands compares its results with the SDK's."""

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.flags.reader import FixedFlags
from onevalue.flags.imports.fields import FormatError
from onevalue.flags.imports.notes import Kind
from onevalue.flags.imports.services import UNLEASH, import_flags
from onevalue.flags.imports.yaml_file import document_of
from tests.support.flags.imports.unleash import (
    as_tables,
    constrained,
    constraint,
    environment,
    feature,
    rollout,
    variant,
)

STAFF = {"id": 1, "name": "staff", "constraints": [constraint("userId", "IN", "ann")]}
WALLET = environment({"wallet": feature(constrained(segments=[1]), description="Pay with credit")}, [STAFF])


class ImportTestCase(SynchronousTestCase):
    def load(self, data, group=None):
        imported = import_flags(UNLEASH, data, group)
        self.notes = {flag.path[-1]: flag.notes for flag in imported.flags}
        self.flags = FixedFlags(document_of(imported))
        return self.flags.value

    def convert(self, **features):
        return self.load(environment(features))["shop"]

    def kinds(self, name):
        return {note.kind for note in self.notes[name]}

    def users_of(self, name):
        return {user for user in range(600) if self.flags.enabled(f"shop.{name}", user=user, org=f"org-{user}")}


class StrategyTests(ImportTestCase):
    def test_each_project_is_a_group_and_segments_are_at_the_top(self):
        wallet = {"enabled": True, "description": "Pay with credit", "enabled_for": {"segments": ["staff_1"]}}
        assert self.load(WALLET) == {"shop": {"wallet": wallet}, "segments": {"staff_1": {"users": ["ann"]}}}

    def test_a_given_group_takes_the_flags_and_the_segments(self):
        assert [*self.load(WALLET, ("old", "eu"))["old"]["eu"]] == ["wallet", "segments"]

    def test_flags_of_one_group_select_the_same_users(self):
        for stickiness in ("default", "org"):
            small = feature(rollout(30, stickiness))
            self.convert(a=small, b=small, large=feature(rollout(60, stickiness)))
            assert self.users_of("a") == self.users_of("b")
            assert self.users_of("a") < self.users_of("large")
            assert 320 < len(self.users_of("large")) < 400
            assert self.kinds("a") == {Kind.PARTIAL}

    def test_two_groups_of_one_flag_select_independently(self):
        self.convert(a=feature(rollout(50, group="a-b"), rollout(50, group="a.b")))
        assert 410 < len(self.users_of("a")) < 490

    def test_each_field_that_unleash_supplies_gets_a_hint(self):
        office = constrained(constraint("remoteAddress", "IN", "192.0.2.1"))
        self.convert(a=feature(rollout(100, "sessionId")), b=feature(office))
        assert self.kinds("a") == {Kind.HINT}
        assert self.kinds("b") == {Kind.HINT}

    def test_not_in_needs_its_field_and_says_so(self):
        self.convert(a=feature(constrained(constraint("country", "NOT_IN", "NO"))))
        assert [note.missing_attribute for note in self.notes["a"]] == ["country"]

    def test_a_disabled_strategy_admits_nobody(self):
        assert self.convert(a=feature(constrained(disabled=True)))["a"]["enabled_for"] == {"percent": 0}

    def test_a_parent_in_another_project_needs_one_group_for_both(self):
        data = environment({"a": feature(dependencies=[{"feature": "b"}]), "b": feature(project="ads")})
        assert self.load(data)["shop"]["a"]["enabled_for"] == {"percent": 0}
        assert self.load(data, ("all",))["all"]["a"]["disabled_for"] == {"$without": ["all.b"]}


class VariantTests(ImportTestCase):
    def test_payloads_become_values_and_overrides_pins(self):
        tester = [{"contextName": "userId", "values": ["qa1"]}]
        variants = [variant("small", 900, {"rps": 1}), variant("large", 100, {"rps": 9}, overrides=tester)]
        assert self.convert(a=feature(variants=variants))["a"]["split"] == {
            "small": 900,
            "large": 100,
            "pinned": {"large": {"users": ["qa1"]}},
            "values": {"small": {"rps": 1}, "large": {"rps": 9}, "off": {}},
        }

    def test_inexpressible_variants_leave_the_flag_itself_exact(self):
        for variants in (
            [variant("a", 500, "text"), variant("b", 500, 1)],
            [variant("a", 1000) | {"payload": {"type": "json", "value": "{"}}],
            [variant("a", 0)],
        ):
            assert self.convert(a=feature(variants=variants))["a"] == {"enabled": True, "enabled_for": {"percent": 100}}
            assert self.kinds("a") == {Kind.LEFT_OUT}


class FormatTests(ImportTestCase):
    def test_a_flag_without_enabled_is_off_as_in_unleash(self):
        data = environment({"a": feature(), "b": feature()})
        tables = as_tables(data)
        del data["features"][0]["enabled"]
        del tables["featureEnvironments"][0]["enabled"]
        for each in (data, tables):
            assert self.load(each)["shop"]["a"]["enabled"] is False
            assert self.kinds("a") == {Kind.HINT}

    def test_a_segment_that_is_only_named_admits_nobody(self):
        self.load(as_tables(WALLET) | {"segments": [{"id": 1, "name": "staff"}]})
        assert not self.flags.enabled("shop.wallet", user="ann")
        assert self.kinds("wallet") == {Kind.NARROWER}

    def test_an_export_without_the_strategies_of_a_flag_admits_nobody(self):
        self.load(as_tables(WALLET) | {"featureStrategies": []})
        assert not self.flags.enabled("shop.wallet", user="ann")

    def test_an_export_of_the_whole_state_keeps_its_segments(self):
        state = as_tables(WALLET) | {"featureStrategySegments": [{"featureStrategyId": "s", "segmentId": 1}]}
        [strategy] = state["featureStrategies"]
        strategy.update(id="s", strategyName=strategy.pop("name"), segments=[])
        assert self.load(state) == self.load(WALLET)

    def test_other_files_are_refused(self):
        tables = as_tables(WALLET)
        tables["featureEnvironments"][0]["environment"] = "development"
        for data, words in [
            (tables, "several environments"),
            ({"features": [{"name": "nav", "strategies": []}]}, "no flag has the field enabled"),
            ({"features": [{"name": "nav", "enabled": True}]}, "nav, the field strategies is missing"),
            (environment({"nav": feature(enabled="true")}), "nav, enabled must be"),
            (environment({"nav": feature(archived=True)}), "no flags"),
            ({"features": WALLET["features"] * 2}, "two flags"),
            ({"events": []}, "delta API"),
        ]:
            with pytest.raises(FormatError, match=words):
                import_flags(UNLEASH, data)
