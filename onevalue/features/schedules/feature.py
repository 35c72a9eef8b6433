"""The schedule feature within a node: its timer and its health check."""

from onevalue.features.schedules.service import Scheduler
from onevalue.node.assembly import Parts
from onevalue.node.feature import Feature
from onevalue.node.options.config import NodeConfig
from onevalue.node.runtime import Runtime


def feature(_config: NodeConfig, _runtime: Runtime, parts: Parts) -> Feature:
    scheduler = Scheduler(parts)
    return Feature(services=[scheduler], checks=[scheduler.problems])
