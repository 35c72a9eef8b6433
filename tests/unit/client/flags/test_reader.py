"""`enabled`, through the stand-in that evaluates flags as a watch does."""

import logging
import random
import threading
from collections import OrderedDict, UserString, deque
from concurrent.futures import ThreadPoolExecutor
from copy import deepcopy
from decimal import Decimal
from itertools import product
from types import SimpleNamespace
from unittest import TestCase, mock
from uuid import UUID

import onevalue
from onevalue.client.flags import reader as module
from onevalue.flags.export import exported_flag

VARIANTS = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
RULE = {"fractional": [["on", 50], ["off", 50]]}


def evaluations(flags, name):
    return [flags.enabled(name, "7", default=default) for default in (False, True)]


class MembershipTests(TestCase):
    def test_flags_settings_and_groups_exist_whatever_their_value(self):
        flags = onevalue.FixedFlags({"shop": {"checkout": False, "rps": 0}, "flags": {"sale": True}})
        for name in ("shop.checkout", ".shop.checkout", "shop.rps", "shop", "sale"):
            assert name in flags

    def test_a_missing_name_gets_no_warning(self):
        with self.assertNoLogs("onevalue"):
            for value in (None, 7, {"shop": {"checkout": True}}):
                assert "checkout" not in onevalue.FixedFlags(value)
                assert 7 not in onevalue.FixedFlags(value)


class NotAvailable:
    """Like `pandas.NA`, it is the result of each comparison, and has no truth value."""

    __hash__ = object.__hash__

    def __eq__(self, _other):
        return self

    def __ne__(self, _other):
        return self

    def __bool__(self):
        raise TypeError("no truth value")

    def __repr__(self):
        return "<NA>"


class MissingValueTests(TestCase):
    VALUES = (float("nan"), Decimal("NaN"), Decimal("sNaN"), NotAvailable())
    RULES = (
        {"org": {"not": "acme"}},
        {"org": ["nan", "NaN", "<NA>"]},
        {"org": {"starts_with": "<"}},
        {"org": {"below": 5}},
        {"org": {"version_below": "5"}},
        {"percent": 100, "percent_by": "org"},
    )

    def test_no_rule_lets_them_in(self):
        for rule, value in product(self.RULES, self.VALUES):
            flags = onevalue.FixedFlags({"nav": {"enabled": True, "enabled_for": {"rules": {"one": rule}}}})
            assert flags.enabled("nav", "ann", org=value, default=True) is False, (rule, value)

    def test_a_rule_that_excludes_keeps_them_out(self):
        exclusions = {"rules": {"one": {"org": "acme"}}}
        flags = onevalue.FixedFlags(
            {"nav": {"enabled": True, "enabled_for": {"percent": 100}, "disabled_for": exclusions}}
        )
        assert flags.enabled("nav", "ann", org=1.5)
        for value in self.VALUES:
            assert not flags.enabled("nav", "ann", org=value), value

    def test_they_are_no_user(self):
        flags = onevalue.FixedFlags({"nav": {"enabled": True, "enabled_for": {"percent": 99.9}}})
        assert flags.enabled("nav", 1.5)
        for value in self.VALUES:
            assert not flags.enabled("nav", value), value


