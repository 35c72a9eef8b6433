"""The command and the web UI remove a public key's name from `browser_flags` alike."""

import json

from tests.support.cli.flag_command import FlagTestCase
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
        self.hold(True, browser_flags=["nav"])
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
