"""Translate the status of a node of release 0.6, which does not know a ramp's steps.

Any node responds like that if a node of 0.6 sends the query for the command.
"""

from dataclasses import replace

from onevalue.health.node_status import NO_STEP, HostStatus


def with_step(status: HostStatus, step_id: str, step_generation: int, *, was_failing: bool) -> HostStatus:
    if status.rollout in {step_id, NO_STEP}:
        return status
    generation = status.tag.partition("-")[0]
    if not generation.isdecimal() or int(generation) < step_generation:
        return replace(status, rollout=NO_STEP)
    return replace(status, rollout=step_id, works=was_failing or not status.is_failing)
