"""Count the rollouts that end wrongly."""

from tests.simulation.judge.bad_values import HARMFUL, one_of_three_namesakes
from tests.simulation.judge.events import EVENTS, busy_fleet
from tests.simulation.judge.world import World


def prepared(history, size, seed):
    """Return a world and its first service. With odd seeds, a bad value meets a harmless event."""
    world = World(f"{history.__name__} {size} {seed}")
    workers = 3 if history is one_of_three_namesakes else world.rng.choice([1, 8])
    service = world.service(size, workers)
    if history in HARMFUL and seed % 2:
        event = busy_fleet if seed % 20 == 1 else world.rng.choice(EVENTS)
        event(world, service)
    history(world, service)
    return world, service


def ends_wrongly(history, size, seed, *, has_checks):
    world, service = prepared(history, size, seed)
    is_promoted = world.roll_out(has_checks=has_checks)
    if history not in HARMFUL:
        return not is_promoted
    world.advance(world.now + 2 * world.every_s)
    return is_promoted and service.down_max > 0  # scaling down may have removed all that it would harm


def wrong_percent(history, size, seeds, *, has_checks=False):
    return 100 * sum(ends_wrongly(history, size, seed, has_checks=has_checks) for seed in seeds) / len(seeds)
