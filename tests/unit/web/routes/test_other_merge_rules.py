"""A peer's state with other merge rules is refused. Without its context, it would replace the document whole."""

import json

from twisted.trial.unittest import SynchronousTestCase

from onevalue.store.crdt.causal import RULES
from tests.support.web.node import WebNode

SEEN = {"seen": {"n2~1": 50}}


class MergeRulesTests(SynchronousTestCase):
    def setUp(self):
        self.node = WebNode()
        assert self.node.put(b'{"checkout": false}').status == 200

    def push(self, context_fields):
        state = {"generation": 50, "value": {"search": True}, **context_fields}
        message = {"name": "n2", "learning": False, "state": state}
        return self.node.request("POST", "/notify", json.dumps(message).encode())

    def test_a_state_with_other_rules_changes_nothing(self):
        before = self.node.store.current
        for context_fields in ({"past": SEEN}, {"context": SEEN}, {"context": {**SEEN, "rules": RULES + 1}}):
            refused = self.push(context_fields)
            assert refused.status == 400
            assert b"other merge rules" in refused.body
            assert self.node.store.current is before

    def test_the_same_state_with_our_rules_is_merged(self):
        assert self.push({"context": {**SEEN, "rules": RULES}}).status == 200
        assert self.node.store.current.value["search"] is True
