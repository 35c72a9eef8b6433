"""Every caller against every state of its first URL, with a simulated cluster in virtual time.

tests/e2e/failover/test_first_url.py has the callers that need threads or another language.
"""

import io
import json
import os
from collections.abc import Callable
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass
from unittest.mock import patch

import pytest
from twisted.internet.defer import gatherResults
from twisted.trial.unittest import SynchronousTestCase

from onevalue import Nodes
from onevalue.cli import main as cli
from onevalue.client import ClientError, RefusedError, RemoteProtocolError, UnreachableError
from onevalue.client.node_choice.policy import FUTILE_FOR_S, WRITABLE_FOR_S
from onevalue.common.protocol.fitness import FITNESS_FOR_WRITE, FITNESS_HEADER, parse_fitness
from onevalue.common.security.tokens import parse_tokens
from tests.support.client.simulated_urls import Dead, Node, Other, Server, SimulatedUrls
from tests.support.environment.isolation import use_virtual_time
from tests.support.golden import check_wording
from tests.support.simulation.served_cluster import ServedCluster

FIRST, SECOND, THIRD = URLS = [f"http://10.0.0.{number}:{80 + number}" for number in (1, 2, 3)]
DETECTION_TIME_S = 15.0
UNKNOWN_HOST = json.dumps({"status": 421, "detail": "'a' is not a known name of this host"}).encode()


class FirstUrlTestCase(SynchronousTestCase):
    def setUp(self):
        use_virtual_time(self)
        self.cluster = ServedCluster(cluster_name="production")
        self.cluster.call(0, "PUT /v1/value", {"checkout": True, "source": "stale"})
        self.cluster.run_for(0.5)
        self.servers = {url: Node(self.cluster, index) for index, url in enumerate(URLS)}
        self.urls = SimulatedUrls([self.cluster], self.servers)
        self.urls.patch_into(self)

    def command(self, *words):
        """Return the exit status, the output and the error output."""
        out, err = io.StringIO(), io.StringIO()
        with redirect_stdout(out), redirect_stderr(err), patch.dict(os.environ, {"ONEVALUE_URL": ",".join(URLS)}):
            return cli.main(words), out.getvalue(), err.getvalue()

    def output_of(self, *words):
        status, out, err = self.command(*words)
        assert status == 0, err
        return out

    def timed(self, call):
        began_s = self.urls.now_s
        result = call()
        self.took_s = self.urls.now_s - began_s
        return result

    # Faults

    def lead_to(self, server, url=FIRST):
        self.servers[url] = server

    def partition(self):
        self.cluster.isolate(0)
        self.cluster.run_for(DETECTION_TIME_S)

    def partition_and_slow_others(self):
        self.partition()
        self.servers[SECOND].delay_s = self.servers[THIRD].delay_s = 1.3

    def make_stale(self):
        self.cluster.drop_large_packets(0)
        self.cluster.call(1, "PATCH /v1/value", {"source": "newer"})
        self.cluster.run_for(DETECTION_TIME_S)

    def fill_disk(self):
        self.cluster.hosts[0].disk.broken = "the disk is full"

    def hang_disk(self):
        self.cluster.hosts[0].disk.hangs = True

    def lead_to_staging(self, url=FIRST, name="staging"):
        staging = ServedCluster(1, cluster_name=name)
        staging.call(0, "PUT /v1/value", {"checkout": True, "source": "staging"})
        self.urls.clusters.append(staging)
        self.lead_to(Node(staging, 0), url)


@dataclass(frozen=True)
class Fault:
    """`seconds` is the most that a caller may need to get past the fault, with all its requests.

    With `gets_kills`, a caller that knows its write to be a kill uses the faulty node, and hands the write off.
    """

    inject: Callable[[FirstUrlTestCase], None]
    seconds: float = 0.5
    gets_kills: bool = False


