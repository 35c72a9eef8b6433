"""The events of POST /v1/flags. tests/e2e/failover/test_nodejs_failover.py checks what the provider makes of them."""

import json
import zlib
from base64 import b64decode
from dataclasses import replace

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.nodejs_stream import events
from onevalue.features.nodejs_stream.entries import SEGMENT_SOURCES_MAX, Entries
from onevalue.features.nodejs_stream.events import DEFLATED_SIZE_MIN, _held_in
from onevalue.flags.audiences.buckets import seed_of
from onevalue.flags.export import flagd_document
from onevalue.flags.export.exported_document import export
from onevalue.store.state import EPOCH_SIZE, State, context_of
from onevalue.web.watch.cursor_events import CURSOR_SIZE_MAX
from tests.support.client.flag_streams import FlagStream, audience
from tests.support.client.moving_programs import shop, with_rollout
from tests.support.store.writes import EMPTY, write
from tests.support.web.node import WALL_TIME_S, WebNode

SALE = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
SHOP = shop(
    checkout=True,
    k0="v1",
    nav={**audience(percent=10, segments=["staff"]), "split": {"a": 1, "b": 1}},
    sale={**SALE, "targeting": {"if": [{"$ref": "is_pro"}, "on", None]}},
    upload_mb=25,
    exceptions={"upload_mb": {"nav": 500}},
)
OTHERS = {"ads": {"slot": 1}, "segments": {"staff": {"users": ["ann"]}}, "$evaluators": {"is_pro": {"var": "pro"}}}
FIRST = write(EMPTY, SHOP | OTHERS, "first")


def first_event(state, cursor=None, options=(), **headers):
    return FlagStream(WebNode(state=state, options=options), cursor, **headers).event()


def behind(program, node, **headers):
    """Return the field `behind` for a program that moves between nodes with these states."""
    held = first_event(program)
    return first_event(node, held["cursor"], Held=held["tag"], **headers)["behind"]


class CompressionTests(SynchronousTestCase):
    def test_many_flags_are_deflated_for_a_program_that_asks(self):
        flags = {f"flag{number}": audience(segments=["staff"]) for number in range(200)}
        state = write(FIRST, shop(**flags))
        event = first_event(state, Deflate="1")
        assert "flags" not in event
        assert len(event["deflated_flags"]) < 2 * len(state.text)
        assert json.loads(zlib.decompress(b64decode(event["deflated_flags"]))) == first_event(state)["flags"]

    def test_a_large_segment_is_deflated(self):
        state = write(FIRST, {"segments": {"staff": {"users": ["x" * DEFLATED_SIZE_MIN]}}})
        deflated = first_event(state, Deflate="1")["deflated_shared"]
        assert json.loads(zlib.decompress(b64decode(deflated))) == first_event(state)["shared"]

    def test_a_few_flags_are_not(self):
        assert first_event(FIRST, Deflate="1") == first_event(FIRST)


class RequestSizeTests(SynchronousTestCase):
    def test_an_oversized_cursor_is_not_parsed(self):
        text = json.dumps(first_event(FIRST)["cursor"]).encode()
        assert _held_in(text, is_cached=False, is_outdated=False) is not None
        assert _held_in(text.ljust(CURSOR_SIZE_MAX + 1), is_cached=False, is_outdated=False) is None


