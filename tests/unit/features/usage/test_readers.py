"""A node names the readers that may check a flag without reporting it."""

from unittest import mock

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.protocol.usage_report import RECENT_S
from onevalue.features.usage.readers import LAST_REPORT_DELAY_MAX_S, SCAN_INTERVAL_S, SHORT_LIFE_S
from onevalue.programs.streams.records import Stream
from tests.support.features.usage_node import DAY_S, UsageNode, check


class StreamTests(SynchronousTestCase):
    def setUp(self):
        self.node = UsageNode()

    def wait_for_last_reports(self):
        self.node.clock.pump([1] * (LAST_REPORT_DELAY_MAX_S + 2))

    def test_an_upgraded_replica_does_not_vouch_for_its_namesake(self):
        self.node.open_stream("api", "reports")
        self.node.report("api")
        assert self.node.not_reporting() == ""
        close = self.node.open_stream("api")
        assert self.node.not_reporting() == "Not reporting: some replicas of api"
        close()
        self.node.clock.advance(3 * DAY_S)
        self.node.report("api")
        assert self.node.not_reporting() == "Not reporting: some replicas of api (until 3 days ago)"

    def test_a_promise_to_report_counts_only_while_reports_arrive(self):
        self.node.open_stream("api", "reports")
        assert self.node.not_reporting() == "Not reporting: api"
        self.node.report("api")
        self.node.clock.advance(RECENT_S + SCAN_INTERVAL_S)
        assert self.node.not_reporting() == "Not reporting: some replicas of api"

    def test_a_stream_that_sends_no_receipts_is_named(self):
        self.node.context.programs.connect("key", "blocked", "", declaration="reports")
        self.node.clock.advance(SCAN_INTERVAL_S)
        assert self.node.not_reporting() == "Not reporting: blocked"

    def test_a_short_process_without_a_last_report_makes_its_application_partial(self):
        for process in ("parent", "fork"):
            self.node.open_stream("job", "reports", process=process)()
        self.node.report("job", ended="parent")
        self.wait_for_last_reports()
        assert self.node.not_reporting() == "Not reporting: some reads of job"

    def test_a_last_report_may_come_before_or_after_the_end_of_its_stream(self):
        self.node.report("job", ended="first")
        for process in ("first", "second"):
            self.node.open_stream("job", "reports", process=process)()
        self.node.clock.advance(1)
        self.node.report("job", ended="second")
        self.wait_for_last_reports()
        assert self.node.not_reporting() == ""

    def test_other_ends_of_streams_leave_an_application_complete(self):
        self.node.report("api")
        close_long = self.node.open_stream("api", "reports", process="killed")
        self.node.clock.advance(2 * SHORT_LIFE_S)
        close_long()
        self.node.open_stream("api", "reports", process="killed")()  # just after it has reconnected
        self.node.open_stream("api", "inherited", process="master")()
        self.node.open_stream("api", "reports", process="hedging")
        self.node.open_stream("api", "reports", process="hedging")()
        self.wait_for_last_reports()
        assert self.node.not_reporting() == ""

    def test_a_job_does_not_make_the_node_visit_the_streams_of_other_programs(self):
        for number in range(50):
            self.node.open_stream("api", "reports", process=f"worker{number}")
        self.node.open_stream("job", "reports", process="fork")()
        visited = set()

        def read(stream, name):
            visited.add(id(stream))
            return object.__getattribute__(stream, name)

        self.node.clock.advance(1)
        with mock.patch.object(Stream, "__getattribute__", read):
            self.node.clock.pump([1] * SCAN_INTERVAL_S)
        assert len(visited) == 2
        assert "some reads of job" in self.node.not_reporting()


class OtherReaderTests(SynchronousTestCase):
    def test_each_route_to_the_whole_value_counts_for_programs(self):
        for path in ("/get", "/v1/value", "/v1/value?wait=1", "/v1/value.json?pointer=/shop", "/v1/watch"):
            for headers in ({}, {"User-Agent": "onevalue", "OneValue-Usage": "none"}):
                node = UsageNode()
                node.start_request("GET", path, headers=headers)
                assert node.not_reporting() == "Not reporting: HTTP clients", path

    def test_the_reads_of_the_command_and_the_page_do_not_count(self):
        node = UsageNode()
        node.get("/v1/value", User_Agent="onevalue")
        node.get("/v1/value", OneValue_Usage="person")
        assert node.not_reporting() == ""

    def test_an_unnamed_stream_stays_a_current_reader(self):
        node = UsageNode()
        node.start_request("GET", "/v1/watch")
        node.clock.pump([15] * 70)
        assert node.not_reporting() == "Not reporting: HTTP clients"

    def test_each_feature_names_its_readers(self):
        for option, name in (
            ("--ofrep-public=8017", "browsers"),
            ("--redis=6379", "Redis clients"),
            ("--value-file=/srv/value", "readers of files"),
            ("--value-dir=/srv/values", "readers of files"),
            ("--flags-file=/srv/flags", "readers of files"),
        ):
            node = UsageNode(options=[option])
            node.clock.advance(1)
            assert node.not_reporting() == f"Not reporting: {name}"

    def test_ofrep_clients_are_named_only_after_a_request(self):
        for route in ("flags", "flags/shop.checkout"):
            node = UsageNode(options=["--ofrep"])
            node.clock.advance(1)
            assert node.not_reporting() == ""
            node.start_request("POST", f"/ofrep/v1/evaluate/{route}", b'{"context": {}}')
            node.clock.advance(SCAN_INTERVAL_S)
            assert node.not_reporting() == "Not reporting: OFREP clients"

    def test_browsers_are_named_only_for_the_keys_that_they_get(self):
        node = UsageNode(options=["--ofrep-public=8017"])
        node.write("PATCH", {"shop": {"browser_flags": ["checkout", "order_limit"]}})
        node.report("api", check("billing.invoices"))
        keys = (".shop.checkout", ".shop.wholesale", ".shop.ads")
        assert [key for key in keys if "browsers" in node.findings(key)[0]["text"]] == list(keys[:2])
