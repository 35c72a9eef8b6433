"""Connect the real clients to a simulated cluster, in virtual time. Each URL leads to a `Server`."""

import time
from dataclasses import dataclass, field
from unittest.mock import patch
from urllib.parse import urlsplit

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from onevalue.client import Client
from onevalue.client.blocking import http as wire
from onevalue.client.blocking import plan_runner
from onevalue.client.plans import TIMED_OUT, Finished, Lost, NotSent, Request
from onevalue.client.responses import Response
from onevalue.common.protocol.fitness import FITNESS_HEADER, parse_fitness
from tests.support.client.scripted_node import Net
from tests.support.web.node import Wire
from tests.support.web.whole_writes import BLIND

STEP_S = 0.01
TIME_MAX_S = 60.0


class Server:
    """What a URL leads to. This one is frozen: its kernel accepts connections, and nothing responds.

    Attributes:
        requests: all that have arrived.
        delay_s: how long each request is on its way.
        is_paused: whether nothing passes between it and its clients at the moment.
    """

    accepts = True
    is_paused = False

    def __init__(self, delay_s=0.0):
        self.requests = []
        self.delay_s = delay_s

    def start(self, _request):
        """Return the `Wire` on which the response arrives."""
        return Wire(None, "10.9.0.1")

    @property
    def writes(self):
        return [request for request in self.requests if request.path.startswith("/v1/value") and request.body]


class Dead(Server):
    accepts = False


class Node(Server):
    def __init__(self, cluster, index, delay_s=0.0):
        super().__init__(delay_s)
        self._cluster = cluster
        self._index = index

    def start(self, request):
        headers = {"User-Agent": "onevalue", **BLIND, **request.headers}
        return self._cluster.start_request(self._index, request.method, request.path, request.body or b"", headers)


class Other(Server):
    """Gives the same response to every request."""

    def __init__(self, status, body=b""):
        super().__init__()
        self._head = b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n" % (status, len(body))
        self._body = body

    def start(self, request):
        connection = super().start(request)
        connection.write(self._head if request.method == "HEAD" else self._head + self._body)
        return connection


@dataclass(eq=False)
class _Connection:
    server: Server
    request: Request
    began_s: float
    wire: Wire | None = None
    has_delivered: bool = False

    def advance(self, now_s):
        if self.wire is None and not self.server.is_paused and now_s >= self.began_s + self.server.delay_s:
            self.server.requests.append(self.request)
            self.wire = self.server.start(self.request)

    def close(self):
        if self.wire is not None:
            self.wire.lose()


@dataclass
class SimulatedUrls:
    """`clusters` are those whose time passes. The blocking clients need `use_virtual_time`, and then `patch_into`."""

    clusters: list
    servers: dict[str, Server]
    now_s: float = 0.0
    _net: Net = field(default_factory=Net)
    _peers: list = field(default_factory=list)

    def patch_into(self, test):
        test.enterContext(patch.object(plan_runner, "run", self._run_plan))
        test.enterContext(patch.object(wire, "exchange", self.exchange))

    def twisted_client(self, test, urls=None, **options):
        client = Client(self._net, list(urls or self.servers), **options)
        test.addCleanup(client.stop)
        return client

    def streams(self):
        """Return the Twisted clients' open streams that have delivered a state, the oldest first."""
        return [connection for _, connection in self._peers if connection.has_delivered]

    def run_for(self, seconds):
        end_s = self.now_s + seconds
        self.until(lambda: self.now_s >= end_s)

    def until(self, condition):
        end_s = self.now_s + TIME_MAX_S
        while not condition():
            assert self.now_s < end_s, "nothing has happened in time"
            self._step()

    def result_of(self, deferred: Deferred):
        results = []
        deferred.addBoth(results.append)
        self.until(lambda: results)
        if isinstance(results[0], Failure):
            results[0].raiseException()
        return results[0]

    def _step(self):
        self.now_s += STEP_S
        time.sleep(STEP_S)
        for cluster in self.clusters:
            cluster.run_for(STEP_S)
        self._net.advance(STEP_S)
        self._serve_twisted()

    # The blocking clients ---------------------------------------------------------------------------------------------

    def exchange(self, url, request, timeout_s, _ca_file=None):
        connection = self._connect(url, request)
        while (outcome := self._outcome_of(connection, timeout_s)) is None:
            self._step()
        return outcome

    def _connect(self, url, request, *_):
        return _Connection(self.servers[url], request, self.now_s)

    def _run_plan(self, plan, send, _pause):
        """Replace the threads of the blocking client."""
        connections = {}
        finished = None
        while True:
            try:
                wait = plan.send(finished)
            except StopIteration as end:
                return end.value
            for attempt in wait.attempts:
                if attempt not in connections:
                    with patch.object(wire, "exchange", self._connect):  # `send` adds the token
                        connections[attempt] = send(attempt.url, attempt.request, attempt.timeout_s)
            finished = self._first_finished(wait, connections)

    def _first_finished(self, wait, connections):
        end_s = self.now_s + wait.time_s
        while True:
            for attempt in wait.attempts:
                if (outcome := self._outcome_of(connections[attempt], attempt.timeout_s)) is not None:
                    return Finished(attempt, outcome)
            if self.now_s >= end_s:
                return None
            self._step()

    def _outcome_of(self, connection, timeout_s):
        if not connection.server.accepts:
            return NotSent("Connection refused")
        connection.advance(self.now_s)
        if connection.wire is not None and connection.wire.value():
            [response] = connection.wire.take_responses()
            connection.close()
            fitness = parse_fitness(response.headers.get(FITNESS_HEADER.lower()))
            return Response(response.status, response.headers.get("etag"), response.body, fitness)
        if self.now_s >= connection.began_s + timeout_s:
            connection.close()
            return Lost(TIMED_OUT)
        return None

    # The Twisted client -----------------------------------------------------------------------------------------------

    def _serve_twisted(self):
        net = self._net
        by_port = {urlsplit(url).port: server for url, server in self.servers.items()}
        while net.taken < len(net.attempts):
            server = by_port[net.attempts[net.taken]]
            net.advance(0)
            if net.connectors[net.taken].stoppedConnecting:  # the client has given up
                net.taken += 1
            elif server.accepts:
                peer = net.accept()
                self._peers.append((peer, _Connection(server, _parsed(peer.request), self.now_s)))
            else:
                net.refuse()
        for peer, connection in list(self._peers):
            connection.advance(self.now_s)
            is_flowing = connection.wire is not None and not connection.server.is_paused
            if is_flowing and not peer.closed and peer.producerState == "producing":
                data = connection.wire.take_bytes()
                connection.has_delivered |= b"event: cursor\n" in data
                peer.send("", data)
            if peer.closed or not connection.server.accepts or (is_flowing and connection.wire.disconnected):
                self._peers.remove((peer, connection))
                connection.close()
                peer.lose()


def _parsed(data):
    head, _, body = data.partition(b"\r\n\r\n")
    first, *lines = head.decode().split("\r\n")
    method, path, _ = first.split()
    headers = dict(line.split(": ", 1) for line in lines)
    for name in ("Host", "Content-Length"):
        headers.pop(name, None)
    return Request(method, path, body or None, headers)
