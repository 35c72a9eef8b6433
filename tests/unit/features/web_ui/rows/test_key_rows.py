"""GET /v1/page/keys: the rows, their controls, and the last write of each key."""

from twisted.internet.defer import Deferred, fail
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import JournalError
from onevalue.common.scheduling.scheduler import SLICE_PAUSE_S
from onevalue.common.types import Generation
from onevalue.features.web_ui.rows.key_rows import INLINE_LENGTH_MAX, OPTIONS_MAX
from onevalue.store.crdt.local_writes import apply_write
from onevalue.store.state import State
from onevalue.store.store import Source
from onevalue.web.key_facts.key_facts import LABEL_LENGTH_MAX
from onevalue.web.key_facts.last_writes import OVERLAP, READ_TIME_MAX_S, RETRY_AFTER_S, LastWrites
from onevalue.writing.validation.schema import Schema
from tests.support.consensus.strict_cluster import StrictCluster
from tests.support.features.page_node import ON_OFF, RULES, PageNode
from tests.support.web.node import WALL_TIME_S, WebNode


def column(node, field):
    return {path: row.get(field) for path, row in node.rows().items()}


def last_writes(node):
    return {path: by and (by["author"], by["message"]) for path, by in column(node, "by").items()}


class RowTests(SynchronousTestCase):
    def test_rows_are_grouped_by_parent(self):
        node = PageNode({"z": 1, "shop": {"limits": {"rps": 1}, "b": 1, "a": {}}, "x": {"y": {"a.b c": 2**60}}})
        assert [(group["path"], [row["names"][-1] for row in group["rows"]]) for group in node.groups()] == [
            (".", ["z"]),
            (".shop", ["a", "b"]),
            (".shop.limits", ["rps"]),
            (".x.y", ["a.b c"]),
        ]
        assert node.rows()['.x.y."a.b c"']["text"] == str(2**60)

    def test_a_value_that_is_not_an_object_has_no_rows(self):
        assert WebNode().get("/v1/page/keys").json["groups"] == []

    def test_the_control_follows_the_type(self):
        controls = {
            "switch": [True, False],
            "number": [0, 1.5],
            "string": ["", "x" * INLINE_LENGTH_MAX],
            "json": [None, [], {}, "a\nb", "x" * (INLINE_LENGTH_MAX + 1)],
        }
        node = PageNode({kind: {str(at): each for at, each in enumerate(values)} for kind, values in controls.items()})
        assert [row["control"] for row in node.rows().values()] == [k for k in sorted(controls) for _ in controls[k]]

    def test_a_short_enum_is_a_select(self):
        schema = {"properties": {"few": {"enum": ["a", 1]}, "many": {"enum": list(range(OPTIONS_MAX + 1))}}}
        node = PageNode({"few": "a", "many": 1}, schema)
        assert column(node, "control") == {".few": "select", ".many": "number"}
        assert column(node, "options")[".few"] == ['"a"', "1"]

    def test_a_flag_is_one_switch(self):
        colours = {**ON_OFF, "variants": {"red": "#f00"}}
        for flag, expected in (
            (ON_OFF, (True, "on", "everyone")),
            ({**ON_OFF, "defaultVariant": "off"}, (False, "off", "everyone")),
            ({**ON_OFF, "state": "DISABLED"}, (False, "off", "everyone")),
            (RULES, (True, "partly on", "25% on, 75% off")),
            ({**colours, "defaultVariant": "red"}, (True, "on", "red for everyone")),
            ({**colours, "defaultVariant": None}, (True, "on", "no default")),
        ):
            [row] = PageNode({"flags": {"f": flag}}).rows().values()
            assert (row["control"], row["on"], row["status"], row["who"]) == ("switch", *expected), flag

    def test_a_short_audience_names_or_counts_the_values_of_an_attribute(self):
        for countries, who in (
            (["NO"], "100%, except country NO"),
            (["NO", "SE"], "100%, except country NO, SE"),
            (["DK", "FI", "NO", "SE"], "100%, except country DK, FI and 2 more"),
        ):
            flag = {"enabled": True, "enabled_for": {"percent": 100}, "disabled_for": {"country": countries}}
            assert PageNode({"nav": flag}).rows()[".nav"]["who"] == who

    def test_owners_are_inherited_and_metadata_takes_precedence(self):
        fields = {"a": {"description": "x" * 1000}, "b": {"x-owner": "bob"}, "f": {"description": "schema"}}
        schema = {"properties": {"shop": {"x-owner": "ann", "properties": fields}}}
        flag = {**ON_OFF, "metadata": {"description": "flag", "owner": "fay"}}
        node = PageNode({"shop": {"a": 1, "b": 1, "f": flag, "g": {**ON_OFF, "metadata": 7}}}, schema)
        assert list(column(node, "owner").values()) == ["ann", "bob", "fay", "ann"]
        descriptions = column(node, "description")
        assert (len(descriptions[".shop.a"]), descriptions[".shop.f"]) == (LABEL_LENGTH_MAX, "flag")

    def test_a_reloaded_schema_applies_without_a_write(self):
        node = PageNode({"a": 1})
        assert column(node, "owner") == {".a": None}
        node.context.writer.schema = Schema(b'{"x-owner": "ann"}')
        assert column(node, "owner") == {".a": "ann"}

    def test_a_key_that_an_override_removed_keeps_its_row(self):
        node = PageNode({"a": 1, "shop": {"b": 1}})
        node.override({"shop": None, "new": 2})
        assert column(node, "text") == {".a": "1", ".new": "2", ".shop.b": None}

    def test_a_rollout_marks_the_keys_that_it_changes_adds_or_removes(self):
        node = PageNode({"changed": 1, "removed": 1, "same": 1})
        node.write("PUT", {"id": "r", "on": ["n1"], "next": {"changed": 2, "added": 3, "same": 1}}, "/v1/rollout")
        assert {path: (row.get("text"), row.get("pending", "-")) for path, row in node.rows().items()} == {
            ".added": (None, "3"),
            ".changed": ("1", "2"),
            ".removed": ("1", None),
            ".same": ("1", "-"),
        }


