"""Three members behind one address, with programs in pods of their own that are all connected to the first."""

import re
import time
from collections import defaultdict
from contextlib import closing

from tests.conformance.balancers import POD_ADDRESSES
from tests.conformance.document import FOLLOWED, PROGRAMS_TEAM, document
from tests.conformance.programs import GUIDE, OUR_CLIENTS, Driver
from tests.conformance.writers import Writer
from tests.lab.every_option import every_option
from tests.lab.namespaces import TREE_UNDER_TEST
from tests.lab.network import ROUTER, Network
from tests.lab.nodes import ONEVALUE_RUN, NodeProcess, start_all
from tests.lab.releases import code_of
from tests.support.project.manifests import STATEFUL_SET, object_in
from tests.support.waiting import becomes_true

MEMBERS = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3"}
COUNT = "count"
TOKEN = "write-token-of-tests"
"""Requests and commands always send it. Only secured members require it."""

SETUP_TIME_MAX_S = 120


def require(condition, what):
    assert becomes_true(condition, SETUP_TIME_MAX_S), f"not within {SETUP_TIME_MAX_S} s: {what}"


def settings_of(program):
    """Return the manifest's variables, and those that the guide adds."""
    variables = object_in(STATEFUL_SET, "ConfigMap", "onevalue-client")["data"]
    settings = {name: text.replace("onevalue", ROUTER) for name, text in variables.items()}
    section = GUIDE.read_text("utf-8").partition("\n## Settings\n")[2].partition("\n#")[0]
    in_guide = dict(re.findall(r"`(FLAGD_\w+)=([\w-]+)`", section))
    for_python = {"FLAGD_STREAM_DEADLINE_MS": in_guide.pop("FLAGD_STREAM_DEADLINE_MS")}
    for name, text in in_guide.items():
        assert settings.setdefault(name, text) == text, f"the guide and the manifest disagree about {name}"
    if program == "python":
        settings |= for_python
    settings["http_proxy"] = f"http://{ROUTER}:3128"  # nothing listens there, so a program must bypass it
    return settings


def tree(older_release, *, is_upgraded):
    return TREE_UNDER_TEST if is_upgraded else {"PYTHONPATH": code_of(older_release)}


def secured_options(directory, name):
    """Return all options that go together, including a key, and a token file."""
    tokens = directory / "tokens"
    tokens.touch(0o600)
    tokens.write_text(f"write {TOKEN}\n", "ascii")
    return every_option(directory, name, "127.0.0.1") | {"ONEVALUE_TOKEN_FILE": str(tokens)}


class Member(NodeProcess):
    """A node that serves programs on other hosts. Until it is upgraded, it runs the older release."""

    def __init__(self, name, machine, directory, older_release, **keywords):
        join = list(MEMBERS.values())
        super().__init__(
            name, machine.address, directory, join, machine=machine, launcher=ONEVALUE_RUN, timeout_s=60, **keywords
        )
        self.forked = True
        self.older_release = older_release
        self.is_upgraded = older_release is None
        self.is_reachable = True  # by the other members

    def variables(self):
        options = {"ONEVALUE_JOIN_TIMEOUT": "300", "ONEVALUE_FLAGD": "0.0.0.0:8015", "ONEVALUE_FLAGD_ANONYMOUS": "yes"}
        if self.is_upgraded:
            options["ONEVALUE_FLAGD_PROXIED"] = "0.0.0.0:8016"
        return super().variables() | options | tree(self.older_release, is_upgraded=self.is_upgraded)

    def sees_alive(self):
        return {name for name, status in self.statuses().items() if status == "alive"}

    def value(self):
        return self.state()["value"]


class World:
    """The state of one scenario.

    Attributes:
        began: the monotonic time of the last failure or write, from which deadlines count.
        programs: those that run. `all_programs` also has those that have ended.
        problems: what each kind of program did wrong, and under COUNT what the members lost or said wrongly.
        writers: one for the programs' team and one for another. They write only if a step starts them.
        seconds: how long each program needed for the scenario's measured step.
    """

    def __init__(self, directory, cleanup, program_names, *, is_secured=False):
        self.directory = directory
        self.program_names = program_names
        self.members = {}
        self.programs = []
        self.all_programs = []
        self.writers = []
        self.balancer = None
        self.began = time.monotonic()
        self.problems = defaultdict(list)
        self.seconds = {}
        self._is_secured = is_secured
        self._cleanup = cleanup
        self._network = cleanup.enter_context(closing(Network()))
        self._pods = {}

    def start(self, balancer_class, older_release=None, client_release=None):
        """Start the members and one program of each kind, in a pod of that name."""
        for name, address in MEMBERS.items():
            self.add_member(name, address, older_release)
        self.start_members(MEMBERS)
        response = self.members["n1"].request("PUT", "/v1/value", document())
        assert response.status == 200, response.text
        self.wait_until_in_sync()

        self.balancer = balancer_class(self._network.router, list(self.members.values()))
        require(self.balancer.is_on_first_member, "the balancer uses only n1")
        for name in self.program_names:
            self.launch(name, name, client_release)
        self.wait_until_programs_read()
        self.balancer.admit_all()
        require(self.balancer.has_admitted_all, "the balancer uses all members")

        for team in (PROGRAMS_TEAM, "ads"):
            writer = Writer(team, self.members.values())
            self.writers.append(writer)
            self._cleanup.callback(writer.stop)

    def add_member(self, name, address, older_release=None):
        """Create a member's host, without starting it."""
        options = secured_options(self.directory, name) if self._is_secured else {}
        options |= {"ONEVALUE_CLUSTER_SIZE": str(len(MEMBERS)), "ONEVALUE_OFREP": "yes"}
        host = self._network.host(address)
        self.members[name] = Member(name, host, self.directory, older_release, environ=options, token=TOKEN)

    def pod(self, name):
        """Return the host of this name. The first call creates it."""
        if name not in self._pods:
            self._pods[name] = self._network.host(POD_ADDRESSES[len(self._pods)])
        return self._pods[name]

    def launch(self, name, pod, older_release=None):
        environ = settings_of(name) | self.balancer.program_variables
        if name in OUR_CLIENTS:
            environ |= tree(older_release, is_upgraded=older_release is None)
        program = Driver(name, FOLLOWED, environ, self.directory, self.pod(pod), release=older_release)
        program.start()
        self.programs.append(program)
        self.all_programs.append(program)
        return program

    def end(self, program):
        program.ended = time.monotonic()
        program.process.terminate(SETUP_TIME_MAX_S)
        self.programs.remove(program)

    def wait_until_programs_read(self):
        for program in self.programs:
            assert becomes_true(program.has_flags, SETUP_TIME_MAX_S), program.log.read_text("utf-8", "replace")

    def serving_members(self):
        """Return the members that run, and that the others can reach."""
        return [member for member in self.members.values() if member.is_reachable and member.process.running]

    def start_members(self, names):
        start_all([self.members[name] for name in names], SETUP_TIME_MAX_S)

    def wait_until_in_sync(self):
        first, *others = self.serving_members()
        require(lambda: all(member.value() == first.value() for member in others), "the members are in sync")
