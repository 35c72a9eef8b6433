"""What the web UI shows of a flag's schedule, and what its forms do to it."""

import json
from datetime import UTC, datetime

from twisted.trial.unittest import SynchronousTestCase

from onevalue.writing.kinds import CANCELLED_PREFIX
from tests.support.features.page_node import JSON, PageNode
from tests.support.flags.examples import on_for
from tests.support.web.secured_node import SecuredNode

LAUNCH = "2100-01-12T09:00+01:00"
END = "2100-01-17T23:59+01:00"
LAUNCH_AT = 4103424000
BOTH = {LAUNCH: 100, END: False}
MARCH = {"2100-03-20T09:00+01:00": 100, "2100-03-21T23:59+01:00": 0}
WEEKENDS = {LAUNCH: 100, END: 0, **MARCH}
DROPS = "the nodes will drop the raise to 100% that is scheduled for"


def node_with(schedule, **more):
    return PageNode({"sale": on_for(percent=10) | {"schedule": schedule}}, **more)


def cancelled_times(preview):
    return [loss["step"] for forecast in preview.json["forecasts"] for loss in forecast["lost"] if "step" in loss]


def losses(preview):
    [forecast] = preview.json["forecasts"]
    return [(loss["text"], loss["at"]) for loss in forecast["lost"]]


def preview_for(node, for_s, action, text=""):
    body = json.dumps({"action": action, "path": ".sale", "text": text}).encode()
    return node.request("POST", f"/v1/page/preview?for={for_s}", body, JSON)


def soon(node, delay_s):
    """Return a step's key and its time."""
    at = int(node.context.wall_clock()) + delay_s
    return datetime.fromtimestamp(at, UTC).isoformat(), at


class SchedulingTests(SynchronousTestCase):
    def test_a_step_changes_only_the_schedule(self):
        node = node_with({})
        node.submit("schedule", ".sale", time=LAUNCH, percent="100%")
        node.submit("schedule", ".sale", time=END)
        assert node.value == node_with(BOTH).value
        launch = {"time": LAUNCH, "at": LAUNCH_AT, "percent": 100, "title": "the raise to 100%"}
        assert node.rows()[".sale"]["steps"][0] == launch

    def test_a_step_moves_in_one_write(self):
        node = node_with(BOTH)
        later = "2100-01-13T09:00+01:00"
        node.submit("schedule", ".sale", time=later, percent="100%", moves=LAUNCH)
        assert node.value == node_with({later: 100, END: False}).value

    def test_steps_are_added_in_any_order(self):
        node = node_with({})
        for time in sorted(WEEKENDS, reverse=True):
            node.submit("schedule", ".sale", time=time, percent=f"{WEEKENDS[time]}%")
        assert node.value == node_with(WEEKENDS).value

    def test_a_step_replaces_the_one_at_the_same_time_in_any_zone(self):
        node = node_with(WEEKENDS)
        in_utc = "2100-01-12T08:00+00:00"
        preview = node.preview_form("schedule", ".sale", time=in_utc, percent="50%")
        assert losses(preview) == [("this replaces the raise to 100% that is scheduled for", LAUNCH_AT)]
        assert node.write_reviewed(preview.json) == 200
        assert node.value["sale"]["schedule"] == {in_utc: 50, END: 0, **MARCH}

    def test_a_move_past_another_weekend_changes_only_its_step(self):
        node = node_with(WEEKENDS)
        april = "2100-04-01T09:00+02:00"
        preview = node.preview_form("schedule", ".sale", time=april, percent="100%", moves=LAUNCH)
        assert losses(preview) == [("this moves the raise to 100% that is scheduled for", LAUNCH_AT)]
        assert node.write_reviewed(preview.json) == 200
        assert node.value["sale"]["schedule"] == {END: 0, **MARCH, april: 100}

    def test_a_step_that_changes_nothing_is_stored_with_a_note(self):
        node = node_with({})
        preview = node.preview_form("schedule", ".sale", time=LAUNCH, percent="5%").json
        [note] = preview["warnings"]
        assert "will change nothing" in note
        assert node.write_reviewed(preview) == 200
        assert node.value["sale"]["schedule"] == {LAUNCH: 5}

    def test_only_a_step_that_repeats_an_earlier_one_points_to_move(self):
        node = node_with({LAUNCH: 100, END: 0})
        repeated = node.preview_form("schedule", ".sale", time="2100-01-13T09:00+01:00", percent="100%")
        assert LAUNCH in repeated.json["warnings"][0]
        assert "press Move" in repeated.json["warnings"][1]
        after_the_end = node.preview_form("schedule", ".sale", time="2100-02-01T09:00+01:00", percent="100%")
        assert after_the_end.json["warnings"] == []

    def test_a_step_that_is_gone_does_not_come_back_by_a_move(self):
        response = node_with({}).preview_form("schedule", ".sale", time=END, percent="100%", moves=LAUNCH)
        assert "has happened" in response.json["detail"]

    def test_a_refusal_cannot_be_forced(self):
        schema = {"maximum": 50}
        for name in ("percent", "enabled_for", "sale"):
            schema = {"properties": {name: schema}}
        node = node_with({}, schema=schema)
        for time, percent, problem in (
            (LAUNCH, "60%", "at most 50"),
            ("1969-01-01T09:00Z", "20%", "has passed"),
            ("tomorrow", "20%", "a date and time"),
        ):
            response = node.preview_form("schedule", ".sale", time=time, percent=percent)
            assert response.status == 400, problem
            assert problem in response.json["detail"]

    def test_a_token_for_the_switch_alone_can_still_turn_the_flag_off(self):
        node = SecuredNode()
        admin = node.create("admin", write=[".sale"])
        assert node.call(admin, "PATCH /v1/value", node_with(BOTH).value).status == 200
        token = node.create("on-call", write=[".sale.enabled"])
        request = {"path": ".sale", "action": "schedule", "text": json.dumps({"time": "2099-01-01T00:00Z"})}
        assert node.call(token, "POST /v1/page/preview", request).status == 403
        kill = node.call(token, "POST /v1/page/preview", {"path": ".sale", "action": "off"})
        assert [at for _, at in losses(kill)] == [LAUNCH_AT]

    def test_a_raise_does_not_create_a_removed_flag_again(self):
        assert node_with({}).preview_form("schedule", ".gone", time=LAUNCH, percent="100%").status == 400

    def test_a_flag_with_a_step_is_not_ready_to_remove(self):
        node = PageNode({"done": on_for(percent=100), "sale": on_for(percent=100) | {"schedule": {END: False}}})
        assert "removable_at" in node.rows()[".done"]
        assert "removable_at" not in node.rows()[".sale"]


