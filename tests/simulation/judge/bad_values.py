"""What a bad value does to programs."""

from tests.simulation.judge import events
from tests.simulation.judge.world import EVERY_S, FREEZE_S


def _harm(service, delay_s, effect=None, is_affected=lambda _replica, _worker: True):
    def strike(replica, worker):
        service.count_harm(replica)
        (effect or service.crash)(replica, worker)

    def plan(replica, worker):
        if is_affected(replica, worker):
            service.after(delay_s * service.world.rng.uniform(0.9, 1.1), replica, worker, strike)

    service.on_change.append(plan)


def crash_on_read(world, service):
    _harm(service, world.rng.choice([0.01, 0.3, 2]))


def crash_from_cache(_world, service):
    def crash(replica, worker):
        replica.has_bad_cache = True
        service.crash(replica, worker)

    _harm(service, 0.1, crash)


def crash_at_half(_world, service):
    _harm(service, 0.5 * EVERY_S)


def crash_late(_world, service):
    _harm(service, 1.4 * EVERY_S)


def _a_third(service, delay_s):
    _harm(service, delay_s, is_affected=lambda replica, _: replica.slot % 3 == 0)


def a_third_on_read(_world, service):
    _a_third(service, 0.3)


def a_third_at_half(_world, service):
    _a_third(service, 0.5 * EVERY_S)


def one_of_three_namesakes(world, service):
    delay_s = world.rng.choice([0.3, 0.5 * EVERY_S])
    _harm(service, delay_s, lambda *program: service.crash(*program, is_alone=True), lambda _, worker: worker == 0)


def freeze(world, service):
    _harm(service, world.rng.choice([0.3, 5]), lambda *program: service.end(*program, noticed_s=FREEZE_S))


def crash_beside_probes(world, service):
    events.probes(world, service)
    _harm(service, 20)


def crash_after_migration(world, service):
    events.migration(world, service, -10)
    crash_on_read(world, service)


def crash_after_false_start(world, service):
    events.false_start(world, service)
    crash_on_read(world, service)


def crash_in_long_steps(world, service):
    events.autoscaling_in_long_steps(world, service)
    _harm(service, 0.5 * world.every_s)


HARMFUL = (
    crash_on_read,
    crash_from_cache,
    crash_at_half,
    crash_late,
    a_third_on_read,
    a_third_at_half,
    one_of_three_namesakes,
    freeze,
    crash_beside_probes,
    crash_after_migration,
    crash_after_false_start,
    crash_in_long_steps,
)
