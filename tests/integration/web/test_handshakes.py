"""Which of many new TLS connections a node reads first. The sockets are real, because the kernel reports a close."""

import socket
import sys
from select import select
from unittest import skipIf

from twisted.internet.interfaces import ISSLTransport
from twisted.trial.unittest import SynchronousTestCase
from zope.interface import implementer

from onevalue.web.server.handshakes import HANDSHAKES_PER_TURN_MAX as BUDGET
from tests.support.web.node import WebNode, Wire


@implementer(ISSLTransport)
class TlsWire(Wire):
    def setTcpNoDelay(self, _enabled):
        pass

    def give_up(self):
        self.client.close()
        assert self.socket.recv(1) == b""


class HandshakeTests(SynchronousTestCase):
    def setUp(self):
        self.node = WebNode()
        self.node.clock.advance(0)
        self.listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.wires = [self.connect() for _ in range(4 * BUDGET)]

    def connect(self):
        wire = TlsWire(self.node.clock, "127.0.0.1")
        wire.client = self.enterContext(socket.create_connection(self.listener.getsockname()))
        wire.socket = self.enterContext(self.listener.accept()[0])
        wire.channel = self.node.site.buildProtocol(wire.peer)
        wire.channel.makeConnection(wire)
        return wire

    def turn(self):
        """Unlike `Clock.advance`, leave the calls that are scheduled meanwhile for the next turn."""
        clock = self.node.clock
        for call in [call for call in clock.getDelayedCalls() if call.getTime() <= clock.seconds()]:
            run = call.func
            call.cancel()
            run()

    def being_read(self):
        return [wire for wire in self.wires if wire.producerState == "producing"]

    def test_a_turn_has_a_budget_and_the_newest_connections_go_next(self):
        assert self.being_read() == self.wires[:BUDGET]
        self.turn()
        assert self.being_read() == self.wires[:BUDGET] + self.wires[-BUDGET:]

    def test_an_urgent_connection_passes_later_ones(self):
        for hello in (b"\x02h2\x08http/1.1", b"\x08http/1.1\x0fonevalue-urgent"):
            urgent = self.connect()
            urgent.client.sendall(hello)
            self.wires += [self.connect() for _ in range(2 * BUDGET)]
            select([urgent.socket], [], [])
            self.turn()
            assert urgent.producerState == "producing"

    def test_urgent_connections_leave_half_of_the_budget_to_the_others(self):
        urgent = [self.connect() for _ in range(4 * BUDGET)]
        for wire in urgent:
            wire.client.sendall(b"onevalue-urgent")
            select([wire.socket], [], [])
        self.turn()
        assert len(self.being_read()) == BUDGET + BUDGET // 2

    def test_all_get_their_turn_and_then_no_connection_waits(self):
        self.node.clock.advance(0)
        self.wires.append(self.connect())
        assert self.being_read() == self.wires

    @skipIf(sys.platform != "linux", "only Linux reports the close")
    def test_a_closed_connection_gets_no_handshake_and_frees_its_room(self):
        abandoned = [self.wires[BUDGET], self.wires[-1]]
        for wire in abandoned:
            wire.give_up()
        self.turn()
        assert self.being_read() == self.wires[:BUDGET] + self.wires[-BUDGET - 1 : -1]
        self.turn()
        assert [wire for wire in self.wires if wire.lost] == abandoned
