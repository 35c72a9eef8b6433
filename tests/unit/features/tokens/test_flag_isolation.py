"""Nothing within one token's scope changes or hides another team's flag, or keeps it from being turned off."""

import json
import random

import pytest
from openfeature.contrib.tools.flagd.core import FlagdCore
from openfeature.evaluation_context import EvaluationContext
from twisted.trial.unittest import SynchronousTestCase

from onevalue import FixedFlags
from onevalue.common.types import Generation
from onevalue.document.paths import patched
from onevalue.document.values import VALUE_SIZE_DEFAULT, VALUE_SIZE_MAX, is_deeper
from onevalue.features.flagd_and_ofrep.feature import FlagsFile
from onevalue.flags.controls import switch
from onevalue.flags.export.exported_document import export
from onevalue.flags.flagd.parser_limits import KEY_SIZE_MAX, NESTING_MAX
from onevalue.store.state import State, state_from_json
from onevalue.store.store import Source
from tests.support.flags.ofrep import FLAGS, ON
from tests.support.flags.prepared import DOUBLING, ENDLESS_COMPARISON, segment_users, slow_rule
from tests.support.golden import check_wording
from tests.support.seeds import seeds
from tests.support.web.secured_node import ADMIN, READER, SecuredNode

IS_PRO = {"if": [{"in": ["pro", {"merge": [{"var": "plan"}]}]}, "on", "off"]}
IN_GROUP = {"if": [{"some": [{"var": "groups"}, {"==": [{"var": ""}, "beta"]}]}, "on", "off"]}
SWITCHES = {
    "checkout": True,
    "nav": {"enabled": True, "enabled_for": {"segments": {"s": True}}},
    "theme": {**ON, "targeting": IS_PRO},
    "beta": {**ON, "targeting": IN_GROUP},
    "only_on": {**ON, "variants": {"on": True}},
}
ANN = {"plan": "pro", "groups": ["beta"]}


def node_with(value, **more):
    node = SecuredNode(hosts=4, state=State(Generation(1), value), **more)
    node.context.flagd_selectors.record("")
    return node


def patch(node, token, fields, query=""):
    return node.call(token, f"PATCH /v1/value{query}", fields)


def at(path, item):
    for key in reversed(path):
        item = {key: item}
    return item


def fill(node, token, path, query=""):
    """Write the longest string that the node accepts."""
    low = 0
    high = VALUE_SIZE_MAX
    while low < high:
        size = (low + high + 1) // 2
        if patch(node, token, at(path, "x" * size), f"/dry-run{query}").status == 200:
            low = size
        else:
            high = size - 1
    return patch(node, token, at(path, "x" * low), query)


def switched(node, token, path, *, on):
    flag = export(node.store.current.value).at(path)
    return patch(node, token, at(path, switch(flag, on=on)))


def refusal(response, status=403):
    assert response.status == status, response.body[:300]
    return response.json["detail"]


class CostTests(SynchronousTestCase):
    def test_a_costly_rule_is_refused_even_if_its_flag_is_disabled(self):
        node = node_with({"shop": SWITCHES})
        ads = node.create("ads", write=[".ads"])
        for rule in (DOUBLING, ENDLESS_COMPARISON):
            response = patch(node, ads, {"ads": {**ON, "state": "DISABLED", "targeting": rule}}, "?force=true")
            assert response.status == 422
        check_wording(response.json["detail"])

    def test_a_costly_flag_that_an_older_member_accepted_can_be_turned_off(self):
        node = node_with({"ads": {**ON, "targeting": DOUBLING}})
        ads = node.create("ads", write=[".ads"])
        assert patch(node, ads, {"ads": {"targeting": {"reduce": None, "if": [True, "off", DOUBLING]}}}).status == 200
        assert FixedFlags(node.store.current.value).enabled("ads", default=True) is False


