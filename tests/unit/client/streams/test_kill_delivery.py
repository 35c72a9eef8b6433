"""In any history of writes and faults, a standby stream only helps a kill switch, and no older write undoes the kill.

Programs start at random times, each with two or three URLs. Nodes are partitioned, stall, and lose their disks.
"""

import os
from dataclasses import dataclass, field
from math import inf
from random import Random
from unittest.mock import patch

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.protocol.fitness import STANDBY_HEADER
from onevalue.simulation.disk import Disk
from tests.support.client.simulated_urls import STEP_S, Node, SimulatedUrls
from tests.support.environment.isolation import use_virtual_time
from tests.support.seeds import seeds
from tests.support.simulation.served_cluster import ServedCluster

INDEXES = range(3)
SWITCHES = ("checkout", "search")
FLAGS = (*SWITCHES, "nav")
FIRST = {"checkout": True, "search": True, "nav": {"enabled": True, "enabled_for": {"percent": 100}}, "noise": 0}

PARTITION_COUNT = 3
ACTIONS_PER_PARTITION = 30
PROGRAMS_MAX = 6
TTL_S = 10
SKEW_MAX_S = 1.0

OWN_DELAY_MAX_S = 2.5 * STEP_S  # what a program without a standby needs here
STANDBY_DELAY_MAX_S = 1.0
SETTLE_S = 30

pytestmark = [pytest.mark.slow, pytest.mark.seeded]


def assignment(flag, percent):
    return {flag: percent > 0 if flag in SWITCHES else {"enabled_for": {"percent": percent}}}


def is_off(document, flag):
    return not (document[flag] if flag in SWITCHES else document[flag]["enabled_for"]["percent"])


@dataclass(eq=False)
class Kill:
    """It counts until `ends_s`, or until someone turns the flag on."""

    flag: str
    dot: tuple[int, str]
    ends_s: float


class Route(Node):
    """One program's way to a node."""

    def __init__(self, history, index):
        super().__init__(history.cluster, index)
        self.index = index
        self._history = history

    @property
    def accepts(self):
        return self.index not in self._history.down

    @property
    def is_paused(self):
        return self.index in self._history.stalled


@dataclass
class Program:
    """`offered_s` says since when a stream that flows has had each kill. `due` are the kills that it must have."""

    watch: object
    routes: list[Route]
    offered_s: dict = field(default_factory=dict)
    due: set = field(default_factory=set)


