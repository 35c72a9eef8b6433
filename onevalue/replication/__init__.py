"""Replication: how a new value reaches all nodes. Start with `core.Replicator`, which makes all decisions."""

from onevalue.replication.core import Replicator
from onevalue.replication.rumours import Rumour
from onevalue.replication.sync_messages import PushOutcome

__all__ = ["PushOutcome", "Replicator", "Rumour"]