@pytest.mark.slow
class RoomTests(SynchronousTestCase):
    def test_a_write_cannot_push_out_the_flags_of_another_team(self):
        team = segment_users(200, 10_000)
        node = node_with({"shop": team})
        ads = node.create("ads", write=[".ads"])
        check_wording(refusal(patch(node, ads, {"ads": team}), 422))
        assert patch(node, ads, {"ads": segment_users(50, 10_000)}).status == 200

    def test_flags_that_are_off_count_as_if_they_were_on(self):
        node = node_with({"shop": segment_users(200, 10_000)})
        off = patched(segment_users(200, 10_000), {f"f{number}": {"enabled": False} for number in range(200)})
        refusal(patch(node, node.create("ads", write=[".ads"]), {"ads": off}), 422)

    def test_room_is_checked_for_the_time_after_an_override(self):
        node = node_with({"shop": segment_users(200, 10_000), "ads": segment_users(1, 10_000)})
        ads = node.create("ads", write=[".ads"])
        assert patch(node, ads, {"ads": {"segments": {"s": {"users": "ann"}}}}, "?for=60").status == 200
        refusal(patch(node, ads, {"ads": {f"f{number}": SWITCHES["nav"] for number in range(200)}}), 422)

    def test_a_team_cannot_overfill_the_export_with_its_own_flags(self):
        node = node_with({})
        refusal(
            patch(node, node.create("ads", write=[".ads"]), {"ads": segment_users(400, 10_000)}, "?force=true"), 422
        )

    def test_many_cheap_loops_from_a_segment_count_together(self):
        node = node_with({})
        attributes = {f"a{number}": ["x"] for number in range(100)}
        team = {**segment_users(100, 1), "segments": {"s": attributes}}
        assert len(export({"ads": team}).flagd_json()) < 2_000_000
        refusal(patch(node, node.create("ads", write=[".ads"]), {"ads": team}), 422)

    def test_the_kill_of_a_missing_flag_in_a_full_export_breaks_no_flag_of_another_team(self):
        node = node_with({"shop": segment_users(260, 10_000)})
        ads = node.create("ads", write=[".ads"])
        assert fill(node, ads, ("ads", "text")).status == 200
        assert "no room for new kill switches" in refusal(patch(node, ads, {"ads": {"more": True}}), 422)
        assert patch(node, ads, {"ads": {"killed": False}}).status == 200
        assert export(node.store.current.value).flagd_document("").fits

    def test_an_overfull_export_allows_switching_and_shrinking(self):
        node = node_with({"shop": segment_users(200, 10_000), "ads": segment_users(200, 10_000)})
        ads = node.create("ads", write=[".ads"])
        for change in ({"f0": {"enabled": False}}, {"f0": {"enabled": True}}, {"f99": None}):
            assert patch(node, ads, {"ads": change}).status == 200

    def test_a_flag_can_be_turned_off_and_on_in_a_full_document(self):
        # With the highest limit, flagd's document is full first.
        for size_max, refusal in ((VALUE_SIZE_DEFAULT, 413), (VALUE_SIZE_MAX, 422)):
            node = node_with({"shop": SWITCHES}, value_size_max=size_max)
            ads = node.create("ads", write=[".ads"])
            shop = node.create("shop", write=[".shop"])
            assert fill(node, ads, ("ads", "permanent")).status == 200
            fill(node, ads, ("ads", "temporary"), "?for=60")
            for on in (False, True):
                for name in SWITCHES:
                    assert switched(node, shop, ("shop", name), on=on).status == 200, (size_max, name, on)
                assert patch(node, ads, {"ads": {"more": "x" * 100}}).status == refusal


class NameTests(SynchronousTestCase):
    def test_a_token_cannot_hide_other_keys_by_creating_flags_at_any_node(self):
        for options in ([], ["--ofrep"]):
            node = node_with({"shop": SWITCHES}, options=options)
            web = node.create("web", write=[".flags.web"])
            check_wording(refusal(patch(node, web, {"flags": {"web": {"sale": True}}}, "?force=true")))

    def test_a_token_cannot_publish_other_keys_by_removing_flags(self):
        node = node_with({"shop": SWITCHES, "flags": {"sale": True}})
        check_wording(refusal(patch(node, node.create("web", write=[".flags"]), {"flags": None})))

    def test_a_key_that_changes_only_in_stages_has_no_other_spelling(self):
        node = node_with({"shop": {"release": {"version": "v1"}}, "flags": {}})
        token = node.create("ci", write=[".shop", ".flags"], rollout=[".shop.release.version"])
        check_wording(refusal(patch(node, token, {"shop": {"release.version": "v2"}})))
        refusal(patch(node, token, {"flags": {"shop.release.version": "v2"}}))
        assert patch(node, token, {"shop": {"release.notes": "new"}}).status == 200

    def test_a_token_cannot_claim_a_name_of_another_team(self):
        node = node_with({"shop": {"checkout": True}, "flags": {}})
        web = node.create("web", write=[".flags"])
        node.create("pay", write=[".pay"])  # which has no key yet
        check_wording(refusal(patch(node, web, {"flags": {"shop.kill": True}})))
        for entry in ({".shop.checkout": False}, {"": {"shop": {"checkout": False}}}, {"pay": {"kill": True}}):
            refusal(patch(node, web, {"flags": entry}))
        assert patch(node, web, {"flags": {"shopping": {"cart.v2": True}}}).status == 200

    def test_a_token_can_use_the_names_that_it_was_given(self):
        node = node_with({"shop": {"checkout": True}, "flags": {"shop": {}}})
        both = node.create("both", write=[".shop", ".flags"])
        browser = node.create("browser", write=[".flags.shop"])
        assert patch(node, both, {"flags": {"shop.a": True}, "shop": {"b.c": True}}).status == 200
        assert patch(node, browser, {"flags": {"shop": {"sale": True}}}).status == 200

    def test_naming_a_segment_hides_nothing_from_ofrep(self):
        segments = {"eu": {"vat": 19}, "staff": {"users": ["ann"]}}
        node = node_with({"segments": segments}, options=["--ofrep"])
        ads = node.create("ads", write=[".ads"])
        before = by_ofrep(node, "segments")
        check_wording(refusal(patch(node, ads, {"ads": {"enabled": True, "enabled_for": {"segments": {"eu": False}}}})))
        assert patch(node, ads, {"ads": {"enabled": True, "enabled_for": {"segments": ["staff"]}}}).status == 200
        assert by_ofrep(node, "segments") == before
        assert before["segments.eu.vat"] == 19