FAULTS = {
    "dead": Fault(lambda test: test.lead_to(Dead())),
    "frozen": Fault(lambda test: test.lead_to(Server()), 1.5),
    "slow": Fault(lambda test: test.lead_to(Node(test.cluster, 0, delay_s=3.0)), 1.5),
    "partitioned": Fault(FirstUrlTestCase.partition, 1.5),
    "partitioned_while_the_others_are_slow": Fault(FirstUrlTestCase.partition_and_slow_others, 9.0, gets_kills=True),
    "stale_node": Fault(FirstUrlTestCase.make_stale, 1.5),
    "full_disk": Fault(FirstUrlTestCase.fill_disk),
    "disk_that_begins_to_hang": Fault(FirstUrlTestCase.hang_disk, 1.0),
    "404": Fault(lambda test: test.lead_to(Other(404, b'{"detail": "Not Found"}'))),
    "301": Fault(lambda test: test.lead_to(Other(301))),
    "429": Fault(lambda test: test.lead_to(Other(429, b"slow down"))),
    "421": Fault(lambda test: test.lead_to(Other(421, UNKNOWN_HOST))),
    "login_page": Fault(lambda test: test.lead_to(Other(200, b"<html>Sign in</html>"))),
    "another_cluster": Fault(FirstUrlTestCase.lead_to_staging),
}


def twisted_call(test, method, *arguments):
    return test.urls.result_of(getattr(test.urls.twisted_client(test), method)(*arguments))


READERS = {
    "the_command": lambda test: json.loads(test.output_of("get")),
    "nodes": lambda _: Nodes(URLS).get().value,
    "twisted": lambda test: twisted_call(test, "get").value,
}

WRITERS = {
    "flag": lambda test: test.output_of("flag", ".checkout", "off"),
    "set": lambda test: test.output_of("set", ".checkout=false"),
    "set_enabled": lambda _: Nodes(URLS).set_enabled("checkout", enabled=False),
    "nodes": lambda _: Nodes(URLS).patch({"checkout": False}),
    "twisted": lambda test: twisted_call(test, "patch", {"checkout": False}),
}

KILLERS = (WRITERS["flag"], WRITERS["set_enabled"])


class HurryTests(FirstUrlTestCase):
    def time_of_kill_s(self):
        began_s = self.urls.now_s
        arrivals_s = []
        self.cluster.parts(2).store.observe(lambda _: arrivals_s.append(self.urls.now_s))
        self.output_of("flag", ".checkout", "off")
        assert self.cluster.value(2)["checkout"] is False
        assert sum(len(server.writes) for server in self.servers.values()) == 1
        return arrivals_s[0] - began_s

    def test_a_kill_passes_a_frozen_node(self):
        self.lead_to(Server())
        assert self.time_of_kill_s() < 0.15

    def test_a_kill_at_a_node_that_was_just_partitioned_is_handed_off(self):
        self.cluster.isolate(0)
        assert self.time_of_kill_s() < 0.15

    def test_the_cluster_s_name_lets_a_kill_use_the_last_survivor(self):
        self.enterContext(patch.dict(os.environ, ONEVALUE_CLUSTER_NAME="production"))
        self.lead_to(Server())
        self.lead_to(Server(), SECOND)
        self.cluster.isolate(2)
        self.cluster.run_for(DETECTION_TIME_S)
        assert self.time_of_kill_s() < 0.4

    def test_that_name_keeps_a_kill_from_staging(self):
        self.enterContext(patch.dict(os.environ, ONEVALUE_CLUSTER_NAME="production"))
        self.lead_to(Server())
        self.lead_to_staging(SECOND)
        self.servers[THIRD].delay_s = 0.5
        self.time_of_kill_s()
        assert self.servers[SECOND].writes == []


