"""Our clients for Python and Node.js without their I/O, behind one interface. Nodes in memory send the events."""

import json
import subprocess
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from onevalue.client.streams.event_stream import StateFollower
from onevalue.client.streams.node_stream import STREAM_HEADERS, NodeStream
from onevalue.client.streams.sse import EVENTS
from onevalue.common.protocol.fitness import STANDBY_HEADER
from onevalue.flags.export.exported_document import export
from onevalue.store.store import Source
from tests.lab.node_provider import provider_command
from tests.support.client.flag_streams import FlagStream
from tests.support.web.node import WebNode, unchunked

HOST = "web"


@contextmanager
def store_driver():
    """Yield a function that makes a call of store_driver.mjs, and returns its result."""
    command = provider_command(Path(__file__).with_name("store_driver.mjs"))
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8") as process:

        def call(*arguments):
            print(json.dumps(arguments), file=process.stdin, flush=True)
            return json.loads(process.stdout.readline())

        yield call


def evaluate(document, name, user):
    """Return what a user gets for a flag that has no rule in flagd's format; None for the program's default."""
    flag = export(document).flags.get(name)
    if flag is None or flag.definition["state"] == "DISABLED":
        return None
    definition = flag.definition
    variant = flag.variant_of(user, {}) if "targeting" in definition else definition["defaultVariant"]
    return definition["variants"][variant]


class Program:
    """Each stream has a node of its own, whose clock starts at WALL_TIME_S. The standby has no head start."""

    def __init__(self):
        self.now_s = 0.0
        self._own = None
        self._standby = None

    def visit(self, *states):
        for state in states:
            self._own = self._open(WebNode(state=state))
            self.wait(0)

    def open_standby(self, state):
        self._standby = self._open_standby(WebNode(state=state))
        self.wait(0)

    def node_gets(self, state):
        self._own.node.store.merge(state, Source.EVENT)
        self.wait(0)

    def standby_gets(self, state):
        self._standby.node.store.merge(state, Source.EVENT)
        self.wait(0)

    def wait(self, seconds):
        self.now_s += seconds
        self._own.node.clock.advance(seconds)
        self._read_own()
        if self._standby is not None:
            self._standby.node.clock.advance(seconds)
            self._read_standby()


class NodeJsProgram(Program):
    def __init__(self, call):
        super().__init__()
        self.call = call
        call("start")

    def read(self, name, user, **attributes):
        return self.call("read", name, {"targetingKey": user, **attributes})

    def restart(self, *, is_outdated=False, is_default=False):
        options = {"isRestored": not is_default, "isOutdated": is_outdated or is_default}
        self.call("start", self.call("saved"), options)
        self._standby = None

    def _open(self, node):
        cache = {"Cache": "outdated", "Keeps-Kills": "1"} if self.call("hasOutdatedFile") else {}
        return FlagStream(node, self.call("connect"), Host=HOST, **cache)

    def _open_standby(self, node):
        place = json.dumps({"member": HOST, "replica_ids": [], "is_remote": False})
        return FlagStream(node, self.call("connectStandby"), Program=None, Standby=place)

    def _read_own(self):
        for kind, data in self._own.named_events():
            self.call("announce" if kind == "cursors" else "receive", data, 1000 * self.now_s)

    def _read_standby(self):
        for kind, data in self._standby.named_events():
            self.call("announceStandby" if kind == "cursors" else "receiveFromStandby", data)


class _WatchStream:
    def __init__(self, node, request):
        self.node = node
        self._wire = node.start_request(request.method, request.path, request.body or b"", dict(request.headers))
        _, _, self._unread = self._wire.take_bytes().partition(b"\r\n\r\n")

    def data(self):
        self.node.clock.pump([0.01] * 5)
        content = unchunked(self._unread + self._wire.take_bytes())
        self._unread = b""
        return content


class PythonProgram(Program):
    def __init__(self):
        super().__init__()
        self._follower = StateFollower()
        self._standby_node = None

    def read(self, name, user):
        return evaluate(self._follower.reading.on(HOST).value, name, user)

    def restart(self, *, is_outdated=False, is_default=False):
        saved = replace(self._follower.held, is_cached=True, is_outdated=is_outdated or is_default)
        self._follower = StateFollower(remembered=saved) if is_default else StateFollower(saved)
        self._standby = None

    def _open(self, node):
        stream = _WatchStream(node, self._follower.requests()[0])
        self._follower.begin()
        return stream

    def _open_standby(self, node):
        self._standby_node = NodeStream(self._follower.held)
        [request] = self._follower.presenting_cursor(EVENTS, {**STREAM_HEADERS, STANDBY_HEADER: "true"})
        return _WatchStream(node, request)

    def _read_own(self):
        before = self._follower.node_state
        self._follower.receive(self._own.data(), self.now_s)
        if self._standby is not None and self._follower.node_state is not before:
            self._standby_node.note_other_write(self._follower.node_state.reading.state.time)

    def _read_standby(self):
        node = self._standby_node
        for event in node.parser.receive(self._standby.data()):
            if event.kind == "cursors":
                node.announce(json.loads(event.data))
            elif event.kind == "message":
                node.take_reading(event)
            elif event.kind == "cursor":
                node.take_cursor(json.loads(event.data))
                self._follower.take_from_standby(node)