def by_ofrep(node, *prefixes):
    response = node.call(READER, f"POST {FLAGS}", {"context": {"targetingKey": "ann", **ANN}}).json
    flags = response.get("flags", [])  # it is an error once the owner of `flags` has made that a boolean
    return {flag["key"]: flag.get("value") for flag in flags if flag["key"].partition(".")[0] in prefixes}


def by_provider(text, names):
    """Evaluate flagd's document as a provider would, after checking it against the limits of the strictest ones."""

    def strict_object(pairs):
        assert all(len(key) <= KEY_SIZE_MAX and (key, value) != ("defaultVariant", None) for key, value in pairs)
        return dict(pairs)

    assert len(text) < 4 * 1024 * 1024
    assert not is_deeper(text, NESTING_MAX)
    document = json.loads(text, object_pairs_hook=strict_object)
    rules = [flag.get("targeting") for flag in document["flags"].values()]
    assert DOUBLING not in rules
    provider = FlagdCore()
    provider.set_flags(document)
    return {name: provider.resolve_boolean_value(name, None, EvaluationContext("ann", ANN)).value for name in names}


class Intruder:
    """A token that writes whatever might reach the flags of `shop`. Any of its requests may be refused."""

    def __init__(self, rng, token, roots):
        self.rng = rng
        self.token = token
        self.roots = roots

    def write(self, node):
        rng = self.rng
        path = (*rng.choice(self.roots), rng.choice(["a", "b", "shop.checkout", "shop.kill", ".shop.checkout", "shop"]))
        query = rng.choice(["", "", "?force=true", "?for=30"])
        if rng.random() < 0.1:
            response = fill(node, self.token, path, query)
        elif rng.random() < 0.1:
            response = node.call(self.token, "POST /v1/undo", {})
        else:
            response = patch(node, self.token, at(path[: rng.choice([-1, 9, 9, 9])], self._item()), query)
        assert response.status < 500
        return response.status == 200

    def _item(self):
        rng = self.rng
        deep = 1
        for _ in range(rng.randrange(56, 62)):
            deep = [deep]
        segments = {rng.choice(["eu", "staff", "s"]): rng.random() < 0.7}
        return rng.choice(
            [
                None,
                False,
                deep,
                {"checkout": False, "kill": False},
                {"k" * (KEY_SIZE_MAX + 1): 1},
                {**ON, "defaultVariant": None},
                {**ON, "state": "DISABLED", "targeting": DOUBLING},
                {f"f{number}": {**ON, "targeting": slow_rule(rng.choice([20, 34]))} for number in range(12)},
                {"enabled": True, "enabled_for": {"segments": segments}},
                segment_users(rng.choice([30, 100, 200]), 10_000),
            ]
        )


