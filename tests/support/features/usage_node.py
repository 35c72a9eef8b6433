"""An in-memory node with a shop's flags, to which programs report their checks."""

import json
import re
import shlex

from onevalue.features.usage.service import UsageService
from onevalue.programs.streams.records import Ending, Traits
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.features.page_node import JSON, PageNode

DAY_S = 86400

SHOP = {
    "checkout": True,
    "ads": {"enabled": True, "enabled_for": {"percent": 100}},
    "theme": {"enabled": True, "enabled_for": {"percent": 100}, "split": {"light": 1, "dark": 1}},
    "wholesale": {"enabled": True, "enabled_for": {"plan": ["business"]}},
    "order_limit": 5,
    "exceptions": {"order_limit": {"wholesale": 50}},
    "limits": {"rps": 10, "strict": True},
}
DOCUMENT = {"shop": SHOP, "billing": {"invoices": True}}

_NOTE = re.compile(
    r"onevalue: note: |.* more such notes|\S.* check(s|ed)\b"
)  # a fact has no prefix, and a danger has another
_PREFIX = re.compile(r"^onevalue: (note:|\w+, but) ")


def check(*names, wanted="boolean", **facts):
    """Return an entry of a report."""
    return {"names": names, "type": wanted, **facts}


def service_of(node):
    services = (service for feature in node.features for service in feature.services)
    return next(service for service in services if isinstance(service, UsageService))


class UsageNode(PageNode):
    def __init__(self, value=DOCUMENT, **more):
        super().__init__(value, **more)
        self.service = service_of(self)
        self.service.startService()

    def post_report(self, fields):
        return self.request("POST", "/v1/usage", json.dumps(fields).encode(), JSON)

    def report(self, program, *checks, **fields):
        response = self.post_report({"program": program, "checks": checks, **fields})
        assert response.status == 200, response.body

    def open_stream(self, program, declaration="", select=None, process=""):
        """Return a function that closes the stream, as the program's exit does."""
        key = object()
        programs = self.context.programs
        programs.connect(key, program, "", process=process, traits=Traits(select), declaration=declaration)
        programs.confirm(key, programs.version)
        return lambda: programs.disconnect(key, Ending.CLOSED)

    def findings(self, key):
        return self.get(f"/v1/page/usage?key={key}").json["findings"]

    def codes(self, key):
        return [finding["code"] for finding in self.findings(key)]

    def not_reporting(self):
        return self.get("/v1/page/usage").json["not_reporting"]


class UsageTestCase(CommandTestCase):
    def setUp(self):
        super().setUp()
        self.node = UsageNode()

    def notes(self, line):
        """Run a command that succeeds. Return the notes that it prints only because of reports."""
        status, _, err = self.run_(*shlex.split(line))
        assert status == 0, err
        return [_PREFIX.sub("", line) for line in err.splitlines() if _NOTE.match(line)]
