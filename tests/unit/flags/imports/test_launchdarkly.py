"""What an import from LaunchDarkly writes and says. tests/e2e/commands compares its results with the SDK's."""

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.flags.reader import FixedFlags
from onevalue.flags.imports.fields import FormatError
from onevalue.flags.imports.notes import Kind
from onevalue.flags.imports.services import LAUNCHDARKLY, import_flags
from onevalue.flags.imports.yaml_file import document_of
from tests.support.flags.imports.launchdarkly import (
    clause,
    environment,
    flag,
    in_segments,
    rollout,
    rule,
    segment,
    serve,
    target,
)
from tests.support.flags.imports.typical import OFF, ON, PRO, TYPICAL

PATTERN = clause("email", "matches", "^a")
NOBODY = {"percent": 0}


class ImportTestCase(SynchronousTestCase):
    def convert(self, source, segments=None, **other_flags):
        """Import it as shop.nav."""
        imported = import_flags(LAUNCHDARKLY, environment({"nav": source, **other_flags}, segments), ("shop",))
        self.flags = FixedFlags(document_of(imported))
        [converted] = [each for each in imported.flags if each.name == "shop.nav"]
        self.kinds = {note.kind for note in converted.notes}
        return converted.fields

    def is_on(self, user="ann", **attributes):
        return self.flags.enabled("shop.nav", user=user, **attributes)


class BooleanTests(ImportTestCase):
    def test_all_but_four_typical_flags_are_exact(self):
        inexact = [each.name for each in import_flags(LAUNCHDARKLY, TYPICAL).flags if not each.is_exact]
        assert inexact == ["by-organization", "hosts", "newer-apps", "pattern"]

    def test_a_later_rule_does_not_raise_an_earlier_percentage(self):
        self.convert(flag(rule(rollout({0: 10, 1: 90}), PRO), default=0))
        assert 50 < sum(self.is_on(f"user{number}", plan="pro") for number in range(1000)) < 150
        assert self.is_on(plan="free")

    def test_an_exclusion_spares_earlier_targets_and_checks_without_its_attribute(self):
        self.convert(flag(rule(OFF, PRO), default=0, targets=[target(0, "ann")]))
        assert self.is_on("ann", plan="pro")
        assert not self.is_on("bob", plan="pro")
        assert self.is_on("bob")
        assert self.kinds == set()

    def test_an_inexpressible_rule_for_false_ends_the_flag(self):
        fields = self.convert(flag(rule(ON, PRO), rule(OFF, PATTERN), default=0))
        assert fields["enabled_for"] == {"plan": ["pro"]}
        assert self.kinds == {Kind.NARROWER}

    def test_an_inexpressible_rule_that_changes_nothing_is_exact(self):
        self.convert(flag(rule(ON, PATTERN), default=0))
        assert self.kinds == set()

    def test_exclusions_beyond_the_limit_of_rules_still_keep_their_users_out(self):
        rules = [rule(OFF, clause("email", "endsWith", f"@{number}.example")) for number in range(60)]
        self.convert(flag(*rules, default=0))
        assert not self.is_on(email="ann@59.example")
        assert self.kinds == {Kind.NARROWER}

    def test_rules_beyond_the_limit_leave_the_others_valid(self):
        self.convert(flag(*(rule(ON, clause("email", "endsWith", f"@{number}.example")) for number in range(60))))
        assert self.is_on(email="ann@0.example")
        assert self.kinds == {Kind.NARROWER}

    def test_more_suffixes_than_one_rule_takes_are_exact(self):
        self.convert(flag(rule(ON, clause("email", "endsWith", *(f"@{number}.example" for number in range(150))))))
        assert self.is_on(email="ann@149.example")
        assert self.kinds == set()

    def test_a_rule_with_too_many_conditions_admits_nobody(self):
        fields = self.convert(flag(rule(ON, *(clause(f"a{number}", "in", "x") for number in range(21)))))
        assert fields["enabled_for"] == NOBODY

    def test_a_launch_is_named_but_exact(self):
        self.convert(flag(default=rollout({0: 30, 1: 70})))
        assert self.kinds == {Kind.PARTIAL}

    def test_an_attribute_with_a_reserved_name_admits_nobody(self):
        for attribute in ("percent", "users", "segments", "a.b", "$without"):
            assert self.convert(flag(rule(ON, clause(attribute, "in", "100"))))["enabled_for"] == NOBODY

    def test_an_attribute_that_is_also_a_kind_admits_nobody(self):
        other = flag(rule(ON, clause("key", "in", "acme", kind="org")))
        self.convert(flag(rule(OFF, clause("org", "in", "acme")), default=0), other=other)
        assert not self.is_on(org={"key": "acme"})

    def test_a_flag_that_launchdarkly_cannot_evaluate_is_false_whatever_the_default(self):
        cycle = {"loop": segment({"clauses": [in_segments("loop")]})}
        for broken in (
            rule(serve(7), PRO),
            rule({}, PRO),
            rule(ON, clause("/a//b", "in", "x")),
            rule(ON, in_segments("loop")),
        ):
            self.convert(flag(broken, default=0), cycle)
            assert not self.is_on(default=True)
            assert self.kinds == {Kind.NARROWER}

    def test_the_members_of_a_big_segment_are_never_let_in(self):
        self.convert(flag(rule(OFF, in_segments("big")), default=0), {"big": segment(unbounded=True)})
        assert not self.is_on()
        assert self.kinds == {Kind.NARROWER}

    def test_a_copied_segment_is_named(self):
        segments = {"a": segment(included=["ann", "bob"]), "b": segment(included=["bob"])}
        self.convert(flag(rule(ON, in_segments("a"), in_segments("b"))), segments)
        assert self.is_on("bob")
        assert self.kinds == {Kind.HINT}


