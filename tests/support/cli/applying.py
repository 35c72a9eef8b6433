"""An in-memory node to which a file has been applied."""

import json
import socket
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from onevalue.common.types import Generation
from onevalue.document.paths import patched
from onevalue.store.state import State
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.web.node import WebNode

FLAG = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
BASE = {"checkout": True, "limits": {"rps": 10}, "flags": {"sale": FLAG}, "release": "v1"}
FASTER = {"limits": {"rps": 25}}


class ApplyTestCase(CommandTestCase):
    def setUp(self):
        super().setUp()
        self.environ["SUDO_USER"] = "ann"
        self.patch(socket, "gethostname", lambda: "laptop")
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        self.node = WebNode(state=State(Generation(0), 42)).start_features()
        self.patch(time, "time", lambda: self.node.store.current.time)
        assert self.run_("apply", self.file(BASE))[0] == 0

    @property
    def value(self):
        return self.node.store.current.value

    def file(self, value, name="prod.json"):
        (self.directory / name).write_text(json.dumps(value))
        return str(self.directory / name)

    def apply(self, patch, *options):
        return self.run_("apply", self.file(patched(BASE, patch)), "--base", self.file(BASE, "base.json"), *options)

    def by_hand(self, *words):
        assert self.run_("set", *words, "-m", "INC-412")[0] == 0

    def roll_out(self, patch):
        body = {"id": "r1", "on": ["n1"], "next": patched(self.value, patch)}
        assert self.node.request("PUT", "/v1/rollout", json.dumps(body).encode()).status == 200

    def before_each_write(self, *patches):
        """Let someone else write just before each of the command's next writes."""
        pending, exchange = list(patches), self.exchange

        def racing(url, request, *rest):
            if request.method != "GET" and pending:
                assert self.node.request("PATCH", "/v1/value", json.dumps(pending.pop(0)).encode()).status == 200
            return exchange(url, request, *rest)

        self.exchange = racing
