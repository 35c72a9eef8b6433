"""The form for variants writes only what its user has edited."""

from twisted.trial.unittest import SynchronousTestCase

from tests.support.features.page_node import PageNode
from tests.support.flags.examples import on_for


def node_with(split):
    return PageNode({"nav": on_for(percent=100) | {"split": split}})


class VariantTests(SynchronousTestCase):
    def test_a_colleague_s_change_stays(self):
        for stored, expected in (
            ({"a": 50, "b": 50, "c": 10}, {"a": 60, "b": 50, "c": 10}),
            ({"a": 50, "b": 20}, {"a": 60, "b": 20}),
            ({"a": 50, "c": 10}, {"a": 60, "c": 10}),
        ):
            node = node_with(stored)
            node.submit("split", ".nav", seen="a=50,b=50", weights="a=60,b=50")
            assert node.value["nav"]["split"] == expected

    def test_only_a_variant_that_was_seen_is_removed(self):
        node = node_with({"a": 50, "b": 50, "c": 10})
        node.submit("split", ".nav", seen="a=50,b=50", weights="a=50")
        assert node.value["nav"]["split"] == {"a": 50, "c": 10}

    def test_changes_that_are_invalid_together_are_refused(self):
        response = node_with({"a": 50, "b": 0}).preview_form("split", ".nav", seen="a=50,b=50", weights="a=0,b=50")
        assert "changed in the meantime" in response.json["detail"]
