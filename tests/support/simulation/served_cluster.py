"""A simulated cluster whose nodes serve the real HTTP routes, to clients that no partition affects."""

import json
from dataclasses import replace

from onevalue.simulation.cluster import Cluster, Settings
from onevalue.simulation.network import LATENCIES, Link
from onevalue.web.service import make_site
from tests.support.simulation.settings import UNCOMPRESSED
from tests.support.web.node import Wire
from tests.support.web.whole_writes import on_purpose

KEY = b"k" * 32
STEP_S = 0.005
RESPONSE_TIME_MAX_S = 30.0


class ServedCluster(Cluster):
    """Nodes are numbered from 0. `config` has fields of their `NodeConfig`."""

    def __init__(self, size=3, *, keys=(KEY,), with_journal=True, tokens=None, **config):
        settings = Settings(swim=UNCOMPRESSED, keys=keys, with_journal=with_journal)
        super().__init__(1, size, Link(LATENCIES["lan"]), settings)
        self.config = {"cluster_size": size, **config}
        self._tokens = tokens
        self._sites = {}
        for index in range(size):
            self.start_node(index)
        while any(node.parts.writer.not_ready or len(node.parts.fleet.up()) < size for node in self.nodes):
            self.run_for(0.25)

    def _config(self, host, join):
        return replace(super()._config(host, join), **self.config)

    def start_node(self, index):
        node = self.start(self.hosts[index], [host.address for host in self.hosts])
        node.parts.access.tokens = self._tokens
        self._sites[index] = make_site(node.clock, node.parts, node.features, 100)

    def parts(self, index):
        return self.hosts[index].node.parts

    def value(self, index):
        return self.parts(index).store.current.value

    def run_for(self, seconds):
        self.clock.run_until(self.clock.now + seconds)

    def isolate(self, *indexes):
        side = [self.hosts[index] for index in indexes]
        for inside in side:
            for outside in self.hosts:
                if outside not in side:
                    self.network.cuts[inside.address, outside.address] = None
                    self.network.cuts[outside.address, inside.address] = None

    def drop_large_packets(self, index):
        self.network.without_large_packets[self.hosts[index].address] = None

    def start_request(self, index, method, path, body=b"", headers=None):
        clock = self.hosts[index].node.clock
        lines = {"Host": "10.0.0.1:8080", "Content-Length": len(body), **on_purpose(method, path, headers)}
        head = f"{method} {path} HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in lines.items())
        wire = Wire(clock, "10.9.0.1")
        wire.channel = self._sites[index].buildProtocol(wire.peer)
        wire.channel.makeConnection(wire)
        clock.callLater(0, wire.channel.dataReceived, head.encode() + b"\r\n" + body)
        return wire

    def await_response(self, wire, timeout_s=RESPONSE_TIME_MAX_S):
        """Return None after the timeout."""
        until_s = self.clock.now + timeout_s
        while not (responses := wire.take_responses()) and self.clock.now < until_s:
            self.run_for(STEP_S)
        wire.lose()
        return responses[0] if responses else None

    def call(self, index, route, document=None, headers=None):
        """Send a request such as `PUT /v1/value`, with a JSON body."""
        body = b"" if document is None else json.dumps(document).encode()
        return self.await_response(self.start_request(index, *route.split(), body, headers))
