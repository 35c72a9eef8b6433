"""Three members behind one address, with programs in pods of their own that are all connected to the first."""

import json
import os
import re
import sys
import time
from collections import defaultdict
from http.client import HTTPException

from tests.conformance.document import FOLLOWED, PROGRAMS_TEAM, document
from tests.conformance.network import POD_ADDRESSES, ROUTER, Host, create_router
from tests.conformance.programs import GUIDE, OUR_CLIENTS, Program, command_of
from tests.conformance.writers import Writer
from tests.lab.every_option import every_option
from tests.lab.http_client import request
from tests.lab.releases import code_of
from tests.support.project.manifests import STATEFUL_SET, object_in

MEMBERS = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3"}
COUNT = "count"
TOKEN = "write-token-of-tests"
"""Requests and commands always send it. Only secured members require it."""

SETUP_TIME_MAX_S = 120
POLL_S = 0.1
ONEVALUE = (sys.executable, "-m", "onevalue.cli.main")
TREE_UNDER_TEST = {name: os.environ[name] for name in ["PYTHONPATH"] if name in os.environ}


def wait_until(condition, within_s):
    """Return whether the condition became true in time."""
    deadline = time.monotonic() + within_s
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(POLL_S)
    return True


def require(condition, what):
    assert wait_until(condition, SETUP_TIME_MAX_S), f"not within {SETUP_TIME_MAX_S} s: {what}"


def settings_of(program):
    """Return the manifest's variables, and those that the guide adds."""
    variables = object_in(STATEFUL_SET, "ConfigMap", "onevalue-client")["data"]
    settings = {name: text.replace("onevalue", ROUTER) for name, text in variables.items()}
    in_guide = dict(re.findall(r"`(FLAGD_\w+)=([\w-]+)`", GUIDE.read_text("utf-8")))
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


class Member:
    def __init__(self, name, host, volume, older_release, more_options=()):
        self.name = name
        self.host = host
        self.volume = volume
        self.older_release = older_release
        self.is_upgraded = older_release is None
        self.is_reachable = True  # by the other members
        self.process = None
        self._more_options = dict(more_options)

    def spawn(self):
        options = {
            **self._more_options,
            "ONEVALUE_NAME": self.name,
            "ONEVALUE_ADVERTISE": self.host.address,
            "ONEVALUE_JOIN": ",".join(MEMBERS.values()),
            "ONEVALUE_JOIN_TIMEOUT": "300",
            "ONEVALUE_CLUSTER_SIZE": str(len(MEMBERS)),
            "ONEVALUE_DATA_DIR": str(self.volume),
            "ONEVALUE_FLAGD": "0.0.0.0:8015",
            "ONEVALUE_FLAGD_ANONYMOUS": "yes",
            "ONEVALUE_OFREP": "yes",
        }
        if self.is_upgraded:
            options["ONEVALUE_FLAGD_PROXIED"] = "0.0.0.0:8016"
        options |= tree(self.older_release, is_upgraded=self.is_upgraded)
        self.process = self.host.spawn(self.name, [*ONEVALUE, "run"], options)

    def call(self, method, path, value=None, timeout_s=60):
        body = None if value is None else json.dumps(value).encode()
        headers = {"Content-Type": "application/json", "Authorization": f"Bearer {TOKEN}"}
        inside = self.host.namespace.inside
        return request(self.host.address, path, method, body, place=inside, timeout_s=timeout_s, headers=headers)

    def is_ready(self):
        assert self.process.poll() is None, self.host.log(self.name)
        try:
            return self.call("GET", "/readyz").status == 200
        except (OSError, HTTPException):
            return False

    def sees_alive(self):
        members = self.call("GET", "/v1/members").json()["members"]
        return {member["name"] for member in members if member["status"] == "alive"}

    def value(self):
        return self.call("GET", "/v1/value").json()["value"]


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
        self._router = None
        self._pods = {}

    def start(self, balancer_class, older_release=None):
        """Start the members and one program of each kind, in a pod of that name."""
        self._router = create_router(self.directory, self._cleanup)
        for name, address in MEMBERS.items():
            self.add_member(name, address, older_release)
        self.start_members(MEMBERS)
        response = self.members["n1"].call("PUT", "/v1/value", document())
        assert response.status == 200, response.text
        self.wait_until_in_sync()

        self.balancer = balancer_class(self._router, list(self.members.values()))
        require(self.balancer.is_on_first_member, "the balancer uses only n1")
        for name in self.program_names:
            self.launch(name, name, older_release)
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
        self.members[name] = Member(name, self._attached_host(address), self.directory / name, older_release, options)

    def pod(self, name):
        """Return the host of this name. The first call creates it."""
        if name not in self._pods:
            self._pods[name] = self._attached_host(POD_ADDRESSES[len(self._pods)])
        return self._pods[name]

    def launch(self, name, pod, older_release=None):
        host = self.pod(pod)
        environ = settings_of(name)
        if name in OUR_CLIENTS:
            environ |= tree(older_release, is_upgraded=older_release is None)
        process = host.spawn(name, [*command_of(name), *FOLLOWED], environ, piped=True)
        program = Program(name, host, process, FOLLOWED)
        self.programs.append(program)
        self.all_programs.append(program)

    def end(self, program):
        program.ended = time.monotonic()
        program.process.terminate()
        program.process.wait(SETUP_TIME_MAX_S)
        self.programs.remove(program)

    def wait_until_programs_read(self):
        for program in self.programs:
            assert wait_until(program.has_flags, SETUP_TIME_MAX_S), program.host.log(program.name)

    def serving_members(self):
        """Return the members that run, and that the others can reach."""
        return [member for member in self.members.values() if member.is_reachable and member.process.poll() is None]

    def start_members(self, names):
        for name in names:
            self.members[name].spawn()
        for name in names:
            require(self.members[name].is_ready, f"{name} is ready")

    def wait_until_in_sync(self):
        first, *others = self.serving_members()
        require(lambda: all(member.value() == first.value() for member in others), "the members are in sync")

    def _attached_host(self, address):
        host = Host(address, self.directory, self._cleanup)
        host.attach(self._router)
        return host
