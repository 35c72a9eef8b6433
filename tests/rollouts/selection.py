"""Which scenarios run by default, and which only in a search with a seed."""

from random import Random

from tests.rollouts.combinations import covering_all_pairs, possible_combinations
from tests.rollouts.compatibility import COMPATIBILITY
from tests.rollouts.histories import HISTORIES
from tests.rollouts.ramps import variants_of

FIXED_NAMES = (
    # These combinations have each choice at least once.
    "NAT; node; restarts at once; a good value; a deployment",
    "a node on every host; gunicorn; restarts at once; a good value; recycled workers",
    "HAProxy; gunicorn; gives up; a good value; a member's restart",
    "NAT; gunicorn; backs off; a crash from the cache file; a job",
    "NAT; gunicorn; restarts at once; a late crash; scaling",
    "HAProxy; node; gives up; a freeze; a failover beforehand",
    "HAProxy; node; returns under a new name; a crash on reading; nothing else",
    "HAProxy; typescript; restarts at once; a crash on reading; nothing else",
    # A ramp has the same judge as a rollout, so a few ramps are enough.
    "NAT; node; restarts at once; a good value; a deployment, as a ramp",
    "a check passes, but the application is gone, as a ramp",
    "an unrelated watch --exec succeeds, but the application is gone, as a ramp",
    "a program freezes, and the command is killed, as a ramp",
    "all programs leave the command's partitioned node, as a ramp",
    "another team writes during a good rollout, as a ramp",
    "Go's provider crashes, as a ramp",
)
"""The combinations and ramps that run by default. When a search finds a failure, add the name that it prints."""


def fixed_scenarios():
    """Return each history as a rollout, one ramp for each history with the previous release, and the FIXED_NAMES."""
    combinations = [combination.scenario() for combination in possible_combinations()]
    by_name = {scenario.name: scenario for scenario in _variants((*HISTORIES, *COMPATIBILITY, *combinations))}
    names = [scenario.name for scenario in HISTORIES]
    names += [scenario.name for scenario in _variants(COMPATIBILITY) if not _is_checked_ramp(scenario)]
    return [by_name[name] for name in (*names, *FIXED_NAMES)]


def generated_scenarios(seed):
    """Return random combinations and all other ramps. They are shuffled, because a time limit may end the search."""
    rng = Random(seed)
    combinations = [combination.scenario() for combination in covering_all_pairs(rng)]
    fixed_names = {scenario.name for scenario in fixed_scenarios()}
    variants = _variants((*HISTORIES, *COMPATIBILITY, *combinations))
    scenarios = [scenario for scenario in variants if scenario.name not in fixed_names]
    rng.shuffle(scenarios)
    return scenarios


def _is_checked_ramp(scenario):
    return scenario.is_ramp and "--check" in scenario.options


def _variants(scenarios):
    return [variant for scenario in scenarios for variant in variants_of(scenario)]
