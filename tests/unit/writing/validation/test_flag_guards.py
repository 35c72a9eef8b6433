"""Writes that would take a flag away from programs."""

import json

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.tokens.scopes import ABANDONED_AFTER_S
from onevalue.flags.review.affected_keys import affected_objects, changed_keys
from onevalue.store.store import Source
from tests.support.consensus.local_voters import LocalVoters
from tests.support.golden import check_wording
from tests.support.web.secured_node import ADMIN, SecuredNode

ON = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
NAV = {"enabled": True, "enabled_for": {}}
RELEASE = {"release": {"version": 1, "a": {"b": 1}}, "flags": {"web": {"x": 1}}}
PRO = {"==": [{"var": "plan"}, "pro"]}


def node_with(value, *options):
    node = SecuredNode(options=options)
    assert node.call(ADMIN, "PUT /v1/value?force=true", value).status == 200
    return node


def patch(node, fields, query="", token=ADMIN):
    return node.call(token, f"PATCH /v1/value{query}", fields)


def roll_out(node, value, token=ADMIN):
    return node.call(token, "PUT /v1/rollout", {"id": "r1", "on": ["n1"], "next": value})


class InvalidFlagTests(SynchronousTestCase):
    def test_breaking_a_valid_flag_needs_force(self):
        for fields in (
            {"state": "enabled"},
            {"defaultVariant": "of"},
            {"variants": None},
            {"variants": {"off": "no"}},
            {"targeting": {"iff": []}},
            {"targeting": {"if": [PRO, "on", "of"]}},
        ):
            node = node_with({"shop": {"sale": ON}})
            refused = patch(node, {"shop": {"sale": fields}})
            assert (refused.status, node.store.current.value) == (422, {"shop": {"sale": ON}})
            check_wording(refused.json["detail"])
            assert patch(node, {"shop": {"sale": fields}}, "?force=true").status == 200

    def test_other_writes_of_a_flag_are_accepted(self):
        for sale in (None, False, {"targetting": {}}, {"metadata": {"a": []}}, {"state": "DISABLED"}):
            assert patch(node_with({"sale": ON}), {"sale": sale}).status == 200
        node = node_with({"sale": {**ON, "defaultVariant": "of"}})
        assert patch(node, {"sale": {"state": "DISABLED"}, "new": {**ON, "state": "on"}}).status == 200

    def test_a_shared_rule_that_is_in_use_cannot_be_removed(self):
        sale = {**ON, "targeting": {"if": [{"$ref": "pro"}, "on", "off"]}}
        node = node_with({"flags": {"sale": sale}, "$evaluators": {"pro": PRO, "unused": PRO}})
        assert [patch(node, {"$evaluators": {name: None}}).status for name in ("pro", "unused")] == [422, 200]

    def test_a_rule_of_another_team_cannot_block_a_shared_boolean(self):
        ads = {**ON, "variants": {"true": 1}, "defaultVariant": "true", "targeting": {"$ref": "open"}}
        assert (
            patch(node_with({"ads": ads, "$evaluators": {"open": True}}), {"$evaluators": {"open": False}}).status
            == 200
        )

    def test_a_list_a_rollout_and_a_strict_cluster_are_guarded(self):
        broken = {**ON, "state": "on"}
        assert patch(node_with({"flags": [{"key": "a", **ON}]}), {"flags": [{"key": "a", **broken}]}).status == 422
        node = node_with({"sale": ON})
        assert roll_out(node, {"sale": broken}).status == 422
        node.store.merge(node.store.current.in_next_strict_epoch(), Source.VOTE)
        node.context.writer.voters = LocalVoters(node.store)
        assert [node.call(ADMIN, f"{how} /v1/value", {"sale": broken}).status for how in ("PUT", "PATCH")] == [422] * 2

    def test_only_changed_keys_are_visited(self):
        old = {f"team{n}": {"sale": ON, "nav": NAV} for n in range(50)}
        new = json.loads(json.dumps(old))
        new["team7"]["nav"]["enabled"] = False
        assert [path for path, _, _ in changed_keys(old, new)] == [("team7",), ("team7", "nav")]

    def test_the_guards_visit_no_plain_setting(self):
        old = {"shop": {"rps": 1, "gone": 1, "sale": True, "nav": NAV}}
        new = {"shop": {"rps": 2, "added": 1, "sale": NAV}}
        visited = {key.path for key in affected_objects(old, new)}
        assert visited == {("shop",), ("shop", "sale"), ("shop", "nav")}


