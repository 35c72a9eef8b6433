"""Test a strict cluster of simulated nodes: who decides, when nobody can, and what happens to lost disks."""

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import ConflictError, InDoubtError, NotReadyError, RemoteProtocolError
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.features.consensus.forgetting import forget_voters
from onevalue.features.consensus.messages import (
    Forwarded,
    IncomingCall,
    decode_call,
    decode_vote,
    encode_call,
    encode_forwarded,
    encode_vote,
)
from onevalue.features.consensus.operations import OPERATION_TIME_MAX_S
from onevalue.features.consensus.register import Accept, EnterEpoch, Epoch, Prepare, Proposal, Read, Vote, Voter
from onevalue.features.consensus.rounds import Operation, QuorumCall
from onevalue.replication.feature_calls import CALL_TIME_MAX_S
from onevalue.store.state import EPOCH_SIZE, State
from onevalue.store.store import Condition
from tests.support.consensus.strict_cluster import VOTERS, StrictCluster
from tests.support.golden import check_wording


@pytest.mark.slow
class DeciderTests(StrictCluster):
    def test_each_node_writes_and_all_agree(self) -> None:
        writes = [self.write(index, index) for index in range(4)]
        self.run_for(1)
        counts = sorted(self.successResultOf(each).generation % EPOCH_SIZE for each in writes)
        assert counts == [1, 2, 3, 4]
        assert len({self.current(index).order for index in range(4)}) == 1

    def test_back_to_back_writes_are_batched(self) -> None:
        """Otherwise writers that began at different times would stay in two batches, with twice as many rounds."""
        node = self.cluster.hosts[0].node

        async def client(begin_s: float) -> None:
            await deferLater(node.clock, begin_s)
            for number in range(20):
                await node.parts.writer.write(number)

        before = self.decider(0).voting.vote.ballot
        clients = [Deferred.fromCoroutine(client(number / 2000)) for number in range(8)]
        self.run_for(2)
        for each in clients:
            self.successResultOf(each)
        assert self.current(3).count == 160
        assert self.decider(0).voting.vote.ballot - before <= 22

    def test_one_of_many_concurrent_writers_wins(self) -> None:
        base = self.current(3)
        writes = [self.write(index, index, base) for index in range(4)]
        self.run_for(1)
        won = [each for each in writes if not isinstance(each.result, Exception) and isinstance(each.result, State)]
        assert len(won) == 1
        for each in writes:
            if each not in won:
                self.failureResultOf(each, ConflictError)

    def test_concurrent_changes_of_different_keys_all_survive(self) -> None:
        self.write(0, {})
        self.run_for(1)
        changes = []
        for index in range(4):
            node = self.cluster.hosts[index].node
            assert node is not None

            def change(value: Value, index: int = index) -> Value:
                assert isinstance(value, dict)
                return {**value, str(index): index}

            changing = node.parts.writer.change
            changes.append(Deferred.fromCoroutine(changing(change)))
        self.run_for(3)
        for each in changes:
            self.successResultOf(each)
        assert self.current(3).value == {"0": 0, "1": 1, "2": 2, "3": 3}

    def test_a_minority_rejects_writes_but_serves_reads(self) -> None:
        for host in self.cluster.hosts[:2]:
            self.cluster.crash(host, power=True)
        self.run_for(25)  # until gossip calls them failed
        before = self.current(2)
        writes = self.write(2, 7), self.write(3, 8)
        self.run_for(OPERATION_TIME_MAX_S + CALL_TIME_MAX_S + 0.5)
        for each in writes:
            self.failureResultOf(each, NotReadyError)
        assert self.current(2) is before

    def test_a_write_times_out_if_no_voter_is_reachable(self) -> None:
        for host in self.cluster.hosts[:3]:
            self.cluster.crash(host)
        written = self.write(3, 7)
        self.run_for(OPERATION_TIME_MAX_S + CALL_TIME_MAX_S + 0.5)
        self.failureResultOf(written, NotReadyError)

    def test_a_write_rejected_without_a_majority_is_never_applied(self) -> None:
        """The voters advance while a round is still in its prepare phase."""
        for number in range(8):
            self.run_for(3)  # the next round asks for promises first
            written = self.write(0, f"refused {number}")
            for host in self.cluster.hosts[1:3]:
                assert host.node is not None
                host.node.clock.stalled_until = self.cluster.clock.now + OPERATION_TIME_MAX_S + 0.05 * (number + 1)
            self.run_for(OPERATION_TIME_MAX_S + 0.01)
            self.failureResultOf(written, NotReadyError)
            self.run_for(3)
            assert self.current(0).value == 42

    def test_a_voter_with_a_new_disk_is_readmitted_automatically(self) -> None:
        self.cluster.crash(self.cluster.hosts[0])
        self.cluster.hosts[0].disk.wipe()
        self.start(self.cluster.hosts[0])
        self.run_for(30)
        assert self.current(3).epoch == 3
        self.cluster.crash(self.cluster.hosts[1])
        written = self.write(3, 7)
        self.run_for(5)
        assert self.successResultOf(written).value == 7

    def test_all_voters_learn_of_a_new_epoch_immediately(self) -> None:
        """Otherwise the others would be stuck if the voter that began it failed."""

        def eras() -> list[int]:
            deciders = [host.node.parts.writer.voters for host in self.cluster.hosts[:3] if host.node is not None]
            return [each.voting.vote.epoch.number for each in deciders if each is not None]

        self.cluster.crash(self.cluster.hosts[0])
        self.cluster.hosts[0].disk.wipe()
        self.start(self.cluster.hosts[0])
        while 3 not in eras():
            self.run_for(0.01)
        self.run_for(0.05)
        assert eras() == [3, 3, 3]

    def test_losing_most_disks_is_reported_on_all_voters(self) -> None:
        for host in self.cluster.hosts[:2]:
            self.cluster.crash(host)
            host.disk.wipe()
        for host in self.cluster.hosts[:2]:
            self.start(host)
        self.run_for(30)
        for node in self.cluster.nodes[:3]:
            assert "n00000, n00001" in str(node.parts.writer.not_ready)
            check_wording(node.parts.writer.not_ready)

    def test_the_missing_voters_are_named(self) -> None:
        for host in self.cluster.hosts[:2]:
            self.cluster.crash(host, power=True)
        self.run_for(25)
        for node in self.cluster.nodes:
            assert "1 of n00000, n00001 must come back" in str(node.parts.writer.not_ready)

    def test_a_mismatched_voter_list_is_reported(self) -> None:
        node = self.cluster.nodes[1]
        assert node.parts.writer.voters is not None
        node.parts.writer.voters.voting.names = ("n00000", "n00001", "other")
        assert "the voters are n00000,n00001,n00002: restart this node" in str(node.parts.writer.not_ready)
        assert self.cluster.nodes[0].parts.writer.not_ready is None

    def test_a_proposal_from_an_earlier_epoch_is_rejected(self) -> None:
        """A voter may learn of a new epoch in the middle of a round."""
        decider = self.cluster.nodes[0].parts.writer.voters
        assert decider is not None
        before = decider.voting.vote.epoch
        self.test_a_voter_with_a_new_disk_is_readmitted_automatically()
        decider = self.cluster.nodes[0].parts.writer.voters
        assert decider is not None
        late = Accept(10**6, Proposal(State(Generation(EPOCH_SIZE + 1), "late")), VOTERS)
        answered = decider.voting.call_all(QuorumCall(late, 2, before))
        self.run_for(2)
        assert [response.yes for response in self.successResultOf(answered).values()] == [False, False]

    def test_a_replayed_call_writes_nothing(self) -> None:
        node = self.cluster.hosts[0].node
        assert node is not None
        assert node.parts.writer.voters is not None
        call = encode_forwarded(Forwarded("n00003", "", [Operation(7)]))
        answered = Deferred.fromCoroutine(node.parts.writer.voters.receive(call))
        self.run_for(1)
        assert b'"outcomes":null' in self.successResultOf(answered)
        assert self.current(0).value == 42

    def test_the_last_voter_can_make_the_cluster_open_again(self) -> None:
        self.write(0, 7)
        self.run_for(1)
        host = self.cluster.hosts[0]
        self.cluster.crash(host)
        journal = host.disk.open(self.cluster.nodes[0].clock)
        forget_voters(journal)
        state = journal.contents.state
        assert state is not None
        assert (state.value, state.is_strict, state.generation % EPOCH_SIZE) == (7, False, 1)
        assert not decode_vote(journal.contents.vote)[1].epoch.voters

    def test_an_unknown_outcome_is_reported_as_in_doubt(self) -> None:
        """The voters received the write, and then became unreachable."""
        written = self.write(3, 7)
        self.run_for(0.002)
        for host in self.cluster.hosts[:3]:
            self.cluster.crash(host, power=True)
        self.run_for(OPERATION_TIME_MAX_S + CALL_TIME_MAX_S + 0.5)
        self.failureResultOf(written, InDoubtError, NotReadyError)


