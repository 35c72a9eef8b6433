"""Turn a scenario of a rollout into one of a ramp."""

from dataclasses import replace
from math import inf

from tests.rollouts.endings import Promoted


def variants_of(scenario):
    """Return the scenario as a rollout and, unless it says why not, as a ramp."""
    if scenario.why_no_ramp:
        return [scenario]
    ramp = replace(
        scenario,
        name=f"{scenario.name}, as a ramp",
        ending=_for_all_replicas(scenario.ending),
        options=_without_stages(scenario.options),
        is_ramp=True,
    )
    return [scenario, ramp]


def _for_all_replicas(ending):
    """A step reaches every replica at once, so all of them may be harmed."""
    if isinstance(ending, Promoted):
        return Promoted()
    return replace(ending, harmed_max=inf, readings_max=inf)


def _without_stages(options):
    if "--stages" not in options:
        return options
    index = options.index("--stages")
    return options[:index] + options[index + 2 :]
