"""Each conflict is reported with its author, time and a bounded diff, and with a command that restores it."""

import shlex

from onevalue.common.types import Generation
from onevalue.document.paths import patched
from onevalue.store.crdt.local_writes import Intent, apply_write
from onevalue.store.crdt.merging import merge
from onevalue.store.crdt.overrides import Layers
from onevalue.store.state import State, context_of, with_context
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.golden import check_wording
from tests.support.web.node import WebNode

HOSTS = [f"web-{number}" for number in range(500)]
MANY = {f"k{number}": 0 for number in range(20)}


class ConflictReportTests(CommandTestCase):
    def conflict(self, base, ann, bob, ann_for_s=0.0, bob_for_s=0.0):
        """Start a node that has merged Ann's value and Bob's later patch."""
        first = apply_write(with_context(State(Generation(0), 0)), State(Generation(1), base, "n1", 1.0), "n1")
        sides = (
            (State(Generation(2), ann, "n2", 2.0, "ann"), ann_for_s),
            (State(Generation(2), patched(base, bob), "n3", 3.0, "bob"), bob_for_s),
        )
        self.node = WebNode(state=merge(*(apply_write(first, s, s.origin, Intent(for_s=ttl)) for s, ttl in sides)))

    def report(self):
        return self.run_("status")[1].partition("\nlost ")[2].partition("\nnodes ")[0]

    def restore(self):
        status, _, err = self.run_(*shlex.split(self.report().partition(": onevalue ")[2].splitlines()[0]))
        assert (status, self.node.get("/v1/status").json["lost"]) == (0, []), err
        return self.node.store.current.value

    def diff(self):
        [conflict] = self.node.get("/v1/status").json["lost"]
        assert (conflict["author"], conflict["time"], len(self.report()) < 1500) == ("ann", 2.0, True)
        assert all(line in self.report() for line in conflict["diff"])
        return conflict["diff"]

    def test_a_long_list_shows_the_elements_that_differ(self):
        lost = {"hosts": [*HOSTS[:300], "new", *HOSTS[300:]]}
        self.conflict({"hosts": []}, lost, {"hosts": HOSTS})
        assert self.diff() == ['.hosts.300: "new" -> nothing']
        assert self.restore() == lost

    def test_a_long_string_shows_its_first_difference(self):
        self.conflict({"a": ""}, {"a": "x" * 999 + "ann" + "y" * 999}, {"a": "x" * 999 + "bob" + "y" * 999})
        [line] = self.diff()
        assert "xanny" in line
        assert "xboby" in line

    def test_many_differences_are_counted(self):
        self.conflict({"a": []}, {"a": HOSTS}, {"a": HOSTS[::-1]})
        assert self.diff()[5:] == ["and 495 more"]

    def test_the_command_restores_every_kind_of_overwritten_change(self):
        for base, ann, bob in (
            ({"a": 0}, {"a": None}, {"a": 2}),
            ({"a": 0}, {"a": "it's\u2028\x7f"}, {"a": 2}),
            ({"a": 0}, {"a": 5}, {"a": "five"}),
            ({"a": 0}, {}, {"a": HOSTS}),
            ({"a": 0}, {"a": HOSTS}, {"a": None}),
            ({"a": {"x": 0, "y": 0}}, {"a": {"x": 1, "y": 1}}, {"a": "off"}),
            ({"a": MANY}, {"a": dict.fromkeys(MANY, 1)}, {"a": 2}),
            ({"a": MANY}, {"a": dict.fromkeys(MANY, "x" * 20)}, {"a": None}),
            ({"a": {"x": 0}}, {"a": {"x": 1}}, 7),
        ):
            self.conflict(base, ann, bob)
            assert "override" not in self.report()
            assert self.restore() == ann

    def test_restoring_a_hidden_change_ends_the_override(self):
        for base, ann, bob in (
            ({"a": 0}, {"a": 1}, {"a": 2}),
            ({"a": 0}, {}, {"a": 2}),
            ({"a": []}, {"a": HOSTS}, {"a": [1]}),
            ({"a": {"x": 0, "y": 0}}, {"a": {"x": 1, "y": 0}}, {"a": None}),
            ({"a": {"x": 0, "y": 0}}, {"a": {"x": 1, "y": 0}}, {"a": False}),
            (
                {"f": {"a": {"targeting": {"x": 0}}}},
                {"f": {"a": {"targeting": {"x": 1}}}},
                {"f": {"a": {"targeting": {"x": 2}}}},
            ),
        ):
            self.conflict(base, ann, bob, bob_for_s=3600.0)
            [conflict] = self.node.get("/v1/status").json["lost"]
            assert (conflict.get("hidden_until"), conflict["by"]["author"]) == (3603.0, "bob"), conflict
            assert (self.restore(), context_of(self.node.store.current).overrides) == (ann, frozenset())

    def test_a_hidden_change_is_not_called_overwritten(self):
        self.conflict({"a": 0}, {"a": 1}, {"a": 2}, bob_for_s=3600.0)
        assert "overw" not in self.run_("status")[1]
        check_wording(self.report().partition("); ")[2])

    def test_a_hidden_override_returns_only_if_it_lasts_longer(self):
        for for_s, until in ((60.0, None), (7200.0, 3603.0)):
            self.conflict({"a": []}, {"a": HOSTS}, {"a": [2]}, for_s, 3600.0)
            assert self.node.get("/v1/status").json["lost"][0].get("hidden_until") == until
            assert self.restore() == {"a": HOSTS}
            layers = Layers.of(self.node.store.current)
            assert [each.for_s for each in layers.overrides - layers.covered] == [for_s]

    def test_an_unknown_id_writes_nothing(self):
        self.conflict({"a": 0}, {"a": 1}, {"a": 2})
        assert (self.run_("set", "--from-conflict", "0")[0], self.node.store.current.value) == (1, {"a": 2})

    def test_the_smallest_lost_values_are_kept(self):
        self.conflict(dict.fromkeys("abc", 0), {"a": "x" * 70_000, "b": "x" * 80_000, "c": 1}, dict.fromkeys("abc", 2))
        assert [each["path"] for each in self.node.get("/v1/status").json["lost"] if "value" not in each] == [".b"]
        assert "on n2: onevalue history .b" in self.report()