class EnabledTests(TestCase):
    def test_a_default_in_the_place_of_the_user_is_logged_once_for_any_flag(self):
        flags = onevalue.FixedFlags({"plain": False, "off": {"enabled": False, "enabled_for": {"percent": 5}}})
        for name in ("missing", "plain", "off"):
            with self.assertLogs("onevalue") as logs:
                for user in ("ann", True, True):
                    assert flags.enabled(name, user) is False
            assert "".join(logs.output).count("default=True") == 1

    def test_a_plain_boolean_ignores_the_default_and_the_user(self):
        flags = onevalue.FixedFlags({"shop": {"checkout": False}, "flags": {"sale": True}})
        assert evaluations(flags, "shop.checkout") == evaluations(flags, ".shop.checkout") == [False, False]
        assert evaluations(flags, "sale") == [True, True]

    def test_an_audience_matches_users_and_attributes_until_the_flag_is_off(self):
        nav = {"enabled": True, "enabled_for": {"users": {"7": True}, "plan": {"pro": True}, "name": {"ann": True}}}
        flags = onevalue.FixedFlags({"nav": nav})
        assert flags.enabled("nav", user=7)
        assert flags.enabled("nav", user="8", plan="pro")
        assert flags.enabled("nav", name="ann")
        assert not flags.enabled("nav", user="8", plan="free", default=True)
        flags.value = {"nav": {**nav, "enabled": False}}
        assert evaluations(flags, "nav") == [False, False]

    def test_an_object_that_prints_as_its_address_is_absent_and_logged_once(self):
        flags = onevalue.FixedFlags({"nav": {"enabled": True, "enabled_for": {"percent": 99, "plan": "pro"}}})
        with self.assertLogs("onevalue", logging.WARNING) as logs:
            users = [object() for _ in range(20)]
            assert not any(flags.enabled("nav", user, plan=user) for user in users)
        (line,) = [line for line in logs.output if "address" in line]
        assert "memory address" in line

    def test_any_collection_is_a_list(self):
        class QuerySet:
            def __len__(self):
                return 2

            def __iter__(self):
                return iter([("staff",), ("blocked",)])

        nav = {"enabled": True, "enabled_for": {"percent": 100}, "disabled_for": {"group": "blocked"}}
        flags = onevalue.FixedFlags({"nav": nav})
        assert flags.enabled("nav", "7", group=deque(["staff"]))
        for groups in (QuerySet(), deque(["blocked"]), {1: "blocked"}.values(), UserString("blocked")):
            assert not flags.enabled("nav", "7", group=groups)

    def test_an_anonymous_user_is_no_user_and_a_record_is_logged_once(self):
        flags = onevalue.FixedFlags({"nav": {"enabled": True, "enabled_for": {"percent": 99}}})
        assert not any(flags.enabled("nav", SimpleNamespace(is_anonymous=True, id=number)) for number in range(5))
        with self.assertLogs("onevalue", logging.WARNING) as logs:
            assert any([flags.enabled("nav", SimpleNamespace(id=7, visits=number)) for number in range(5)])  # noqa: C419  # all calls
        (line,) = logs.output
        assert "Pass its id" in line

    def test_other_objects_count_as_they_print(self):
        flags = onevalue.FixedFlags({"nav": {"enabled": True, "enabled_for": {"percent": 50}}})
        for user in [*(UUID(int=number) for number in range(20)), *(("acme", number) for number in range(20))]:
            assert flags.enabled("nav", user) == flags.enabled("nav", str(user))

    def test_an_attribute_that_no_entry_names_is_not_touched(self):
        flags = onevalue.FixedFlags({"nav": {"enabled": True, "enabled_for": {"plan": "pro"}}})
        lazy_query = mock.MagicMock()
        assert flags.enabled("nav", plan="pro", orders=lazy_query)
        assert lazy_query.mock_calls == []

    def test_a_flag_in_flagds_format_needs_no_provider_without_rules_or_while_it_is_off(self):
        off = {**VARIANTS, "targeting": {"if": [True, "off", RULE]}}
        flags = onevalue.FixedFlags({"shop": {"static": VARIANTS, "killed": off}})
        assert evaluations(flags, "shop.static") == [True, True]
        assert evaluations(flags, "shop.killed") == [False, False]

    def test_anything_else_is_the_default_with_one_warning(self):
        shop = {"limit": 1, "rules": {**VARIANTS, "targeting": RULE}, "broken": {**VARIANTS, "defaultVariant": "no"}}
        reasons = {"limit": "not a boolean", "rules": "OpenFeature", "broken": "is invalid", "typo": "does not exist"}
        shop["almost"] = {"enabled": True, "description": "Kill switch"}
        reasons["almost"] = "enabled_for"
        for name, reason in reasons.items():
            flags = onevalue.FixedFlags({"shop": shop})
            with self.assertLogs("onevalue", logging.WARNING) as logs:
                assert evaluations(flags, f"shop.{name}") == [False, True]
                flags.value = {"shop": shop, "other": 1}
                assert evaluations(flags, f"shop.{name}") == [False, True]
            (line,) = logs.output
            assert reason in line

    def test_names_from_user_input_do_not_grow_the_cache_or_the_log(self):
        with mock.patch.object(module, "NAMES_MAX", 3), self.assertLogs("onevalue") as logs:
            flags = onevalue.FixedFlags({"on": True})
            assert not any(flags.enabled(f"name{number}") for number in range(10))
            assert flags.enabled("on")
        assert len(logs.output) == len(flags._prepared[2]) == 3


