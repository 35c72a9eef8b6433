"""Generated histories of programs, judged by the real table of streams, `Judge` and `plan`, in virtual time.

    python -m tests.simulation.rollout_programs FIRST_SEED COUNT

prints how the first stage of a rollout without --check ends, for each kind of history.
"""

import heapq
import itertools
import random
import sys
from collections import Counter
from dataclasses import dataclass, field
from functools import partial

from onevalue.common.types import Generation
from onevalue.features.rollouts.evidence import Question, decode_evidence, encode_evidence
from onevalue.features.rollouts.judge import Judge
from onevalue.features.rollouts.plan import Finish, MemberResponses, RollBack, plan
from onevalue.health.node_status import HostStatus
from onevalue.programs.probes import TICK_S
from onevalue.programs.registry import Programs
from onevalue.programs.streams import Ending
from onevalue.store.stage import Stage, staged
from onevalue.store.state import State
from onevalue.store.store import Source, Store

OLD = {"parser": "v1"}
NEW = {"parser": "v2"}
CANARY = "m1"
STAGE_S = 2000.0  # when the stage begins
START_S = 800.0  # when generated activity begins; the first programs are older

PASSED = "passed"
HARMED = "harmed"
UNPROVEN = "unproven"


class Member:
    def __init__(self, name, seconds):
        self.name = name
        self.store = Store(State(Generation(1), dict(OLD)), name)
        self.programs = Programs(seconds, self.store)
        self.judge = Judge(seconds, self.store, self.programs)


@dataclass(eq=False)
class Process:
    service: "Service"
    member: Member
    id: str
    is_frozen: bool = False

    def connect(self):
        programs = self.member.programs
        programs.connect(self, self.service.name, "10.0.0.1", process=self.id, probe=self.respond)
        self.respond()

    def respond(self):
        if not self.is_frozen:
            self.member.programs.confirm(self, self.member.programs.version)


@dataclass(eq=False)
class Service:
    """Namesakes. `on_start` has functions that schedule the fate of each new process."""

    world: "World"
    name: str
    running: list = field(default_factory=list)
    on_start: list = field(default_factory=list)

    def start(self, member=None):
        world = self.world
        process = Process(self, member or world.rng.choice(world.members), str(next(world.numbers)))
        self.running.append(process)
        process.connect()
        for function in self.on_start:
            function(process)

    def stop(self, process, restart_s=None):
        if process in self.running:
            self.running.remove(process)
            process.member.programs.disconnect(process, Ending.CLOSED)
            if restart_s is not None:
                self.world.later(restart_s, self.start)

    def for_all(self, function):
        self.on_start.append(function)
        for process in list(self.running):
            function(process)


class World:
    """One node, or three behind a balancer. The stage is CANARY."""

    def __init__(self, seed):
        self.rng = rng = random.Random(seed)
        self.now = 0.0
        self.numbers = itertools.count()
        self._events = []
        self.every_s = rng.choice([30, 60, 60, 120, 300])
        self.is_balanced = rng.random() < 0.5
        names = [CANARY, "m2", "m3"] if self.is_balanced else [CANARY]
        self.members = [Member(name, lambda: self.now) for name in names]
        self.size = rng.choice([1, 2, 3, 4, 8, 20, 100])  # programs per member

    def service(self, name):
        service = Service(self, name)
        for member in self.members * self.size:
            service.start(member)
        return service

    def at(self, time_s, function, *arguments):
        heapq.heappush(self._events, (max(time_s, self.now), next(self.numbers), partial(function, *arguments)))

    def later(self, delay_s, function, *arguments):
        self.at(self.now + delay_s, function, *arguments)

    def advance(self, until_s):
        while self._events and self._events[0][0] <= until_s:
            self.now, _, function = heapq.heappop(self._events)
            function()
        self.now = until_s

    def around_the_stage(self):
        return STAGE_S + self.rng.uniform(-1, 1) * self.every_s

    def run(self):
        """Run the stage. Return its result, and after how many seconds."""
        self.advance(STAGE_S - 1)
        self._tick()
        self.advance(STAGE_S)
        state = State(Generation(2), staged(dict(OLD), Stage((CANARY,), NEW, "r1")))
        for member in self.members:
            member.store.merge(state, Source.EVENT)
        steps = plan([[CANARY]], [member.name for member in self.members], [], "r1", self.every_s)
        next(steps)
        next(steps)
        next(steps)
        while True:
            self.advance(self.now + TICK_S)
            self._tick()
            elapsed_s = self.now - STAGE_S
            if any(member.judge.harm for member in self.members):
                return HARMED, elapsed_s
            if elapsed_s > self.every_s and elapsed_s % 2 == 1:
                step = steps.send(self._responses())
                if isinstance(step, Finish | RollBack):
                    return PASSED if isinstance(step, Finish) else UNPROVEN, elapsed_s

    def _tick(self):
        for member in self.members:
            member.judge.tick()

    def _responses(self):
        statuses = {member.name: HostStatus("2-0", None, rollout="r1") for member in self.members}
        question = Question("r1", self.every_s)
        evidence = {
            member.name: decode_evidence(encode_evidence(member.judge.evidence(question))) for member in self.members
        }
        return MemberResponses(self.now, statuses, (), evidence)


# What happens regardless of the value ---------------------------------------------------------------------------------


def _deploy(world, service):
    duration_s = world.rng.choice([0, 0.2, 0.5, 1]) * world.every_s
    starts_first = world.rng.random() < 0.5
    for process in service.running:
        delay_s = world.rng.uniform(0, duration_s)
        if starts_first:
            world.later(delay_s, service.start)
            world.later(delay_s + world.rng.uniform(1, 5), service.stop, process)
        else:
            world.later(delay_s, service.stop, process, world.rng.uniform(0.5, 5))


