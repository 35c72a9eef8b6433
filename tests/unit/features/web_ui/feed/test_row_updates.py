"""A page that follows the changes has the same rows as one that loads them all."""

import json
from random import Random
from urllib.parse import urlencode

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.web_ui.feed import row_updates
from onevalue.features.web_ui.feed.row_updates import BATCH_LENGTH_MAX, FIRST_BATCH_LENGTH_MAX
from onevalue.features.web_ui.rows import key_rows as rows
from tests.support.features.page_node import JSON, ON_OFF, PageNode
from tests.support.web.whole_writes import ON_PURPOSE

NAMES = ("a", "b", "a.b", "segments", "enabled", "enabled_for")
VALUES = (
    *(None, True, False, 0, 1, "text", {}, ON_OFF),
    {"users": ["ann"]},
    {"enabled": True, "enabled_for": {"segments": ["a"]}},
    {"enabled": False, "enabled_for": {"percent": 10}},
)


class Page:
    def __init__(self, node):
        self.node = node
        self.cursor = ""
        self.rows = {}

    def load_batch(self, **query):
        batch = self.node.get(f"/v1/page/keys?{urlencode({'since': self.cursor, **query})}").json
        if batch["is_first"]:
            self.rows = {}
        for path in batch["removed"]:
            self.rows.pop(path, None)
        sent = {row["path"]: row for group in batch["groups"] for row in group["rows"]}
        self.rows |= sent
        self.cursor = batch["cursor"]
        return sent, batch["has_more"]

    def load(self):
        while self.load_batch()[1]:
            pass
        return self.rows


def exceptions_in(by_path):
    return {path: (row.get("exceptions"), row.get("settings")) for path, row in by_path.items()}


def forced(document):
    node = PageNode({})
    node.write("PUT", document, force="true")
    return node


def many_flags():
    flag = {"enabled": True, "enabled_for": {"percent": 10}}
    return {"ads": {f"f{number}": flag for number in range(BATCH_LENGTH_MAX)}, "shop": {"nav": flag, "pay": flag}}


def is_refused_with_ttl(node, patch):
    """An override cannot remove a flag, or change its format."""
    url = "/v1/value/dry-run?force=true&for=3"
    return (
        b"a write with a TTL cannot" in node.request("PATCH", url, json.dumps(patch).encode(), JSON | ON_PURPOSE).body
    )


