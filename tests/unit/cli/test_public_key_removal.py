"""The command and the web UI remove a public key's name from `browser_flags` alike."""

import json

from tests.support.cli.flag_command import FlagTestCase
from tests.support.features.page_node import PageNode
from tests.support.web.secured_node import ADMIN, SecuredNode

STAYS = "Its name stays in browser_flags"


class RemovalTests(FlagTestCase):
    def by_command(self, *more):
        status, _, err = self.run_("set", ".shop.nav=null", *more)
        assert status == 0, err
        return err

    def by_web_ui(self):
        preview = self.node.preview("remove", ".shop.nav").json
        assert self.node.write_reviewed(preview) == 200
        return " ".join(preview["warnings"])

    def test_one_write_removes_the_key_and_its_name(self):
        for remove in (self.by_command, self.by_web_ui):
            for listed, left in ((["nav", "sale"], ["sale"]), ({"nav": True, "sale": True}, {"sale": True})):
                self.hold(True, browser_flags=listed)
                assert STAYS not in remove()
                assert self.node.value == {"shop": {"browser_flags": left}}
                assert self.run_("undo", "--yes")[0] == 0
                assert self.node.value == {"shop": {"nav": True, "browser_flags": listed}}

    def test_a_temporarily_public_key_does_not_become_permanently_public(self):
        for remove in (self.by_command, self.by_web_ui):
            self.hold(True, browser_flags=["nav"])
            self.node.override({"shop": {"browser_flags": ["nav", "margin"]}})
            assert STAYS in remove()
            assert self.node.store.current.view.permanent == {"shop": {"browser_flags": ["nav"]}}

    def test_a_temporary_removal_keeps_the_name(self):
        self.hold("wide", browser_flags=["nav"])
        assert json.loads(self.node.preview("remove", ".shop.nav").json["temporary_patch"]) == {"shop": {"nav": None}}
        self.by_command("--for", "1h")
        assert self.node.value == {"shop": {"browser_flags": ["nav"]}}

    def test_several_keys_leave_one_array(self):
        self.hold(True, sale=True, browser_flags=["nav", "sale", "other"])
        self.by_command(".shop.sale=null")
        assert self.node.value == {"shop": {"browser_flags": ["other"]}}

    def test_a_key_that_a_colleague_makes_private_meanwhile_stays_private(self):
        self.hold(True, browser_flags=["nav", "margin"])
        preview = self.node.preview("remove", ".shop.nav").json
        self.before_the_write({"browser_flags": ["nav"]})
        self.by_command()
        assert self.node.write_reviewed(preview) == 412
        assert self.node.value == {"shop": {"browser_flags": []}}

    def test_a_token_for_the_key_alone_can_still_remove_it(self):
        self.node = SecuredNode()
        self.node.call(ADMIN, "PATCH /v1/value", {"shop": {"nav": True, "browser_flags": ["nav"]}})
        token = self.environ["ONEVALUE_TOKEN"] = self.node.create("menu", write=[".shop.nav"])
        preview = self.node.call(token, "POST /v1/page/preview", {"action": "remove", "path": ".shop.nav"}).json
        assert json.loads(preview["patch"]) == {"shop": {"nav": None}}
        assert STAYS in self.by_command()
        assert "nav" not in self.node.store.current.value["shop"]


class UndoOfOneKeyTests(FlagTestCase):
    def remove(self, *more):
        assert self.run_("set", ".shop.nav=null", *more)[0] == 0

    def undo(self):
        status, _, err = self.run_("undo", ".shop.nav", "--yes")
        assert status == 0, err
        assert self.node.store.current.value["shop"]["nav"] is True
        return err

    @property
    def listed(self):
        return self.node.store.current.value["shop"]["browser_flags"]

    def test_the_key_is_public_again(self):
        for listed in (["nav", "sale"], {"nav": True, "sale": True}, {"nav": True}):
            self.hold(True, browser_flags=listed)
            self.remove(".shop.rps=1")
            assert "stays private" not in self.undo()
            assert self.node.value == {"shop": {"nav": True, "rps": 1, "browser_flags": listed}}

    def test_only_its_name_is_added_to_the_current_list(self):
        self.hold(True, sale=True, browser_flags=["margin", "nav", "sale"])
        self.remove(".shop.sale=null")
        self.node.write("PATCH", {"shop": {"browser_flags": ["new"]}})
        self.undo()
        assert self.listed == ["new", "nav"]

    def test_a_name_that_another_write_has_removed_stays_out(self):
        self.hold(True, browser_flags=["nav"])
        self.node.write("PATCH", {"shop": {"nav": None}})
        self.node.write("PATCH", {"shop": {"browser_flags": []}})
        self.undo()
        assert self.listed == []

    def test_a_key_that_was_not_removed_stays_private(self):
        self.hold(True, browser_flags=["nav"])
        self.node.write("PATCH", {"shop": {"nav": False, "browser_flags": []}})
        self.undo()
        assert self.listed == []

    def test_a_name_that_someone_has_since_set_to_false_stays_false(self):
        self.hold(True, browser_flags={"nav": True})
        self.remove()
        self.node.write("PATCH", {"shop": {"browser_flags": {"nav": False}}})
        assert "stays private" in self.undo()
        assert self.listed == {"nav": False}

    def test_a_temporary_list_does_not_become_permanent(self):
        self.hold(True, browser_flags=["nav"])
        self.remove()
        self.node.override({"shop": {"browser_flags": ["margin"]}})
        assert "stays private" in self.undo()
        assert self.node.store.current.view.permanent["shop"]["browser_flags"] == []

    def test_a_temporarily_public_key_does_not_become_permanently_public(self):
        self.hold(True, browser_flags=[])
        self.node.override({"shop": {"browser_flags": ["nav"]}})
        self.remove(".shop.browser_flags=[]")
        assert "stays private" in self.undo()
        assert self.listed == []

    def test_the_schema_may_forbid_the_name(self):
        schema = {"properties": {"shop": {"properties": {"browser_flags": {"maxItems": 0}}}}}
        self.node = PageNode({"shop": {"nav": True, "browser_flags": ["nav"]}}, schema).start_features()
        self.remove()
        assert "stays private" in self.undo()
        assert self.listed == []

    def test_the_token_may_forbid_the_name(self):
        self.node = SecuredNode()
        self.node.call(ADMIN, "PATCH /v1/value", {"shop": {"nav": True, "browser_flags": ["nav"]}})
        self.environ["ONEVALUE_TOKEN"] = ADMIN
        self.remove()
        self.environ["ONEVALUE_TOKEN"] = self.node.create("menu", write=[".shop.nav"])
        assert "stays private" in self.undo()
        assert self.listed == []
