"""Which requests share a TLS connection, and what happens when the node closes it."""

import argparse
import contextlib
import math
import os
import select
import socket
import threading
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import mock

from twisted.internet import reactor
from twisted.internet.defer import DeferredQueue
from twisted.internet.ssl import Certificate
from twisted.internet.task import Clock
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import SynchronousTestCase, TestCase
from twisted.web.client import BrowserLikePolicyForHTTPS

from onevalue.cli.connection_options import add_node_options, nodes_for_change
from onevalue.client import Client
from onevalue.client.blocking import http
from onevalue.client.blocking.trust import SYSTEM_STORE_LIFETIME_S
from onevalue.client.plans import Lost, NotSent, Request
from onevalue.client.streams import receipts, reconnection
from onevalue.client.twisted.tls import SystemTrust
from onevalue.common.protocol.keep_open import KEEP_OPEN
from tests.lab.certificates import Authority
from tests.support.client.blocking_client import PATIENCE_S
from tests.support.client.scripted_node import STREAM_HEAD, certified, event, read_request, scripted_node

READ = Request("GET", "/v1/value")
WRITE = Request("PUT", "/v1/value", b"7")
RECEIPT = Request("POST", "/v1/heartbeat", b"{}")


class Node:
    """Responds to any number of requests on a connection.

    Attributes:
        served: the connection of each request, except those for streams.
        agrees: whether it agrees to keep the connections of receipts.
        drops_next: whether it closes the next request's connection without a response.
    """

    def __init__(self, case):
        self.directory = Path(case.enterContext(TemporaryDirectory()))
        tls, self.ca_file = certified(self.directory)
        self.url = case.enterContext(scripted_node(self._serve, tls)).url
        self.served = []
        self.agrees = True
        self.drops_next = False
        self.stream = None
        self.on_response = lambda: None
        self.has_lost_connection = threading.Event()

    def _serve(self, connection, request):
        if request.startswith(b"GET /v1/watch"):
            self.stream = connection
            connection.sendall(STREAM_HEAD + b"event: receipts\ndata: s1\n\n" + event(1, 1))
            select.select([connection], [], [], PATIENCE_S)  # a read would collide with the test's writes
            return
        with contextlib.suppress(OSError):
            while request:
                self.served.append(connection)
                if self.drops_next:
                    self.drops_next = False
                    return
                agreement = f"{KEEP_OPEN}: true\r\n" if self.agrees and b"/v1/heartbeat" in request else ""
                head = f"HTTP/1.1 200 OK\r\n{agreement}Content-Length: 13\r\n\r\n"
                connection.sendall(head.encode() + b'{"pause_s":0}')
                self.on_response()
                request = read_request(connection)
        self.has_lost_connection.set()

    @property
    def connection_count(self):
        return len(set(self.served))


class SeriesTests(SynchronousTestCase):
    def setUp(self):
        self.node = Node(self)
        self.patch(http, "_SERIES", {})
        self.patch(http, "SERIES_PAUSE_MAX_S", math.inf)
        self.addCleanup(http._close_series)

    def send(self, request, ca_file=None):
        url = self.node.url
        return http.exchange(url, http.in_series(url, request), PATIENCE_S, str(ca_file or self.node.ca_file))

    def test_a_write_follows_a_read_on_its_connection(self):
        self.send(READ)
        assert self.send(WRITE).status == 200
        assert self.node.connection_count == 1

    def test_a_command_that_changes_the_document_sends_a_series(self):
        parser = argparse.ArgumentParser()
        add_node_options(parser)
        nodes = nodes_for_change(parser.parse_args(["--url", self.node.url, "--ca-file", str(self.node.ca_file)]))
        nodes.send(self.node.url, READ)
        assert nodes.send(self.node.url, WRITE).status == 200
        assert self.node.connection_count == 1

    def test_a_write_after_a_pause_gets_a_new_connection(self):
        self.patch(http, "SERIES_PAUSE_MAX_S", 0)
        self.send(READ)
        assert self.send(WRITE).status == 200
        assert self.node.connection_count == 2

    def test_other_requests_keep_no_connection(self):
        http.exchange(self.node.url, READ, PATIENCE_S, str(self.node.ca_file))
        assert self.node.has_lost_connection.wait(PATIENCE_S)

    def test_a_write_is_not_sent_on_a_connection_that_the_node_has_closed(self):
        self.send(READ)
        socket.socket.shutdown(self.node.served[0], socket.SHUT_WR)
        select.select([http._SERIES[self.node.url]._idle[0].transport.sock], [], [], PATIENCE_S)
        assert self.send(WRITE).status == 200
        assert len(self.node.served) == 2
        assert self.node.connection_count == 2

    def test_a_write_without_a_response_is_lost_and_not_repeated(self):
        self.send(READ)
        self.node.drops_next = True
        assert isinstance(self.send(WRITE), Lost)
        assert len(self.node.served) == 2

    def test_a_read_without_a_response_is_repeated_on_a_new_connection(self):
        self.send(READ)
        self.node.drops_next = True
        assert self.send(READ).status == 200
        assert self.node.connection_count == 2

    def test_a_request_with_another_ca_file_verifies_the_node_again(self):
        self.send(READ)
        assert isinstance(self.send(WRITE, Authority.new(self.node.directory, "other").file), NotSent)

    def test_a_fork_does_not_use_the_connection_of_its_parent(self):
        self.send(READ)
        self.patch(os, "getpid", lambda: -1)
        assert self.send(WRITE).status == 200
        assert self.node.connection_count == 2


