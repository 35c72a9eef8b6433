"""The logic of a ramp, as a sans-I/O generator of the steps of a rollout (features/rollouts/plan.py).

Each step is a stage on all hosts. So a host that does not respond pauses the ramp: someone may be lowering the
percentage on the other side of a partition.
"""

from collections.abc import Callable, Collection, Generator, Sequence
from dataclasses import dataclass
from typing import Any

from onevalue.features.rollouts.plan import (
    FAILS,
    Begin,
    Finish,
    Observe,
    RollBack,
    StageResponses,
    Step,
    proof_time_s,
    verify_stage,
)
from onevalue.features.rollouts.selections import Selection
from onevalue.health.node_status import HostStatus


def plan(
    step_count: int, hosts: Sequence[str], problem_of: Callable[[str, HostStatus], str], every_s: float
) -> Generator[Step, Any, None]:
    """Try each step in turn. `problem_of` says why a host that responds is not confirmed to work with it, or ""."""
    for _ in range(step_count):
        yield Begin(Selection(tuple(hosts), share=1.0))
        checked = yield Observe()
        responses = StageResponses(on=hosts, before=hosts, hosts=hosts, problem_of=problem_of)
        why = yield from verify_stage(responses, checked, proof_time_s(every_s))
        if why is not None:
            yield RollBack(why)
            return
    yield Finish()


@dataclass(slots=True)
class HostCheck:
    """Decides whether a host works with the step on trial.

    Attributes:
        failing: the hosts whose programs reported a failure before the ramp.
        generation: that of the step's write.
    """

    failing: Collection[str]
    generation: int = 0

    def has_failed(self, name: str, status: HostStatus) -> bool:
        return is_failing(status) and name not in self.failing

    def problem_of(self, name: str, status: HostStatus) -> str:
        generation = status.tag.partition("-")[0]
        if not generation.isdecimal() or int(generation) < self.generation:
            return "does not have the new value"
        return FAILS if self.has_failed(name, status) else ""


def is_failing(status: HostStatus) -> bool:
    return status.report is not None and not status.report.ok
