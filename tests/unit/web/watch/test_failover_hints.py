"""A node without a majority tells programs with several URLs to look for a better one."""

import json
import re

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.protocol.fitness import FITNESS_HEADER, FITNESS_REQUIRED, parse_fitness
from onevalue.common.protocol.pacing import MOVES_PER_S
from onevalue.programs.judge.runs import has_failed
from onevalue.web.watch import failover_hints
from tests.support.client.flag_streams import FlagStream
from tests.support.fakes import make_member
from tests.support.web.node import WebNode

PROGRAM = {"OneValue-Program": "shop", "OneValue-Cursor": "{}"}


def notices(wire):
    return wire.take_bytes().count(b"event: unfit\n")


class FailoverHintTests(SynchronousTestCase):
    def setUp(self):
        self.node = WebNode()
        self.node.put(b"1")
        self.set_peer(suspect=True)

    def set_peer(self, *, suspect):
        self.node.membership.set_members(make_member("n1"), make_member("n2", http="http:8080", suspect=suspect))

    def stream(self, fitness="true"):
        return self.node.start_request("GET", "/v1/watch", b"", PROGRAM | {FITNESS_HEADER: fitness})

    def wait(self, seconds):
        self.node.clock.pump([1] * seconds)

    def test_notices_begin_after_five_seconds_and_repeat_as_often(self):
        wire = self.stream()
        self.wait(5)
        assert notices(wire) == 0
        self.wait(1)
        assert notices(wire) == 1
        self.wait(10)
        assert notices(wire) == 2

    def test_a_stream_of_flags_gets_them_too(self):
        wire = FlagStream(self.node, Fitness="true").wire
        self.wait(6)
        assert notices(wire) == 1

    def test_a_stream_that_does_not_ask_gets_none(self):
        wire = self.node.start_request("GET", "/v1/watch", b"", PROGRAM)
        self.stream()
        self.wait(20)
        assert notices(wire) == 0

    def test_brief_suspicions_do_not_add_up(self):
        wire = self.stream()
        for suspect in (True, False, True):
            self.set_peer(suspect=suspect)
            self.wait(4)
        assert notices(wire) == 0

    def test_many_programs_take_turns(self):
        self.patch(failover_hints, "NOTICES_PER_S_MAX", 1)
        wires = [self.stream() for _ in range(8)]
        self.wait(5 + 8)
        assert [notices(wire) for wire in wires] == [1] * 8

    def test_a_crowd_leaves_at_the_rate_of_moves(self):
        wires = [self.stream() for _ in range(2 * MOVES_PER_S)]
        self.wait(6)
        assert sum(map(notices, wires)) == MOVES_PER_S
        self.wait(1)
        assert sum(map(notices, wires)) == MOVES_PER_S

    def test_a_stream_that_requires_fitness_is_declined_and_not_counted(self):
        [response] = self.stream(FITNESS_REQUIRED).take_responses()
        assert response.status == 412
        assert parse_fitness(response.headers[FITNESS_HEADER.lower()]).lacks_majority
        assert FlagStream(self.node, Fitness=FITNESS_REQUIRED).status == 412
        assert not self.node.context.programs.open
        assert self.node.context.programs.table.is_empty

    def test_a_node_with_a_majority_serves_that_stream(self):
        self.set_peer(suspect=False)
        assert FlagStream(self.node, Fitness=FITNESS_REQUIRED).status == 200

    def test_a_program_that_has_moved_is_neither_missing_nor_an_exit(self):
        wire = self.stream()
        stream_id = re.search(rb"event: receipts\ndata: (.*)", wire.take_bytes())[1].decode()
        receipt = {"id": stream_id, "tag": self.node.store.current.tag}
        for fields in (receipt, receipt | {"state": "moved"}):
            body = json.dumps(fields).encode()
            assert self.node.request("POST", "/v1/heartbeat", body, {"Content-Type": "application/json"}).status == 200
        wire.lose()
        [stream] = self.node.context.programs.table
        assert not has_failed(stream)
        self.node.membership.set_members(make_member("n1"))
        count = self.node.get("/v1/fleet").json["programs"]
        assert count["connected"] == count["missing"] == count["disconnected"] == 0
