"""An in-memory node with its flagd sync server, and a gRPC client for it."""

import json

from h2 import events
from h2.connection import H2Connection
from h2.settings import SettingCodes
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.features.redis_node import Client as Socket
from tests.support.features.redis_node import TurnReactor
from tests.support.flags.flagd_messages import SyncFlagsRequest, SyncFlagsResponse
from tests.support.web.node import WebNode

VALUE = {"shop": {"checkout": False}, "search": True}


def message(payload=b"", **fields):
    payload += SyncFlagsRequest(**fields).SerializeToString()
    return len(payload).to_bytes(5) + payload


def state(generation, value=VALUE):
    return State(Generation(generation), value, "n2", 12.5)


class Client:
    """A gRPC client. It reads only in `receive`, and opens its flow control windows only in `open_windows`."""

    def __init__(self, service, host="127.0.0.1", factory=None, to=None):
        self.socket = Socket(service.reactor, host)
        self.socket.hostAddr = to or self.socket.hostAddr
        self.socket.connection = (factory or service).buildProtocol(self.socket.peer)
        self.socket.connection.makeConnection(self.socket)
        self.h2 = H2Connection()
        self.h2.initiate_connection()
        self.bodies, self.statuses, self.goaway = {}, {}, None

    def begin(self, method="SyncFlags", **headers):
        stream_id = self.h2.get_next_available_stream_id()
        path = f"/flagd.sync.v1.FlagSyncService/{method}"
        fixed = [(":method", "POST"), (":scheme", "http"), (":path", path), (":authority", "n1")]
        headers.setdefault("user_agent", "grpc-go/1.80.0")
        self.h2.send_headers(stream_id, fixed + [(name.replace("_", "-"), each) for name, each in headers.items()])
        self.bodies[stream_id] = b""
        return stream_id

    def call(self, method="SyncFlags", request=b"\0" * 5, **headers):
        stream_id = self.begin(method, **headers)
        self.h2.send_data(stream_id, request, end_stream=True)
        self.send()
        return stream_id

    def send(self, data=b""):
        self.socket.connection.dataReceived(self.h2.data_to_send() + data)

    def open_windows(self):
        self.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 2**30})
        self.h2.increment_flow_control_window(2**30)
        self.send()

    def receive(self):
        while data := self.socket.drain():
            for event in self.h2.receive_data(data):
                match event:
                    case events.DataReceived():
                        self.bodies[event.stream_id] += event.data
                    case events.ResponseReceived() | events.TrailersReceived() if event.stream_ended:
                        self.statuses[event.stream_id] = int(dict(event.headers)[b"grpc-status"])
                    case events.StreamReset():
                        self.statuses[event.stream_id] = event.error_code
                    case events.ConnectionTerminated():
                        self.goaway = event.error_code

    def status(self, stream_id=1):
        self.receive()
        return self.statuses.get(stream_id)

    def documents(self, stream_id=1):
        self.receive()
        rest, found = self.bodies[stream_id], []
        while rest:
            end = 5 + int.from_bytes(rest[:5])
            flags = json.loads(SyncFlagsResponse.FromString(rest[5:end]).flag_configuration)["flags"]
            found.append({name: flag["variants"][flag["defaultVariant"]] for name, flag in flags.items()})
            rest = rest[end:]
        return found


class SyncTestCase(SynchronousTestCase):
    def start(self, *options, address="8015", first=state(1), has_peers=False, **more):  # noqa: B008  # immutable
        self.reactor = TurnReactor()
        options = (f"--flagd={address}", *options)
        self.node = WebNode(
            state=first, clock=self.reactor, serves=False, expects_others=has_peers, options=options, **more
        )
        [self.feature] = [each for each in self.node.features if each.clients]
        self.service = self.feature.services[0]
        self.service.startService()
        self.node.replicator.start(self.reactor.seconds(), has_peers=has_peers)

    def stream(self, **more):
        client = Client(self.service)
        client.call(**more)
        return client

    def write(self, value, source=Source.EVENT):
        assert self.node.store.merge(state(self.node.store.current.generation + 1, value), source)
        self.reactor.pump([0.001] * 3)

    def problems(self):
        texts = [each.text for each in self.node.health.here().problems]
        return [text for text in texts if "flagd" in text or "token" in text]

    def wait(self, time_s):
        self.reactor.pump([1.001] * int(time_s) + [0.001])
        self.node.replicator.handle_timer(self.reactor.seconds())
        self.reactor.pump([0.001] * 3)
