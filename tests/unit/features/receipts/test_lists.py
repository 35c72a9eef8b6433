"""The lists of applications and of programs that lack the value, a proxy's death, and dismissals, in a cluster."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import QueryRequest
from onevalue.health.programs.applications import FROZEN
from onevalue.programs.dismissals import QUERY_NAME, Dismissal, encode_fields
from onevalue.programs.judge.runs import runs_of
from onevalue.programs.missing import ALARM_AFTER_S
from onevalue.programs.refusals.refused_programs import PROVIDER_TIMING
from onevalue.programs.registry import FROZEN_AFTER_S
from onevalue.programs.reports.records import Report
from onevalue.programs.streams.records import Ending, Stream, Traits
from onevalue.programs.streams.table import StreamTable
from onevalue.programs.streams.unconfirmed import GONE_AFTER_S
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

    def dismiss(self, name):
        self.cluster.parts(1).membership.query(QueryRequest(QUERY_NAME, encode_fields(Dismissal(name))))
        self.cluster.run_for(4)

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
        assert table.proxy_disconnects.includes(table.get("1"))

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


class ProxyAlarmTests(ClusterTestCase):
    def connect(self, *names):
        return [self.cluster.connect(index, name, hostname=f"web-{index}") for name in names for index in (0, 1)]

    def status_after_a_write(self):
        self.cluster.write(0, "off")
        self.cluster.run_for(ALARM_AFTER_S)
        return self.cluster.status(2)

    def test_without_a_write_there_is_one_warning_for_all_members(self):
        self.close(*self.connect("api", "search"))
        self.cluster.run_for(ALARM_AFTER_S)
        status = self.cluster.status(2)
        assert status["problems"] == []
        assert status["warnings"] == [
            "programs behind 10.2.0.7 disconnected together, and may have ended or lost their proxy: api, search"
        ]

    def test_several_applications_that_lack_a_write_fail_the_check_instead(self):
        self.close(*self.connect("api", "search"))
        status = self.status_after_a_write()
        assert len(status["problems"]) == 1
        assert status["warnings"] == []

    def test_a_remaining_stream_shows_that_the_proxy_is_alive(self):
        self.connect("ads")
        self.close(*self.connect("api", "search"))
        status = self.status_after_a_write()
        assert status["problems"] == []
        assert len(status["warnings"]) == 1

    def test_a_host_that_is_scaled_in_with_its_own_proxy_raises_nothing(self):
        for name in ("api", "search"):
            self.cluster.connect(0, name, "10.2.0.8")
        client = self.cluster.connect(0, "api", hostname="web-1")
        self.close(client, self.cluster.connect(1, "api"), self.cluster.connect(2, "search"))
        status = self.status_after_a_write()
        assert status["problems"] == []
        assert status["warnings"] == []

    def test_the_last_host_of_several_applications_passes_the_check(self):
        self.close(self.cluster.connect(0, "api"), self.cluster.connect(1, "search"))
        assert self.status_after_a_write()["problems"] == []

    def test_a_host_whose_containers_have_their_own_names_can_be_scaled_in(self):
        for name in ("api", "search"):
            self.cluster.connect(0, name, "10.2.0.8")
        self.close(*self.connect("api", "search"))
        assert self.status_after_a_write()["problems"] == []

    def test_a_dismissal_clears_one_application_also_at_a_restarted_member(self):
        self.close(*self.connect("api", "search"))
        self.cluster.crash(self.cluster.hosts[2])
        self.dismiss("api")
        self.cluster.start_member(2)
        status = self.status_after_a_write()
        assert status["problems"] == []
        assert status["warnings"][0].endswith(": search")

    def test_dismissed_programs_remain_exits(self):
        self.close(*self.connect("api"))
        self.dismiss("api")
        assert self.cluster.status(2)["warnings"] == []
        assert {stream.ending for stream in self.cluster.parts(2).programs.table} == {Ending.CLOSED}


class UnconfirmedTests(ClusterTestCase):
    def attempt(self, *processes):
        """Let each process in turn wait in vain for the value, at the next member."""
        for index, process in enumerate(processes):
            programs = self.cluster.parts(index).programs
            programs.connect("key", "api", "10.2.0.7", process=process)
            self.cluster.run_for(10)
            programs.disconnect("key", Ending.CLOSED)
        self.cluster.run_for(2)

    def test_a_client_that_never_confirms_is_a_problem_and_makes_the_count_incomplete(self):
        self.attempt("p1", "p1")
        status = self.cluster.status(2)
        assert status["problems"] == ["a program keeps connecting, but never confirms the value: api on 10.2.0.7"]
        assert status["incomplete"] == ["a program keeps connecting without confirming"]
        assert status["warnings"] == []

    def test_rollouts_do_not_take_its_attempts_for_an_exit(self):
        self.attempt("p1", "p1")
        assert runs_of(self.cluster.parts(2).programs.table, (), lambda stream: stream.began_s) == []

    def test_the_problem_ends_with_a_receipt(self):
        self.attempt("p1", "p1")
        self.cluster.connect(2, process="p1")
        assert self.cluster.status(2)["problems"] == []

    def test_the_problem_ends_after_the_last_attempt(self):
        self.attempt("p1", "p1")
        self.cluster.run_for(GONE_AFTER_S)
        assert self.cluster.status(2)["problems"] == []

    def test_jobs_that_exit_before_their_receipts_are_no_problem(self):
        self.attempt("p1", "p2", "p3")
        assert self.cluster.status(2)["problems"] == []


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

    def test_every_member_names_a_failed_script_with_the_remedy(self):
        watcher = self.cluster.connect(0, "reload")
        parts = self.cluster.parts(0)
        parts.programs.note_run(watcher.key, Report(parts.store.current.value_tag, ok=False, reason="status 1"))
        for index in (0, 2):
            status = self.cluster.status(index)
            assert status["text"].startswith("0 of 1 have the value; reload on 10.2.0.7 failed to apply it. To run")
            assert [row["why"] for row in status["lacking"]] == ["failed to apply the value (status 1)"]
            assert status["applications"][0]["have"] == 0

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
        self.dismiss("api")
        for index in (1, 2):
            status = self.cluster.status(index)
            assert status["missing"] == 1
            assert status["problems"][0].startswith("program search ")

    def alarms_after_refusal(self, index, token=b"laptop"):
        programs = self.cluster.parts(index).programs
        stream = programs.new_stream("api", "10.2.0.7", "p1", Traits(), token)
        programs.refusals.add(stream, PROVIDER_TIMING, was_accepted=True)
        known, _ = programs.refusals.alarming()
        return len(known)

    def test_a_refused_program_stays_dismissed_at_another_member_after_all_have_crashed(self):
        assert self.alarms_after_refusal(0) == 1
        self.dismiss("api")
        for host in self.cluster.hosts:
            self.cluster.crash(host)
        self.cluster.start_member(2)
        assert self.alarms_after_refusal(2) == 0

    def test_a_member_that_was_down_learns_of_the_dismissal(self):
        self.cluster.crash(self.cluster.hosts[2])
        self.alarms_after_refusal(0)
        self.dismiss("api")
        self.cluster.start_member(2)
        self.cluster.run_for(10)
        assert self.alarms_after_refusal(2) == 0

    def test_a_dismissal_hides_no_namesake_with_another_token(self):
        self.alarms_after_refusal(0)
        self.dismiss("api")
        assert self.alarms_after_refusal(2, b"production") == 1
