"""The warning about overrides that `--voters` makes permanent."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.consensus.feature import override_warnings
from tests.support.features.page_node import PageNode


class OverrideWarningTests(SynchronousTestCase):
    def test_it_names_the_old_value_until_the_key_changes(self):
        node = PageNode({"shop": {"checkout": True}})
        assert override_warnings(node.store.current, node.store.current) == []
        node.override({"shop": {"checkout": False}})
        first = node.store.current
        [warning] = override_warnings(first, first)
        assert warning.endswith("onevalue set .shop.checkout=true")
        node.write("PATCH", {"shop": {"checkout": True}})
        assert override_warnings(first, node.store.current) == []