class CancellingTests(SynchronousTestCase):
    def test_a_step_that_has_just_happened_is_not_reported_as_cancelled(self):
        node = node_with(BOTH)
        preview = node.preview_form("cancel_step", ".sale", time=LAUNCH).json
        node.write("PATCH", {"sale": {"enabled_for": {"percent": 100}, "schedule": {LAUNCH: None}}})
        assert node.write_reviewed(preview) == 412
        assert "has happened" in node.preview_form("cancel_step", ".sale", time=LAUNCH).json["detail"]

    def test_a_lowering_names_the_raises_of_this_sale_once(self):
        node = node_with(WEEKENDS)
        for percent, expected in (("0%", [LAUNCH]), ("5%", [LAUNCH]), ("20%", [])):
            preview = node.preview("percent", ".sale", percent)
            assert cancelled_times(preview) == expected
            assert preview.json["warnings"] == []

    def test_0_names_the_next_raise_that_stays_and_offers_to_turn_off(self):
        preview = node_with(WEEKENDS).preview("percent", ".sale", "0%").json
        assert preview["advice"].startswith("the raise to 100% at 2100-03-20T09:00+01:00 stays")
        assert preview["alternative"] == {"label": "Turn off", "action": "off"}

    def test_there_is_no_offer_unless_a_raise_would_undo_0(self):
        assert "alternative" not in node_with(BOTH).preview("percent", ".sale", "0%").json
        assert "alternative" not in node_with(WEEKENDS).preview("percent", ".sale", "5%").json


