"""Voters that are alive but unusable neither block nor mislead the others."""

from dataclasses import replace

import pytest
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import InDoubtError, NotReadyError
from onevalue.common.types import Generation
from onevalue.features.consensus.forgetting import forget_voters
from onevalue.features.consensus.forwarding import SKIPPED_S
from onevalue.features.consensus.messages import IncomingCall, decode_vote, encode_call, encode_vote
from onevalue.features.consensus.register import Epoch, Prepare, Proposal, Read, Vote
from onevalue.replication.feature_calls import CALL_TIME_MAX_S
from onevalue.simulation.clock import NodeClock
from onevalue.simulation.cluster import Cluster, Settings
from onevalue.simulation.network import LATENCIES, Link
from onevalue.store.journal.records import EMPTY, state_at_start
from onevalue.store.state import EPOCH_SIZE, State
from onevalue.store.store import Source
from tests.support.consensus.strict_cluster import VOTERS, StrictCluster


@pytest.mark.slow
class UnavailableVoterTests(StrictCluster):
    """The first voter is faulty, although gossip lists it as alive."""

    nodes = 6

    def cut(self, one: int, *others: int) -> None:
        hosts = self.cluster.hosts
        for other in others:
            self.cluster.network.cuts[hosts[one].address, hosts[other].address] = None
            self.cluster.network.cuts[hosts[other].address, hosts[one].address] = None

    def check_writes(self) -> None:
        for number, index in enumerate((3, 1, 4, 2, 3)):
            written = self.write(index, f"{number} at {index}")
            self.run_for(1)
            assert self.successResultOf(written).value == f"{number} at {index}"
            self.run_for(SKIPPED_S + 1)  # a node tries the first voter again

    def test_a_voter_started_without_the_option_is_skipped(self) -> None:
        for names in ((), ("n00000", "n00002", "n00003")):
            self.cluster.crash(self.cluster.hosts[0])
            settings, self.cluster.settings = self.cluster.settings, replace(self.cluster.settings, voters=names)
            self.start(self.cluster.hosts[0])
            self.cluster.settings = settings
            self.run_for(10)
            self.check_writes()

    def test_a_partitioned_voter_is_skipped(self) -> None:
        self.cut(0, 1, 2)
        self.run_for(30)
        self.check_writes()

    def test_a_node_that_reaches_only_one_voter_can_write(self) -> None:
        self.cut(3, 0, 1)
        for number in range(5):
            written = self.write(3, number)
            self.run_for(2 * CALL_TIME_MAX_S + 0.5)
            assert self.successResultOf(written).value == number

    def test_voters_recover_quickly_after_a_partition(self) -> None:
        for index in range(6):
            self.cut(index, *(other for other in range(6) if other != index))
        refused = self.write(3, "to nobody")
        self.run_for(5)
        self.failureResultOf(refused, NotReadyError)
        self.cluster.network.cuts.clear()
        written = self.write(3, 7)
        self.run_for(2)
        assert self.successResultOf(written).value == 7

    def test_an_abandoned_write_does_not_overwrite_a_newer_one(self) -> None:
        """The first voter stalls, and processes the old call when it resumes."""
        self.write(3, "first")
        self.run_for(3)
        self.cluster.nodes[0].clock.stalled_until = self.cluster.clock.now + 20
        old = self.write(3, "old")
        self.run_for(15)  # until all others have declared it failed, whichever member they probe first
        self.failureResultOf(old, InDoubtError)
        newer = self.write(4, "newer")
        self.run_for(2)
        assert self.successResultOf(newer).value == "newer"
        self.run_for(20)
        assert {self.current(index).value for index in range(6)} == {"newer"}

    def test_a_hung_disk_does_not_block_other_nodes(self) -> None:
        self.cluster.hosts[0].disk.hangs = True
        self.run_for(5)
        self.cluster.crash(self.cluster.hosts[1])
        refused = self.write(3, "to nobody")
        self.run_for(5)
        self.failureResultOf(refused, NotReadyError)
        self.start(self.cluster.hosts[1])
        self.run_for(10)
        self.check_writes()

    def test_hundreds_of_calls_may_wait_for_a_disk(self) -> None:
        self.cluster.hosts[1].disk.hangs = True
        voting = self.decider(1).voting
        responses = [voting.handle(1, Prepare(1000, VOTERS)), *(voting.handle(1, Read()) for _ in range(1000))]
        self.run_for(1)
        self.cluster.hosts[1].disk.repair()
        self.run_for(1)
        for each in responses:
            self.successResultOf(each)

    def test_a_hung_disk_during_an_epoch_change_does_not_block_other_nodes(self) -> None:
        self.cluster.crash(self.cluster.hosts[2])
        self.cluster.hosts[2].disk.wipe()
        self.start(self.cluster.hosts[2])
        while (proposal := self.decider(0).voting.vote.proposal) is None or not proposal.closes:
            self.run_for(0.001)
        self.cluster.hosts[0].disk.hangs = True
        self.run_for(10)
        self.check_writes()
        assert self.current(3).epoch == 3

    def test_a_full_disk_does_not_delay_responses(self) -> None:
        self.cluster.hosts[3].disk.broken = "database or disk is full"
        self.check_writes()

    def test_a_hung_disk_delays_a_response_by_a_second(self) -> None:
        self.cluster.hosts[3].disk.hangs = True
        written = self.write(3, 7)
        self.run_for(CALL_TIME_MAX_S + 0.5)
        assert self.successResultOf(written).value == 7

    def test_a_cancelled_call_does_not_affect_the_next(self) -> None:
        decider, node = self.decider(1), self.cluster.nodes[1]
        self.cluster.hosts[1].disk.hangs = True
        node.parts.journal.learn(State(Generation(EPOCH_SIZE + 7), 7), Source.EVENT)  # the vote waits for the next one
        calls = [encode_call(IncomingCall("n00000", 1, Prepare(ballot, VOTERS))) for ballot in (1000, 1001)]
        first = Deferred.fromCoroutine(decider.receive(calls[0]))
        self.run_for(CALL_TIME_MAX_S)
        first.addErrback(lambda _: None).cancel()
        second = Deferred.fromCoroutine(decider.receive(calls[1]))
        self.cluster.hosts[1].disk.repair()
        self.run_for(1)
        assert b'"yes":true' in self.successResultOf(second)