class LastWriteTests(SynchronousTestCase):
    def setUp(self):
        self.node = PageNode({"a": 1, "b": 1})

    def test_each_key_has_its_own_last_write(self):
        self.node.write("PATCH", {"a": 2}, author="ann", message="INC-1")
        assert last_writes(self.node) == {".a": ("ann", "INC-1"), ".b": ("ci", "first")}
        assert column(self.node, "by")[".a"]["time"] == WALL_TIME_S + 2

    def test_later_requests_catch_up(self):
        self.node.rows()
        self.node.write("PATCH", {"a": 2}, author="ann", message="INC-1")
        for number in range(2 * OVERLAP):
            self.node.write("PATCH", {"c": number})
        assert last_writes(self.node) == {".a": ("ann", "INC-1"), ".b": ("ci", "first"), ".c": ("n1", "")}

    def test_writes_that_arrive_before_the_read_do_not_hide_earlier_ones(self):
        writes = LastWrites(self.node.clock, self.node.journal)
        self.update(writes, self.node.store.current)
        self.node.write("PATCH", {"a": 2}, author="ann", message="INC-1")
        state = self.node.store.current
        for number in range(2 * OVERLAP):
            self.node.write("PATCH", {"b": number})
        self.update(writes, state)
        assert writes.of(state, ("a",)).message == "INC-1"

    def test_removed_keys_are_forgotten(self):
        writes = LastWrites(self.node.clock, self.node.journal)
        self.node.write("PATCH", {"a": None})
        self.update(writes, self.node.store.current)
        assert ("a",) not in writes._writes

    def update(self, writes, state):
        assert self.successResultOf(Deferred.fromCoroutine(writes.update(state)))

    def test_a_merge_credits_each_key_to_its_author(self):
        base = self.node.store.current
        self.node.write("PATCH", {"a": 2}, author="ann", message="INC-1")
        draft = State(Generation(base.generation + 1), {"a": 1, "b": 2}, "n2", base.time + 5, "bob", "INC-2")
        assert self.node.store.merge(apply_write(base, draft, "n2"), Source.EVENT)
        assert self.node.store.current.is_merged
        found = last_writes(self.node)
        assert (found[".a"], found[".b"][0]) == (("ann", "INC-1"), "bob")

    def test_an_override_of_a_field_of_a_flag_changes_the_flag(self):
        self.node.write("PATCH", {"flags": {"f": ON_OFF}})
        self.node.change("off", ".flags.f", author="ann", message="INC-1", **{"for": 60})
        assert last_writes(self.node)[".flags.f"] == ("ann", "INC-1 (for 1 min)")

    def test_a_failing_disk_costs_only_the_reasons_until_it_recovers(self):
        patch = self.patch(self.node.journal, "read", lambda _: fail(JournalError("I/O error")))
        assert last_writes(self.node)[".a"] == ("ci", "")
        patch.restore()
        self.node.clock.advance(RETRY_AFTER_S)
        assert last_writes(self.node)[".a"] == ("ci", "first")

    def test_pages_wait_for_a_hanging_disk_only_once(self):
        self.patch(self.node.journal, "read", lambda _: Deferred())
        wires = [self.node.start_request("GET", "/v1/page/keys") for _ in range(3)]
        self.node.clock.pump([READ_TIME_MAX_S, SLICE_PAUSE_S])
        assert [response.status for wire in wires for response in wire.take_responses()] == [200] * 3


class StrictTests(StrictCluster):
    def test_a_strict_cluster_has_authors_and_no_durations(self):
        node = WebNode()
        for host, value in enumerate(({"a": 1, "b": 1}, {"a": 2, "b": 1})):
            self.write(host, value)
            self.run_for(2)
            assert node.store.merge(self.current(0), Source.EVENT)
        found = node.get("/v1/page/keys").json
        assert found["strict"]
        assert [row["by"]["author"] for row in found["groups"][0]["rows"]] == ["n00001", "n00000"]
