"""With several URLs, a command that changes the document avoids sick and partitioned nodes."""

from dataclasses import replace

from onevalue.client.plans import TIMED_OUT, Lost
from onevalue.common.membership.members import Status
from onevalue.common.types import Generation
from onevalue.store.state import State
from tests.support.cli.command_in_memory import CommandTestCase, json_response
from tests.support.fakes import make_member
from tests.support.web.node import WebNode

FIRST, SECOND, THIRD = URLS = [f"http://10.0.0.{number}:8080" for number in (1, 2, 3)]
VALUE = {"checkout": True, "limit": 1}


class ChoiceTestCase(CommandTestCase):
    """Three nodes that do not replicate, so that a write shows where it went."""

    def setUp(self):
        super().setUp()
        self.environ["ONEVALUE_URL"] = ",".join(URLS)
        self.nodes = {}
        self.delays_s = {}
        self.stripped = set()
        for url in URLS:
            self.start(url)

    def start(self, url, cluster_name="production", generation=4):
        state = State(Generation(generation), VALUE, "n2", 1_700_000_000.0)
        self.node = self.nodes[url] = WebNode(state=state, cluster_name=cluster_name)
        self.add_responding_members(n2={}, n3={})

    def exchange(self, url, request, timeout_s, ca_file):
        if self.delays_s.get(url, 0) > timeout_s:
            self.asked.append((url, request, timeout_s))
            return Lost(TIMED_OUT)
        self.node = self.nodes[url]
        response = super().exchange(url, request, timeout_s, ca_file)
        if url in self.stripped:
            return replace(response, fitness=None)
        return response

    def partition(self, *urls):
        others = [make_member(name, http="http:8080", status=Status.FAILED) for name in ("n2", "n3")]
        for url in urls:
            self.nodes[url].membership.set_members(make_member("n1", http="http:8080"), *others)

    def break_disk(self, *urls):
        for url in urls:
            self.nodes[url].journal.problem = "the disk is full"

    def succeed(self, *words, **more):
        status, _, err = self.run_(*words, **more)
        assert status == 0, err
        return err

    def node_of_switch(self):
        self.err = self.succeed("flag", ".checkout", "off")
        [url] = [url for url, request, _ in self.asked if request.method == "PATCH"]
        assert self.nodes[url].store.current.value["checkout"] is False
        return url


class ChoiceTests(ChoiceTestCase):
    def test_in_a_healthy_cluster_another_node_only_confirms_the_clusters_name(self):
        assert self.node_of_switch() == FIRST
        [other] = [request for url, request, _ in self.asked if url != FIRST]
        assert other.headers["If-None-Match"] == "*"

    def test_a_partitioned_node_gets_only_the_first_read(self):
        self.partition(FIRST)
        assert self.node_of_switch() == SECOND
        assert {url for url, _, _ in self.asked[1:]} == {SECOND}

    def test_a_failed_disk_is_skipped_without_a_warning(self):
        self.break_disk(FIRST)
        assert self.node_of_switch() == SECOND
        assert "skipped" not in self.err

    def test_the_search_continues_after_a_node_that_is_only_better(self):
        self.break_disk(FIRST)
        self.partition(SECOND)
        assert self.node_of_switch() == THIRD

    def test_a_partitioned_node_is_used_if_no_other_can_write(self):
        self.partition(SECOND)
        self.break_disk(FIRST, THIRD)
        assert self.node_of_switch() == SECOND

    def test_without_any_majority_the_order_is_kept(self):
        self.partition(*URLS)
        assert self.node_of_switch() == FIRST
        assert "skipped" not in self.err

    def test_neither_another_cluster_nor_an_empty_node_is_preferred(self):
        self.partition(FIRST)
        self.start(SECOND, cluster_name="staging")
        self.start(THIRD, generation=0)
        assert self.node_of_switch() == FIRST

    def test_a_node_whose_proxy_removes_its_fitness_is_not_left(self):
        self.partition(FIRST)
        self.stripped = {FIRST}
        assert self.node_of_switch() == FIRST

    def test_a_node_whose_proxy_removes_its_fitness_is_no_proof_of_a_majority(self):
        self.partition(FIRST)
        self.stripped = {SECOND, THIRD}
        assert self.node_of_switch() == FIRST

    def test_a_node_whose_proxy_removes_its_fitness_is_preferred_to_a_failed_disk(self):
        self.break_disk(FIRST)
        self.stripped = {SECOND}
        assert self.node_of_switch() == SECOND

    def test_a_token_that_one_node_refuses_is_tried_only_at_a_majority(self):
        self.script["GET /v1/value"] = [json_response(401, {"detail": "unknown token"})]
        self.partition(SECOND)
        assert self.node_of_switch() == THIRD

    def test_a_command_that_begins_with_a_write_chooses_too(self):
        self.partition(FIRST)
        self.succeed("dismiss")
        assert [url for url, request, _ in self.asked if request.method == "POST"] == [SECOND]

    def test_status_stays_at_the_first_node(self):
        self.partition(FIRST)
        self.run_("status")
        assert {url for url, request, _ in self.asked if request.path != "/v1/value"} == {FIRST}