class KillTests(SynchronousTestCase):
    def test_a_permanent_kill_names_each_raise_and_leaves_the_schedule_alone(self):
        node = node_with(WEEKENDS)
        preview = node.preview("off", ".sale")
        assert [text for text, _ in losses(preview)] == [f"unless someone turns the flag on first, {DROPS}"] * 2
        assert cancelled_times(preview) == []
        node.change("off", ".sale")
        assert node.value["sale"]["schedule"] == WEEKENDS

    def test_a_temporary_kill_names_only_the_raises_before_its_end(self):
        node = node_with(MARCH)
        time, at = soon(node, 600)
        node.submit("schedule", ".sale", time=time, percent="100%")
        assert losses(preview_for(node, 3600, "off")) == [(DROPS, at)]
        assert losses(preview_for(node, 60, "off")) == []

    def test_the_command_gets_the_dropped_raises_without_the_field_step(self):
        node = node_with(BOTH)
        [forecast] = node.preview("forecast", ".sale", json.dumps({"sale": False})).json["forecasts"]
        assert forecast["lost"] == [{"text": f"unless someone turns the flag on first, {DROPS}", "at": LAUNCH_AT}]

    def test_a_raise_that_is_scheduled_during_a_kill_says_that_it_would_be_dropped(self):
        node = node_with({})
        node.change("off", ".sale")
        preview = node.preview_form("schedule", ".sale", time=LAUNCH, percent="100%")
        assert losses(preview) == [(f"unless someone turns the flag on first, {DROPS}", LAUNCH_AT)]

    def test_turning_on_says_who_gets_the_flag(self):
        node = node_with(WEEKENDS)
        node.change("off", ".sale")
        preview = node.preview("on", ".sale")
        assert preview.json["forecasts"][0]["lines"][0]["after"] == "10%"
        assert losses(preview) == []


class OtherFormTests(SynchronousTestCase):
    def test_the_forms_keep_the_schedule(self):
        node = node_with(BOTH)
        node.change("percent", ".sale", "20%")
        node.change("include", ".sale", "users=ann")
        node.change("keep_out", ".sale", "users=bob")
        node.submit("label", ".sale", description="Winter sale")
        node.submit("split", ".sale", weights="a=1,b=1")
        condition = {"attribute": "plan", "operator": "", "values": ["pro"]}
        node.submit("rule", ".sale", rule={"field": "enabled_for", "conditions": [condition]})
        assert node.value["sale"]["schedule"] == BOTH

    def test_an_open_editor_does_not_bring_back_a_cancelled_step(self):
        node = node_with(BOTH)
        base = node.value["sale"]
        node.submit("cancel_step", ".sale", time=LAUNCH)
        preview = node.preview("set", ".sale", json.dumps(base | {"owner": "pam"}), base=json.dumps(base))
        assert json.loads(preview.json["patch"]) == {"sale": {"owner": "pam"}}

    def test_a_paste_leaves_the_schedule_out_and_keeps_the_target_s(self):
        copied = node_with(BOTH).preview("copy", ".sale").json["text"]
        assert LAUNCH not in copied
        edited = json.dumps(json.loads(copied) | {"document": node_with(BOTH).value, "has_steps": False})
        for text in (copied, edited):
            for own in ({}, {"schedule": {"2101-01-01T00:00Z": 50}}):
                node = PageNode({"sale": on_for(percent=5) | own} if own else {"other": 1})
                preview = node.preview("paste", ".", text).json
                assert "schedule is left out" in preview["warnings"][0]
                assert node.write_reviewed(preview) == 200
                assert node.value["sale"] == on_for(percent=10) | own


class NarrationTests(SynchronousTestCase):
    def story(self, key, **entry):
        text = json.dumps([[{"key": key, **entry}]])
        [story] = node_with({}).preview("narrate", ".", text).json["writes"]
        return story

    def test_a_step_has_words_and_its_time_is_data(self):
        for entry, text in (
            ({"new": "100"}, "scheduled the raise to 100% for"),
            ({"new": "false"}, "scheduled the end for"),
            ({"old": "100", "message": "too early"}, "cancelled the raise to 100% that was scheduled for"),
            ({"old": "false", "message": "scheduled by ann for"}, "carried out the end that was scheduled for"),
        ):
            story = self.story(f'.sale.schedule."{LAUNCH}"', **entry)
            assert story == {"lines": [{"path": ".sale", "text": text, "due": LAUNCH_AT}], "others": []}

    def test_a_raise_that_a_node_has_dropped_is_not_blamed_on_its_author(self):
        story = self.story(f'.sale.schedule."{LAUNCH}"', old="100", message=CANCELLED_PREFIX)
        assert story["lines"][0]["text"] == "dropped the raise to 100% that was scheduled for"
        assert story["is_cancellation"]

    def test_a_new_flag_names_its_steps(self):
        story = self.story(".sale", new=json.dumps(node_with(BOTH).value["sale"]))
        assert [line["text"].split()[0] for line in story["lines"]] == ["created", "scheduled", "scheduled"]

    def test_a_schedule_of_another_form_is_left_as_json(self):
        assert self.story(".sale.schedule.weekly", new="100") == {"lines": [], "others": [0]}
