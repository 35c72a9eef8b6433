"""Replication: how a new value reaches all nodes. Start with `core.Spread`, which makes all decisions."""

from onevalue.replication.core import Spread
from onevalue.replication.rumours import Rumour
from onevalue.replication.sync_messages import PushOutcome

__all__ = ["PushOutcome", "Rumour", "Spread"]
