"""How a node tells clients and load balancers whether it can write, and whether it reaches a majority."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import Status
from onevalue.common.protocol.fitness import FITNESS_HEADER, parse_fitness
from onevalue.replication.delta_bases import KNOWN_MAX
from tests.support.fakes import make_member
from tests.support.simulation.served_cluster import ServedCluster
from tests.support.web.node import WebNode

FAILED = make_member("n3", http="http:8080", status=Status.FAILED)


class FitnessTests(SynchronousTestCase):
    def setUp(self):
        self.node = WebNode()

    def set_second_of_three(self, **condition):
        self.node.membership.set_members(make_member("n1"), make_member("n2", http="http:8080", **condition), FAILED)

    def fitness(self, path="/v1/value"):
        response = self.node.request("GET", path, headers={FITNESS_HEADER: "true"})
        return parse_fitness(response.headers.get(FITNESS_HEADER.lower()))

    def test_the_majority_is_unknown_at_a_node_without_peers(self):
        assert self.fitness().has_majority is None
        assert self.node.get("/readyz?majority=true").status == 200

    def test_two_of_three_are_a_majority(self):
        self.set_second_of_three()
        assert self.fitness().has_majority is True
        assert self.node.get("/readyz?majority=true&writable=true").status == 200

    def test_a_suspected_node_does_not_count(self):
        self.fitness()  # the cache must not repeat this response
        self.set_second_of_three(suspect=True)
        assert self.fitness().has_majority is False
        assert self.node.get("/readyz?majority=true").status == 503
        assert self.node.get("/readyz?writable=true").status == 200
        assert self.node.get("/readyz").status == 200

    def test_a_node_with_a_failed_disk_cannot_write(self):
        self.node.journal.problem = "the disk is full"
        assert not self.fitness().can_write
        response = self.node.get("/readyz?writable=true")
        assert response.status == 503
        assert b"the disk is full" in response.body
        assert self.node.get("/readyz?majority=true").status == 200

    def test_a_stopping_node_cannot_write(self):
        assert self.fitness("/v1/status").can_write
        self.node.context.writer.close()
        assert not self.fitness("/v1/status").can_write

    def test_a_route_without_a_token_does_not_name_the_cluster(self):
        assert self.fitness("/readyz") is None

    def test_a_mistyped_requirement_is_refused(self):
        assert self.node.get("/readyz?writable=perhaps").status == 400


class LargePacketLossTests(SynchronousTestCase):
    """The link of node 0 passes probes, but no write."""

    def setUp(self):
        self.cluster = ServedCluster()
        self.write(0)
        self.cluster.run_for(4.0)
        self.cluster.drop_large_packets(0)

    def write(self, index, times=1):
        for number in range(times):
            patch = {f"key{index}": f"{number}, and enough text to make the packet too large"}
            assert self.cluster.call(index, "PATCH /v1/value", patch).status == 200

    def preferred(self):
        running = [index for index, host in enumerate(self.cluster.hosts) if host.node]
        return [index for index in running if self.cluster.call(index, "GET /readyz?majority=true").status == 200]

    def check_preferred(self, *indexes):
        """The verdict must outlast the timeouts of exchanges."""
        for _ in range(6):
            self.cluster.run_for(6.0)
            assert self.preferred() == [*indexes]

    def test_a_node_that_lacks_nothing_stays_preferred(self):
        self.check_preferred(0, 1, 2)

    def test_a_node_that_lacks_the_write_of_a_majority_is_the_last_resort(self):
        self.write(1)
        self.check_preferred(1, 2)
        assert self.cluster.call(0, "GET /readyz").status == 200

    def test_stranded_writes_count_against_no_node(self):
        self.write(0, times=KNOWN_MAX + 1)
        self.check_preferred(0, 1, 2)

    def test_a_higher_generation_does_not_hide_that_a_node_is_stale(self):
        self.write(0, times=3)
        self.write(1)
        self.check_preferred(1, 2)

    def test_of_two_survivors_the_one_with_the_write_is_preferred(self):
        self.write(1)
        self.cluster.crash(self.cluster.hosts[2])
        self.cluster.run_for(10.0)
        self.check_preferred(1)

    def test_a_node_is_preferred_again_when_its_link_recovers(self):
        self.write(0)
        self.write(1)
        self.cluster.run_for(20.0)
        self.cluster.network.without_large_packets.clear()
        self.check_preferred(0, 1, 2)

    def test_constant_writes_over_good_links_count_against_no_node(self):
        self.cluster.network.without_large_packets.clear()
        for number in range(60):
            for index in range(3):
                self.cluster.parts(index).writer.write({**self.cluster.value(index), f"key{index}": number})
            self.cluster.run_for(0.1)
            assert self.preferred() == [0, 1, 2]
