"""GET /v1/page/keys?key=KEY: the facts that `onevalue flag` lists."""

from twisted.internet.defer import fail
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import JournalError
from onevalue.web.key_facts.last_writes import RETRY_AFTER_S
from tests.support.features.page_node import ON_OFF, PageNode

LAUNCHED = {"enabled": True, "enabled_for": {"percent": 100}, "owner": "ann"}
SCHEMA = {"properties": {"shop": {"x-owner": "shop team"}}}


class FlagListTests(SynchronousTestCase):
    def setUp(self):
        shop = {"nav": LAUNCHED, "sale": ON_OFF, "on": True, "limit": 1, "cart": {"held": True}}
        self.node = PageNode({"shop": shop, "ads": {"on": True}}, SCHEMA)

    def rows(self, key):
        [group] = self.node.get(f"/v1/page/keys?key={key}").json["groups"]
        return {".".join(row["names"]): row for row in group["rows"]}

    def test_only_the_flags_of_the_key_are_listed(self):
        assert [*self.rows(".shop")] == ["shop.cart.held", "shop.nav", "shop.on", "shop.sale"]
        assert [*self.rows(".shop.nav")] == ["shop.nav"]

    def test_a_setting_is_listed_if_it_is_named(self):
        assert self.rows(".shop.limit")["shop.limit"]["by"]["message"] == "first"

    def test_a_flag_without_an_owner_inherits_that_of_the_schema(self):
        rows = self.rows(".")
        assert rows["shop.nav"]["owner"] == "ann"
        assert rows["shop.cart.held"]["owner"] == "shop team"
        assert "owner" not in rows["ads.on"]

    def test_the_web_ui_shows_the_same_facts(self):
        self.node.override({"shop": {"cart": {"held": False}}})
        rows = self.rows(".")
        assert "removable_at" in rows["shop.nav"]
        assert "removable_at" not in rows["shop.cart.held"]
        shown = self.node.rows()
        for name, row in rows.items():
            fields = shown[f".{name}"].keys() & {"names", "owner", "by", "removable_at", "forecast"}
            assert row == {field: shown[f".{name}"][field] for field in fields}

    def test_a_later_write_is_listed(self):
        self.rows(".")
        self.node.write("PATCH", {"ads": {"on": False}}, message="INC-1")
        assert self.rows(".")["ads.on"]["by"]["message"] == "INC-1"

    def test_a_history_that_failed_is_read_again_after_a_pause(self):
        failing = self.patch(self.node.context.journal, "read_pages", lambda _: fail(JournalError("disk I/O error")))
        self.rows(".")
        failing.restore()
        assert self.rows(".")["ads.on"]["by"]["message"] == ""
        self.node.clock.advance(RETRY_AFTER_S)
        assert self.rows(".")["ads.on"]["by"]["message"] == "first"
