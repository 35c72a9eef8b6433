"""What a row says about the overrides of its switch, and about its steps."""

from datetime import UTC, datetime

from twisted.trial.unittest import SynchronousTestCase

from tests.support.features.page_node import ON_OFF, RULES, PageNode
from tests.support.flags.examples import on_for

FLAGS = (True, on_for(percent=10), ON_OFF, RULES)


def switch(node, word, author, for_s=()):
    node.change(word, ".f", author=author, **{"for": for_s})


def words_by_author(node):
    row = node.rows()[".f"]
    by_timer = (row.get("override_words") or row["expiring"][0])["by_timer"]
    return {override["author"]: by_timer[override["timer"]] for override in node.get("/v1/status").json["temporary"]}


class SwitchOverrideTests(SynchronousTestCase):
    def nodes(self):
        return (PageNode({"f": flag}) for flag in FLAGS)

    def test_the_end_of_a_kill_turns_the_flag_on_and_does_not_come_first(self):
        for node in self.nodes():
            switch(node, "off", "ann", 3600)
            words = words_by_author(node)["ann"]
            assert words["labels"] == {"keep": "Keep off", "end": "Turn on now"}, node.value
            assert "first" not in words

    def test_a_try_over_a_kill_can_be_turned_off_again(self):
        for node in self.nodes():
            switch(node, "off", "ann", 3600)
            switch(node, "on", "bob", 900)
            words = words_by_author(node)
            assert words["bob"]["labels"]["end"] == "Turn off again now", node.value
            assert words["bob"]["first"] == "end"
            assert words["ann"]["labels"]["end"] == "Cancel ann's switch-off", node.value

    def test_the_end_of_a_kill_over_another_does_not_promise_to_turn_the_flag_on(self):
        for first_s in ((), 3600):
            for node in self.nodes():
                switch(node, "off", "ann", first_s)
                switch(node, "off", "bob", 900)
                assert words_by_author(node)["bob"]["labels"]["end"] == "Cancel bob's switch-off", node.value


class StepTests(SynchronousTestCase):
    def setUp(self):
        self.node = PageNode({"f": on_for(percent=0)}).start_features()
        time = datetime.fromtimestamp(int(self.node.store.current.time) + 30, UTC).isoformat()
        self.node.write("PATCH", {"f": {"schedule": {time: 100}}}, author="pam")

    def will_be_dropped(self):
        [step] = self.node.rows()[".f"]["steps"]
        return step.get("will_be_dropped", False)

    def test_a_raise_is_marked_only_if_a_kill_lasts_until_its_time(self):
        switch(self.node, "off", "bob", 5)
        assert not self.will_be_dropped()
        switch(self.node, "off", "bob", 600)
        assert self.will_be_dropped()

    def test_a_dropped_raise_is_not_a_change_by_its_author(self):
        switch(self.node, "off", "bob")
        self.node.clock.pump([1] * 40)
        row = self.node.rows()[".f"]
        assert "because the flag was off" in row["by"]["message"]
        assert row["by"]["author"] == "n1"
        assert row["off_by"]["author"] == "bob"
