"""Scenarios that combine a layout, a kind of program, a supervisor, a value, and what else happens."""

from dataclasses import replace
from itertools import combinations, product, starmap
from typing import NamedTuple

from onevalue.programs.judge.history import SOON_S
from tests.rollouts.applications import (
    AT_ONCE,
    BACKS_OFF,
    CRASH,
    CRASH_FROM_CACHE,
    CRON,
    FREEZE,
    GIVES_UP,
    GOOD,
    LATE_CRASH,
    REPLACES,
    Application,
    Supervisor,
    Value,
)
from tests.rollouts.endings import Promoted, RolledBack
from tests.rollouts.layouts import Layout
from tests.rollouts.scenario import Scenario
from tests.rollouts.steps import Deploy, Idle, LaunchShortLived, RestartMember, Scale

EVERY_S = 8
UNPROVEN_S = 10 * EVERY_S
WORKER_LIFE_S = 15


class Event(NamedTuple):
    name: str
    before: tuple = ()
    meanwhile: tuple = ()


SETTLED = (Idle(SOON_S),)
"""The judge takes an earlier exit for a crash, and then passes over the new replicas when it chooses canaries."""

NOTHING = Event("nothing else")
DEPLOYMENT = Event("a deployment", before=SETTLED, meanwhile=(Deploy(),))
RECYCLING = Event("recycled workers", before=(Idle(2 * WORKER_LIFE_S),))
SCALING = Event("scaling", before=SETTLED, meanwhile=(Scale(),))
JOB = Event("a job", before=(LaunchShortLived(Application("script", CRON, "report", replicas=1, life_s=1)),))
RESTART = Event("a member's restart", meanwhile=(RestartMember("n1"),))
FAILOVER = Event("a failover beforehand", before=(RestartMember("n1"), RestartMember("n2")))

CHOICES = (
    (Layout.HOSTS, Layout.NAT, Layout.HAPROXY),
    ("gunicorn", "node", "typescript"),
    (AT_ONCE, BACKS_OFF, GIVES_UP, REPLACES),
    (GOOD, CRASH, CRASH_FROM_CACHE, LATE_CRASH, FREEZE),
    (NOTHING, DEPLOYMENT, RECYCLING, SCALING, JOB, RESTART, FAILOVER),
)


class Combination(NamedTuple):
    layout: Layout
    kind: str
    supervisor: Supervisor
    value: Value
    event: Event

    @property
    def names(self):
        return (self.layout, self.kind, self.supervisor.name, self.value.name, self.event.name)

    def pairs(self):
        return set(combinations(self.names, 2))

    def is_possible(self):
        needs_pods = self.supervisor is REPLACES or self.event in (SCALING, FAILOVER)
        if needs_pods and self.layout is Layout.HOSTS:
            return False
        needs_gunicorn = self.value is CRASH_FROM_CACHE or self.event is RECYCLING
        return self.kind == "gunicorn" or not needs_gunicorn

    def ending(self):
        if self.value is GOOD:
            return Promoted(first_stage=None if self.event.meanwhile else 1)
        if self.supervisor is REPLACES and self.event in (DEPLOYMENT, SCALING):
            # Any new pod may be the canary's replacement, so each failure of the loop can hit another replica.
            return RolledBack(within_s=UNPROVEN_S + EVERY_S, harmed_max=4, readings_max=5)
        if self.value is LATE_CRASH or self.event.meanwhile:
            # The first loss may have another cause, so the rollout may try a second canary, or end as unproven.
            return RolledBack(within_s=UNPROVEN_S + EVERY_S, harmed_max=2)
        return RolledBack(within_s=20)

    def scenario(self):
        replicas = 3 if self.layout is Layout.HOSTS else 4
        application = Application(self.kind, self.supervisor, replicas=replicas)
        if self.event is RECYCLING:
            application = replace(application, workers=2, life_s=WORKER_LIFE_S)
        return Scenario(
            "; ".join(self.names),
            self.layout,
            application,
            self.value,
            self.ending(),
            before=self.event.before,
            meanwhile=self.event.meanwhile,
            every_s=EVERY_S,
        )


def possible_combinations():
    return list(filter(Combination.is_possible, starmap(Combination, product(*CHOICES))))


def covering_all_pairs(rng):
    """Return random combinations, enough that every possible pair of choices occurs."""
    candidates = possible_combinations()
    rng.shuffle(candidates)
    chosen = []
    covered = set()
    while True:
        best = max(candidates, key=lambda candidate: len(candidate.pairs() - covered))
        if best.pairs() <= covered:
            return chosen
        chosen.append(best)
        covered |= best.pairs()