class OtherKillsTests(FirstUrlTestCase):
    """A kill by 0% or in flagd's format is as quick as that of a boolean."""

    def setUp(self):
        super().setUp()
        sale = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
        menu = {**sale, "targeting": {"in": [{"var": "plan"}, ["pro"]]}}
        nav = {"enabled": True, "enabled_for": {"percent": 10}}
        self.cluster.call(0, "PATCH /v1/value", {"nav": nav, "sale": sale, "menu": menu})
        self.cluster.run_for(0.5)

    def time_to_arrive_s(self, write, *arguments):
        began_s = self.urls.now_s
        arrivals_s = []
        self.cluster.parts(2).store.observe(lambda _: arrivals_s.append(self.urls.now_s))
        write(*arguments)
        return arrivals_s[0] - began_s

    def time_of_hand_off_s(self, write, *arguments):
        self.cluster.isolate(0)
        return self.time_to_arrive_s(write, *arguments)

    def test_zero_percent_passes_a_frozen_node(self):
        self.lead_to(Server())
        assert self.time_to_arrive_s(self.output_of, "flag", ".nav", "0%") < 0.15

    def test_zero_percent_is_handed_off(self):
        assert self.time_of_hand_off_s(self.output_of, "flag", ".nav", "0%") < 0.15

    def test_a_default_variant_is_handed_off(self):
        assert self.time_of_hand_off_s(self.output_of, "flag", ".sale", "off") < 0.15

    def test_wrapped_rules_are_handed_off(self):
        assert self.time_of_hand_off_s(self.output_of, "flag", ".menu", "off") < 0.15

    def test_a_library_brings_them_to_the_minority_too(self):
        self.cluster.isolate(2)
        Nodes(URLS).patch({"nav": {"enabled_for": {"percent": 0}}})
        assert self.cluster.value(2)["nav"]["enabled_for"]["percent"] == 0
        Nodes(URLS).patch({"sale": {"defaultVariant": "off"}})
        assert self.cluster.value(2)["sale"]["defaultVariant"] == "off"

    def test_a_write_that_also_gives_does_not_hurry(self):
        words = ("set", ".nav.enabled_for.percent=0", ".source=new")
        assert self.time_of_hand_off_s(self.output_of, *words) > 0.2


class NewFlagTests(FirstUrlTestCase):
    """The first node has missed the flag's creation, and has not yet noticed its partition."""

    def setUp(self):
        super().setUp()
        self.cluster.isolate(0)
        self.cluster.call(
            1, "PATCH /v1/value", {"nav": {"enabled": True, "enabled_for": {"percent": 10, "org": ["a"]}}}
        )
        self.cluster.run_for(0.1)

    def check_killed(self):
        assert self.cluster.value(2)["nav"] == {"enabled": False, "enabled_for": {"percent": 10, "org": ["a"]}}
        assert self.servers[FIRST].writes == []

    def test_the_command_finds_the_flag(self):
        self.output_of("flag", ".nav", "off")
        self.check_killed()

    def test_the_blocking_client_finds_it(self):
        Nodes(URLS).set_enabled("nav", enabled=False)
        self.check_killed()

    def test_the_twisted_client_finds_it(self):
        self.urls.result_of(self.urls.twisted_client(self).set_enabled("nav", enabled=False))
        self.check_killed()

    def test_an_exclusion_finds_it(self):
        self.output_of("flag", ".nav", "--exclude", "users=bob")
        assert "disabled_for" in self.cluster.value(2)["nav"]

    def test_zero_percent_does_not_create_it_again(self):
        self.cluster.call(1, "PATCH /v1/value", {"nav": False})
        self.cluster.run_for(0.1)
        self.output_of("flag", ".nav", "0%")
        assert self.cluster.value(2)["nav"] == {"enabled": False, "enabled_for": {"percent": 0, "org": ["a"]}}

    def test_a_frozen_node_does_not_delay_it(self):
        self.lead_to(Server(), SECOND)
        began_s = self.urls.now_s
        arrivals_s = []
        self.cluster.parts(2).store.observe(lambda _: arrivals_s.append(self.urls.now_s))
        self.output_of("flag", ".nav", "off")
        assert arrivals_s[0] - began_s < 1.5
        self.check_killed()

    def test_a_flag_that_no_node_has_is_still_missing(self):
        self.lead_to(Other(200, b"<html>Sign in</html>"), THIRD)
        status, _, err = self.command("flag", ".sale", "off")
        assert status == 1
        assert "there is no flag" in err

    def test_the_flag_of_another_cluster_does_not_count(self):
        for name in ("staging", ""):
            self.lead_to_staging(THIRD, name)
            self.urls.clusters[-1].call(0, "PATCH /v1/value", {"sale": True})
            assert self.command("flag", ".sale", "off")[0] == 1
            assert self.servers[THIRD].writes == []