@pytest.mark.slow
class RowUpdateTests(SynchronousTestCase):
    def test_random_writes_and_expiries(self):
        self.patch(row_updates, "BATCH_LENGTH_MAX", 3)
        self.patch(row_updates, "FIRST_BATCH_LENGTH_MAX", 2)
        self.patch(row_updates, "REMOVED_MAX", 4)
        for seed in range(6):
            rng = Random(seed)
            node = PageNode({"first": 1})
            page = Page(node)
            for _ in range(25):
                patch = rng.choice(VALUES)
                for _ in range(rng.randint(1, 3)):
                    patch = {rng.choice(NAMES): patch}
                ttl = rng.choice([{}, {}, {"for": 3}])
                if ttl and is_refused_with_ttl(node, patch):
                    ttl = {}
                node.write("PATCH", patch, headers=ON_PURPOSE, force="true", **ttl)
                if rng.random() < 0.3:
                    page.load_batch()
                else:
                    assert page.load() == Page(node).load(), seed

    def test_random_changes_of_exceptions(self):
        rng = Random(1)
        choices = {
            "limit": (1, 2, "text", True, None),
            "big": (*VALUES[-2:], *VALUES[-2:], None),
            "exceptions": (*({"limit": {"big": value}} for value in (5, 6, None)), None),
        }
        node = PageNode({"first": 1})
        page = Page(node)
        for _ in range(60):
            name = rng.choice([*choices])
            node.write("PATCH", {name: rng.choice(choices[name])}, force="true")
            assert exceptions_in(page.load()) == exceptions_in(forced(node.value).rows())

    def test_a_change_of_an_exception_sends_its_setting_and_its_flag(self):
        document = many_flags()
        document["shop"] |= {"a": 1, "b": 1, "exceptions": {"a": {"nav": 2}, "b": {"pay": 2}}}
        page = Page(PageNode(document))
        page.load()
        page.node.write("PATCH", {"shop": {"exceptions": {"a": {"nav": 3}}}})
        sent, _ = page.load_batch()
        assert sorted(sent) == [".shop.a", ".shop.nav"]

    def test_a_change_sends_one_row(self):
        node = PageNode(many_flags())
        page = Page(node)
        assert len(page.load()) == BATCH_LENGTH_MAX + 2
        node.write("PATCH", {"shop": {"nav": {"enabled": False}}})
        sent, _ = page.load_batch()
        assert list(sent) == [".shop.nav"]
        assert sent[".shop.nav"]["on"] is False

    def test_a_tab_follows_a_change_of_all_flags(self):
        document = many_flags()
        page = Page(PageNode(document))
        page.load()
        kills = {team: {name: {"enabled": False} for name in flags} for team, flags in document.items()}
        page.node.write("PATCH", kills | {"shop": {"nav": None, "pay": False}}, headers=ON_PURPOSE)
        assert {row["on"] for row in page.load().values()} == {False}
        assert ".shop.nav" not in page.rows

    def test_a_change_visits_only_its_own_row(self):
        node = PageNode(many_flags())
        page = Page(node)
        page.load()
        visited = set()
        source = rows.Source
        self.patch(rows, "Source", lambda path, *rest: visited.add(path) or source(path, *rest))
        node.write("PATCH", {"ads": {"f7": {"enabled": False}}})
        page.load()
        assert visited == {("ads", "f7")}

    def test_a_slow_batch_is_made_in_several_turns(self):
        node = PageNode(many_flags())
        made = []
        make_row = rows.Rows.row

        def make_slowly(all_rows, source):
            node.clock.rightNow += 0.001
            made.append(source)
            return make_row(all_rows, source)

        self.patch(rows.Rows, "row", make_slowly)
        wire = node.start_request("GET", "/v1/page/keys?since=")
        assert 0 < len(made) < 10
        node.clock.pump([0.002] * 200)
        [response] = wire.take_responses()
        assert len(response.json["groups"][0]["rows"]) == FIRST_BATCH_LENGTH_MAX

    def test_the_first_batch_has_the_key_of_a_link(self):
        sent, has_more = Page(PageNode(many_flags())).load_batch(key=".shop.pay.enabled")
        assert has_more
        assert ".shop.pay" in sent
        assert ".shop.nav" not in sent

    def test_a_cursor_of_another_node_begins_again(self):
        page = Page(PageNode({"a": 1}))
        page.load()
        page.node = PageNode({"b": 1})
        assert list(page.load()) == [".b"]


class ForecastTests(SynchronousTestCase):
    def test_a_row_s_forecast_equals_that_of_a_confirmation(self):
        """Only a row derives the flag of each period from the document's export."""
        schedule = {"2100-01-01T00:00Z": 100, "2100-01-02T00:00Z": 0, "2100-01-03T00:00Z": False}
        flag = {"enabled": True, "enabled_for": {"percent": 10, "segments": ["staff"]}, "schedule": schedule}
        flags = {
            "split": flag | {"split": {"a": 1, "b": 1}},
            "child": flag | {"disabled_for": {"$without": ["cart"]}},
            "orphan": flag | {"disabled_for": {"$without": ["dead"]}},
            "blocked": flag | {"disabled_for": {"segments": ["all"]}},
            "trial": flag,
        }
        segments = {"staff": {"users": ["ann"]}, "all": {"percent": 100}}
        node = PageNode({**flags, "cart": True, "dead": False, "segments": segments})
        node.override({"trial": {"enabled_for": {"users": {"bob": True}}}, "split": {"enabled": False}})
        for name in flags:
            [comparison] = node.preview("forecast", f".{name}").json["forecasts"]
            assert node.rows()[f".{name}"]["forecast"] == comparison["now"], name


class ChildTests(SynchronousTestCase):
    def test_a_child_s_row_follows_its_parent_s_overrides(self):
        child = {"enabled": True, "enabled_for": {"percent": 10}, "disabled_for": {"$without": ["cart"]}}
        node = PageNode({"cart": True, "pay": child})
        page = Page(node)
        page.load()
        ends = []
        for for_s in (60, 600):  # the second changes no value
            node.override({"cart": False}, for_s)
            ends.append(page.load()[".pay"]["forecast"][0]["until"])
        assert ends[1] > ends[0] + 500
        node.write("PATCH", {"cart": False})
        row = page.load()[".pay"]
        assert "forecast" not in row
        assert row["why_off"] == "off, because cart is off"
