"""Copy a flag at one node, and paste it at a node of another cluster."""

import json

from twisted.trial.unittest import SynchronousTestCase

from onevalue.store.crdt.merging import merge
from onevalue.store.store import Source
from tests.support.features.page_node import ON_OFF, RULES, PageNode
from tests.support.flags.examples import on_for
from tests.support.web.secured_node import SecuredNode

LAUNCH = on_for(percent=25)
FOR_STAFF = {"nav": on_for(segments=["staff"]), "segments": {"staff": {"users": ["ann"]}}}
TRIAL = {"enabled_for": {"users": {"acme": True}}}


def node_with(shop, override=None):
    node = PageNode({"shop": shop})
    if override is not None:
        node.override({"shop": {"nav": override}})
    return node


def copy_of(shop, override=None):
    return node_with(shop, override).preview("copy", ".shop.nav").json["text"]


def paste(node, text):
    response = node.preview("paste", ".", text)
    assert response.status == 200, response.body
    assert node.write_reviewed(response.json) == 200
    assert node.preview("paste", ".", text).json["patch"] == "{}"
    return response.json


def refusal(node, text):
    response = node.preview("paste", ".", text)
    assert response.status == 400, response.body
    return response.json["detail"]


class ContentTests(SynchronousTestCase):
    def test_a_new_flag_arrives_with_its_segments_and_nothing_else(self):
        for shop in (FOR_STAFF, {"nav": True}, {"nav": RULES}):
            node = node_with({})
            assert paste(node, copy_of({**shop, "margin": 12}))["label"] == "Paste and launch"
            assert node.value["shop"] == shop

    def test_an_existing_flag_loses_the_users_that_the_copy_lacks(self):
        node = node_with({"nav": on_for(percent=100, users=["bob"])})
        paste(node, copy_of(FOR_STAFF))
        assert node.value["shop"] == FOR_STAFF

    def test_an_existing_segment_stays_and_is_named_if_its_members_differ(self):
        for users, differs in (({"ann": True}, False), (["bob"], True)):
            segments = {"staff": {"users": users}}
            node = PageNode({"segments": segments})
            assert ("staff differs" in str(paste(node, copy_of(FOR_STAFF))["warnings"])) is differs
            assert node.value == {"segments": segments, "shop": {"nav": FOR_STAFF["nav"]}}

    def test_trials_exceptions_and_the_public_mark_are_named_and_left_out(self):
        shop = {"nav": LAUNCH, "mb": 1, "exceptions": {"mb": {"nav": 5}}, "browser_flags": ["nav"]}
        node = node_with({})
        trials, public, exceptions = paste(node, copy_of(shop, TRIAL))["warnings"]
        assert "trials" in trials
        assert "public" in public
        assert "changes mb" in exceptions
        assert node.value["shop"] == {"nav": LAUNCH}

    def test_a_trial_in_the_receiving_cluster_stays_a_trial(self):
        for copied in (LAUNCH, on_for(users=["ann"])):
            for flag in (on_for(), on_for(users={"bob": True})):
                node = node_with({"nav": flag}, TRIAL)
                paste(node, copy_of({"nav": copied}))
                assert node.value["shop"]["nav"]["enabled_for"]["users"]["acme"]
                assert "acme" not in str(node.store.current.view.permanent)

    def test_a_copy_is_found_in_a_message(self):
        shop = {"nav": {**LAUNCH, "description": 'A } or `code`, and {"copied_flag": 1}'}}
        text = copy_of(shop)
        indented = json.dumps(json.loads(text), indent=2)
        for message in (f"`{text}`", f"```json\n{indented}\n```", f"Ann 10:42\nfor {{prod}}: {text} Thanks :-}}"):
            node = node_with({})
            paste(node, message)
            assert node.value["shop"] == shop

    def test_a_message_with_two_copies_is_refused(self):
        message = f"> {copy_of({'nav': LAUNCH})}\nNo, take this: {copy_of(FOR_STAFF)}"
        assert "more than one" in refusal(node_with({}), message)

    def test_an_altered_copy_is_called_altered(self):
        text = copy_of(FOR_STAFF)
        for altered in (
            text[:-1],
            text[20:],
            text.replace('"', "“"),
            text.replace("_", ""),
            text.replace("_", "\\_"),
            text.replace(".shop.nav", "nav"),
            '{"copied_flag":' + "[" * 100_000,
        ):
            assert "was altered" in refusal(node_with({}), altered)

    def test_a_description_and_an_owner_are_copied_only_where_there_is_none(self):
        labels = {"description": "The new menu", "owner": "pam"}
        staging = {"description": "A test", "owner": "ann"}
        for own, copied, expected in (
            (labels, {}, labels),
            (labels, {"owner": ""}, labels),
            (labels, staging, labels),
            ({"owner": "pam"}, staging, staging | {"owner": "pam"}),
        ):
            node = node_with({"nav": on_for(percent=5) | own})
            paste(node, copy_of({"nav": LAUNCH | copied}))
            assert node.value["shop"]["nav"] == LAUNCH | expected

    def test_the_review_shows_that_a_rule_loses_a_negated_condition(self):
        node = node_with({"nav": on_for(rules={"pro": {"plan": "pro", "country": {"not": "FR"}}})})
        preview = paste(node, copy_of({"nav": on_for(rules={"pro": {"plan": "pro"}})}))
        [effect] = preview["effects"]
        assert "widens the rule pro" in effect
        assert "country other than FR" in effect

    def test_other_text_is_refused(self):
        node = node_with({})
        text = copy_of(FOR_STAFF)
        for wrong in ("nav", "[]", json.dumps(LAUNCH)):
            assert "not a copied flag" in refusal(node, wrong)
        for key in (".", ".shop", ".other"):
            assert "not a flag" in refusal(node, text.replace(".shop.nav", key))

    def test_a_setting_and_a_temporary_flag_cannot_be_copied(self):
        for node in (node_with({"nav": 5}), node_with({}, True)):
            assert node.preview("copy", ".shop.nav").status == 400

    def test_the_token_must_cover_a_missing_segment(self):
        node = SecuredNode()
        token = node.create("menu", write=[".shop.nav"])
        response = node.call(token, "POST /v1/page/preview", {"action": "paste", "text": copy_of(FOR_STAFF)})
        assert response.status == 403
        assert ".shop.segments.staff" in response.json["detail"]