class RemovedFlagTests(FirstUrlTestCase):
    def test_a_node_that_has_only_missed_the_removal_does_not_count(self):
        self.cluster.isolate(2)
        self.cluster.call(0, "PATCH /v1/value", {"checkout": None})
        self.cluster.run_for(DETECTION_TIME_S)
        assert "there is no flag" in self.command("flag", ".checkout", "off")[2]


class TableTests(FirstUrlTestCase):
    def inject(self, fault):
        fault.inject(self)
        self.cluster.call(1, "PATCH /v1/value", {"source": "current"})
        self.cluster.run_for(0.1)

    def check_reader(self, fault, read):
        self.inject(fault)
        assert self.timed(lambda: read(self))["source"] == "current"
        assert self.took_s <= fault.seconds

    def check_writer(self, fault, write):
        self.inject(fault)
        began_s = self.urls.now_s
        arrivals_s = []
        self.cluster.parts(1).store.observe(lambda _: arrivals_s.append(self.urls.now_s))
        write(self)
        self.urls.until(lambda: self.cluster.value(1) == self.cluster.value(2))
        assert self.cluster.value(1) == {"checkout": False, "source": "current"}
        assert arrivals_s[0] - began_s <= fault.seconds
        assert sum(len(server.writes) for server in self.servers.values()) == 1
        if fault.gets_kills and write in KILLERS:
            assert arrivals_s[0] - began_s <= 2
        else:
            assert self.servers[FIRST].writes == []

    def check_running_program(self, fault, _=None):
        """The program has used the first node before the fault."""
        client = self.urls.twisted_client(self)
        nodes = Nodes(URLS)
        self.urls.result_of(client.patch({"limit": 1}))
        nodes.patch({"limit": 2})
        self.servers[FIRST].requests.clear()
        self.urls.run_for(WRITABLE_FOR_S + 0.1)
        self.inject(fault)
        self.urls.result_of(client.patch({"checkout": False}))
        nodes.patch({"limit": 3})
        assert self.servers[FIRST].writes == []
        assert nodes.get().value == {"checkout": False, "limit": 3, "source": "current"}


def _add_case(name, check, fault, caller=None):
    setattr(TableTests, f"test_{name}", lambda self: check(self, fault, caller))


for _state, _fault in FAULTS.items():
    for _name, _reader in READERS.items():
        _add_case(f"{_name}_reads_past_{_state}", TableTests.check_reader, _fault, _reader)
    for _name, _writer in WRITERS.items():
        _add_case(f"{_name}_writes_past_{_state}", TableTests.check_writer, _fault, _writer)
    _add_case(f"running_programs_write_past_{_state}", TableTests.check_running_program, _fault)


