"""A split with `by`, pins and values: what the command writes and says, and what the node refuses."""

import json

from onevalue import FixedFlags
from tests.support.cli.flag_command import FlagTestCase
from tests.support.golden import check_wording

ALL = {"enabled": True, "enabled_for": {"percent": 100}}
VALUES = {"off": {"rps": 1}, "control": {"rps": 10}, "green": {"rps": 100}}
SPLIT = {"control": 50, "green": 50, "by": "org", "pinned": {"green": {"segments": ["qa"]}}, "values": VALUES}


class ExperimentTests(FlagTestCase):
    def setUp(self):
        super().setUp()
        self.hold({**ALL, "split": SPLIT}, segments={"qa": {"users": ["qa1"]}})

    def variant(self, user, **attributes):
        return FixedFlags(self.node.store.current.value).variant("shop.nav", user, **attributes)

    def set(self, *assignments, status=0):
        found, _, err = self.run_("set", *assignments)
        assert found == status, err
        return err

    def test_all_users_of_an_organization_get_one_variant(self):
        by_org = [{self.variant(f"user-{user}", org=org) for user in range(20)} for org in range(20)]
        assert {len(variants) for variants in by_org} == {1}
        assert set.union(*by_org) == {"control", "green"}

    def test_a_numeric_name_is_set_apart_from_its_share(self):
        self.hold({**ALL, "split": {"100": 3, "200": 1}})
        assert '"100" at 75%, "200" at 25%' in self.flag(".shop.nav")[0]

    def test_the_name_of_the_variant_points_to_the_flag(self):
        for line in ("off", "10%", "--user ann", ""):
            assert self.refused(f".shop.nav.variant {line}").endswith("Name that flag: .shop.nav\n")

    def test_a_pin_lets_nobody_in(self):
        assert {self.variant("qa1", org=org) for org in range(20)} == {"green"}
        self.flag(".shop.nav 0%")
        assert self.variant("qa1") == "off"

    def test_a_check_says_how_the_variant_was_chosen(self):
        lines = ("--user ann --with org=acme", "--user qa1", "--user ann")
        check_wording("".join(self.flag(f".shop.nav {line}")[0] for line in lines))
        fields = json.loads(self.flag(".shop.nav --user qa1 --json")[0])
        assert fields["variant"] == "green"
        assert fields["variant_label"] == "pinned green"
        assert fields["variant_value"] == VALUES["green"]

    def test_new_weights_keep_the_other_fields(self):
        self.flag(".shop.nav --split control=10,green=90")
        assert self.nav["split"] == {**SPLIT, "control": 10, "green": 90}

    def test_by_changes_alone_or_with_the_weights(self):
        printed = self.flag(".shop.nav --split by=")[1]
        assert "by" not in self.nav["split"]
        printed += self.flag(".shop.nav --split control=1,green=3,by=team")[1]
        assert self.nav["split"] == {**SPLIT, "control": 1, "green": 3, "by": "team"}
        check_wording(printed)

    def test_temporary_weights_do_not_cover_the_other_fields(self):
        self.flag(".shop.nav --split control=100,green=0 --for 1h")
        assert {override.path[-1] for override in self.node.store.current.context.overrides} == {"control", "green"}

    def test_a_removed_variant_takes_its_value_along(self):
        self.flag(".shop.nav --split green=1")
        assert self.nav["split"]["values"].keys() == {"off", "green"}

    def test_a_change_that_would_break_the_split_writes_nothing(self):
        lines = ("control=1", "control=1,green=1,blue=1", "by=user", "control=1,green=1,by=1")
        messages = [self.refused(f".shop.nav --split {line}") for line in lines]
        before = self.node.store.current
        assignments = (".shop.nav.split.blue=10", ".shop.nav.split.values.off=1", ".shop.segments.qa=null")
        messages += [self.set(assignment, status=1) for assignment in assignments]
        assert self.node.store.current is before
        check_wording("".join(messages))

    def test_the_review_says_what_pins_and_values_change(self):
        assignments = (".shop.nav.split.pinned.control.users.ann=true", ".shop.nav.split.values.green.rps=200")
        printed = [self.set(assignment) for assignment in (*assignments, '.shop.segments.qa.users=["qa2"]')]
        check_wording("".join(printed))

    def test_another_type_of_values_gets_a_warning(self):
        printed = self.set(".shop.nav.split.values=null", "--warnings-as-errors", status=1)
        assert "from objects to strings" in printed

    def test_a_stored_variant_may_have_the_name_of_an_option(self):
        self.hold({**ALL, "split": {"by": 1, "pinned": 1, "values": "1%"}})
        assert {self.variant(f"user-{user}") for user in range(50)} == {"by", "pinned", "values"}
        self.flag(".shop.nav --split by=1,values=0")
        assert self.nav["split"] == {"by": 1, "values": 0}

    def test_a_rule_can_test_what_a_string_contains(self):
        self.hold({"enabled": True, "enabled_for": {}})
        check_wording(self.flag(".shop.nav 100% --rule testers --where 'email=*+test*'")[1])
        assert self.flag(".shop.nav --user 7 --with email=ann+test@shop.example")[0].startswith("true")
        assert self.flag(".shop.nav --user 7 --with email=ann@shop.example")[0].startswith("false")