class KillTests(SynchronousTestCase):
    def test_the_patch_never_names_the_switch_of_an_existing_flag(self):
        for is_on, override in ((True, None), (False, None), (True, {"enabled": False})):
            for is_copy_on in (True, False):
                node = node_with({"nav": {**on_for(), "enabled": is_on}}, override)
                preview = paste(node, copy_of({"nav": {**LAUNCH, "enabled": is_copy_on}}))
                assert json.loads(preview["patch"]) == {"shop": {"nav": {"enabled_for": {"percent": 25}}}}

    def test_a_kill_after_the_review_fails_the_write(self):
        for shop, kill in (
            ({}, False),
            ({"nav": on_for(percent=5)}, False),
            ({"nav": on_for(percent=5)}, None),
            ({"nav": on_for(percent=5)}, {"enabled": False}),
            ({"nav": on_for(percent=5)}, {"enabled_for": {"percent": 0}}),
        ):
            node = node_with(shop)
            preview = node.preview("paste", ".", copy_of({"nav": LAUNCH})).json
            node.write("PATCH", {"shop": {"nav": kill}}, force="true")
            assert node.write_reviewed(preview) == 412

    def test_an_earlier_kill_beyond_a_partition_survives_the_merge(self):
        left, right = (PageNode({"shop": {"nav": on_for(percent=5)}}, name=name) for name in ("left", "right"))
        right.store.merge(left.store.current, Source.EVENT)
        left.store.merge(right.store.current, Source.EVENT)
        right.change("off", ".shop.nav")
        left.clock.advance(10)
        paste(left, copy_of({"nav": LAUNCH}))
        assert merge(left.store.current, right.store.current).value["shop"]["nav"] == {**LAUNCH, "enabled": False}

    def test_a_flag_without_a_separate_switch_is_never_replaced(self):
        assert node_with({"nav": False}).preview("paste", ".", copy_of({"nav": True})).json["patch"] == "{}"
        for flag, copied in ((False, LAUNCH), (LAUNCH, True), ({**ON_OFF, "defaultVariant": "off"}, RULES)):
            assert "could turn it on" in refusal(node_with({"nav": flag}), copy_of({"nav": copied}))

    def test_a_temporary_kill_is_copied_as_off(self):
        node = node_with({})
        assert paste(node, copy_of({"nav": LAUNCH}, {"enabled": False}))["label"] == "Paste and keep off"
        assert node.value["shop"]["nav"]["enabled"] is False

    def test_the_button_does_not_promise_that_a_temporary_kill_lasts(self):
        node = node_with({"nav": on_for()}, {"enabled": False})
        assert paste(node, copy_of({"nav": LAUNCH}))["label"] == "Paste, off for now"

    def test_a_temporary_zero_is_neither_ended_nor_bypassed(self):
        node = node_with({"nav": LAUNCH}, {"enabled_for": {"percent": 0}})
        for copied in (on_for(percent=50), on_for(percent=25, plan="pro")):
            assert "has a temporary change" in refusal(node, copy_of({"nav": copied}))

    def test_a_new_key_cannot_hide_a_killed_one(self):
        assert "exists here as" in refusal(PageNode({"shop.nav": False}), copy_of({"nav": True}))

    def test_nobody_is_taken_out_of_disabled_for(self):
        node = node_with({"nav": {**on_for(), "disabled_for": {"users": ["globex"], "plan": ["free"]}}})
        rules = {"old": {"os": "ios"}}
        paste(node, copy_of({"nav": {**LAUNCH, "disabled_for": {"users": ["bob"], "rules": rules}}}))
        joined = {"users": {"bob": True, "globex": True}, "plan": ["free"], "rules": rules}
        assert node.value["shop"]["nav"]["disabled_for"] == joined
        other_rule = {**LAUNCH, "disabled_for": {"rules": {"old": {"os": "android"}}}}
        assert "keeps other users out" in refusal(node, copy_of({"nav": other_rule}))