class History:
    def __init__(self, test, seed, skew_max_s):
        self._test = test
        self._rng = Random(seed)
        self._skew_max_s = skew_max_s
        self.cluster = ServedCluster(cluster_name="production")
        for host in self.cluster.hosts:
            host.wall_offset_s = host.node.clock.wall_offset_s = self._rng.uniform(-skew_max_s, skew_max_s)
        self.cluster.call(0, "PUT /v1/value", FIRST)
        self.cluster.run_for(0.5)
        self.urls = SimulatedUrls([self.cluster], {})
        self.down = set()
        self.stalled = set()
        self.programs = []
        self.kills = []
        self.checked_count = 0
        self._raised_s = dict.fromkeys(FLAGS, 0.0)
        self._log = [f"seed {seed}"]

    def run(self):
        for _ in INDEXES:
            self.start_program()
        self.run_for(2.5)
        actions = {
            self.kill: 10,
            self.turn_on: 10,
            self.write_other_key: 4,
            self.stall: 5,
            self.start_program: 2,
            self.partition: 1,
            self.lose_disk: 1,
        }
        for _ in range(PARTITION_COUNT):
            self.partition()
            for action in self._rng.choices([*actions], [*actions.values()], k=ACTIONS_PER_PARTITION):
                action()
                self.run_for(self._rng.choice((STEP_S, 0.05, 0.3, 0.3, 1.2, 2.5)))
            self.heal()
            self.run_for(self._rng.choice((0.3, 5)))
        self.run_for(SETTLE_S)

    def note(self, text):
        self._log.append(f"{self.urls.now_s:.2f} s: {text}")

    def explained(self, text):
        return "\n".join([*self._log, f"{self.urls.now_s:.2f} s: {text}"])

    # Faults -----------------------------------------------------------------------------------------------------------

    def partition(self):
        index = self._rng.choice(INDEXES)
        self.note(f"n{index} is partitioned")
        self.cluster.isolate(index)

    def stall(self):
        index = self._rng.choice(INDEXES)
        self.note(f"the streams of n{index} stall or resume")
        self.stalled ^= {index}

    def heal(self):
        self.note("all faults end")
        self.cluster.network.cuts.clear()
        self.stalled.clear()

    def lose_disk(self):
        """The writes that only this node had are lost permanently."""
        if len(self._written_indexes()) < len(INDEXES):
            return
        index = self._rng.choice(INDEXES)
        self.note(f"n{index} restarts with an empty disk")
        host = self.cluster.hosts[index]
        self.down.add(index)
        self.run_for(2 * STEP_S)  # its connections close
        self.cluster.crash(host)
        host.disk = Disk(Random(0))
        self.cluster.start_node(index)
        self.down.remove(index)

    def start_program(self):
        if len(self.programs) == PROGRAMS_MAX:
            return
        number = len(self.programs)
        indexes = self._rng.sample(INDEXES, self._rng.choice((2, 3)))
        self.note(f"program {number} starts with the nodes {indexes}")
        routes = {f"http://10.0.0.{index + 1}:{100 + 10 * number + index}": Route(self, index) for index in indexes}
        self.urls.servers |= routes
        client = self.urls.twisted_client(self._test, routes, rng=Random(self._rng.random()))
        self.programs.append(Program(client.watch(name="shop"), [*routes.values()]))

    # Writes -----------------------------------------------------------------------------------------------------------

    def _written_indexes(self):
        running = (index for index in INDEXES if index not in self.down)
        return [index for index in running if self.cluster.parts(index).store.current.count]

    def write(self, keys, for_s=0):
        """Return the write's generation and writer; None if the node has refused it."""
        index = self._rng.choice(self._written_indexes())
        route = f"PATCH /v1/value?for={for_s}" if for_s else "PATCH /v1/value"
        self.note(f"n{index}: {route} {keys}")
        response = self.cluster.call(index, route, keys)
        if response.status != 200:
            return None
        versions = self.cluster.parts(index).store.current.context.versions
        generation = response.json["generation"]
        writers = [writer for writer, last in versions.items() if last == generation]
        return next(((generation, each) for each in writers if each.startswith(self.cluster.hosts[index].name)), None)

    def kill(self):
        flag = self._rng.choice(FLAGS)
        for_s = self._rng.choice((0, 0, TTL_S))
        began_s = self.cluster.clock.now
        dot = self.write(assignment(flag, 0), for_s)
        # If their clocks may order the two writes differently, nodes too may let the "on" win.
        is_later = began_s - self._raised_s[flag] >= 2 * self._skew_max_s
        if dot is not None and is_later:
            self.kills.append(Kill(flag, dot, began_s + for_s - 2 * self._skew_max_s if for_s else inf))

    def turn_on(self):
        flag = self._rng.choice(FLAGS)
        self.kills = [kill for kill in self.kills if kill.flag != flag]
        self.write(assignment(flag, self._rng.choice((5, 50, 100))), self._rng.choice((0, 0, TTL_S)))
        self._raised_s[flag] = self.cluster.clock.now

    def write_other_key(self):
        self.write({"noise": self._rng.randrange(1000)})

    # The property -----------------------------------------------------------------------------------------------------

    def run_for(self, seconds):
        for _ in range(round(seconds / STEP_S)):
            self.urls.run_for(STEP_S / 2)
            self.kills = [kill for kill in self.kills if self.cluster.clock.now < kill.ends_s]
            for number, program in enumerate(self.programs):
                self._check(number, program)

    def _check(self, number, program):
        now_s = self.urls.now_s
        offered_s = {}
        for stream, delay_max_s in self._flowing_streams(program):
            context = self.cluster.parts(stream.server.index).store.current.context
            for kill in self.kills:
                generation, writer = kill.dot
                if context is not None and context.lists(writer, generation):
                    since_s = offered_s[stream, kill] = program.offered_s.get((stream, kill), now_s)
                    if now_s - since_s > delay_max_s:
                        program.due.add(kill)
        program.offered_s = offered_s
        for kill in program.due.intersection(self.kills):
            self.checked_count += 1
            assert is_off(program.watch.value, kill.flag), self.explained(f"program {number} has {kill.flag} on")

    def _flowing_streams(self, program):
        if not program.watch.generation:  # without a document, it cannot tell that a standby is of its cluster
            return
        streams = [stream for stream in self.urls.streams() if stream.server in program.routes]
        standbys = [stream for stream in streams if STANDBY_HEADER.title() in stream.request.headers]
        own = [stream for stream in streams if stream not in standbys]  # after a move, the old one stays open a while
        for candidates, delay_max_s in ((own, OWN_DELAY_MAX_S), (standbys, STANDBY_DELAY_MAX_S)):
            for stream in candidates[-1:]:
                if stream.server.accepts and not stream.server.is_paused:
                    yield stream, delay_max_s


class KillDeliveryTests(SynchronousTestCase):
    def setUp(self):
        use_virtual_time(self)
        self.enterContext(patch.dict(os.environ, ONEVALUE_USAGE="no"))

    def check(self, seed, skew_max_s):
        history = History(self, seed, skew_max_s)
        history.run()
        assert history.checked_count

        # Writing the keys again reaches each program, even one that keeps a lost write.
        history.kills.clear()
        history.write({**FIRST, "noise": -1})
        history.run_for(0.2)
        for number, program in enumerate(history.programs):
            assert program.watch.value == {**FIRST, "noise": -1}, history.explained(f"program {number} differs")

    def test_with_correct_clocks(self):
        for seed in seeds(3):
            self.check(seed, skew_max_s=0.0)

    def test_with_wrong_clocks(self):
        for seed in seeds(2):
            self.check(seed, SKEW_MAX_S)
