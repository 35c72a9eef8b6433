"""Neither a site's visitors nor the programs behind one proxy can keep a kill switch out."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.net.connections_per_host import CONNECTIONS_PER_ADDRESS_PERCENT_MAX
from onevalue.web.watch.admission import VISITORS_PERCENT_MAX
from tests.support.flags.ofrep import evaluate_flag, node_with

EVENTS = "/ofrep/v1/events"
BROWSER = {"Accept": "text/event-stream", "User-Agent": "Mozilla/5.0"}


class ShareTests(SynchronousTestCase):
    """All requests come from one remote address. The node has 100 connections, so each is one percent."""

    def setUp(self):
        self.node = node_with({"sale": True}, connections_max=100)

    def open_streams(self, path, count, headers=None):
        """Return the streams that the node accepts. Refused clients leave only if the node closes the connection."""
        streams = []
        for _ in range(count):
            before = self.node.site.traffic.watchers
            wire = self.node.start_request("GET", path, headers=headers)
            if self.node.site.traffic.watchers > before:
                streams.append(wire)
            elif b"Connection: close" in wire.take_bytes():
                wire.lose()
        return streams

    def test_visitors_leave_room_for_programs_and_the_page(self):
        assert len(self.open_streams(EVENTS, 81, BROWSER)) == VISITORS_PERCENT_MAX
        assert self.open_streams("/v1/watch", 1)
        assert self.open_streams("/v1/live", 1)

    def test_a_further_visitor_gets_the_status_that_makes_it_poll(self):
        self.open_streams(EVENTS, VISITORS_PERCENT_MAX, BROWSER)
        assert self.node.request("GET", EVENTS, headers=BROWSER).status == 503
        assert evaluate_flag(self.node).status == 200

    def test_a_visitor_who_leaves_makes_room_for_another(self):
        self.open_streams(EVENTS, VISITORS_PERCENT_MAX, BROWSER)[0].lose()
        assert len(self.open_streams(EVENTS, 2, BROWSER)) == 1

    def test_visitors_who_poll_keep_no_connection_to_a_busy_node(self):
        assert "connection" not in evaluate_flag(self.node).headers
        self.open_streams("/v1/watch", VISITORS_PERCENT_MAX)
        assert evaluate_flag(self.node).headers["connection"] == "close"

    def test_programs_behind_a_proxy_leave_room_for_people_and_health_checks(self):
        assert len(self.open_streams("/v1/watch", 75)) == CONNECTIONS_PER_ADDRESS_PERCENT_MAX
        assert self.node.put(b'{"sale": false}').status == 200
        assert self.node.get("/healthz").status == 200
        assert self.open_streams("/v1/live", 1)

    def test_a_program_that_leaves_makes_room_at_its_address(self):
        self.open_streams("/v1/watch", CONNECTIONS_PER_ADDRESS_PERCENT_MAX)[0].lose()
        assert len(self.open_streams("/v1/watch", 2)) == 1