class QuickWriteTests(FirstUrlTestCase):
    """Each check runs for all writers."""

    def time_until_off_s(self, write):
        began_s = self.urls.now_s
        arrivals_s = []
        self.cluster.parts(2).store.observe(lambda _: arrivals_s.append(self.urls.now_s))
        self.timed(lambda: write(self))
        self.urls.until(lambda: self.cluster.value(2)["checkout"] is False)
        return arrivals_s[0] - began_s

    def power_off(self, *urls):
        for url in urls:
            self.lead_to(Server(), url)
            self.cluster.isolate(URLS.index(url))

    def check_passes_one_silent_node(self, write):
        self.power_off(FIRST)
        assert self.time_until_off_s(write) < 0.5
        assert self.took_s < 2.05

    def check_passes_two_silent_nodes(self, write):
        self.power_off(FIRST, SECOND)
        assert self.time_until_off_s(write) < 1.2

    def check_settles_for_a_survivor_that_knows_it_is_alone(self, write):
        self.power_off(FIRST, SECOND)
        self.cluster.run_for(DETECTION_TIME_S)
        assert self.time_until_off_s(write) < 2.5

    def check_avoids_staging_while_production_stalls(self, write):
        self.servers[FIRST].delay_s = self.servers[SECOND].delay_s = 0.7
        self.lead_to_staging(THIRD)
        self.time_until_off_s(write)
        assert self.servers[THIRD].writes == []

    def check_outvotes_staging_at_the_first_url_if_all_are_slow(self, write):
        self.lead_to_staging()
        for server in self.servers.values():
            server.delay_s = 0.7
        self.time_until_off_s(write)
        assert self.servers[FIRST].writes == []

    def check_avoids_an_unnamed_cluster_while_production_stalls(self, write):
        self.servers[FIRST].delay_s = 0.7
        self.lead_to_staging(SECOND, name="")
        self.time_until_off_s(write)
        assert self.servers[SECOND].writes == []

    def test_a_condition_stays_at_a_node_that_stalls_briefly(self):
        self.servers[FIRST].delay_s = 0.7
        store = self.cluster.parts(0).store
        self.output_of("set", ".limit=1", "--if-match", store.current.tag)
        self.output_of("flag", ".checkout", "off", "--if-match", store.current.tag)
        Nodes(URLS).patch({"limit": 2}, if_match=store.current.tag)
        self.urls.result_of(self.urls.twisted_client(self).patch({"limit": 3}, if_match=store.current.tag))
        assert len(self.servers[FIRST].writes) == 4

    def test_a_skipped_node_that_is_merely_slow_gets_its_hand_off(self):
        self.servers[FIRST].delay_s = 1.0
        self.cluster.isolate(0)
        Nodes(URLS).set_enabled("checkout", enabled=False)
        assert self.servers[FIRST].writes == []
        assert self.cluster.value(0)["checkout"] is False

    def test_a_stranded_write_waits_longer_for_skipped_nodes(self):
        self.servers[FIRST].delay_s = self.servers[SECOND].delay_s = 2.5
        self.cluster.isolate(2)
        Nodes(URLS).set_enabled("checkout", enabled=False)
        assert len(self.servers[THIRD].writes) == 1
        assert self.cluster.value(0)["checkout"] is False


for _check in [name for name in vars(QuickWriteTests) if name.startswith("check_")]:
    for _name, _writer in WRITERS.items():
        _case = _check.replace("check", f"test_{_name}", 1)
        setattr(QuickWriteTests, _case, lambda self, check=_check, write=_writer: getattr(self, check)(write))