class DiskTests(StrictCluster):
    def test_a_recovered_disk_keeps_its_vote(self) -> None:
        hosts = self.cluster.hosts
        self.cluster.crash(hosts[1], power=True)
        self.cluster.crash(hosts[2])
        kept = hosts[2].disk.contents
        hosts[2].disk.wipe()
        self.start(hosts[2])
        self.run_for(20)
        assert "n00001 must come back with data, as n00002 came back without" in self.why_not(0)
        self.cluster.crash(hosts[2])
        hosts[2].disk.contents = kept
        self.start(hosts[2])
        self.run_for(20)
        assert self.decider(2).voting.me in self.decider(0).voting.vote.epoch.voters
        assert self.why_not(0) == ""


class BootstrapTests(SynchronousTestCase):
    def test_a_starting_cluster_never_suggests_forgetting_the_voters(self) -> None:
        cluster = Cluster(1, 4, Link(LATENCIES["lan"]), Settings(voters=VOTERS))
        for host in cluster.hosts:
            cluster.start(host, [each.address for each in cluster.hosts])
        while any(node.parts.writer.not_ready for node in cluster.nodes):
            cluster.clock.run_until(cluster.clock.now + 0.01)
            for node in cluster.nodes:
                assert "--forget-voters" not in (node.parts.writer.not_ready or "")

    def test_a_value_outlives_all_voters(self) -> None:
        cluster = Cluster(1, 4, Link(LATENCIES["lan"]), Settings(voters=VOTERS))
        cluster.hosts[3].disk.contents = replace(EMPTY, state=State(Generation(EPOCH_SIZE + 20), "kept"))
        for host in cluster.hosts:
            cluster.start(host, [each.address for each in cluster.hosts[:3]])
            cluster.clock.run_until(5.0 * (host.index // 2))  # the last one comes when the others have begun
        cluster.clock.run_until(20)
        node = cluster.nodes[0]
        written: Deferred[State] = Deferred()
        node.clock.callLater(0, lambda: node.parts.writer.write("new").chainDeferred(written))
        cluster.clock.run_until(25)
        assert self.successResultOf(written).generation > EPOCH_SIZE + 20
        assert {each.current.value for each in cluster.nodes} == {"new"}


class OtherVotersTests(StrictCluster):
    """Other nodes are restarted as voters of a cluster that is already strict."""

    nodes = 6

    def test_new_voters_decide_nothing_beside_the_old_ones(self) -> None:
        """Otherwise the writes of one group would hide those of the other."""
        self.cluster.settings = replace(self.cluster.settings, voters=("n00003", "n00004", "n00005"))
        for host in self.cluster.hosts[3:]:
            self.cluster.crash(host)
            self.start(host)
        self.run_for(20)
        written = self.write(0, "by the old voters")
        self.run_for(5)
        assert self.successResultOf(written).epoch == 1
        for index in (3, 4, 5):
            assert "this cluster had other voters" in self.why_not(index)
            assert self.current(index).value == "by the old voters"


class ForgettingTests(StrictCluster):
    def test_a_chosen_write_survives(self) -> None:
        """The voter had accepted another write of the same generation, which the majority never saw."""
        chosen, other = (State(Generation(EPOCH_SIZE + 7), value) for value in ("a chosen one", "z"))
        assert chosen < other
        self.write(0, 1)
        self.run_for(1)
        disk, vote = decode_vote(self.cluster.hosts[0].disk.contents.vote)
        vote = replace(vote, proposal=Proposal(other))
        journal = self.cluster.hosts[3].disk.open(NodeClock(self.cluster.clock))
        journal.contents = replace(EMPTY, state=chosen, vote=encode_vote(disk, vote))
        forget_voters(journal)
        assert journal.contents.state is not None
        assert journal.contents.state.value == "a chosen one"

    def test_any_node_can_forget_the_voters(self) -> None:
        journal = self.cluster.hosts[3].disk.open(NodeClock(self.cluster.clock))
        assert not journal.contents.vote
        forget_voters(journal)
        assert journal.contents.state is not None
        assert (journal.contents.state.value, journal.contents.state.epoch) == (42, 2)

    def test_the_base_state_is_recovered_from_the_vote_alone(self) -> None:
        """The power failed between storing the vote and the state."""
        before, after = State(Generation(EPOCH_SIZE + 7), 7), State(Generation(2 * EPOCH_SIZE + 7), 7)
        assert state_at_start(EMPTY) is None
        assert state_at_start(replace(EMPTY, state=before)) is before
        contents = replace(EMPTY, state=before, vote=encode_vote("ab", Vote(Epoch(base=after))))
        assert state_at_start(contents) == after