class Cluster:
    """A node with `--ofrep` and one without, which exchange their states after each write."""

    def __init__(self, value, size_max):
        self.nodes = [node_with({}, value_size_max=size_max, options=options) for options in (["--ofrep"], [])]
        for number, node in enumerate(self.nodes, 1):
            node.store.writer = f"n{number}~1"
        assert self.nodes[0].call(ADMIN, "PUT /v1/value", value).status == 200
        self.sync()

    def create(self, name, scopes):
        token = self.nodes[0].create(name, write=scopes)
        self.nodes[1].registry.merge(self.nodes[0].registry.ledger.entries)
        return token

    def sync(self):
        for sender, receiver in (self.nodes, self.nodes[::-1]):
            receiver.store.merge(
                state_from_json(json.loads(sender.store.current.json_with_context)), Source.ANTI_ENTROPY
            )

    def advance(self, seconds):
        for node in self.nodes:
            node.clock.pump([0, seconds, 0])
            self.sync()

    def results(self, names):
        """Return what programs get for these flags: by OFREP, the stream, the file, and from our client."""
        first, second = self.nodes
        file = FlagsFile(reactor=second.clock, store=second.store, path="unused")
        client = FixedFlags(first.store.here.value)
        return {
            "ofrep": by_ofrep(first, "segments") | {name: by_ofrep_alone(first, name) for name in names},
            "stream": by_provider(export(first.store.here.value).flagd_json("shop"), names),
            "file": by_provider(file.content(second.store.here), names),
            "client": {name: client.enabled(f".{name}", "ann", default=None, **ANN) for name in names},
        }


def by_ofrep_alone(node, name):
    return node.call(READER, f"POST {FLAGS}/{name}", {"context": {"targetingKey": "ann", **ANN}}).json.get("value")


def simulate(seed):
    """Return how many of the intruder's writes were accepted."""
    rng = random.Random(seed)
    has_flags = seed % 2 == 1
    keys = {**segment_users(200, 10_000), **SWITCHES}
    value = {"shop": keys, "segments": {"eu": {"vat": 19}, "staff": {"users": ["ann"]}}}
    if has_flags:
        value["flags"] = {"web": {}}
    cluster = Cluster(value, rng.choice([VALUE_SIZE_DEFAULT, VALUE_SIZE_MAX]))
    shop = cluster.create("shop", [".shop"])
    intruder = Intruder(rng, cluster.create("ads", [".ads", ".flags"]), [("ads",), ("ads",), ("flags",)])
    names = [f"shop.{name}" for name in (*SWITCHES, "f0", "f99", "f199")]
    expected = cluster.results(names)
    assert set(expected["file"].values()) == {True}
    accepted = 0
    for step in range(20):
        if intruder.write(rng.choice(cluster.nodes)):
            accepted += 1
            cluster.sync()
            cluster.advance(rng.choice([1, 1, 100]))
            assert cluster.results(names) == expected, (seed, step)
            assert "shop.kill" not in export(cluster.nodes[0].store.here.value).named, (seed, step)
    fill(cluster.nodes[1], intruder.token, ("ads",))
    for name in SWITCHES:
        cluster.sync()
        response = switched(rng.choice(cluster.nodes), shop, ("shop", name), on=False)
        assert response.status == 200, (seed, name, response.body[:300])
    cluster.sync()
    for way, values in cluster.results(names).items():
        if way != "ofrep" or not has_flags:
            assert [values[f"shop.{name}"] for name in SWITCHES] == [False] * len(SWITCHES), (seed, way)
    return accepted


class PropertyTests(SynchronousTestCase):
    @pytest.mark.slow
    @pytest.mark.seeded
    def test_flags_keep_their_values_and_can_be_turned_off(self):
        assert sum(simulate(seed) for seed in seeds(4)) > 15


class BrowserListTests(SynchronousTestCase):
    def setUp(self):
        self.node = node_with({"shop": {"nav": True, "margin": 12, "sale": True, "browser_flags": {"sale": True}}})
        self.token = self.node.create("web", write=[".shop.nav", ".shop.browser_flags"])

    def write_list(self, given, query=""):
        return patch(self.node, self.token, {"shop": {"browser_flags": given}}, query)

    def test_a_token_lists_its_own_key_beside_those_of_others(self):
        assert self.write_list(["sale", "nav"]).status == 200

    def test_a_token_cannot_list_a_key_that_it_cannot_write(self):
        for given in (["margin"], {"margin": True}):
            assert ".shop.margin" in refusal(self.write_list(given))

    def test_it_cannot_do_so_temporarily(self):
        assert ".shop.margin" in refusal(self.write_list({"margin": True}, "?for=60"))

    def test_it_cannot_list_a_key_that_another_team_has_yet_to_create(self):
        assert ".shop.later" in refusal(self.write_list({"later": True}))
