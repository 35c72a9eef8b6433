"""Commands that need more of the history than one response holds."""

import json
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from onevalue.cli.watch.own_writes import OwnWrites
from onevalue.client.blocking import http as wire
from onevalue.client.blocking.nodes import Nodes
from onevalue.common.types import Generation
from onevalue.store.journal.history import queries as history_queries
from onevalue.store.state import State
from onevalue.web.routes import history as history_routes
from tests.support.cli.command_in_memory import URL, CommandTestCase, json_response
from tests.support.web.node import WebNode


class HistoryTestCase(CommandTestCase):
    def start(self, padding_size):
        self.node = WebNode(state=State(Generation(0), 42))
        self.write({"checkout": True, "counter": 0, "padding": "x" * padding_size})
        self.kill = self.write({"checkout": False}, "?author=ann&message=INC-7")

    def write(self, changes, query=""):
        response = self.node.request("PATCH", f"/v1/value{query}", json.dumps(changes).encode())
        assert response.status == 200, response.body
        return self.node.store.current.tag

    def count_up(self, writes):
        for _ in range(writes):
            self.write({"counter": self.value["counter"] + 1})

    def ok(self, *words):
        status, out, err = self.run_(*words)
        assert status == 0, err
        return out

    @property
    def value(self):
        return self.node.store.current.value


@pytest.mark.slow
class SmallPageTests(HistoryTestCase):
    """A response holds four states, and the kill switch is 30 writes old."""

    def setUp(self):
        super().setUp()
        self.patch(history_queries, "HISTORY_READ_SIZE_MAX", 10_000)
        self.patch(history_routes, "HISTORY_RESPONSE_SIZE_MAX", 10_000)
        self.start(2000)
        self.count_up(30)

    def test_a_write_is_undone_by_its_tag(self):
        self.ok("undo", self.kill, "--yes")
        assert (self.value["checkout"], self.value["counter"]) == (True, 30)

    def test_a_write_is_undone_by_its_generation(self):
        self.ok("undo", "2", "--yes")
        assert self.value["checkout"] is True

    def test_a_write_is_undone_by_its_key(self):
        self.ok("undo", ".checkout", "--yes")
        assert self.value["checkout"] is True

    def test_the_last_change_is_found_behind_writes_that_changed_nothing(self):
        for _ in range(20):
            self.write({})
        self.ok("undo", "--yes")
        assert self.value["counter"] == 29

    def test_a_second_kill_long_ago_still_stands(self):
        self.write({"checkout": True})
        self.write({"checkout": False})
        self.count_up(30)
        assert self.run_("undo", self.kill, "--yes")[0] == 1
        assert self.value["checkout"] is False

    def test_a_key_that_was_written_again_long_ago_is_not_undone(self):
        self.write({"checkout": False}, "?author=bob")
        self.count_up(30)
        status, _, err = self.run_("undo", self.kill, "--yes")
        assert (status, "bob wrote .checkout again" in err) == (1, True)

    def test_a_whole_value_is_restored(self):
        self.ok("set", "--from-history", self.kill)
        assert self.value["counter"] == 0

    def test_every_state_is_listed_once(self):
        listed = json.loads(self.ok("history", "--json"))
        assert [entry["generation"] for entry in listed["history"]] == list(range(32, 0, -1))
        assert "truncated" not in listed

    def test_the_history_of_a_key_reaches_its_first_write(self):
        lines = self.ok("history", ".checkout").splitlines()
        assert (len(lines), "INC-7" in lines[1]) == (3, True)

    def test_apply_names_who_turned_the_switch_off(self):
        file = Path(self.enterContext(TemporaryDirectory()), "prod.json")
        file.write_text(json.dumps({**self.value, "checkout": True}))
        assert "INC-7" in self.run_("diff", str(file))[1]

    def test_own_writes_are_found_behind_a_full_response(self):
        killed = next(
            entry for entry in json.loads(self.ok("history", "--json"))["history"] if entry["tag"] == self.kill
        )
        cursor = SimpleNamespace(last=(killed["tag"], killed["time"]))
        with patch.object(wire, "exchange", self.exchange):
            nodes = Nodes([URL])
            found = OwnWrites(nodes, cursor, print).find(nodes.whole())
        assert [write.reading.value["counter"] for write in found] == list(range(1, 31))

    def test_a_full_page_of_copied_entries_ends_as_truncated(self):
        page = self.node.request("GET", "/v1/history").json
        copied = [{**entry, "source": "copy"} for entry in page["history"]]
        self.script = {"GET /v1/history": [json_response(200, {**page, "history": copied, "earlier": []})] * 2}
        status, out, err = self.run_("history", "--json")
        assert (status, "onevalue audit" in err) == (0, True)
        assert [entry["generation"] for entry in json.loads(out)["history"]] == [32, 31, 30, 29]
        assert json.loads(out)["truncated"]


@pytest.mark.slow
class FullSizeTests(HistoryTestCase):
    @pytest.mark.slow
    def test_the_oldest_of_1000_versions_of_64_kib_is_shown_and_undone(self):
        self.start(64 * 1024 - 100)
        self.count_up(998)
        assert "INC-7" in self.ok("history", ".checkout")
        self.ok("undo", self.kill, "--yes")
        assert (self.value["checkout"], self.value["counter"]) == (True, 998)


@pytest.mark.slow
class LargeDocumentTests(HistoryTestCase):
    """The journal stores patches, and a response holds two whole states."""

    def setUp(self):
        super().setUp()
        self.patch(history_queries, "HISTORY_READ_SIZE_MAX", 100_000)
        self.patch(history_routes, "HISTORY_RESPONSE_SIZE_MAX", 100_000)
        self.start(140_000)
        self.count_up(30)

    def test_an_old_write_is_undone_with_one_page_of_history_and_a_patch(self):
        self.ok("undo", ".checkout", "--yes")
        requests = [request for _, request, _ in self.asked]
        assert (self.value["checkout"], self.value["counter"]) == (True, 30)
        assert sum(request.path.startswith("/v1/history") for request in requests) == 1
        assert [json.loads(request.body) for request in requests if request.body] == [{"checkout": True}]

    def test_apply_sends_only_the_changed_key(self):
        directory = Path(self.enterContext(TemporaryDirectory()))
        (directory / "base.json").write_text(json.dumps(self.value))
        (directory / "new.json").write_text(json.dumps({**self.value, "counter": 0}))
        self.ok("apply", str(directory / "new.json"), "--base", str(directory / "base.json"))
        assert [json.loads(request.body) for _, request, _ in self.asked if request.body] == [{"counter": 0}]

    def test_a_client_without_patches_can_page_through_all_states(self):
        generations = set()
        page = {"truncated": True}
        while page.get("truncated"):
            page = self.node.get(f"/v1/history?max_generation={min(generations, default=99)}").json
            assert len(page["history"]) == 2
            generations.update(entry["generation"] for entry in page["history"])
        assert generations == set(range(1, 33))

    def test_a_damaged_state_is_not_restored(self):
        damage = "UPDATE history SET value = CAST('{\"counter\": 99}' AS BLOB), spare = NULL WHERE generation IN (5, 6)"
        self.successResultOf(self.node.journal.read(lambda connection: connection.execute(damage)))
        status, _, err = self.run_("set", "--from-history", "5")
        assert status == 1
        assert "damaged" in err
