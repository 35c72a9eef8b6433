"""An in-memory node with `--ofrep-public`, and visitors of that port."""

import json

from onevalue.common.types import Generation
from onevalue.features.flagd_and_ofrep.ofrep.public_port import PublicPort
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.features.redis_node import TurnReactor
from tests.support.flags.ofrep import FLAGS
from tests.support.web.node import WebNode, Wire


def request_bytes(route=f"POST {FLAGS}", body=b"", tag=None):
    condition = f"If-None-Match: {tag}\r\n" if tag else ""
    return f"{route} HTTP/1.1\r\nHost: shop.example\r\n{condition}Content-Length: {len(body)}\r\n\r\n".encode() + body


def body_of(user, **attributes):
    return json.dumps({"context": {"targetingKey": user, **attributes}}).encode()


def values_in(response):
    return {flag["key"]: flag.get("value") for flag in response.json["flags"]}


class PublicNode(WebNode):
    """The methods of `WebNode` use the ordinary port, and those here the public one."""

    def __init__(self, value, *options, has_peers=False, generation=1, **more):
        options = ("--ofrep-public=0.0.0.0:8017", *options)
        state = State(Generation(generation), value)
        super().__init__(state=state, clock=TurnReactor(), expects_others=has_peers, options=options, **more)
        services = [service for feature in self.features for service in feature.services]
        [self.port] = [service for service in services if isinstance(service, PublicPort)]
        self.start_features()
        self.replicator.start(self.clock.seconds(), has_peers=has_peers)

    def receive_value(self, value):
        assert self.store.merge(State(Generation(self.store.current.generation + 1), value, "n2", 12.5), Source.EVENT)

    def visitor(self, data=b""):
        """Connect and send data. Return None if the port refuses the connection."""
        wire = Wire(self.clock, "10.0.0.9")
        wire.channel = self.port.site.buildProtocol(wire.peer)
        if wire.channel is None:
            return None
        wire.channel.makeConnection(wire)
        wire.channel.dataReceived(data)
        return wire

    def visit(self, route=f"POST {FLAGS}", body=b"", tag=None):
        wire = self.visitor(request_bytes(route, body, tag))
        [response] = wire.take_responses()
        wire.lose()
        return response

    def poll(self, user="ann", tag=None, **attributes):
        return self.visit(body=body_of(user, **attributes), tag=tag)

    def figures(self):
        return self.get("/v1/status").json["ofrep_public"]
