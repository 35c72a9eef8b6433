"""The processes of one scenario: three members, the applications' replicas, and the operator's command."""

import base64
import re
import time
from contextlib import closing
from itertools import count

from tests.conformance.balancers import POD_ADDRESSES, set_nat, start_haproxy
from tests.conformance.world import MEMBERS, SETUP_TIME_MAX_S, Member, require
from tests.conformance.writers import Writer
from tests.lab.network import ROUTER, Network
from tests.lab.nodes import ONEVALUE, start_all
from tests.lab.programs import Program
from tests.lab.releases import PREVIOUS
from tests.rollouts.applications import CRON, GOOD, Replica, tree
from tests.rollouts.layouts import PROXY_CONFIGURATIONS, Layout

OPERATOR = "10.0.0.10"
ADMIN_TOKEN = "the-token-of-the-rollout-suite"
STAGE_LINE = re.compile(r"\d+ of \d+ nodes read the new value|\S+ is (on trial )?at \S+%, step")
MEMBER_OPTIONS = ("--key-file=key", "--token-file=tokens", "--http=0.0.0.0:8080")


class Command(Program):
    """A run of `onevalue` on the operator's host.

    Attributes:
        stages: the monotonic time at which it announced each stage.
        ended: when it ended, or None.
    """

    def __init__(self, world, arguments, release):
        self.stages = []
        self.began = time.monotonic()
        self.ended = None
        self._world = world
        urls = ",".join(member.host for member in world.running_members())
        environ = tree(release) | {"ONEVALUE_URL": urls, "ONEVALUE_TOKEN": world.token}
        words = ["sh", "-c", 'exec "$@" 2>&1', "sh", *ONEVALUE, *arguments]
        world.record(f"$ onevalue {' '.join(arguments)}")
        super().__init__("command", words, environ, world.directory, machine=world.operator)
        self.start()

    def on_line(self, line):
        self._world.record(f"> {line}")
        if STAGE_LINE.match(line):
            self.stages.append(time.monotonic())

    def on_exit(self, _status):
        self.ended = time.monotonic()