class ContextTests(TestCase):
    def test_a_split_without_a_user_is_logged_once(self):
        flags = onevalue.FixedFlags(
            {"nav": {"enabled": True, "enabled_for": {"percent": 100}, "split": {"a": 1, "b": 1}}}
        )
        with self.assertLogs("onevalue") as logs:
            assert {flags.variant("nav", user_id=number) for number in range(9)} == {"a"}
        (line,) = logs.output
        assert "Pass user=" in line

    def test_a_split_with_one_winner_needs_no_user(self):
        flags = onevalue.FixedFlags(
            {"nav": {"enabled": True, "enabled_for": {"percent": 100}, "split": {"a": 0, "b": 1}}}
        )
        with self.assertNoLogs("onevalue"):
            assert flags.variant("nav") == "b"

    def test_every_method_takes_attributes_that_are_named_like_its_parameters(self):
        rules = {"pro": {"user.plan": "pro", "default": "yes"}}
        nav = {"enabled": True, "enabled_for": {"rules": rules}, "split": {"a": 1}}
        flags = onevalue.FixedFlags({"nav": nav, "limit": 1, "exceptions": {"limit": {"nav": 2}}})
        context = {"user": 7, "user_": {"plan": "pro"}, "default_": "yes"}
        assert flags.enabled("nav", **context)
        assert flags.variant("nav", **context) == "a"
        assert flags.get("limit", 0, **context) == 2

    def test_the_advice_for_a_missing_attribute_is_one_line_of_python(self):
        for attribute, advice in {"user.plan": "user_={'plan': ...}", "a\nb": r"**{'a\nb': ...}"}.items():
            flags = onevalue.FixedFlags({"nav": {"enabled": True, "enabled_for": {attribute: "pro"}}})
            with self.assertLogs("onevalue") as logs:
                flags.enabled("nav", 7)
            (line,) = logs.output
            assert line.endswith(advice)
            assert line.isprintable()


class FixedFlagsTests(TestCase):
    def test_a_read_does_not_visit_unrelated_keys(self):
        visits = []

        class Unrelated(str):
            __slots__ = ()

            def __repr__(self):
                visits.append(self)
                return "unrelated"

        flags = onevalue.FixedFlags({"shop": {"checkout": True, "other": Unrelated()}})
        assert flags.enabled("shop.checkout")
        assert flags.get("shop.checkout")
        assert visits == []

    def test_after_any_change_in_place_it_agrees_with_a_new_reader(self):
        staff = {"enabled": True, "enabled_for": {"segments": ["staff"]}, "split": {"a": 1}}
        child = {**staff, "enabled_for": {"percent": 100}, "disabled_for": {"$without": ["cart"]}}
        choices = {
            "cart": [True, False, staff, child],
            "nav": [True, staff, child, child, {**VARIANTS, "targeting": {"$ref": "rule"}}],
            "limit": [1, 2],
            "shop.limit": [3],
            "exceptions": [{"limit": {"nav": 4}}, {"limit": {"nav": 5}}, {"limit": {"nav": 5}, "enabled_for": {}}],
            "segments": [{"staff": {"users": ["7"]}}, {"staff": {"plan": ["pro"]}}],
            "$evaluators": [{"rule": {"if": [True, variant]}} for variant in ("on", "off")],
        }
        rng = random.Random(1)

        def read(reader, name):
            return reader.get(name, user=7), reader.enabled(name, 7), reader.variant(name, 7)

        for name in (
            "nav",
            ".shop.nav",
            "shop.nav.variant",
            "limit",
            "shop.limit",
            "flags.limit",
            "shop",
            "shop.segments",
        ):
            document = {"shop": {}, "flags": {}}
            flags = onevalue.FixedFlags(document)
            for _ in range(60):
                group = rng.choice([document, document["shop"], document["flags"]])
                key = rng.choice([*choices])
                group[key] = deepcopy(rng.choice(choices[key]))
                if rng.random() < 0.3:
                    del group[key]
                assert read(flags, name) == read(onevalue.FixedFlags(document), name), (name, document)

    def test_a_change_in_place_applies_also_after_a_read(self):
        for group in (dict, OrderedDict):
            flags = onevalue.FixedFlags({"shop": group(checkout=True)})
            assert flags.enabled("shop.checkout")
            with mock.patch.dict(flags.value["shop"], checkout=False):
                assert not flags.enabled("shop.checkout", default=True)
            assert flags.enabled("shop.checkout")

    def test_a_change_to_an_equal_value_of_another_type_applies(self):
        flags = onevalue.FixedFlags({"limit": 1})
        assert flags.get("limit") == 1
        flags.value["limit"] = True
        assert flags.get("limit") is True


class PreparationTests(TestCase):
    def test_concurrent_first_checks_prepare_one_document_and_only_their_flag(self):
        document = {f"f{number}": {"enabled": True, "enabled_for": {"percent": 100}} for number in range(20)}
        all_have_read = threading.Barrier(4, timeout=60)

        class Reader(onevalue.FlagReader):
            def _document(self):
                all_have_read.wait()
                return document

        flags = Reader()
        with (
            mock.patch.object(module, "export", wraps=module.export) as export,
            mock.patch.object(exported_flag, "FlagAudience", wraps=exported_flag.FlagAudience) as parse,
            ThreadPoolExecutor(4) as pool,
        ):
            assert all(pool.map(flags.enabled, ["f7"] * 4))
        assert export.call_count == 1
        assert {call.args[1] for call in parse.call_args_list} == {"f7"}
