"""The schedule feature within a node: its timer and its health check."""

from onevalue.features.schedules.old_members import ignored_step
from onevalue.features.schedules.service import Scheduler
from onevalue.node.assembly import Parts
from onevalue.node.feature import Feature
from onevalue.node.options.config import NodeConfig
from onevalue.node.runtime import Runtime


def feature(_config: NodeConfig, _runtime: Runtime, parts: Parts) -> Feature:
    scheduler = Scheduler(parts)
    return Feature(
        services=[scheduler],
        checks=[scheduler.problems],
        write_guards=[lambda base, state: ignored_step(parts.fleet.members(), base, state)],
    )
