"""The writes that keep a flag off, as the audit trail of a node has them."""

import json
from datetime import UTC, datetime
from itertools import groupby, product
from operator import itemgetter

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.web_ui.feed.change_json import serialize_change
from onevalue.store.state import generation_of
from onevalue.store.transition import shared_transition
from tests.support.features.page_node import ON_OFF, RULES, PageNode

FLAGS = (True, {"enabled": True, "enabled_for": {"percent": 10}}, ON_OFF, RULES)


def change_of(entry):
    sides = {"old": entry.get("old_text"), "new": entry.get("new_text")}
    return {**entry, **sides, "generation": generation_of(entry["tag"])}


def kills(node):
    entries = node.get("/v1/audit?path=.f").json["entries"]
    writes = [[*map(change_of, write)] for _, write in groupby(entries, itemgetter("tag"))]
    found = node.preview("kills", ".f", json.dumps(writes)).json["kills"]
    return [(writes[kill["position"]][0]["author"], kill["reason"]) for kill in found]


def killers(node):
    return [author for author, _ in kills(node)]


def switch(node, word, author, for_s=()):
    node.change(word, ".f", author=author, message=f"reason of {author}", **{"for": for_s})


def undo(node, tag=None):
    node.write("POST", {"tag": tag or node.store.current.tag}, "/v1/undo", author="una", message="a mistake")


class StandingKillsTests(SynchronousTestCase):
    def nodes(self):
        return (PageNode({"f": flag}).start_features() for flag in FLAGS)

    def test_all_kills_since_the_flag_was_last_turned_on_stand(self):
        for node in self.nodes():
            switch(node, "off", "eve")
            switch(node, "on", "ann")
            switch(node, "off", "bob")
            switch(node, "off", "carl")
            node.change("label", ".f", '{"description": "Menu"}', author="dan")
            assert killers(node) == ["carl", "bob"], node.value

    def test_an_expiry_is_no_kill(self):
        for node in self.nodes():
            switch(node, "off", "bob")
            switch(node, "on", "ann", 5)
            node.clock.pump([1] * 8)
            assert killers(node) == ["bob"], node.value
            assert node.rows()[".f"]["off_by"]["author"] == "bob", node.value

    def test_a_temporary_kill_stands_until_it_expires(self):
        for node in self.nodes():
            switch(node, "off", "bob", 3600)
            switch(node, "off", "carl", 5)
            assert killers(node) == ["carl", "bob"], node.value
            node.clock.pump([1] * 8)
            assert killers(node) == ["bob"], node.value

    def test_a_kill_that_is_extended_and_made_permanent_stands(self):
        for node in self.nodes():
            switch(node, "off", "eve", 5)
            node.clock.pump([1] * 8)
            switch(node, "off", "bob", 60)
            switch(node, "off", "carl", 3600)
            assert killers(node) == ["carl", "bob"], node.value
            switch(node, "off", "dan")
            assert killers(node) == ["dan", "carl", "bob"], node.value

    def test_an_undone_write_and_its_undo_are_no_kills(self):
        for first_s, word, second_s in product(((), 600), ("off", "on"), ((), 60, 9000)):
            if (first_s, word, second_s) == ((), "off", ()):  # that changes nothing, and has no undo
                continue
            for node in self.nodes():
                switch(node, "off", "bob", first_s)
                switch(node, word, "carl", second_s)
                undo(node)
                assert killers(node) == ["bob"], (node.value, first_s, word, second_s)

    def test_the_kills_that_an_undo_restores_keep_their_authors(self):
        node = PageNode({"f": True}).start_features()
        switch(node, "off", "ann", 3600)
        switch(node, "off", "bob", 600)
        switch(node, "on", "carl")
        undo(node)
        assert [override["author"] for override in node.get("/v1/status").json["temporary"]] == ["bob", "ann"]
        assert killers(node) == ["bob", "ann"]

    def test_a_kill_stands_again_if_its_undo_is_undone(self):
        for node in self.nodes():
            switch(node, "off", "bob", 600)
            undo(node)
            undo(node)
            assert killers(node) == ["bob"], node.value

    def test_the_row_does_not_credit_a_kill_to_the_undo_of_a_try(self):
        for node in self.nodes():
            switch(node, "off", "bob")
            switch(node, "on", "ann", 60)
            undo(node)
            assert node.rows()[".f"]["off_by"]["author"] == "bob", node.value

    def test_a_cancelled_kill_and_its_cancellation_do_not_stand(self):
        node = PageNode({"f": FLAGS[1]}).start_features()
        switch(node, "off", "bob")
        switch(node, "off", "carl", 600)
        node.change("end", ".f")
        assert killers(node) == ["bob"]

    def test_a_reason_has_no_note_on_the_ttl(self):
        node = PageNode({"f": True}).start_features()
        switch(node, "off", "bob", 60)
        switch(node, "off", "carl", 3600)
        switch(node, "off", "dan")
        assert [reason for _, reason in kills(node)] == ["reason of dan", "reason of carl", "reason of bob"]

    def test_a_scheduled_end_outlasts_a_temporary_kill(self):
        node = PageNode({"f": FLAGS[1]}).start_features()
        end = datetime.fromtimestamp(node.store.current.time + 10, UTC).isoformat()
        node.change("schedule", ".f", json.dumps({"time": end}), author="ann")
        switch(node, "off", "bob", 20)
        node.clock.pump([1] * 30)
        assert killers(node) == ["ann"], node.value

    def test_nobody_has_killed_a_flag_that_was_created_off(self):
        node = PageNode({"other": 1}).start_features()
        node.write("PATCH", {"f": {"enabled": False, "enabled_for": {"percent": 10}}}, author="ann")
        assert killers(node) == []

    def test_only_a_temporary_write_has_a_ttl_whatever_its_message(self):
        node = PageNode({"f": True})
        for query, ttl in (({"message": "outage (for 2 h)"}, None), ({"for": 60}, 60)):
            before = node.store.current
            node.write("PATCH", {"f": not node.value["f"]}, **query)
            assert serialize_change(shared_transition(before, node.store.current)).get("ttl") == ttl
