"""TLS through buffers behaves like TLS on a socket."""

import random
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.blocking.transports import CHUNK_SIZE, Deadline, TlsTransport
from onevalue.client.blocking.trust import context_for
from tests.support.client.scripted_node import TIME_MAX_S, certified


class TlsTests(SynchronousTestCase):
    def setUp(self):
        tls, ca_file = certified(Path(self.enterContext(TemporaryDirectory())))
        self.deadline = Deadline(TIME_MAX_S)
        self.threads = self.enterContext(ThreadPoolExecutor())
        near, far = map(self.enterContext, socket.socketpair())
        accepting = self.threads.submit(tls.wrap_socket, far, server_side=True)
        self.transport = TlsTransport(near, context_for(str(ca_file)), "127.0.0.1")
        self.transport.handshake(self.deadline)
        self.peer = self.enterContext(accepting.result())

    def receive(self):
        return self.transport.receive(1, self.deadline)

    def test_data_that_exceeds_all_buffers_arrives_whole(self):
        data = random.Random(0).randbytes(20 * CHUNK_SIZE + 1)
        reading = self.threads.submit(self.enterContext(self.peer.makefile("rb")).read, len(data))
        self.transport.send(data, self.deadline)
        assert reading.result(TIME_MAX_S) == data

    def test_a_read_can_be_repeated_after_a_timeout(self):
        with pytest.raises(TimeoutError):
            self.transport.receive(1, Deadline(0.01))
        self.peer.sendall(b"a")
        assert self.receive() == b"a"

    def test_a_close_without_notice_ends_the_data(self):
        self.peer.close()
        assert self.receive() == b""

    def test_a_close_with_notice_ends_the_data(self):
        closing = self.threads.submit(self.peer.unwrap)
        assert self.receive() == b""
        self.transport.close()
        closing.exception(TIME_MAX_S)

    def test_it_is_not_silent_while_any_buffer_has_data(self):
        self.peer.sendall(b"a")
        self.peer.sendall(b"bc")
        for _ in range(3):
            assert not self.transport.is_silent()
            self.receive()
        assert self.transport.is_silent()
