"""A removal takes along the keys that only served the removed one, and its confirmation says each thing once."""

from twisted.trial.unittest import SynchronousTestCase

from tests.support.features.page_node import PageNode
from tests.support.features.usage_node import UsageNode, check
from tests.support.flags.examples import on_for

FLAG = "mb_custom_999_3fa9c2"
WITH_EXCEPTION = {"mb": 25, FLAG: on_for(users=["acme"]), "exceptions": {"mb": {FLAG: 500}}}


class ExceptionTests(SynchronousTestCase):
    def test_a_generated_flag_is_removed_with_its_exception(self):
        node = PageNode(WITH_EXCEPTION)
        node.submit("remove_exception", ".mb", flag=FLAG)
        assert node.value == {"mb": 25, "exceptions": {"mb": {}}}

    def test_a_generated_flag_is_removed_with_its_setting(self):
        node = PageNode(WITH_EXCEPTION)
        node.change("remove", ".mb")
        assert FLAG not in node.value

    def test_a_flag_that_has_another_use_stays(self):
        for other in ({"rps": 1, "exceptions": {"mb": {FLAG: 500}, "rps": {FLAG: 2}}}, {"browser_flags": [FLAG]}):
            node = PageNode(WITH_EXCEPTION | other)
            node.submit("remove_exception", ".mb", flag=FLAG)
            assert FLAG in node.value

    def test_an_expired_exception_is_hidden_until_the_next_one_removes_it(self):
        node = PageNode({"mb": 25})
        node.submit("exception", ".mb", for_s=60, value="500", entries=["users=acme"], suffix="3fa9c2")
        assert f".{FLAG}" in node.rows()
        node.change("end", f".{FLAG}.enabled_for.users")
        assert node.rows().keys() == {".mb"}
        assert "exceptions" not in node.rows()[".mb"]
        node.submit("exception", ".mb", value="700", entries=["users=globex"])
        assert FLAG not in node.value
        assert [*node.value["exceptions"]["mb"].values()] == [700]

    def test_an_exception_whose_last_user_was_removed_can_get_another(self):
        node = PageNode(WITH_EXCEPTION)
        node.change("exclude", f".{FLAG}", "users=acme")
        assert f".{FLAG}" in node.rows()


class BrowserListTests(SynchronousTestCase):
    def test_the_list_is_removed_with_its_last_name(self):
        for listed in (["nav"], {"nav": True}):
            for action in ("unpublish", "remove"):
                node = PageNode({"shop": {"nav": True, "mb": 1, "browser_flags": listed}})
                node.change(action, ".shop.nav")
                assert "browser_flags" not in node.value["shop"], (listed, action)

    def test_a_name_that_is_added_meanwhile_stays(self):
        node = PageNode({"nav": True, "sale": True, "browser_flags": {"nav": True}})
        preview = node.preview("unpublish", ".nav").json
        node.change("publish", ".sale")
        assert node.write_reviewed(preview) == 412

    def test_a_name_that_returns_at_an_expiry_stays(self):
        node = PageNode({"nav": True, "sale": True, "browser_flags": {"nav": True, "sale": True}})
        node.override({"browser_flags": {"sale": None}})
        node.change("unpublish", ".nav")
        assert node.store.current.view.permanent["browser_flags"] == {"sale": True}

    def test_a_node_without_a_public_port_says_so(self):
        [warning] = PageNode({"nav": True}).preview("publish", ".nav").json["warnings"]
        assert "This node has none" in warning


class NoteTests(SynchronousTestCase):
    def test_no_note_is_about_a_key_that_only_describes_others(self):
        for listed in (["nav"], {"nav": True}, {"nav": True, "mb": True}):
            node = UsageNode({"shop": WITH_EXCEPTION | {"nav": True, "browser_flags": listed}})
            node.report("orders", check("shop.nav"))
            assert node.preview("unpublish", ".shop.nav").json["notes"] == []
            assert node.preview_form("remove_exception", ".shop.mb", flag=FLAG).json["notes"] == []

    def test_a_removal_says_once_that_the_default_applies(self):
        for is_on, field in ((True, "notes"), (False, "warnings")):
            node = UsageNode({"nav": is_on, "mb": 1})
            node.report("orders", check("nav", default=True))
            preview = node.preview("remove", ".nav").json
            [sentence] = preview["effects"] + preview["warnings"] + preview["notes"]
            assert "orders" in sentence
            assert preview[field] == [sentence]
