"""A node whose name is taken accepts no write and exchanges nothing. These are whole nodes, in virtual time."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import NotReadyError
from onevalue.gossip.swim.name_ownership import COPY_AFTER_S
from onevalue.simulation.cluster import Cluster, Host, Settings
from onevalue.simulation.disk import Disk
from onevalue.simulation.network import LATENCIES, Link
from tests.support.simulation.settings import UNCOMPRESSED

OFF = {"checkout": False}
ON = {"checkout": True}
LONG_S = 70.0  # longer than the join timeout, and than two periodic push/pulls


class TakenNameTests(SynchronousTestCase):
    def begin(self, size):
        """Start production, with its flag off."""
        self.cluster = Cluster(1, size, Link(LATENCIES["lan"]), Settings(swim=UNCOMPRESSED, keys=(b"k" * 32,)))
        self.production = self.cluster.hosts
        self.original = self.production[0]
        for host in self.production:
            self.start(host, self.production)
        self.run_for(15.0)
        self.successResultOf(self.write(self.original, OFF))

    def start(self, host, join):
        self.cluster.start(host, [other.address for other in join])

    def run_for(self, seconds):
        self.cluster.clock.run_until(self.cluster.clock.now + seconds)

    def write(self, host, value):
        written = host.node.parts.writer.write(value)
        self.run_for(1.0)
        return written

    def namesake_of(self, host):
        """Return a host with the same name, at another address."""
        return Host(host.index, Disk(Random(1)), runs=100, moves=1)

    def copy_of(self, host):
        """Return a namesake whose disk has the flag on, in a later write than production's."""
        copy = self.namesake_of(host)
        self.start(copy, [])
        self.turn_on(copy)
        self.cluster.crash(copy)
        return copy

    def turn_on(self, host):
        for value in (ON, OFF, ON):
            self.successResultOf(self.write(host, value))

    def assert_suspended(self, copy):
        refusal = self.failureResultOf(self.write(copy, ON), NotReadyError)
        assert "--name" in refusal.getErrorMessage()
        assert copy.node.parts.health.health().level == "bad"

    def assert_production_is_unaffected(self):
        for host in self.production:
            assert host.node.current.value == OFF
            assert host.node.parts.writer.not_ready is None

    def test_a_copy_that_joins_another_member_exchanges_nothing(self):
        self.begin(3)
        copy = self.copy_of(self.original)
        self.start(copy, self.production[1:])
        self.run_for(LONG_S)
        self.assert_suspended(copy)
        self.assert_production_is_unaffected()
        self.successResultOf(self.write(self.original, {"banner": "new"}))
        self.run_for(LONG_S)
        assert copy.node.current.value == ON

    def test_a_lone_original_keeps_its_name_even_if_it_dials_the_copy(self):
        self.begin(1)
        copy = self.copy_of(self.original)
        self.start(copy, self.production)
        self.run_for(1.0)
        self.original.node.parts.membership.join([copy.address])
        self.run_for(LONG_S)
        self.assert_suspended(copy)
        self.assert_production_is_unaffected()

    def test_writes_from_before_the_copy_reached_the_cluster_stay_there(self):
        self.begin(3)
        copy = self.namesake_of(self.original)
        self.start(copy, [])
        self.turn_on(copy)
        copy.node.parts.membership.join([host.address for host in self.production])
        self.run_for(LONG_S)
        self.assert_suspended(copy)
        self.assert_production_is_unaffected()

    def test_copies_of_two_members_do_not_vouch_for_each_other(self):
        self.begin(3)
        copies = [self.copy_of(host) for host in self.production[:2]]
        for copy in copies:
            self.start(copy, [*copies, self.production[2]])
        self.run_for(LONG_S)
        for copy in copies:
            self.assert_suspended(copy)
        self.assert_production_is_unaffected()

    def test_a_copy_that_stops_does_not_announce_that_the_original_has_left(self):
        self.begin(3)
        copy = self.copy_of(self.original)
        self.start(copy, self.production)
        self.run_for(5.0)
        events = []
        self.production[1].node.parts.membership.observe_member_events(events.append)
        stopped = self.cluster.stop(copy)
        self.run_for(2.0)
        self.successResultOf(stopped)
        assert events == []

    def test_a_copy_that_cannot_reach_the_original_any_more_stays_suspended(self):
        self.begin(3)
        copy = self.copy_of(self.original)
        self.start(copy, self.production)
        self.run_for(5.0)
        self.cluster.network.cuts[copy.address, self.original.address] = None
        self.run_for(LONG_S)
        self.assert_suspended(copy)
        self.assert_production_is_unaffected()

    def suspended_copy(self, size):
        self.begin(size)
        copy = self.copy_of(self.original)
        self.start(copy, self.production)
        self.run_for(5.0)
        return copy

    def restart_original(self, down_s, join):
        self.cluster.stop(self.original)
        self.run_for(down_s)
        self.start(self.original, join)

    def assert_only_the_copy_gives_up(self, copy):
        self.run_for(LONG_S)
        self.assert_production_is_unaffected()
        self.assert_suspended(copy)
        assert copy.node.parts.membership.is_copy
        assert not self.original.node.parts.membership.is_copy

    def test_a_copy_does_not_take_over_while_the_original_restarts(self):
        copy = self.suspended_copy(3)
        self.restart_original(15.0, self.production)
        self.assert_only_the_copy_gives_up(copy)

    def test_a_copy_does_not_take_over_while_the_original_recovers_from_a_crash(self):
        copy = self.suspended_copy(3)
        self.cluster.crash(self.original, power=True)
        self.run_for(20.0)
        self.cluster.power_on(self.original)
        self.start(self.original, self.production)
        self.assert_only_the_copy_gives_up(copy)

    def test_a_restart_at_the_end_of_the_check_is_not_taken_for_a_move(self):
        copy = self.suspended_copy(3)
        self.run_for(COPY_AFTER_S - 10.0)
        self.restart_original(15.0, self.production)
        self.assert_only_the_copy_gives_up(copy)

    def test_a_lone_original_keeps_its_name_if_it_dials_the_copy_after_a_restart(self):
        copy = self.suspended_copy(1)
        self.restart_original(15.0, [copy])
        self.assert_only_the_copy_gives_up(copy)

    def test_a_detected_copy_never_takes_over(self):
        copy = self.suspended_copy(3)
        self.run_for(COPY_AFTER_S)
        self.cluster.stop(self.original)
        self.run_for(3 * LONG_S)
        self.assert_suspended(copy)
        assert self.production[1].node.current.value == OFF

    def test_a_copy_replaces_an_original_that_stops_during_the_check(self):
        copy = self.suspended_copy(3)
        self.cluster.stop(self.original)
        self.run_for(COPY_AFTER_S + 15.0)
        self.successResultOf(self.write(copy, {"banner": "moved"}))
        assert self.production[1].node.current.value == {"banner": "moved"}

    def test_clients_avoid_a_suspended_node(self):
        copy = self.suspended_copy(3)
        assert copy.node.parts.health.fitness().may_be_stale

    def test_a_node_with_an_empty_directory_is_never_a_copy(self):
        self.begin(3)
        replacement = self.namesake_of(self.original)
        self.start(replacement, self.production)
        self.run_for(LONG_S)
        self.assert_suspended(replacement)
        assert not replacement.node.parts.membership.is_copy

    def test_a_replacement_syncs_before_it_accepts_writes(self):
        self.begin(3)
        replacement = self.namesake_of(self.original)
        self.start(replacement, self.production[1:])
        self.run_for(LONG_S)
        first_values = []
        replacement.node.parts.replicator.observe_ready(lambda: first_values.append(replacement.node.current.value))
        self.cluster.crash(self.original)
        self.run_for(LONG_S)
        assert first_values == [OFF]
        self.successResultOf(self.write(replacement, ON))
        assert self.production[1].node.current.value == ON

    def restart_elsewhere(self, *, power):
        self.begin(3)
        self.cluster.crash(self.original, power=power)
        self.original.moves += 1
        self.start(self.original, self.production[1:])

    def test_a_node_that_restarts_at_a_new_address_accepts_writes_at_once(self):
        self.restart_elsewhere(power=False)
        self.run_for(1.0)
        self.successResultOf(self.write(self.original, ON))
        assert self.production[1].node.current.value == ON

    def test_a_node_whose_old_host_is_gone_comes_back(self):
        self.restart_elsewhere(power=True)
        self.run_for(UNCOMPRESSED.stream_timeout_s + 1.0)
        self.successResultOf(self.write(self.original, ON))
        assert self.production[1].node.current.value == ON