class ChangeTests(SynchronousTestCase):
    def setUp(self):
        self.node = WebNode(state=FIRST)
        self.stream = FlagStream(self.node)
        self.flags = self.stream.event()["flags"]

    def after(self, patch):
        self.stream.merge(write(FIRST, patch))
        return self.stream.event()

    def test_a_change_sends_its_flag_and_one_path_of_the_group(self):
        event = self.after(shop(checkout=False))
        assert [*event["flags"]] == ["shop.checkout"]
        assert event["groups"] == {"shop": [[["checkout"], False]]}

    def test_a_removal_is_null(self):
        event = self.after(shop(checkout=None))
        assert event["flags"] == {"shop.checkout": None}
        assert event["groups"] == {"shop": [[["checkout"]]]}

    def test_a_description_or_another_team_changes_no_flag(self):
        event = self.after({"ads": {"slot": 2}, **shop(nav={"description": "new"})})
        assert event["flags"] == event["groups"] == {}
        assert event["tag"] == self.node.store.current.tag

    def test_a_segment_outside_the_selector_changes_all_that_use_it(self):
        event = self.after({"segments": {"staff": {"users": ["bob"]}}})
        assert event["flags"].keys() == {"shop.nav", "shop.nav.variant", "shop.upload_mb"}

    def test_streams_share_one_comparison(self):
        others = [FlagStream(self.node) for _ in range(3)]
        calls = []
        compare = Entries.changes_since
        self.patch(Entries, "changes_since", lambda *arguments: calls.append(1) or compare(*arguments))
        event = self.after(shop(checkout=False))
        assert [other.events()[-1] for other in others] == [event] * 3
        assert len(calls) == 1

    def test_a_rollout_travels_apart_and_only_to_its_stage(self):
        canary = FlagStream(self.node, Host="web")
        canary.event()
        self.stream.merge(with_rollout(FIRST, "a"))
        event = canary.event()
        assert event["stage"]["shop.k0"]["definition"]["variants"] == {"value": "v2"}
        assert event["flags"] == {}
        assert self.stream.event()["stage"] == {}

    def test_a_percentage_has_the_shape_that_released_providers_recognize(self):
        """They replace it to hash non-ASCII users (client/node/src/evaluation.ts), so it must never change."""
        probe = {"fractional": [{"cat": ["probe1"]}, ["xH", 1], ["", 1]]}
        user = {"substr": [{"cat": ["." * 64, {"var": "targetingKey"}]}, -64]}
        assert json.dumps({"cat": [probe, seed_of("shop.nav"), user]}) in json.dumps(self.flags["shop.nav"])


class WritesTests(SynchronousTestCase):
    def keys_after(self, patch, **headers):
        stream = FlagStream(WebNode(state=FIRST), **headers)
        stream.event()
        stream.merge(write(FIRST, patch))
        return sorted(key for item in stream.event()["writes"] for key in item["keys"])

    def test_the_first_event_dates_the_writes_since_the_presented_cursor(self):
        state = write(write(FIRST, shop(checkout=True), "a", 5.0), shop(team={"new": 1}), "b", 6.0)
        writes = first_event(state, first_event(FIRST)["cursor"])["writes"]
        assert sorted(writes, key=lambda item: item["time"]) == [
            {"dot": [2, "a"], "time": 5.0, "keys": [["shop", "checkout"]]},
            {"dot": [3, "b"], "time": 6.0, "keys": [["shop", "team", "new"]]},
        ]

    def test_without_a_comparable_cursor_they_are_unknown(self):
        assert first_event(FIRST)["writes"] is None

    def test_another_teams_keys_are_left_out_unless_they_are_removed(self):
        patch = {"ads": {"slot": None, "new": 2}, "segments": {"staff": {"users": ["bob"]}}}
        assert self.keys_after(patch) == [["ads", "slot"], ["segments", "staff", "users"]]
        assert ["ads", "new"] in self.keys_after(patch, Select="")

    def test_streams_share_one_search(self):
        node = WebNode(state=FIRST)
        streams = [FlagStream(node) for _ in range(3)]
        calls = []
        self.patch(events, "unseen_writes", lambda *arguments: calls.append(arguments) or {})
        streams[0].merge(write(FIRST, shop(checkout=False)))
        assert [stream.events()[-1]["writes"] for stream in streams] == [[]] * 3
        [(_, _, earlier_stamps)] = calls
        assert earlier_stamps is context_of(FIRST).stamps

    def test_every_stream_begins_with_the_nodes_clock(self):
        [(kind, fields), _] = FlagStream(WebNode(state=FIRST)).named_events()
        assert kind == "cursors"
        assert fields["clock"] == WALL_TIME_S