class AudienceTests(SynchronousTestCase):
    def test_a_write_cannot_leave_only_enabled(self):
        for query in ("?for=60", ""):
            refused = patch(node_with({"nav": NAV}), {"nav": {"enabled_for": None}}, query)
            assert refused.status == 422
        check_wording(refused.json["detail"])
        assert patch(node_with({"nav": NAV}), {"nav": None}).status == 200

    def test_an_expiry_cannot_leave_only_enabled(self):
        refused = patch(node_with({"nav": {"enabled": True}}), {"nav": {"enabled_for": {"percent": 5}}}, "?for=60")
        assert refused.status == 422
        check_wording(refused.json["detail"])

    def test_trials_and_switches_of_a_permanent_flag_are_accepted(self):
        node = node_with({"shop": {"nav": NAV}})
        sales = node.create("sales", write=[".shop.nav.enabled_for.users"])
        assert (
            patch(node, {"shop": {"nav": {"enabled_for": {"users": {"acme": True}}}}}, "?for=60", sales).status == 200
        )
        for query in ("?for=30", "?for=120", ""):
            assert patch(node, {"shop": {"nav": {"enabled": False}}}, query).status == 200
        node.clock.pump([0, 200, 0])
        assert node.store.current.value == {"shop": {"nav": {"enabled": False, "enabled_for": {}}}}

    def test_a_forced_mistake_does_not_block_the_switch(self):
        node = node_with({"nav": {"enabled": True}})
        assert patch(node, {"nav": {"enabled_for": {"percent": 5}}}, "?for=60&force=true").status == 200
        assert patch(node, {"nav": {"enabled": False}}).status == 200


class HidingTests(SynchronousTestCase):
    def test_a_node_with_ofrep_refuses_flags_beside_served_keys(self):
        value, flags = {"shop": {"checkout": False}}, {"flags": {"sale": True}}
        node = node_with(value, "--ofrep")
        check_wording(patch(node, flags).json["detail"])
        assert roll_out(node, value | flags).status == 422
        assert patch(node, flags, "?force=true", node.create("web", write=[".flags"])).status in {403, 422}
        assert patch(node, flags, "?force=true").status == 200
        assert patch(node, {"flags": {"chat": True}, "pay": 1}).status == 200
        assert patch(node_with(value), flags).status == 200

    def test_keys_may_move_into_flags(self):
        node = node_with({"shop": {"checkout": False}}, "--ofrep")
        assert patch(node, {"shop": None, "flags": {"shop": {"checkout": False}}, "db": "x"}).status == 200


class ScopeTests(SynchronousTestCase):
    def status(self, scope, fields):
        node = node_with(RELEASE)
        token = node.create("team", write=[scope])
        return patch(node, fields, token=token).status

    def test_a_token_cannot_take_a_name_outside_its_scope(self):
        for scope, fields in (
            ('."release.version"', {"release.version": 2}),
            ('."release.a"', {"release.a": {"b": 2}}),
            ('.release."a.b"', {"release": {"a.b": 2}}),
            (".flags", {"flags": {"release": {"version": 2}}}),
            (".flags", {"flags": {"release.version": 2}}),
            ('.flags."web.x"', {"flags": {"web.x": 2}}),
            ('."flags.web"', {"flags.web": 2}),
            (".release.enabled_for", {"release": {"enabled_for": {}}}),
        ):
            assert self.status(scope, fields) == 403, scope

    def test_a_rollout_cannot_take_a_name_outside_the_scope(self):
        node = node_with(RELEASE)
        refused = roll_out(node, {**RELEASE, "release.version": 2}, node.create("t", write=['."release.version"']))
        assert refused.status == 403
        check_wording(refused.json["detail"])

    def test_it_can_replace_an_abandoned_rollout_of_a_new_flag(self):
        node = node_with(RELEASE)
        assert roll_out(node, {**RELEASE, "nav": NAV}).status == 200
        node.clock.advance(ABANDONED_AFTER_S)
        stage = {"id": "r2", "on": ["n1"], "next": {**RELEASE, "web": 1}}
        token = node.create("web", write=[".web"])
        assert node.call(token, "DELETE /v1/rollout").status == 200
        response = node.call(token, "PUT /v1/rollout", stage)
        assert response.status == 200, response.body

    def test_it_can_write_names_that_are_free_or_its_own(self):
        for scope, fields in (
            (".release", {"release": {"a.b": 2}}),
            (".flags.release.beta", {"flags": {"release": {"beta": True}}}),
            (".web", {"web": {"x": 2}}),
            (".release.nav", {"release": {"nav": NAV}}),
        ):
            assert self.status(scope, fields) == 200, scope

    def test_a_colliding_key_of_another_team_does_not_block_a_switch(self):
        node = node_with({"flags": {"sale": True}})
        shop, other = node.create("shop", write=[".flags.sale"]), node.create("other", write=[".sale"])
        assert patch(node, {"sale": True}, token=other).status == 200
        assert [patch(node, {"flags": {"sale": False}}, query, shop).status for query in ("?for=60", "")] == [200, 200]