@pytest.mark.slow
class MessageTests(SynchronousTestCase):
    def test_calls_round_trip(self) -> None:
        state = State(Generation(EPOCH_SIZE + 1), {"a": [1]}, "n1", 12.5, "ann", "INC-412")
        voters = (Voter("n1", "ab"), Voter("n2", "cd"))
        proposal, names = Proposal(state, {"n1": "ef"}, voters), ("n1", "n2")
        for call in (Read(), Prepare(7, names), Accept(7, proposal, names), EnterEpoch(Epoch(voters, state))):
            asked = IncomingCall("n1", 1, call)
            assert decode_call(encode_call(asked)) == asked
        vote = Vote(Epoch(voters, state), 7, 6, proposal)
        assert decode_vote(encode_vote("ab", vote)) == ("ab", vote)

    def test_forwarded_operations_keep_their_conditions(self) -> None:
        condition = Condition(("5-0",), ("6-0",))
        found = decode_call(
            encode_forwarded(Forwarded("n1", "turn", [Operation(7, condition=condition), Operation(reads=True)]))
        )
        assert isinstance(found, Forwarded)
        write, read = found.operations
        assert (write.value, write.condition, read.reads, found.turn) == (7, condition, True, "turn")

    def test_malformed_calls_are_rejected(self) -> None:
        for body in (
            b"[]",
            b'{"name":"n1","do":"vote","era":1}',
            b'{"name":"n1","do":"prepare","era":1,"ballot":-1,"names":[]}',
            b'{"name":"n1","do":"prepare","era":1,"ballot":1,"names":[7]}',
            b'{"name":"n1","do":"accept","era":1,"ballot":1,"names":[],"proposal":{}}',
            b'{"name":"n1","do":"enter","era":1,"begins":{"voters":[["n1"]]}}',
            b'{"name":"n1","do":"hand","turn":"","operations":{}}',
            b'{"name":"","do":"look","era":1}',
        ):
            with pytest.raises(RemoteProtocolError):
                decode_call(body)
