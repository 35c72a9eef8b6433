"""A simulated cluster whose programs are played by the test, through the interface that the servers use."""

from dataclasses import dataclass, replace

from twisted.internet.defer import Deferred

from onevalue.health.programs.minority import MinorityGate
from onevalue.programs.streams.records import NO_TRAITS, Ending, Traits
from onevalue.simulation.cluster import Cluster, Settings
from onevalue.simulation.network import LATENCIES, Link
from onevalue.web.views.programs import serialize_programs
from tests.support.simulation.settings import UNCOMPRESSED


@dataclass(eq=False)
class Program:
    """`node` is the run of the node that it streams from, and `value` the last that it received."""

    name: str
    address: str
    process: str = ""
    traits: Traits = NO_TRAITS
    node: object = None
    key: object = None
    value: object = None


class ProgramCluster(Cluster):
    def __init__(self, size=3, seed=1):
        super().__init__(seed, size, Link(LATENCIES["lan"]), Settings(swim=UNCOMPRESSED))
        self.programs = []

    def _config(self, host, join):
        return replace(super()._config(host, join), cluster_size=len(self.hosts))

    def start_all(self):
        for index in range(len(self.hosts)):
            self.start_member(index)
        self.run_for(8)
        self.write(0, 0)

    def start_member(self, index, known=None):
        host = self.hosts[index]
        self.power_on(host)
        node = self.start(host, [] if known else [other.address for other in self.hosts], known)
        node.parts.store.observe(lambda _: node.clock.callLater(0.01, self._deliver, node))

    def parts(self, index):
        return self.hosts[index].node.parts

    def run_for(self, seconds):
        self.clock.run_until(self.clock.now + seconds)

    def write(self, index, value):
        self.parts(index).writer.write(value)
        self.run_for(0.5)

    def connect(self, index, name="api", address="10.2.0.7", process="", **traits):
        program = Program(name, address, process, Traits(**traits))
        self.programs.append(program)
        self.move(program, index)
        return program

    def move(self, program, index):
        """Open a new stream, without closing the last one."""
        program.node = self.hosts[index].node
        program.key = object()
        program.node.parts.programs.connect(
            program.key, program.name, program.address, process=program.process, traits=program.traits
        )
        self._confirm(program)

    def exit(self, program, ending=Ending.CLOSED):
        if not program.node.clock.is_dead:
            program.node.parts.programs.disconnect(program.key, ending)
        self.programs.remove(program)

    def _deliver(self, node):
        for program in self.programs:
            if program.node is node:
                self._confirm(program)

    def _confirm(self, program):
        parts = program.node.parts
        program.value = parts.store.here.value
        parts.programs.confirm(program.key, parts.programs.version)

    def status(self, index):
        """Return `programs` of /v1/fleet, with the `problems` that concern programs, and the `warnings`."""
        parts = self.parts(index)
        Deferred.fromCoroutine(parts.poller.settle(1.0, programs=True))
        self.run_for(1.1)
        health = parts.health.health(asked=True)
        problems = [problem.text for problem in health.problems if "program" in problem.text]
        warnings = [advisory.text for advisory in parts.health.fleet_advisories()]
        return {**serialize_programs(parts.program_count, health.hosts), "problems": problems, "warnings": warnings}

    def gate(self, index):
        parts = self.parts(index)
        return MinorityGate(parts.clock.seconds, parts.name, parts.programs.table, parts.fleet, parts.program_count)
