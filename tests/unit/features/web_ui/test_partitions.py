"""People fill in the page's forms on both sides of a partition. What they meant as separate things stays separate."""

from itertools import count
from random import Random

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue import FixedFlags
from onevalue.store.crdt.merging import merge
from onevalue.store.store import Source
from onevalue.web.views.merges import serialize_conflicts
from tests.support.features.page_node import PageNode
from tests.support.flags.examples import on_for

SEEDS = range(12)
EDITS_PER_SIDE = 5
DOCUMENT = {
    "mb": 25,
    "nav": on_for(users=["ann"]),
    "sale": on_for(percent=100),
    "beta": on_for(segments=["staff"]),
    "segments": {"staff": {"users": {"ann": True}}},
}


class Editor:
    """Makes edits that each concern a customer of their own. Each returns a key, a context and its intended value."""

    def __init__(self, seed):
        self.random = Random(seed)
        self.numbers = count(100)

    def edit(self, node):
        kinds = (self.user_exception, self.rule_exception, self.rule, self.keep_out_rule, self.segment_rule, self.user)
        return self.random.choice(kinds)(node, next(self.numbers))

    def suffix(self):
        return self.random.randbytes(3).hex()

    def about_ios(self, number):
        """Return a rule, and a context that only it matches. Two such rules would merge without a conflict."""
        attribute = f"app{number}"
        conditions = [
            {"attribute": "os", "values": ["ios"]},
            {"attribute": attribute, "operator": "version_below", "values": ["3.0"]},
        ]
        return {"conditions": conditions, "suffix": self.suffix()}, {"os": "ios", attribute: "2.0"}

    def user_exception(self, node, number):
        node.submit("exception", ".mb", value=str(number), entries=[f"users=u{number}"], suffix=self.suffix())
        return "mb", {"user": f"u{number}"}, number

    def rule_exception(self, node, number):
        rule, context = self.about_ios(number)
        node.submit("exception", ".mb", value=str(number), rule=rule, suffix=self.suffix())
        return "mb", context, number

    def rule(self, node, number):
        rule, context = self.about_ios(number)
        node.submit("rule", ".nav", rule=rule)
        return "nav", context, True

    def keep_out_rule(self, node, number):
        rule, context = self.about_ios(number)
        node.submit("rule", ".sale", rule={**rule, "field": "disabled_for"})
        return "sale", context, False

    def segment_rule(self, node, number):
        rule, context = self.about_ios(number)
        node.submit("rule", ".segments.staff", rule=rule)
        return "beta", context, True

    def user(self, node, number):
        assert node.write_reviewed(node.preview("include", ".nav", f"users=u{number}").json) == 200
        return "nav", {"user": f"u{number}"}, True


class PartitionTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_each_edit_reaches_its_own_customer_and_nobody_else(self):
        bystander = {"user": "eve", "os": "ios"} | {f"app{100 + number}": "4.0" for number in range(2 * EDITS_PER_SIDE)}
        untouched = [("mb", {}, 25), ("nav", {}, False), ("sale", {}, True), ("beta", {}, False)]
        for seed in SEEDS:
            left = PageNode(DOCUMENT, name="left")
            right = PageNode(DOCUMENT, name="right")
            right.store.merge(left.store.current, Source.EVENT)
            left.store.merge(right.store.current, Source.EVENT)
            editor = Editor(seed)
            intended = [editor.edit(node) for node in (left, right) * EDITS_PER_SIDE]
            healed = merge(left.store.current, right.store.current)
            flags = FixedFlags(healed.value)
            for key, context, value in intended + untouched:
                evaluate = flags.enabled if isinstance(value, bool) else flags.get
                assert evaluate(key, **bystander | context) == value, (seed, key, context)
            assert serialize_conflicts(healed) == [], seed
