"""The schedule feature within a node: its timer and its health check."""

from onevalue.features.schedules.old_members import ignored_step
from onevalue.features.schedules.service import Scheduler
from onevalue.node.assembly import Parts
from onevalue.node.feature import Feature
from onevalue.node.options.config import NodeConfig
from onevalue.node.runtime import Runtime
from onevalue.store.state import State


def feature(_config: NodeConfig, _runtime: Runtime, parts: Parts) -> Feature:
    scheduler = Scheduler(parts)

    def step_for_old_member(base: State, state: State) -> str | None:
        return ignored_step(parts.fleet.members(), base, state)

    return Feature(services=[scheduler], checks=[scheduler.problems], write_guards=[step_for_old_member])
