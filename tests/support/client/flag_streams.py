"""Streams of POST /v1/flags from a node in memory."""

import json
import re

from onevalue.store.store import Source
from tests.support.web.node import unchunked


def audience(*, enabled=True, **enabled_for):
    return {"enabled": enabled, "enabled_for": enabled_for}


class FlagStream:
    """`headers` are named without their prefix `OneValue-`. None omits a header."""

    def __init__(self, node, cursor=None, **headers):
        self.node = node
        headers = {"Program": "shop", "Select": "shop", **headers}
        named = {f"OneValue-{name}": text for name, text in headers.items() if text is not None}
        body = cursor if isinstance(cursor, bytes) else json.dumps(cursor or {}).encode()
        self.wire = node.start_request("POST", "/v1/flags", body, {"Content-Type": "application/json", **named})
        head, _, self._unread = self.wire.take_bytes().partition(b"\r\n\r\n")
        self.status = int(head.split()[1])

    def named_events(self):
        """Return the kind and the data of the `cursors` and `flags` events since the last call."""
        self.node.clock.pump([0.01] * 5)
        content = unchunked(self._unread + self.wire.take_bytes())
        self._unread = b""
        found = re.findall(rb"event: (cursors|flags)\ndata: (.*)", content)
        return [(kind.decode(), json.loads(data)) for kind, data in found]

    def events(self):
        """Return the data of the `flags` events since the last call."""
        return [data for kind, data in self.named_events() if kind == "flags"]

    def event(self):
        [event] = self.events()
        return event

    def merge(self, state):
        self.node.store.merge(state, Source.EVENT)
