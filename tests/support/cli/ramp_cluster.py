"""Run the `onevalue` command against a simulated cluster, whose time passes while the command sleeps or waits."""

import json
import time

from onevalue.client.plans import Lost, NotSent
from onevalue.client.responses import Response
from onevalue.store.journal.records import HISTORY_MAX_DEFAULT
from onevalue.store.journal.storage import MemoryStorage
from onevalue.web.service import make_site
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.cli.fake_checks import fake_checks
from tests.support.simulation.program_cluster import ProgramCluster
from tests.support.web.node import Wire

DOCUMENT = {"shop": {"nav": {"enabled": True, "enabled_for": {"percent": 0}}, "rps": 1}}


class _KilledError(BaseException):
    pass


class RampTestCase(CommandTestCase):
    """The command reaches one of three members.

    Attributes:
        member: the index of that member.
        check: stands in for the program of `--check`. It takes the environment, and returns the exit status.
        is_killed: no request of the command arrives any more, as after `kill -9`.
        loses_response: says of a request whether it is executed, but gets no response.
        checked: the time and the percentage of each check.
    """

    def setUp(self):
        super().setUp()
        self.patch(time, "sleep", self._sleep)
        self.patch(time, "monotonic", lambda: self.cluster.clock.now)
        fake_checks(self, self._run_check)
        self.start_cluster()

    def start_cluster(self, seed=1):
        self.cluster = ProgramCluster(seed=seed)
        for host in self.cluster.hosts:
            host.disk.history = MemoryStorage(HISTORY_MAX_DEFAULT)
            self.addCleanup(host.disk.history.close)
        self.cluster.start_all()
        self.cluster.write(0, DOCUMENT)
        self.check = lambda _: 0
        self.member = 0
        self.is_killed = False
        self.is_unreachable = False
        self.loses_response = lambda _: False
        self.before_request = lambda _: None
        self.checked = []
        self._sites = {}

    def _sleep(self, duration_s):
        if self.is_killed:
            raise _KilledError
        self.cluster.run_for(duration_s)

    def _run_check(self, _command, env):
        self.checked.append((self.cluster.clock.now, env.get("ONEVALUE_PERCENT")))
        return self.check(env)

    def exchange(self, _url, request, timeout_s, _ca_file):
        if self.is_killed or self.is_unreachable:
            return NotSent("connection refused")
        self.before_request(request)
        wire = self.send(self.member, request.method, request.path, request.body or b"", request.headers)
        until_s = self.cluster.clock.now + timeout_s
        while not (responses := wire.take_responses()) and self.cluster.clock.now < until_s:
            self.cluster.run_for(0.02)
        wire.lose()
        if not responses or self.is_killed or self.loses_response(request):
            return Lost("no response in time")
        [response] = responses
        return Response(response.status, response.headers.get("etag"), response.body)

    def send(self, member, method, path, body=b"", headers=None):
        """Begin a request to a member, and return its connection."""
        node = self.cluster.hosts[member].node
        if member not in self._sites:
            self._sites[member] = make_site(node.clock, node.parts, node.features)
        wire = Wire(node.clock, "127.0.0.1")
        wire.channel = self._sites[member].buildProtocol(wire.peer)
        wire.channel.makeConnection(wire)
        fields = {"Host": "localhost", "Content-Length": len(body), **(headers or {})}
        head = f"{method} {path} HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        wire.channel.dataReceived(f"{head}\r\n".encode() + body)
        return wire

    def send_json(self, member, method, path, fields):
        return self.send(member, method, path, json.dumps(fields).encode())

    def write_flag(self, member, changes, query=""):
        """Begin a person's write of the flag."""
        self.send_json(member, "PATCH", f"/v1/value?author=oncall{query}", {"shop": {"nav": changes}})

    def after(self, delay_s, action, *arguments):
        self.cluster.clock.call(delay_s, None, action, *arguments)

    def partition(self):
        """Separate the command's member from the others."""
        first, *others = (host.address for host in self.cluster.hosts)
        for other in others:
            self.cluster.network.cuts |= {(first, other): None, (other, first): None}

    def heal(self):
        self.cluster.network.cuts.clear()

    def kill(self):
        self.is_killed = True

    def ramp(self, steps="1%,10%,100%", *options):
        return self.run_checked("flag", ".shop.nav", steps, "--every", "20s", *options)

    def run_checked(self, *arguments):
        """Run a command with a check. Return its exit status and standard error; None and "" if it was killed."""
        try:
            status, _, err = self.run_(*arguments, "--check", "true")
        except _KilledError:
            return None, ""
        return status, err

    def states(self):
        return [node.current for node in self.cluster.nodes]

    def percents(self):
        """Return the percentages that the members serve."""
        return {state.value["shop"]["nav"]["enabled_for"].get("percent") for state in self.states()}

    def override_count(self):
        return sum(len(state.context.overrides) for state in self.states())
