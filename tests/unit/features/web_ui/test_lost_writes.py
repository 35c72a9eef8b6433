"""Finding a write whose response was lost."""

import json

from twisted.trial.unittest import SynchronousTestCase

from tests.support.features.page_node import PageNode

KILL = {"nav": False}


class LostWriteTests(SynchronousTestCase):
    def setUp(self):
        self.node = PageNode({"nav": True, "mb": 25})
        self.since = self.node.preview("off", ".nav").json["generation"]

    def find(self, **fields):
        write = {"since": self.since, "author": "ann", "message": "INC-1", **fields}
        return self.node.preview("find_write", ".", json.dumps(write)).json["written"]

    def find_kill(self, for_s=0):
        return self.find(patch=json.dumps(KILL), **{"for": for_s})

    def test_a_write_is_found_after_later_ones(self):
        assert self.find_kill() is None
        self.node.write("PATCH", KILL, author="ann", message="INC-1")
        tag = self.node.store.current.tag
        self.node.write("PATCH", {"nav": True}, author="bob")
        assert self.find_kill()["tag"] == tag

    def test_another_write_is_not_taken_for_it(self):
        for patch, query in (
            (KILL, {"author": "bob"}),
            (KILL, {"message": "INC-2"}),
            (KILL, {"for": 60}),
            ({"mb": 30}, {}),
        ):
            self.setUp()
            self.node.write("PATCH", patch, **{"author": "ann", "message": "INC-1", **query})
            assert self.find_kill() is None, (patch, query)

    def test_a_write_that_the_user_had_seen_is_not_taken_for_it(self):
        self.node.write("PATCH", KILL, author="ann", message="INC-1")
        self.since = self.node.store.current.generation
        self.node.write("PATCH", {"mb": 30}, author="bob")
        assert self.find_kill() is None

    def test_a_temporary_write_needs_its_duration(self):
        self.node.write("PATCH", KILL, author="ann", message="INC-1", **{"for": 60})
        self.node.write("PATCH", {"mb": 30}, author="bob")
        assert self.find_kill(for_s=60) is not None
        assert self.find_kill(for_s=900) is None

    def test_a_whole_document_must_be_the_same(self):
        self.node.write("PUT", {"nav": True, "mb": 30}, author="ann", message="INC-1")
        assert self.find(document='{"mb": 30, "nav": true}') is not None
        assert self.find(document='{"mb": 31, "nav": true}') is None

    def test_a_malformed_question_is_refused(self):
        for text in ("", "[]", "{}", '{"since": "1"}', '{"since": 1, "patch": "{"}'):
            assert self.node.preview("find_write", ".", text).status == 400, text