class LastResortTests(FirstUrlTestCase):
    def test_the_last_survivor_takes_a_write_just_after_it_has_responded(self):
        self.partition()
        self.lead_to(Server(), SECOND)
        self.lead_to(Server(), THIRD)
        Nodes(URLS).patch({"checkout": False})
        assert self.cluster.value(0)["checkout"] is False
        assert [request.method for request in self.servers[FIRST].requests] == ["GET", "GET", "PATCH"]

    def test_a_futile_search_is_not_repeated_for_each_read(self):
        self.partition()
        self.lead_to(Server(), SECOND)
        self.lead_to(Dead(), THIRD)
        nodes = Nodes(URLS)
        self.timed(nodes.get)
        assert self.took_s == pytest.approx(2.0, abs=0.1)
        self.timed(nodes.get)
        assert self.took_s < 0.1
        self.lead_to(Node(self.cluster, 1), SECOND)
        self.urls.run_for(FUTILE_FOR_S)
        assert nodes.get().document["node"] == self.cluster.hosts[1].name

    def test_a_blank_node_makes_a_reader_wait_for_a_slow_node(self):
        blank = ServedCluster(1, cluster_name="production")
        blank.hosts[0].disk.broken = "the disk is full"
        blank.parts(0).journal.probed()
        self.urls.clusters.append(blank)
        self.urls.run_for(0.1)
        self.lead_to(Node(blank, 0))
        self.lead_to(Dead(), SECOND)
        self.servers[THIRD].delay_s = 6.0
        assert Nodes(URLS).get().value["checkout"] is True

    def test_a_slow_node_gets_its_whole_timeout(self):
        self.servers[FIRST].delay_s = 9.0
        self.lead_to(Dead(), SECOND)
        self.lead_to(Server(), THIRD)
        assert Nodes(URLS).get().value["checkout"] is True
        assert len(self.servers[FIRST].requests) == 1

    def test_if_every_disk_is_slow_the_first_node_takes_the_write(self):
        for host in self.cluster.hosts:
            host.disk.hangs = True
        self.cluster.clock.call(3.0, None, self.cluster.hosts[0].disk.repair)
        Nodes(URLS).patch({"checkout": False})
        assert len(self.servers[FIRST].writes) == 1

    def test_a_write_that_is_refused_with_503_probes_the_next_node_too(self):
        nodes = Nodes(URLS)
        nodes.patch({"limit": 1})
        self.lead_to(Other(503))
        self.lead_to(Server(), SECOND)
        nodes.patch({"limit": 2})
        assert self.servers[SECOND].writes == []
        assert len(self.servers[THIRD].writes) == 1

    def test_concurrent_writes_need_no_probes_of_their_own(self):
        client = self.urls.twisted_client(self)
        self.urls.result_of(client.patch({"limit": 0}))
        self.urls.result_of(gatherResults([client.patch({"limit": limit}) for limit in range(5)]))
        assert [request.method for request in self.servers[FIRST].requests] == ["GET", *["PATCH"] * 6]

    def test_a_busy_writer_probes_only_once(self):
        nodes = Nodes(URLS)
        for limit in range(5):
            nodes.patch({"limit": limit})
            self.urls.run_for(WRITABLE_FOR_S / 2)
        assert [request.method for request in self.servers[FIRST].requests] == ["GET", *["PATCH"] * 5]


class FailureTests(FirstUrlTestCase):
    def test_without_any_response_nothing_is_written(self):
        self.servers |= {FIRST: Server(), SECOND: Dead(), THIRD: Other(503, b"starting")}
        with pytest.raises(UnreachableError) as raised:
            Nodes(URLS).patch({"checkout": False})
        assert str(raised.value) == f"{FIRST}: timed out; {SECOND}: Connection refused; {THIRD}: 503 starting"

    def test_the_error_about_other_servers_names_each_url(self):
        self.servers |= {FIRST: Other(301), SECOND: Dead(), THIRD: Other(421, UNKNOWN_HOST)}
        with pytest.raises(RefusedError) as raised:
            Nodes(URLS).get()
        assert raised.value.status == 301
        status, _, err = self.command("flag", ".checkout", "off")
        assert status == 1
        check_wording(err)

    def test_a_login_page_is_an_invalid_response_of_its_url(self):
        self.lead_to(Other(200, b"<html>Sign in</html>"))
        for call in (Nodes([FIRST]).get, lambda: Nodes([FIRST]).patch({"checkout": False})):
            with pytest.raises(RemoteProtocolError, match=FIRST):
                call()

    def test_another_cluster_gets_no_write_even_if_no_other_url_works(self):
        nodes = Nodes(URLS)
        nodes.get()
        self.lead_to_staging()
        self.servers |= {SECOND: Dead(), THIRD: Dead()}
        with self.assertLogs("onevalue") as logs:
            for _ in range(2):
                with pytest.raises(ClientError, match="belongs to the cluster 'staging'"):
                    nodes.patch({"checkout": False})
        assert self.servers[FIRST].writes == []
        assert len(logs.output) == 1

    def test_a_new_client_does_not_join_another_cluster_because_its_first_node_is_slow(self):
        self.servers[FIRST].delay_s = 1.3
        self.lead_to_staging(SECOND)
        Nodes(URLS).patch({"checkout": False})
        assert self.servers[SECOND].writes == []

    def test_a_client_follows_once_most_urls_have_another_name(self):
        nodes = Nodes(URLS)
        nodes.get()
        self.lead_to_staging()
        self.lead_to_staging(SECOND)
        assert nodes.get().value["source"] == "staging"


