"""After a deployment, the notes are about the new code, although the old code's facts are still recent."""

from onevalue.features.usage.readers import SETTLED_AFTER_S
from tests.support.features.usage_node import UsageTestCase, check


class RestartTests(UsageTestCase):
    def setUp(self):
        super().setUp()
        self.stop_old = lambda: None

    def start(self, *checks, select=None):
        """Start a replica of api, and return the function that stops it after its last report."""
        close = self.node.open_stream("api", "reports", select)
        began_s = self.node.clock.seconds()

        def report(**fields):
            connected_s = int(self.node.clock.seconds() - began_s)
            self.node.report("api", *checks, select=select, connected_s=connected_s, **fields)

        self.node.clock.pump([1] * 3)
        report()
        self.node.clock.pump([1] * 20)
        return lambda: (report(ended="id"), close(), self.node.clock.advance(1))

    def deploy(self, *checks, **options):
        """Start the new replica first, as a rolling deployment does."""
        stop_new = self.start(*checks, **options)
        self.stop_old()
        self.stop_old = stop_new

    def test_a_renamed_flag_is_unchecked(self):
        self.deploy(check("shop.checkout"))
        self.deploy(check("shop.till"))
        assert self.notes("flag .shop.checkout") == [
            "no program has reported a check of .shop.checkout since api restarted, 24 s ago",
            "api checks shop.till, which does not exist",
        ]

    def test_a_renamed_attribute_is_missing(self):
        self.deploy(check("shop.wholesale", attributes=["plan"]))
        self.deploy(check("shop.wholesale", attributes=["tier"]))
        assert self.notes("flag .shop.wholesale")[-1] == "api has stopped passing plan; it passes tier"

    def test_a_removal_after_the_code_differs_from_one_before_it(self):
        self.deploy(check("shop.checkout", default=True))
        self.deploy()
        [line] = self.notes("set .shop.checkout=null")
        assert line == "api has not checked .shop.checkout since it restarted, 24 s ago. Its default was true"
        assert "unknown_flags" not in self.node.get("/v1/status").json

    def test_corrected_mistakes_leave_no_note(self):
        mistakes = check("shop.check_out"), check("shop.ads", wanted="string")
        self.deploy(*mistakes, check("billing.invoices", unselected=True), select="shop")
        keys = (".shop.checkout", ".shop.ads", ".billing.invoices")
        assert [self.node.codes(key)[-1:] for key in keys] == [["unknown_name"], ["checked"], ["unselected"]]
        self.deploy(check("shop.checkout", "shop.ads", "billing.invoices"), select="shop,billing")
        assert [self.node.codes(key) for key in keys] == [["checked"]] * 3
        assert self.node.get("/v1/page/usage").json["unknown"] == []

    def test_a_check_counts_while_one_old_replica_runs(self):
        self.start(check("shop.checkout"))
        self.deploy()
        self.deploy()
        assert self.node.codes(".shop.checkout") == ["checked"]

    def test_a_check_counts_until_a_new_process_has_reported(self):
        self.start(check("shop.checkout"))()
        self.node.open_stream("api", "reports")
        self.node.clock.pump([1] * 2 * SETTLED_AFTER_S)
        assert self.node.codes(".shop.checkout") == ["checked"]

    def test_a_job_without_a_running_namesake_keeps_its_checks(self):
        self.start(check("shop.checkout"))()
        self.start(check("shop.ads"))()
        assert self.node.codes(".shop.checkout") == ["checked"]

    def test_a_job_with_its_own_selector_keeps_its_checks_when_its_namesake_restarts(self):
        self.deploy(check("shop.checkout"), select="shop")
        self.start(check("billing.invoices"), select="billing")()
        self.deploy(check("shop.checkout"), select="shop")
        assert self.node.codes(".billing.invoices") == ["checked"]

    def test_the_oldest_stream_counts_whether_or_not_it_reports(self):
        self.node.open_stream("api")
        self.deploy(check("shop.checkout"))
        self.deploy()
        assert self.node.codes(".shop.checkout") == ["checked"]
