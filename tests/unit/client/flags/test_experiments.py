"""A split's values and exposures, through `variant`, `get` and the OpenFeature provider."""

from copy import deepcopy
from unittest import TestCase

import pytest
from openfeature.evaluation_context import EvaluationContext
from openfeature.exception import TypeMismatchError

from onevalue import Exposure, FixedFlags
from onevalue.client.flags.last_known import LastKnownFlags
from onevalue.openfeature import Provider

VALUES = {"off": {"rps": 1}, "control": {"rps": 10}, "green": {"rps": 100}}
BUTTON = {
    "enabled": True,
    "enabled_for": {"percent": 100},
    "disabled_for": {"users": ["outsider"], "$without": ["shop.cart"]},
    "split": {"control": 50, "green": 50, "by": "org", "pinned": {"green": {"users": ["qa1"]}}, "values": VALUES},
}
NAME = "shop.button.variant"

CHECKS = {
    "control": ("ann", {"org": "acme"}),
    "green": ("ann", {"org": "initech"}),
    "pinned green": ("qa1", {"org": "acme"}),
    "default control": ("ann", {}),
    "off": ("outsider", {"org": "acme"}),
}
"""A user and attributes that get each label."""


def by_variant(flags, user, attributes):
    return flags.variant(".shop.button", user, **attributes)


def by_get(flags, user, attributes):
    return flags.get(NAME, {}, user=user, **attributes)


def by_provider(flags, user, attributes):
    return Provider(flags).resolve_object_details(NAME, {}, EvaluationContext(user, attributes))


class ExperimentTestCase(TestCase):
    def setUp(self):
        self.shop = {"cart": True, "button": deepcopy(BUTTON)}
        self.flags = FixedFlags({"shop": self.shop})


class ValueTests(ExperimentTestCase):
    def test_variant_gives_the_name_get_the_value_and_the_provider_the_label(self):
        for label, check in CHECKS.items():
            variant = label.split()[-1]
            assert by_variant(self.flags, *check) == variant
            assert by_get(self.flags, *check) == VALUES[variant]
            assert by_provider(self.flags, *check).value == VALUES[variant]
            assert by_provider(self.flags, *check).variant == label

    def test_without_values_get_gives_the_name(self):
        del self.shop["button"]["split"]["values"]
        assert self.flags.get(NAME, "", user="qa1") == "green"

    def test_a_number_gets_the_type_of_the_default(self):
        self.shop["button"]["split"]["values"] = {"off": 0, "control": 0.5, "green": 2}
        assert type(self.flags.get(NAME, 7, user="qa1")) is int
        assert type(self.flags.get(NAME, 7.0, user="qa1")) is float

    def test_modifying_a_value_changes_no_later_one(self):
        by_get(self.flags, "qa1", {}).clear()
        by_provider(self.flags, "qa1", {}).value.clear()
        assert by_get(self.flags, "qa1", {}) == VALUES["green"]

    def test_a_parent_that_is_killed_in_place_beats_a_pin(self):
        assert by_get(self.flags, "qa1", {}) == VALUES["green"]
        self.shop["cart"] = False
        assert by_get(self.flags, "qa1", {}) == VALUES["off"]
        assert by_provider(self.flags, "qa1", {}).variant == "off"

    def test_without_a_document_a_parent_that_was_last_off_keeps_its_child_off(self):
        for is_on in (False, True):
            flags = FixedFlags(None)
            flags._last_known = LastKnownFlags(lambda is_on=is_on: {"shop": {**self.shop, "cart": is_on}})
            assert flags.enabled("shop.button", "ann", default=True) is is_on


class ExposureTests(ExperimentTestCase):
    def setUp(self):
        super().setUp()
        self.exposures = []
        self.unsubscribe = self.flags.on_variant(self.exposures.append)

    def test_only_a_hashed_check_is_an_exposure(self):
        expected = [Exposure("shop.button", variant, *CHECKS[variant]) for variant in ("control", "green")]
        for read in (by_variant, by_get, by_provider):
            self.exposures.clear()
            for check in CHECKS.values():
                read(self.flags, *check)
            assert self.exposures == expected, read

    def test_an_experiment_with_a_winner_has_none(self):
        self.shop["button"]["split"]["control"] = 0
        for read in (by_variant, by_get, by_provider):
            read(self.flags, *CHECKS["green"])
        assert self.exposures == []

    def test_a_check_of_the_switch_is_none(self):
        assert self.flags.enabled("shop.button", "ann", org="acme")
        assert self.exposures == []

    def test_a_caller_who_gets_the_default_is_not_exposed(self):
        assert self.flags.get(NAME, 5, user="ann", org="acme") == 5
        with pytest.raises(TypeMismatchError):
            Provider(self.flags).resolve_integer_details(NAME, 5, EvaluationContext(*CHECKS["green"]))
        assert self.exposures == []

    def test_an_error_is_logged_once_and_affects_neither_the_caller_nor_other_callbacks(self):
        self.unsubscribe()
        self.flags.on_variant(lambda exposure: exposure.attributes["missing"])
        self.flags.on_variant(self.exposures.append)
        with self.assertLogs("onevalue") as logs:
            assert by_variant(self.flags, *CHECKS["green"]) == "green"
            assert by_get(self.flags, *CHECKS["green"]) == VALUES["green"]
            assert by_provider(self.flags, *CHECKS["green"]).value == VALUES["green"]
        assert len(logs.output) == 1
        assert len(self.exposures) == 3

    def test_a_callback_can_unsubscribe_itself(self):
        self.unsubscribe()
        stop = self.flags.on_variant(lambda exposure: (self.exposures.append(exposure), stop()))
        for _ in range(2):
            by_variant(self.flags, *CHECKS["green"])
        assert len(self.exposures) == 1

    def test_a_coroutine_function_is_refused(self):
        async def track(_exposure):
            pass

        with pytest.raises(TypeError):
            self.flags.on_variant(track)