class OffValueTests(ImportTestCase):
    def test_a_narrowed_flag_whose_off_value_is_true_is_dangerous(self):
        self.convert(flag(rule(ON, PATTERN), offVariation=0))
        assert self.kinds == {Kind.NARROWER, Kind.DANGER}

    def test_an_exact_one_only_gets_a_hint(self):
        self.convert(flag(rule(ON, PRO), offVariation=0))
        assert self.kinds == {Kind.HINT}

    def test_one_that_is_off_stays_true(self):
        self.convert(flag(on=False, offVariation=0))
        assert self.is_on()

    def test_variations_without_an_off_value_are_left_out_while_they_need_it(self):
        assert self.convert(flag(values=["a", "b"], on=False, offVariation=None)) is None
        assert self.kinds == {Kind.LEFT_OUT}


class PrerequisiteTests(ImportTestCase):
    def child(self, index=0, **fields):
        return flag(**{"default": 0, "prerequisites": [{"key": "cart.v2", "variation": index}], **fields})

    def test_killing_the_parent_kills_the_child(self):
        self.convert(self.child(), **{"cart.v2": flag(default=0)})
        assert self.is_on()
        self.flags.value["shop"]["cart.v2"]["enabled"] = False
        assert not self.is_on()

    def test_other_prerequisites_admit_nobody(self):
        half = rollout({0: 50, 1: 50}, seed=7)
        for child, parent in [
            (self.child(1), flag()),
            (self.child(), flag(values=["a", "b"], default=0)),
            (self.child(), flag(on=False, offVariation=0)),
            (self.child(), self.child()),
            (self.child(), {"deleted": True}),
            (self.child(default=half), flag(default=half)),
        ]:
            assert self.convert(child, **{"cart.v2": parent})["enabled_for"] == NOBODY
            assert Kind.NARROWER in self.kinds

    def test_the_child_of_an_inexact_parent_is_inexact(self):
        self.convert(self.child(), **{"cart.v2": flag(rule(ON, PATTERN))})
        assert self.kinds == {Kind.NARROWER}

    def test_the_child_of_a_launch_is_named_too(self):
        self.convert(self.child(), **{"cart.v2": flag(default=rollout({0: 30, 1: 70}))})
        assert self.kinds == {Kind.PARTIAL}


class VariationTests(ImportTestCase):
    def test_variants_are_named_after_their_values(self):
        for values, names in [
            (
                ["Dark blue", "off", "", "x" * 41, "Dark/blue"],
                ["Dark_blue", "off_2", "variation_3", "variation_4", "Dark_blue_5"],
            ),
            ([-1, 2.5], ["minus_1", "2.5"]),
        ]:
            assert [*self.convert(flag(values=values))["split"]["values"]] == [*names, "off"]

    def test_pins_that_must_apply_in_another_order_are_numbered(self):
        staff = rule(serve(2), clause("email", "endsWith", "@shop.example"))
        self.convert(flag(staff, rule(serve(1), PRO), default=0, values=["a", "b", "c", "d"], offVariation=3))
        assert self.flags.variant("shop.nav", user="ann", email="ann@shop.example", plan="pro") == "1_c"
        assert self.kinds == set()

    def test_the_users_of_a_second_set_of_weights_get_the_off_value(self):
        first = rule(rollout({1: 75, 2: 25}), PRO)
        self.convert(flag(first, default=rollout({1: 50, 2: 50}), values=["a", "b", "c"], offVariation=0))
        assert self.flags.variant("shop.nav", user="ann", plan="pro") == "off"
        assert self.flags.variant("shop.nav", user="ann") != "off"
        assert Kind.NARROWER in self.kinds

    def test_variants_do_not_take_the_name_of_another_flag(self):
        assert "split" not in self.convert(flag(values=["a", "b"]), **{"nav.variant": flag()})
        assert self.kinds == {Kind.LEFT_OUT}


class FormatTests(SynchronousTestCase):
    def test_deleted_flags_and_reserved_names_are_not_written(self):
        data = environment({"nav": flag(), "gone": {"deleted": True}, "segments": flag(), "x" * 200: flag()})
        imported = import_flags(LAUNCHDARKLY, data)
        assert [*document_of(imported)] == ["nav"]
        assert [each.is_exact for each in imported.flags] == [True, False, False]

    def test_whole_numbers_may_have_a_point(self):
        data = environment({"nav": flag(default={"variation": 0.0}, offVariation=1.0)})
        assert document_of(import_flags(LAUNCHDARKLY, data)) == {
            "nav": {"enabled": True, "enabled_for": {"percent": 100}}
        }

    def test_a_malformed_kind_is_inexact(self):
        [nav] = import_flags(LAUNCHDARKLY, environment({"nav": flag(rule(ON, PRO | {"contextKind": "user "}))})).flags
        assert not nav.is_exact

    def test_a_field_of_the_wrong_type_refuses_the_file_and_names_the_flag(self):
        for broken in (
            flag(on="false"),
            flag(offVariation=True),
            flag(rule(ON, PRO | {"values": "pro"})),
            flag("rule"),
        ):
            with pytest.raises(FormatError, match="in the flag nav"):
                import_flags(LAUNCHDARKLY, environment({"nav": broken}))
