"""Three members behind one address, with programs that are all connected to the first."""

import json
import os
import re
import sys
import time
from collections import defaultdict
from http.client import HTTPException

from tests.conformance.document import FOLLOWED, document
from tests.conformance.network import ROUTER, Host, create_router
from tests.conformance.programs import GUIDE, Program, command_of
from tests.drills.http_client import request
from tests.support.manifests import STATEFUL_SET, object_in

MEMBERS = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3"}
PROGRAMS_HOST = "10.0.0.9"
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
    settings["http_proxy"] = f"http://{PROGRAMS_HOST}:3128"  # nothing listens there, so a program must bypass it
    return settings


class Member:
    def __init__(self, name, host, volume):
        self.name = name
        self.host = host
        self.volume = volume
        self.process = None

    def spawn(self):
        options = {
            "ONEVALUE_NAME": self.name,
            "ONEVALUE_ADVERTISE": self.host.address,
            "ONEVALUE_JOIN": ",".join(MEMBERS.values()),
            "ONEVALUE_JOIN_TIMEOUT": "300",
            "ONEVALUE_CLUSTER_SIZE": str(len(MEMBERS)),
            "ONEVALUE_DATA_DIR": str(self.volume),
            "ONEVALUE_FLAGD": "0.0.0.0:8015",
            "ONEVALUE_FLAGD_ANONYMOUS": "yes",
        }
        self.process = self.host.spawn(self.name, [*ONEVALUE, "run"], TREE_UNDER_TEST | options)

    def call(self, method, path, value=None):
        body = None if value is None else json.dumps(value).encode()
        headers = {"Content-Type": "application/json"}
        inside = self.host.namespace.inside
        return request(self.host.address, path, method, body, place=inside, timeout_s=60, headers=headers)

    def is_ready(self):
        assert self.process.poll() is None, self.host.log(self.name)
        try:
            return self.call("GET", "/readyz").status == 200
        except (OSError, HTTPException):
            return False

    def value(self):
        return self.call("GET", "/v1/value").json()["value"]


class World:
    """The state of one scenario.

    Attributes:
        began: the monotonic time of the last failure or write, from which deadlines count.
        problems: what each program did wrong.
        seconds: how long each program needed for the scenario's measured step.
    """

    def __init__(self, directory, cleanup, program_names):
        self.directory = directory
        self.program_names = program_names
        self.members = {}
        self.programs = []
        self.programs_host = None
        self.balancer = None
        self.began = time.monotonic()
        self.problems = defaultdict(list)
        self.seconds = {}
        self._cleanup = cleanup

    def start(self, balancer_class):
        router = create_router(self.directory, self._cleanup)
        for name, address in MEMBERS.items():
            self.members[name] = Member(name, self._attached_host(address, router), self.directory / name)
        self.start_members(MEMBERS)
        response = self.members["n1"].call("PUT", "/v1/value", document())
        assert response.status == 200, response.text
        self.wait_until_in_sync()

        self.balancer = balancer_class(router, list(self.members.values()))
        require(self.balancer.is_on_first_member, "the balancer uses only n1")
        host = self._attached_host(PROGRAMS_HOST, router)
        self.programs_host = host
        for name in self.program_names:
            environ = TREE_UNDER_TEST | settings_of(name)
            process = host.spawn(name, [*command_of(name), *FOLLOWED], environ, piped=True)
            self.programs.append(Program(name, process, FOLLOWED))
        all_on = dict.fromkeys(FOLLOWED, "1")
        for program in self.programs:
            assert wait_until(lambda program=program: program.reads(all_on), SETUP_TIME_MAX_S), host.log(program.name)
        self.balancer.admit_all()
        require(self.balancer.has_admitted_all, "the balancer uses all members")

    def start_members(self, names):
        for name in names:
            self.members[name].spawn()
        for name in names:
            require(self.members[name].is_ready, f"{name} is ready")

    def wait_until_in_sync(self):
        first, *others = self.members.values()
        require(lambda: all(member.value() == first.value() for member in others), "the members are in sync")

    def _attached_host(self, address, router):
        host = Host(address, self.directory, self._cleanup)
        host.attach(router)
        return host