class DiskProbeTests(FirstUrlTestCase):
    def start_read(self, header):
        return self.cluster.start_request(0, "GET", "/v1/value", headers={FITNESS_HEADER: header})

    def can_write(self, wire, within_s):
        return parse_fitness(self.cluster.await_response(wire, within_s).headers[FITNESS_HEADER.lower()]).can_write

    def test_only_a_writer_waits_for_a_disk_that_hangs(self):
        self.hang_disk()
        writer = self.start_read(FITNESS_FOR_WRITE)
        assert self.can_write(self.start_read("true"), 0.05)
        assert writer.value() == b""
        assert not self.can_write(writer, 0.6)

    def test_a_response_that_did_not_wait_is_not_reused(self):
        assert self.can_write(self.start_read(FITNESS_FOR_WRITE), 0.1)
        self.hang_disk()
        assert not self.can_write(self.start_read(FITNESS_FOR_WRITE), 0.6)

    def test_a_switch_probes_a_disk_that_took_a_write_a_moment_ago(self):
        nodes = Nodes(URLS)
        client = self.urls.twisted_client(self)
        nodes.patch({"limit": 1})
        self.urls.result_of(client.patch({"limit": 2}))
        self.servers[FIRST].requests.clear()
        self.hang_disk()
        switching = client.set_enabled("checkout", enabled=False)
        nodes.set_enabled("checkout", enabled=False)
        self.urls.result_of(switching)
        assert self.servers[FIRST].writes == []
        assert self.cluster.value(1)["checkout"] is False

    def test_concurrent_writers_share_a_probe(self):
        disk = self.cluster.hosts[0].disk
        self.cluster.run_for(2.0)  # until the journal has saved its peers
        with patch.object(disk, "write", wraps=disk.write) as write:
            for writer in [self.start_read(FITNESS_FOR_WRITE) for _ in range(20)]:
                assert self.can_write(writer, 0.1)
        assert 1 <= write.call_count <= 2

    def test_a_read_token_cannot_make_the_node_write(self):
        self.cluster.parts(0).access.tokens = parse_tokens(f"read {'r' * 32}")
        self.hang_disk()
        headers = {FITNESS_HEADER: FITNESS_FOR_WRITE, "Authorization": f"Bearer {'r' * 32}"}
        assert self.can_write(self.cluster.start_request(0, "GET", "/v1/value", headers=headers), 0.05)


class StatusTests(FirstUrlTestCase):
    def test_healthy_urls_get_no_warning(self):
        document = json.loads(self.output_of("status", "--json"))
        assert document["url"] == FIRST
        assert "warnings" not in document

    def test_each_faulty_url_gets_a_warning_that_fails_no_check(self):
        self.servers |= {FIRST: Server(), THIRD: Other(404, b"<html>")}
        document = json.loads(self.timed(lambda: self.output_of("status", "--json")))
        assert self.took_s < 1.5
        assert document["url"] == SECOND
        check_wording("\n".join(f"{warning['text']}; {warning['mend']}" for warning in document["warnings"]))
        assert self.output_of("status", "--check") == "healthy\n"

    def test_urls_of_different_clusters_fail_the_check(self):
        self.lead_to_staging()
        status, out, err = self.command("status", "--check")
        assert status == 1
        assert err == ""
        check_wording(out)

    def test_a_partitioned_node_reports_its_own_view(self):
        self.partition()
        assert json.loads(self.output_of("status", "--json"))["url"] == FIRST

    def test_the_report_of_a_partitioned_node_leads_to_the_majority(self):
        self.partition()
        [warning] = json.loads(self.output_of("status", "--json"))["warnings"]
        assert FIRST in warning["text"]
        assert warning["mend"].endswith(f"onevalue status --url {SECOND}")

    def test_without_any_response_each_url_is_awaited_once(self):
        self.servers |= {url: Server() for url in URLS}
        status, _, err = self.timed(lambda: self.command("status"))
        assert status == 1
        assert err.count("timed out") == len(URLS)
        assert self.took_s < 10.5