def deployment(world, service):
    world.at(world.around_the_stage(), _deploy, world, service)


def two_deployments(world, service):
    first_s = STAGE_S + world.rng.uniform(-0.5, 0.3) * world.every_s
    world.at(first_s, _deploy, world, service)
    world.at(first_s + world.rng.uniform(0.3, 0.7) * world.every_s, _deploy, world, service)


def recycled_workers(world, service):
    rng = world.rng
    mean_s = rng.choice([20, 60, 200, 600, 3000])
    life_s = rng.choice([lambda: rng.expovariate(1 / mean_s), lambda: mean_s * rng.uniform(0.9, 1.1)])

    def recycle(process):
        world.later(life_s(), service.stop, process, rng.uniform(0.1, 1))

    world.at(START_S, service.for_all, recycle)


def cron_jobs(world, _service):
    rng = world.rng
    jobs = Service(world, "report")
    period_s = rng.choice([10, 60, 300])
    duration_s = rng.uniform(0.01, 0.9) * period_s
    jobs.on_start.append(lambda process: world.later(duration_s * rng.uniform(0.5, 1.1), jobs.stop, process))
    offset_s = rng.uniform(0, period_s)
    for time_s in range(int(START_S), 2 * int(STAGE_S), period_s):
        world.at(time_s + offset_s, jobs.start)


def scaling_down(world, service):
    def scale():
        remaining = max(1, round(len(service.running) * world.rng.choice([0.25, 0.5, 0.75])))
        for process in world.rng.sample(service.running, max(0, len(service.running) - remaining)):
            world.later(world.rng.uniform(0, 10), service.stop, process)

    world.at(world.around_the_stage(), scale)


def _supervisor(rng):
    """Return a function from the number of earlier crashes to the time until the program has connected again."""
    start_s = rng.uniform(0.2, 2)
    if rng.random() < 0.7:
        return lambda _: start_s * rng.uniform(0.8, 1.2)
    return lambda crashes: start_s + min(300, 10 * (2 ** min(crashes, 9) // 2))  # Kubernetes


def _crash_after(world, service, life_s, is_affected):
    restart_s = _supervisor(world.rng)
    crashes = itertools.count()
    size = max(1, len(service.running))

    def crash(process):
        if process in service.running:
            service.stop(process, restart_s(next(crashes) // size))

    def doom(process):
        if is_affected(process):
            world.later(life_s * world.rng.uniform(0.5, 1.5), crash, process)

    service.for_all(doom)


def already_crashing(world, _service):
    world.size, size = min(world.size, 8), world.size
    other = world.service("other-team")
    world.size = size
    life_s = world.rng.choice([0.1, 1, 5])
    world.at(STAGE_S - world.rng.choice([20, 60, 600]), _crash_after, world, other, life_s, lambda _: True)


def already_frozen(world, _service):
    for process in world.service("other-team").running:
        world.at(STAGE_S - world.rng.uniform(2, 600), setattr, process, "is_frozen", True)


def reconnections(world, service):
    period_s = world.rng.choice([15, 600])

    def reconnect(process):
        if process in service.running:
            process.member.programs.disconnect(process, world.rng.choice([Ending.CLOSED, Ending.ENDED]))
            process.connect()
            world.later(period_s, reconnect, process)

    def begin(process):
        world.later(world.rng.uniform(0, period_s), reconnect, process)

    world.at(STAGE_S - 600, service.for_all, begin)


HARMLESS = (
    deployment,
    two_deployments,
    recycled_workers,
    cron_jobs,
    scaling_down,
    already_crashing,
    already_frozen,
    reconnections,
)


def two_at_once(world, service):
    for history in world.rng.sample(HARMLESS, 2):
        history(world, service)


# What a bad value does ------------------------------------------------------------------------------------------------


def _reads_it(process):
    return process.member.name == CANARY


def crashes(world, service):
    life_s = world.rng.choice([0.01, 0.1, 1, 5])
    world.at(STAGE_S + 0.01, _crash_after, world, service, life_s, _reads_it)


def freezes(world, service):
    def doom(process):
        if _reads_it(process):
            world.later(world.rng.uniform(0, 5), setattr, process, "is_frozen", True)

    world.at(STAGE_S + 0.01, service.for_all, doom)


def crashes_amid_other_events(world, service):
    world.rng.choice(HARMLESS)(world, service)
    crashes(world, service)


GOOD_VALUES = (*HARMLESS, two_at_once)
BAD_VALUES = (crashes, freezes, crashes_amid_other_events)


def outcome(history, seed):
    """Return the stage's result, its duration, and whether the canary had at least four programs.

    A second service is stable, so that a bad value passes unless the rule notices what it does to the first.
    """
    world = World(f"{history.__name__} {seed}")
    Service(world, "stable").start(world.members[0])
    history(world, world.service("api"))
    return (*world.run(), world.size >= 4)


def main(first_seed, count):
    print(f"{'':28}{PASSED:>8}{HARMED:>8}{UNPROVEN:>10}{'of them with 4 programs or more':>34}")
    for history in (*GOOD_VALUES, *BAD_VALUES):
        outcomes = [outcome(history, seed) for seed in range(first_seed, first_seed + count)]
        results = Counter(result for result, _, _ in outcomes)
        large = sum(result == UNPROVEN and is_large for result, _, is_large in outcomes)
        print(
            f"{history.__name__:28}{results[PASSED]:8}{results[HARMED]:8}{results[UNPROVEN]:10}{large:34}", flush=True
        )


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