class World:
    """The state of one scenario.

    Attributes:
        replicas: all that were ever started, of all applications.
        command: the latest rollout.
        token: the one that the operator uses.
        writer: another team. It writes only if a step starts it.
        timeline: what the steps, the command and the programs did, as lines.
    """

    def __init__(self, scenario, directory, cleanup):
        self.scenario = scenario
        self.directory = directory
        self.replicas = []
        self.command = None
        self.token = ADMIN_TOKEN
        self.timeline = []
        self.address_for_programs = "127.0.0.1" if scenario.layout is Layout.HOSTS else ROUTER
        if scenario.layout is Layout.THREE_URLS:
            self.address_for_programs = ",".join(MEMBERS.values())
        self._began = time.monotonic()
        self._pod_numbers = count()
        self._shared_pods = {}
        self._network = cleanup.enter_context(closing(Network()))
        self.operator = self._network.host(OPERATOR, "laptop")
        self.members = {}
        for name, address in MEMBERS.items():
            host = self._network.host(address, name)
            older_release = PREVIOUS if name in scenario.old_members else None
            self.members[name] = Member(name, host, directory, older_release, options=MEMBER_OPTIONS, token=ADMIN_TOKEN)
        self.writer = Writer("ads", self.members.values())

    def start(self):
        self._write_secret("key", base64.b64encode(bytes(range(32))).decode())
        self._write_secret("tokens", f"write {ADMIN_TOKEN} ann")
        self.start_members(self.members.values())
        document = {"shop": {"parser": self.scenario.flag(is_on=False), "checkout": True}, "ads": {"slot": True}}
        response = self.members["n1"].request("PUT", "/v1/value?ack=all", document)
        assert response.status == 200, response.text
        if configuration := PROXY_CONFIGURATIONS.get(self.scenario.layout):
            start_haproxy(self._network.router, configuration, self.directory)
        self.send_to([self.members[name] for name in self.scenario.first_members])
        for application in (self.scenario.application, *self.scenario.others):
            self.launch(application)

    def stop(self):
        self.writer.stop()
        for replica in self.replicas:
            replica.stop(grace_s=0)
        (self.directory / "timeline.log").write_text("\n".join(self.timeline) + "\n", "utf-8")

    def record(self, text):
        self.timeline.append(f"{time.monotonic() - self._began:6.1f} {text}")

    def running_members(self):
        return [member for member in self.members.values() if member.process.running]

    def start_members(self, members):
        start_all(members, SETUP_TIME_MAX_S)
        running = self.running_members()
        names = {member.name for member in running}
        require(lambda: all(member.sees_alive() == names for member in running), "the members see each other")
        self.send_to(running)

    def stop_member(self, member):
        self.send_to([other for other in self.running_members() if other is not member])
        member.process.terminate(SETUP_TIME_MAX_S)

    def send_to(self, members):
        """Choose the members that get new connections through NAT. HAProxy has its own health checks."""
        if self.scenario.layout is Layout.NAT:
            set_nat(self._network.router, members, is_staggered=True)

    def host_for(self, application, number):
        """Return a member's host if every host has a node, and otherwise a pod."""
        if self.scenario.layout is Layout.HOSTS:
            return list(self.members.values())[number % len(self.members)].machine
        if application.has_one_host:
            if application.name not in self._shared_pods:
                self._shared_pods[application.name] = self._new_pod(application)
            return self._shared_pods[application.name]
        return self._new_pod(application)

    def _new_pod(self, application):
        pod_number = next(self._pod_numbers)
        return self._network.host(POD_ADDRESSES[pod_number], f"{application.name}-{pod_number + 1}")

    def launch(self, application):
        application.install(self.directory / application.name)
        self.add_replicas(application, range(application.replicas))

    def add_replicas(self, application, numbers):
        """Start replicas, and wait until they have read the flag."""
        added = []
        for number in numbers:
            is_vulnerable = application is self.scenario.application and number >= application.immune
            replica = Replica(self, application, number, self.scenario.value if is_vulnerable else GOOD)
            replica.start()
            added.append(replica)
        self.replicas += added
        for replica in added:
            require(lambda replica=replica: replica.has_started() or replica.new_readings, f"{replica} has started")

    def own_replicas(self):
        """Return the replicas of the application that the scenario is about, also those that have ended."""
        return [replica for replica in self.replicas if replica.application is self.scenario.application]

    def services(self):
        """Return the replicas of all applications that should be running."""
        supervised = [replica for replica in self.replicas if replica.is_supervised]
        return [replica for replica in supervised if replica.application.supervisor is not CRON]

    def canaries(self):
        """Return the application's replicas that have read the new value since the latest rollout began."""
        return [replica for replica in self.own_replicas() if max(replica.new_readings, default=0) > self.command.began]

    def wait_until_connected(self):
        expected = sum(replica.application.workers for replica in self.services())

        def are_connected():
            fleet = self.running_members()[0].request("GET", "/v1/fleet?within=0.5").json()
            return fleet["programs"]["connected"] >= expected

        require(are_connected, f"{expected} programs are connected")

    def roll_out(self):
        """Run the scenario's rollout. Return a summary of its ending, or raise AssertionError if that is wrong."""
        scenario = self.scenario
        self.wait_until_connected()
        self.command = Command(self, scenario.arguments(), scenario.command_release)
        require(lambda: self.command.stages or self.command.ended, "the first stage begins")
        assert self.command.stages, "the rollout did not start"
        self.run_steps(scenario.meanwhile)
        return scenario.ending.check(self)

    def run_steps(self, steps):
        for step in steps:
            self.record(type(step).__name__)
            step.run(self)

    def _write_secret(self, name, line):
        path = self.directory / name
        path.touch(mode=0o600)
        path.write_text(f"{line}\n", "utf-8")
