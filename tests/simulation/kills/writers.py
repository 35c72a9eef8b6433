"""The real command, library and routes of the web UI, against three simulated nodes."""

import json
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch
from urllib.parse import urlencode

from onevalue.client.blocking import http, plan_runner
from onevalue.client.blocking.connecting import ADDRESSES
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.plans import Request
from tests.support.cli.command_in_memory import URL
from tests.support.cli.ramp_cluster import RampTestCase

REQUEST_TIME_S = 0.001  # or else a long poll of less than a millisecond would repeat endlessly


class Writers(RampTestCase):
    """`trace` lists what was done."""

    @classmethod
    @contextmanager
    def started(cls):
        """Set the test case up without a test runner."""
        with ExitStack() as stack:
            writers = cls()
            writers.addCleanup = stack.callback
            writers.setUp()
            writers.patch(time, "time", writers.cluster.parts(0).wall_clock)
            writers.directory = Path(stack.enter_context(TemporaryDirectory()))
            writers.trace = []
            yield writers

    def exchange(self, *arguments):
        self.cluster.run_for(REQUEST_TIME_S)
        return super().exchange(*arguments)

    def command(self, author, *words):
        self.environ["SUDO_USER"] = author
        line = len(self.trace)
        self.trace.append(f"{author}: {' '.join(words).replace(f'{self.directory}/', '')}")
        status, out, err = self.run_(*words)
        self.trace[line] += f" -> status {status}, {self.states()[self.member].tag}"
        assert status != 2, err
        return status, out, err

    def file(self, name, document):
        (self.directory / name).write_text(json.dumps(document))
        return str(self.directory / name)

    def set_enabled(self, name, *, is_on):
        with (
            patch.object(http, "exchange", self.exchange),
            patch.object(plan_runner, "start_thread", lambda _: False),
            patch.object(ADDRESSES, "host_count", lambda _: 1),
        ):
            tag = Nodes([URL]).set_enabled(name, is_on, author="api").tag
        self.trace.append(f"api: set_enabled({name}, {is_on}) -> {tag}")
        return tag

    def request(self, method, path, body=None, headers=None):
        """Return the JSON of the response, or None if the node refuses."""
        request = Request(method, path, body=body and body.encode(), headers=headers or {})
        response = self.exchange(URL, request, 10, None)
        self.trace.append(f"web UI: {method} {path} {body or ''} -> status {response.status}")
        assert response.status < 500, response.body
        return json.loads(response.body) if response.status == 200 else None

    def report_default(self, name):
        """Report that a program evaluates a flag, with the default true."""
        report = {"program": "api", "checks": [{"names": [name], "type": "boolean", "default": True}]}
        assert self.request("POST", "/v1/usage", json.dumps(report), {"Content-Type": "application/json"}) is not None

    def preview(self, path, action, **fields):
        return self.request("POST", "/v1/page/preview", json.dumps({"path": path, "action": action, **fields}))

    def confirm(self, author, preview, for_s=None):
        """Write a preview as the web UI's dialog does, and return the new tag or None."""
        if "ends" in preview:
            body = json.dumps({"path": preview["path"], "timer": preview["ends"]})
            written = self.request("POST", f"/v1/page/end?author={author}", body)
            return written and written["tag"]
        query = {"author": author, "if_key": preview.get("if_key", ()), "for": for_s or ()}
        headers = {}
        if "if_match" in preview:
            headers["If-Match"] = f'"{preview["if_match"]}"'
            query["literal"] = "true"
        written = self.request("PATCH", f"/v1/value?{urlencode(query, doseq=True)}", preview["patch"], headers)
        return written and written["tag"]
