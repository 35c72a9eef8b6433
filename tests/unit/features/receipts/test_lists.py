"""The lists of applications and of programs that lack the value, a proxy's death, and dismissals, in a cluster."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.members import QueryRequest
from onevalue.health.applications import FROZEN
from onevalue.health.missing_programs import ALARM_AFTER_S
from onevalue.programs.dismissals import QUERY_NAME, Dismissal, encode_fields
from onevalue.programs.registry import FROZEN_AFTER_S
from onevalue.programs.stream_table import StreamTable
from onevalue.programs.streams import Ending, Stream, Traits
from tests.support.simulation.program_cluster import ProgramCluster


class ClusterTestCase(SynchronousTestCase):
    def setUp(self):
        self.cluster = ProgramCluster()
        self.cluster.start_all()

    def close(self, *programs):
        self.cluster.run_for(3)
        for program in programs:
            self.cluster.exit(program)
        self.cluster.run_for(2)

    def lacking(self, *fields):
        return [tuple(row[field] for field in fields) for row in self.cluster.status(2)["lacking"]]


class ProxyTests(ClusterTestCase):
    def pair(self):
        return [self.cluster.connect(index, hostname=f"web-{index}") for index in (0, 1)]

    def missing(self):
        return self.cluster.status(2)["missing"]

    def test_hosts_that_disconnect_together_are_missing_until_each_returns(self):
        self.close(*self.pair())
        self.cluster.connect(2, hostname="web-1")
        self.cluster.write(0, "off")
        assert self.cluster.status(2)["text"].startswith("1 of 2 have the value; api on web-0 has not been seen")
        self.cluster.connect(2, hostname="a-new-pod")
        assert self.cluster.status(2)["text"] == "2 of 2 have the value"

    def test_they_remain_exits_and_raise_no_alarm(self):
        self.close(*self.pair())
        self.cluster.write(0, "off")
        self.cluster.run_for(ALARM_AFTER_S)
        assert self.cluster.status(2)["problems"] == []
        assert {stream.ending for stream in self.cluster.parts(2).programs.table} == {Ending.CLOSED}

    def test_an_address_at_two_members_counts_as_two_hosts(self):
        self.close(self.cluster.connect(0), self.cluster.connect(1))
        assert self.missing() == 2

    def test_a_proxy_on_loopback_has_one_address_at_all_members_of_its_machine(self):
        table = StreamTable()
        ended = {"name": "api", "address": "", "began_s": 0, "ended_s": 9, "ending": Ending.CLOSED}
        for name in ("1", "2"):
            table.add(Stream(id=name, member=f"m{name}", traits=Traits(hostname=f"web-{name}"), **ended))
        assert table.joint_endings.includes(table.get("1"))

    def test_hosts_with_their_own_addresses_have_exited(self):
        self.close(*(self.cluster.connect(0, address=f"10.2.0.{host}") for host in (1, 2)))
        assert self.missing() == 0

    def test_a_client_and_a_provider_at_one_address_have_exited(self):
        self.close(self.cluster.connect(0, hostname="web-1"), self.cluster.connect(1, "search"))
        assert self.missing() == 0

    def test_hosts_that_moved_before_their_stalled_member_noticed_are_not_missing(self):
        programs = self.pair()
        self.cluster.run_for(5)
        for index in (0, 1):
            self.cluster.connect(2, hostname=f"web-{index}")
        self.cluster.run_for(0.3)
        for program in programs:
            self.cluster.exit(program)
        self.cluster.run_for(2)
        assert self.missing() == 0

    def test_the_workers_of_one_host_have_exited(self):
        self.close(*(self.cluster.connect(index, hostname="web-1") for index in (0, 1)))
        assert self.missing() == 0

    def test_hosts_that_disconnect_one_after_another_have_exited(self):
        for program in self.pair():
            self.close(program)
        assert self.missing() == 0

    def test_hosts_that_a_namesake_outlives_have_exited(self):
        self.cluster.connect(0, hostname="web-9")
        self.close(*self.pair())
        assert self.missing() == 0


class ListTests(ClusterTestCase):
    def test_local_and_remote_programs_of_all_members_form_one_application(self):
        for index in range(3):
            self.cluster.connect(index, address="", selector="shop")
            self.cluster.connect(index, hostname="web-1", selector="shop")
        self.cluster.connect(0)
        self.cluster.run_for(2)
        assert self.cluster.status(2)["applications"] == [
            {"name": "api", "selector": None, "replicas": 1, "programs": 1, "have": 1},
            {"name": "api", "selector": "shop", "replicas": 4, "programs": 6, "have": 6},
        ]

    def test_a_member_reports_as_many_applications_as_fit(self):
        for number in range(30):
            self.cluster.connect(0, f"{number:040}", address="")
        status = self.cluster.status(2)
        assert status["connected"] == 30
        assert 0 < len(status["applications"]) < 30

    def test_the_frozen_programs_of_another_member_are_named_by_host_and_pid(self):
        self.cluster.connect(0, hostname="web-1", pid=41)
        self.cluster.connect(0, address="", pid=42)
        self.cluster.programs.clear()
        self.cluster.write(0, "off")
        assert (FROZEN,) not in self.lacking("why")
        self.cluster.run_for(FROZEN_AFTER_S)
        assert self.lacking("host", "pid", "why") == [("web-1", 41, FROZEN), ("n00000", 42, FROZEN)]
        assert self.cluster.status(2)["applications"][0]["have"] == 0

    def test_a_disconnected_program_is_named_once_it_lacks_a_write(self):
        self.close(self.cluster.connect(0), self.cluster.connect(0, address=""))
        assert self.lacking("host") == []
        self.cluster.write(0, "off")
        assert self.lacking("host") == [("n00000",), ("10.2.0.7",)]


class DismissalTests(ClusterTestCase):
    def test_a_missing_program_is_dismissed_on_every_member(self):
        self.cluster.connect(0)
        self.cluster.connect(0, "search")
        self.cluster.run_for(3)
        self.cluster.crash(self.cluster.hosts[0])
        self.cluster.write(1, "off")
        self.cluster.run_for(ALARM_AFTER_S + 8)
        self.cluster.parts(1).membership.query(QueryRequest(QUERY_NAME, encode_fields(Dismissal("api"))))
        for index in (1, 2):
            status = self.cluster.status(index)
            assert status["missing"] == 1
            assert status["problems"][0].startswith("program search ")
