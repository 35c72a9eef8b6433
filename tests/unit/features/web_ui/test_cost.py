"""A preview needs only a read token, and the node does nothing else meanwhile. So its work must grow linearly."""

import json
from time import process_time

from twisted.trial.unittest import SynchronousTestCase

from onevalue.flags.edits import audience_patch
from tests.support.costs import calls
from tests.support.features.page_node import PageNode
from tests.support.flags.examples import on_for

COUNT = 60


def numbered(count, value):
    return {f"n{number}": value for number in range(count)}


def copy_text(shop):
    return json.dumps({"copied_flag": ".shop.nav", "document": {"shop": shop}, "settings": []})


class PreviewCostTests(SynchronousTestCase):
    def check_linear(self, action, path, case, count=COUNT):
        """`case` takes a count, and returns the group `shop` and the text of the request."""

        def cost(count):
            shop, text = case(count)
            node = PageNode({"shop": shop})
            responses = []
            found = calls(lambda: responses.append(node.preview(action, path, text)))
            assert responses[0].status == 200, responses[0].body
            return found

        cost(1)  # it imports modules
        assert cost(2 * count) < 2.4 * cost(count)

    def test_pasting_many_excluded_attributes(self):
        def case(count):
            copied = {**on_for(), "disabled_for": numbered(count, "x")}
            return {"nav": {**on_for(), "disabled_for": {"users": ["bob"]}}}, copy_text({"nav": copied})

        self.check_linear("paste", ".", case)

    def test_a_paste_counts_the_segments_that_it_has_no_room_to_describe(self):
        segments = numbered(COUNT, {"users": ["ann"]})
        text = copy_text({"nav": on_for(segments=list(segments)), "segments": segments})
        preview = PageNode({"shop": {}}).preview("paste", ".", text).json
        assert json.loads(preview["patch"])["shop"]["segments"] == segments
        assert preview["warnings"][-1] == "this also creates 50 more segments"

    def test_setting_many_rules(self):
        def case(count):
            return {}, json.dumps(numbered(count, on_for(rules={"pro": {"plan": "pro"}})))

        self.check_linear("set", ".shop", case)

    def test_setting_many_exceptions(self):
        def case(count):
            flags = {name: on_for(users=[name]) for name in numbered(count, True)}
            values = {name: number for number, name in enumerate(flags)}
            return {"mb": 5}, json.dumps({"mb": 5, **flags, "exceptions": {"mb": values}})

        self.check_linear("set", ".shop", case, 200)

    def test_narrating_many_rules(self):
        def case(count):
            keys = [f".shop.nav.enabled_for.rules.{name}.plan" for name in numbered(count, True)]
            return {"nav": on_for()}, json.dumps([[{"key": key, "new": '"pro"'} for key in keys]])

        self.check_linear("narrate", ".", case, 200)

    def test_narrating_an_exception_with_many_users_many_times(self):
        def case(count):
            write = [{"key": ".shop.exceptions.mb.mb_custom_999", "new": "7"}]
            return {"mb": 5, "mb_custom_999": on_for(users=list(numbered(count, True)))}, json.dumps([write] * count)

        self.check_linear("narrate", ".", case)

    def test_reviewing_many_new_flags_with_one_large_segment(self):
        def case(count):
            flags = numbered(count, on_for(segments=["big"]))
            return {}, json.dumps({"shop": {**flags, "segments": {"big": numbered(count, "x")}}})

        self.check_linear("review", ".", case)


class CopyingCostTests(SynchronousTestCase):
    """Copying and sorting make no Python calls, so these tests count CPU time."""

    def test_a_long_array_is_converted_once_for_all_added_users(self):
        names = list(numbered(10_000, True))
        entries = {("users", f"new_{name}"): True for name in names}
        start = process_time()
        audience_patch(on_for(users=names), None, entries)
        assert process_time() - start < 2  # it takes 0.05 s; once for each user, a minute