class SharedRuleTests(SynchronousTestCase):
    def test_a_segment_is_sent_once(self):
        rule = {"segments": ["staff"], "plan": "pro"}
        flags = shop(
            listed=audience(segments=["staff"]),
            in_rule=audience(rules={"pro": rule}),
            excluded={**audience(percent=100), "disabled_for": {"segments": ["staff"]}},
        )
        assert json.dumps(first_event(write(FIRST, flags))).count('"ann"') == 1

    def test_settings_share_the_audience_of_their_exception(self):
        settings = {f"limit{number}": 1 for number in range(10)}
        exceptions = {name: {"big": 2} for name in settings}
        state = write(FIRST, shop(big=audience(users=["acme"]), exceptions=exceptions, **settings))
        assert json.dumps(first_event(state)).count('"acme"') == 2  # the flag has the other

    def test_an_entry_of_evaluators_is_sent_once(self):
        state = write(FIRST, shop(other_sale=SHOP["shop"]["sale"]))
        assert json.dumps(first_event(state)).count('"pro"') == 1

    def test_a_later_event_has_only_the_rules_that_are_new(self):
        stream = FlagStream(WebNode(state=FIRST))
        known = stream.event()["shared"]
        second = write(FIRST, shop(new=audience(segments=["staff"])))
        stream.merge(second)
        event = stream.event()
        assert event["shared"] == {}
        assert event["flags"]["shop.new"]["uses"][0] in known
        stream.merge(write(second, {"segments": {"staff": {"users": ["bob"]}}}))
        assert json.dumps(stream.event()).count('"bob"') == 1

    def test_a_rule_is_sent_again_after_a_time_without_use(self):
        stream = FlagStream(WebNode(state=FIRST))
        stream.event()
        killed = write(FIRST, shop(nav={"enabled": False}))
        stream.merge(killed)
        stream.event()
        stream.merge(write(killed, shop(nav={"enabled": True})))
        assert '"ann"' in json.dumps(stream.event()["shared"])

    def test_a_setting_does_not_repeat_the_paths_of_many_segments(self):
        segments = {f"s{number}": {"users": ["ann"]} for number in range(SEGMENT_SOURCES_MAX + 1)}
        state = write(FIRST, {"segments": segments, **shop(nav=audience(segments=[*segments]))})
        sources = first_event(state)["flags"]["shop.upload_mb"]["sources"]
        assert [path for path in sources if path[0] == "segments"] == [["segments"]]

    def test_flagds_size_limit_does_not_apply(self):
        self.patch(flagd_document, "EXPORT_SIZE_MAX", 100)
        node = WebNode(state=FIRST)
        event = FlagStream(node, Select="").event()
        assert event["flags"].keys() == export(FIRST.value).flags.keys()
        assert node.context.flagd_selectors.recent() == []


class RequestTests(SynchronousTestCase):
    def test_a_program_must_name_itself(self):
        assert FlagStream(WebNode(), Program="").status == 400

    def test_an_unreadable_cursor_gets_all_flags(self):
        huge = b'{"state": [1, 1, 1%b, ""]}' % (b"0" * 400)
        for cursor in (b"", b"\xff", b"[]", b"[" * 5000, b'{"state": [1]}', huge):
            assert first_event(FIRST, cursor)["behind"] is None


class BehindTests(SynchronousTestCase):
    killed = write(FIRST, shop(checkout=False), "a")

    def test_a_node_with_all_writes_is_not_behind(self):
        assert behind(FIRST, self.killed) is None

    def test_an_older_node_names_only_its_new_writes(self):
        assert behind(self.killed, write(FIRST, shop(k0="v3"), "b"))["written"] == [["shop", "k0"]]

    def test_an_expiry_that_turns_a_switch_on_is_not_a_write(self):
        found = behind(write(FIRST, shop(checkout=False, sale={"defaultVariant": "off"}), "a", for_s=60), FIRST)
        assert found["written"] == []
        assert found["resumed"] == [["shop", "checkout"], ["shop", "sale", "defaultVariant"]]

    def test_a_program_takes_a_rollout_that_is_new_to_it(self):
        assert behind(self.killed, with_rollout(FIRST, "b"))["stage"] == "take"

    def test_an_initial_value_replaces_no_flags(self):
        assert behind(FIRST, EMPTY)["cursor"] is None
        assert behind(FIRST, EMPTY, Cache="outdated")["cursor"] is None

    def test_an_outdated_cache_is_merged_only_for_a_provider_that_keeps_nothing_but_its_kills(self):
        assert behind(self.killed, FIRST, Cache="current") is not None
        assert behind(self.killed, FIRST, Cache="outdated", **{"Keeps-Kills": "1"}) is not None
        assert behind(self.killed, FIRST, Cache="outdated") is None

    def test_strict_states_are_ordered_by_generation(self):
        older = State(EPOCH_SIZE + 1, SHOP)
        newer = replace(older, generation=EPOCH_SIZE + 2)
        assert behind(older, newer) is None
        assert behind(newer, newer) is None
        assert behind(newer, older)["cursor"] is None

    def test_a_cluster_with_another_name_replaces_all_flags(self):
        cursor = first_event(self.killed, options=["--cluster-name=staging"])["cursor"]
        assert first_event(FIRST, cursor, ["--cluster-name=production"])["behind"] is None
