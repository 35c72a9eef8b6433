"""Conflicts make `status --check` exit with 6, until their key changes or `dismiss` accepts them."""

import json

from twisted.internet.defer import Deferred

from onevalue.common.types import Generation
from onevalue.features.rollouts.stages import begin_stage
from onevalue.store.crdt.causal import CONFLICTS_MAX
from onevalue.store.crdt.local_writes import apply_write
from onevalue.store.crdt.merging import merge
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.rollout_stage import Stage
from onevalue.store.state import State, context_of, with_context
from tests.support.cli.command_in_memory import CommandTestCase, json_response
from tests.support.web.node import WebNode


class DismissTests(CommandTestCase):
    """Bob has overwritten Ann's changes of .shop.checkout and .pay."""

    def setUp(self):
        super().setUp()
        self.conflict({"shop": {"checkout": False}, "pay": 1}, {"shop": {"checkout": "beta"}, "pay": 2})

    def conflict(self, ann, bob):
        first = with_context(State(Generation(0), {"shop": {}}))
        sides = (State(Generation(1), ann, "n1", 1.0, "ann"), State(Generation(1), bob, "n2", 2.0, "bob"))
        self.node = WebNode(state=merge(*(apply_write(first, side, side.origin) for side in sides)))

    def check(self):
        return self.run_("status", "--check")[0]

    def test_a_conflict_lasts_until_its_own_key_changes(self):
        status, out, _ = self.run_("status", "--check")
        assert (status, ".shop.checkout" in out) == (6, True)
        assert self.run_("set", ".other=1", ".pay=3")[0] == 0
        assert self.check() == 6
        assert self.run_("set", ".shop.checkout=false")[0] == 0
        assert self.check() == 0

    def test_the_advice_names_each_key(self):
        """A scoped token may not dismiss all conflicts. Keys are quoted for the shell, and never truncated."""
        assert "value: onevalue dismiss .pay; onevalue dismiss .shop.checkout\n" in self.run_("status")[1]
        self.conflict({"a b": 1, "x" * 99: 1}, {"a b": 2, "x" * 99: 2})
        assert """onevalue dismiss '."a b"'; onevalue dismiss KEY\n""" in self.run_("status")[1]

    def test_a_path_leaves_the_conflicts_of_other_keys(self):
        value = self.node.store.current.value
        status, out, _ = self.run_("dismiss", ".shop", "-m", "beta is right")
        assert (status, "onevalue set .shop.checkout=false" in out, ".pay" in out) == (0, True, False)
        current = self.node.store.current
        assert (current.value, [each.path for each in context_of(current).conflicts]) == (value, [("pay",)])
        assert current.author
        assert current.message.endswith(".shop: beta is right")
        assert self.check() == 6
        assert [each["path"] for each in json.loads(self.run_("dismiss", "--json")[1])["lost"]] == [".pay"]
        assert self.check() == 0

    def test_unlisted_conflicts_need_a_dismissal_of_everything(self):
        self.conflict(*({"shop": {f"k{number}": side for number in range(40)}} for side in (1, 2)))
        assert len(self.node.get("/v1/status").json["lost"]) == CONFLICTS_MAX
        assert self.run_("dismiss", ".shop")[0] == 0
        [tag] = self.node.get("/v1/status").json["possibly_lost"]
        assert self.check() == 6
        assert b"\nonevalue_changes_lost 1.0" in self.node.get("/metrics").body
        assert tag in self.run_("dismiss")[1]
        assert self.check() == 0

    def test_without_a_conflict_nothing_is_written(self):
        tag = self.node.store.current.tag
        assert self.run_("dismiss", ".shpo")[0] == 1
        assert self.node.store.current.tag == tag
        self.run_("dismiss")
        tag = self.node.store.current.tag
        assert self.run_("dismiss")[0] == 0
        assert self.node.store.current.tag == tag

    def test_a_rollout_with_an_id_keeps_running(self):
        stage = Stage(
            ("n1",), {**self.node.store.current.value, "release": 2}, "r1", Stamp(3.0, 3, self.node.store.writer)
        )
        Deferred.fromCoroutine(begin_stage(self.node.context.writer, stage))
        assert self.run_("dismiss")[0] == 0
        assert (self.node.get("/v1/status").json["lost"], self.node.store.here.value["release"]) == ([], 2)

    def test_hosts_that_lack_the_dismissal_are_counted(self):
        self.script["GET /v1/fleet"] = [
            json_response(200, {"expected": 3, "asked": 1, "have": 1, "health": {"troubles": []}})
        ]
        status, _, err = self.run_("dismiss")
        assert (status, "on 1 of 3 nodes" in err) == (0, True)
