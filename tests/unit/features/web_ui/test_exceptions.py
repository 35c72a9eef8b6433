"""A setting's exceptions on the page."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue import FixedFlags
from tests.support.features.page_node import PageNode
from tests.support.flags.examples import on_for


class ExceptionTests(SynchronousTestCase):
    def setUp(self):
        self.node = PageNode({"mb": 25, "theme": "light", "sale": True, "big": on_for(plan="pro")})

    def test_one_form_creates_the_flag_and_only_its_user_expires(self):
        self.node.submit("exception", ".mb", for_s=60, value="500", entries=["users=acme"], suffix="3fa9c2")
        assert self.node.preview("evaluate", ".mb", user="acme").json["text"] == "500"
        assert self.node.overrides() == [(".mb_custom_999_3fa9c2.enabled_for.users", 60)]

    def test_the_setting_and_the_flag_show_it_instead_of_the_table(self):
        paths = self.node.rows().keys()
        self.node.submit("exception", ".theme", value="7", flag="big")
        rows = self.node.rows()
        assert rows.keys() == paths
        assert rows[".theme"]["exceptions"] == [
            {"flag": ".big", "name": "big", "text": '"7"', "who": "users with plan pro"}
        ]
        assert rows[".theme"]["arguments"] == ["plan=plan"]
        assert rows[".big"]["settings"] == [[".theme", '"7"']]
        self.node.submit("remove_exception", ".theme", flag="big")
        assert self.node.rows().keys() == paths
        assert "settings" not in self.node.rows()[".big"]

    def test_only_a_generated_name_is_replaced_by_a_title(self):
        for value, name in enumerate(("", "mb_custom_500", "vip")):
            self.node.submit("exception", ".mb", value=str(value), entries=["users=acme"], name=name)
        titles = {row["title"] for row in self.node.rows().values() if "title" in row}
        assert titles == {"mb = 0 for the user acme", "mb = 1 for the user acme"}

    def test_a_temporary_value_is_named_by_its_users(self):
        self.node.submit("exception", ".mb", value="500", entries=["users=acme"], suffix="3fa9c2")
        self.node.submit("exception", ".mb", for_s=60, value="700", flag="mb_custom_999_3fa9c2")
        [expiry] = self.node.rows()[".mb"]["expiring"]
        assert "the user acme" in expiry["subject"]

    def test_the_check_of_a_user_shows_no_generated_name(self):
        self.node.submit("exception", ".mb", value="500", entries=["users=acme"])
        for user, expected in (("acme", "for the user acme applies"), ("globex", "no exception applies (not 500")):
            assert expected in self.node.preview("evaluate", ".mb", user=user).json["reason"]

    def test_whoever_changes_an_exception_has_last_changed_the_setting(self):
        for author, patch in (
            ("ann", {"exceptions": {"mb": {"big": 500}}}),
            ("bob", {"mb": 30}),
            ("eve", {"exceptions": {"mb": {"big": None}}}),
        ):
            self.node.write("PATCH", patch, author=author)
            rows = self.node.rows()
            assert rows[".mb"]["by"]["author"] == author
            assert rows[".theme"]["by"]["author"] == "ci"

    def test_an_entry_that_does_not_count_has_a_row(self):
        self.node.submit("exception", ".mb", value="500", flag="big")
        self.node.rows()
        self.node.write("PATCH", {"big": None}, force="true")
        assert ".exceptions.mb.big" in self.node.rows()

    def test_the_setting_names_a_temporary_exception(self):
        self.node.submit("exception", ".mb", for_s=60, value="500", flag="big")
        [expiry] = self.node.rows()[".mb"]["expiring"]
        assert expiry["path"] == ".exceptions.mb.big"

    def test_a_flag_that_gives_everyone_an_exception_is_not_ready_to_remove(self):
        self.node.change("percent", ".big", "100%")
        assert "removable_at" in self.node.rows()[".big"]
        self.node.submit("exception", ".mb", value="500", flag="big")
        assert "removable_at" not in self.node.rows()[".big"]

    def test_one_that_would_not_apply_is_refused(self):
        for path, form in (
            (".sale", {"value": "1", "flag": "big"}),
            (".mb", {"value": "many", "flag": "big"}),
            (".mb", {"value": "0.5", "flag": "big"}),
            (".mb", {"value": "1", "flag": "sale"}),
            (".mb", {"value": "1", "name": "big", "entries": ["users=a"]}),
            (".mb", {"value": "1", "name": "exceptions", "entries": ["users=a"]}),
        ):
            assert self.node.preview_form("exception", path, **form).status == 400, form

    def test_removing_its_flag_or_its_setting_removes_it_too(self):
        for path, removed, left in ((".big", ".exceptions.mb.big", {"mb": {}}), (".mb", ".exceptions.mb", {})):
            node = PageNode({"mb": 25, "big": on_for(plan="pro"), "exceptions": {"mb": {"big": 500}}})
            shown = {difference["path"] for difference in node.preview("remove", path).json["differences"]}
            assert shown == {path, removed}
            node.change("remove", path)
            assert node.value["exceptions"] == left

    def test_a_removed_setting_takes_its_empty_table_along_but_nobody_s_data(self):
        for table, left in (({}, {}), ({"note": "ask ann"}, {"mb": {"note": "ask ann"}})):
            node = PageNode({"mb": 25, "exceptions": {"mb": table}})
            node.change("remove", ".mb")
            assert node.value["exceptions"] == left

    def test_a_removed_setting_leaves_no_row(self):
        node = PageNode({"mb": 25, "big": on_for(plan="pro"), "exceptions": {"mb": {"big": 500}}})
        node.change("remove", ".mb")
        assert [*node.rows()] == [".big"]

    def test_a_new_flag_does_not_revive_the_entry_of_a_removed_one(self):
        self.node.write("PATCH", {"exceptions": {"theme": {"mb_custom_999_3fa9c2": "dark"}}})
        self.node.submit("exception", ".mb", value="500", entries=["users=acme"], suffix="3fa9c2")
        assert FixedFlags(self.node.value).get("theme", user="acme") == "light"


class OrderTests(SynchronousTestCase):
    def setUp(self):
        self.node = PageNode({"mb": 25})

    def give_plan(self, value, **form):
        rule = {"conditions": [{"attribute": "plan", "values": ["pro"]}]}
        self.node.submit("exception", ".mb", value=str(value), rule=rule, **form)

    def give_user(self, value, user):
        self.node.submit("exception", ".mb", value=str(value), entries=[f"users={user}"])

    def value_of(self, user):
        return FixedFlags(self.node.value).get("mb", user=user, plan="pro")

    def test_a_new_value_reaches_its_users_whatever_the_plans_flag_is_called(self):
        for name in ("", "mb_for_pro", "mb_custom_999", "Big"):
            self.setUp()
            self.give_plan(100, name=name)
            for user, value in (("acme", 500), ("umbrella", 500), ("acme", 700)):
                self.give_user(value, user)
                assert self.value_of(user) == value
            assert self.value_of("initech") == 100

    def test_a_new_rule_precedes_other_rules_but_not_listed_users(self):
        self.give_user(500, "umbrella")
        self.give_plan(100)
        self.give_plan(200)
        assert self.value_of("initech") == 200
        assert self.value_of("umbrella") == 500

    def test_the_writer_learns_of_an_exception_that_no_new_name_can_precede(self):
        self.give_plan(100, name="0")
        preview = self.node.preview_form("exception", ".mb", value="500", entries=["users=acme"])
        assert "earlier exception: 100 for users with plan pro" in preview.body.decode()