class BlockingReceiptTests(SynchronousTestCase):
    def setUp(self):
        self.node = Node(self)
        self.link = http.Link()
        self.stream = self.enterContext(contextlib.ExitStack())
        watch = Request("GET", "/v1/watch")
        next(self.stream.enter_context(http.streaming(self.node.url, watch, PATIENCE_S, self.link, self.ca_file)))

    @property
    def ca_file(self):
        return str(self.node.ca_file)

    def confirm(self, request=RECEIPT):
        assert http.exchange(self.node.url, request, PATIENCE_S, self.ca_file).status == 200

    def test_receipts_and_reports_share_a_connection_until_the_stream_ends(self):
        self.confirm()
        self.confirm(Request("POST", "/v1/usage", b"{}"))
        self.confirm()
        assert self.node.connection_count == 1
        self.stream.close()
        assert self.node.has_lost_connection.wait(PATIENCE_S)

    def test_no_connection_is_kept_unless_the_node_agrees(self):
        self.node.agrees = False
        self.confirm()
        assert self.node.has_lost_connection.wait(PATIENCE_S)

    def test_a_receipt_that_meets_an_eviction_is_repeated_at_once(self):
        self.confirm()
        self.node.drops_next = True
        self.confirm()
        assert self.node.connection_count == 2

    def test_a_fork_closes_its_copy_of_the_connection(self):
        self.confirm()
        self.patch(os, "getpid", lambda: -1)
        self.link.close_if_inherited()
        assert self.node.has_lost_connection.wait(PATIENCE_S)


class TwistedReceiptTests(TestCase):
    def setUp(self):
        self.node = Node(self)
        self.patch(reconnection, "HEDGE_AFTER_S", PATIENCE_S)  # a second attempt would replace `node.stream`
        self.responses = DeferredQueue()
        self.node.on_response = lambda: reactor.callFromThread(self.responses.put, None)
        policy = BrowserLikePolicyForHTTPS(Certificate.loadPEM(self.node.ca_file.read_bytes()))
        self.enterContext(mock.patch.dict(os.environ, ONEVALUE_USAGE="no"))
        self.client = Client(reactor, [self.node.url], tls=policy, timeout_s=PATIENCE_S)

    async def confirm_two_states(self, *, is_evicted=False):
        self.client.watch(name="shop")
        try:
            await self.responses.get().addTimeout(PATIENCE_S, reactor)
            self.node.drops_next = is_evicted
            self.node.stream.sendall(event(2, 2))
            await self.responses.get().addTimeout(PATIENCE_S, reactor)
        finally:
            await self.client.stop()

    async def test_receipts_share_a_connection_until_the_watch_stops(self):
        await self.confirm_two_states()
        assert self.node.connection_count == 1
        assert await deferToThread(self.node.has_lost_connection.wait, PATIENCE_S)

    async def test_no_connection_is_kept_unless_the_node_agrees(self):
        self.node.agrees = False
        await self.confirm_two_states()
        assert self.node.connection_count == 2

    async def test_a_receipt_that_meets_an_eviction_is_repeated_without_a_pause(self):
        self.patch(receipts, "RETRY_S", 10 * PATIENCE_S)
        await self.confirm_two_states(is_evicted=True)
        assert len(self.node.served) == 3


class SystemTrustTests(SynchronousTestCase):
    def test_twisted_loads_the_trust_store_once_per_period(self):
        clock = Clock()
        policy = SystemTrust(clock.seconds)
        first = policy.creatorForNetloc(b"n1.example", 8080)
        assert policy.creatorForNetloc(b"n1.example", 8080) is first
        assert policy.creatorForNetloc(b"n2.example", 8080) is not first
        clock.advance(SYSTEM_STORE_LIFETIME_S)
        assert policy.creatorForNetloc(b"n1.example", 8080) is not first
