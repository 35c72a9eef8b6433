"""The limits on the length and depth of paths refuse only new keys."""

import json

from onevalue.document.paths import patch_at
from onevalue.flags.long_paths import DEEP_KEYS_MAX, KEY_PATH_LENGTH_MAX, SHALLOW_DEPTH_MAX
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.features.page_node import JSON, PageNode
from tests.support.flags.examples import on_for
from tests.support.web.secured_node import ADMIN, SecuredNode

LONG = "x" * KEY_PATH_LENGTH_MAX
HALF = LONG[: KEY_PATH_LENGTH_MAX // 2]


class LongPathTests(CommandTestCase):
    def setUp(self):
        super().setUp()
        self.node = PageNode({"nav": on_for(percent=10)})

    def send(self, patch):
        return self.node.request("PATCH", "/v1/value", json.dumps(patch).encode(), JSON)

    def test_the_longest_path_is_accepted(self):
        assert self.send({LONG[1:]: True}).status == 200

    def test_a_longer_path_is_refused_with_the_limit(self):
        for patch in ({LONG: True}, {LONG: False}, {HALF: {HALF: 1}}, {"a": {LONG: {}}}):
            response = self.send(patch)
            assert response.status == 422
            assert f"limit of {KEY_PATH_LENGTH_MAX}" in response.json["detail"]

    def test_an_existing_key_can_be_changed_but_gets_no_new_keys(self):
        self.node.write("PATCH", {LONG: {"a": True}}, force="true")
        assert self.send({LONG: {"a": False}}).status == 200
        assert self.send({LONG: {"b": False}}).status == 422

    def test_the_id_of_a_listed_user_does_not_count(self):
        assert self.send({"nav": {"enabled_for": {"users": {LONG: True}}}}).status == 200

    def test_a_flag_with_a_long_name_can_only_be_narrowed(self):
        self.node.write("PATCH", {LONG: on_for(percent=10)}, force="true")
        assert self.send({LONG: {"enabled_for": {"users": {"ann": True}}}}).status == 422
        assert self.send({LONG: {"disabled_for": {"users": {"bob": True}}}}).status == 200

    def test_a_key_beneath_an_override_can_be_killed(self):
        self.node.write("PATCH", {LONG: 1}, force="true")  # an override cannot remove a switch
        self.node.override({LONG: None})
        assert self.send({LONG: False}).status == 200

    def test_an_undo_brings_a_key_back_even_with_a_scope(self):
        node = SecuredNode()
        token = node.create("shop", write=[".shop"])
        assert node.call(ADMIN, "PATCH /v1/value?force=true", {"shop": {LONG: 1}}).status == 200
        assert node.call(token, "PATCH /v1/value", {"shop": {LONG: None}}).status == 200
        assert node.call(token, "POST /v1/undo", {"tag": node.store.current.tag}).status == 200
        assert node.store.current.value["shop"][LONG] == 1


def switches(count, depth=SHALLOW_DEPTH_MAX + 1, value=True):
    return patch_at(("a",) * (depth - 1), {f"s{number}": value for number in range(count)})


class DeepKeyTests(CommandTestCase):
    def setUp(self):
        super().setUp()
        self.node = PageNode({"nav": True})

    def send(self, patch):
        return self.node.request("PATCH", "/v1/value", json.dumps(patch).encode(), JSON)

    def test_one_key_over_the_limit_is_refused(self):
        assert self.send(switches(DEEP_KEYS_MAX)).status == 200
        response = self.send(switches(DEEP_KEYS_MAX + 1))
        assert response.status == 422
        assert f"limit of {DEEP_KEYS_MAX}" in response.json["detail"]

    def test_shallow_keys_do_not_count(self):
        assert self.send(switches(DEEP_KEYS_MAX + 1, SHALLOW_DEPTH_MAX)).status == 200

    def test_a_document_over_the_limit_takes_kills_and_other_keys(self):
        self.node.write("PATCH", switches(DEEP_KEYS_MAX + 1), force="true")
        assert self.send(switches(1, value=False)).status == 200
        assert self.send({"pay": True}).status == 200
