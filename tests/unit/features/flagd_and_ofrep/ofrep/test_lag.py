"""A browser gets an event from one member, and fetches its flags from another that lags."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.flagd_and_ofrep.ofrep.routes import CATCH_UP_TIME_MAX_S
from onevalue.store.store import Source
from tests.support.flags.ofrep import FLAGS
from tests.support.store.writes import EMPTY, write
from tests.support.web.node import WebNode

FIRST = write(EMPTY, {"sale": True}, "a")
KILLED = write(FIRST, {"sale": False}, "a")


def sale_in(wire):
    [response] = wire.take_responses()
    values = {flag["key"]: flag["value"] for flag in response.json["flags"]}
    return values["sale"]


class LagTests(SynchronousTestCase):
    def setUp(self):
        self.node = WebNode(state=FIRST, options=["--ofrep"])

    def fetch(self, tag):
        return self.node.start_request("POST", f"{FLAGS}?flagConfigEtag=%22{tag}%22", b"{}")

    def receive(self, state):
        self.node.store.merge(state, Source.EVENT)
        self.node.clock.pump([0.01] * 5)

    def test_the_request_waits_for_the_announced_state(self):
        wire = self.fetch(KILLED.tag)
        self.receive(KILLED)
        assert sale_in(wire) is False

    def test_a_concurrent_write_does_not_end_the_wait(self):
        wire = self.fetch(KILLED.tag)
        self.receive(write(FIRST, {"other": 1}, "b"))
        self.receive(KILLED)
        self.node.clock.advance(CATCH_UP_TIME_MAX_S)
        assert sale_in(wire) is False

    def test_a_partitioned_member_responds_in_the_end(self):
        wire = self.fetch(KILLED.tag)
        self.node.clock.advance(CATCH_UP_TIME_MAX_S)
        assert sale_in(wire) is True

    def test_current_older_and_malformed_tags_do_not_wait(self):
        self.receive(KILLED)
        for tag in (KILLED.tag, FIRST.tag, "", "%ff", "9" * 30):
            assert sale_in(self.fetch(tag)) is False

    def test_a_node_without_room_for_watchers_responds_at_once(self):
        self.node.site.traffic.watchers_max = 0
        assert sale_in(self.fetch(KILLED.tag)) is True

    def test_a_browser_that_leaves_stops_waiting(self):
        self.fetch(KILLED.tag).lose()
        assert self.node.site.traffic.watchers == 0
