"""Writes of single keys in a campaign: each host has its own switch, three levels deep, so no two writes conflict.

Every acknowledged change must therefore be in the final value, whatever the partitions and crashes were. The only
exceptions are the limits that docs/guarantees.md states for an upgrade.
"""

from onevalue.document.paths import Path
from onevalue.document.values import Value, canonical
from onevalue.simulation.cluster import Host, SimNode
from onevalue.store.crdt.merging import BEGINNING_S
from onevalue.store.crdt.registers import overlay, value_at
from onevalue.store.state import State, context_of
from tests.simulation.upgrade import UpgradingCluster, converted, is_old


class Parts:
    """The switch of each host, and its expected value."""

    def __init__(self, cluster: UpgradingCluster) -> None:
        self._cluster = cluster
        self._number = 0
        self._acknowledged: dict[Host, dict[Path, tuple[int, State]]] = {}  # the last change of each switch
        self._clusters: set[float] = set()  # the ids in two-level contexts
        self._switched_early = False

    def next_change(self, node: SimNode) -> tuple[Path, int]:
        """Return the path of this node's switch, and a number that no switch had before.

        All switches share their first two names, except while an upgrade keeps the node's context two-level.
        """
        self._number += 1
        if self._cluster.has_upgrade and not context_of(converted(node.current)).is_deep:
            return ("hosts", node.name, "switch"), self._number
        return ("fleet", "switches", node.name), self._number

    def changed(self, node: SimNode, value: Value, path: Path, number: int) -> Value:
        """Return the value with a changed switch. Call this when the node carries out the write."""
        if (old := {host.name for host in self._cluster.old_hosts}) and not is_old(node):
            known = (
                *node.parts.membership.members(),
                *(node.parts.membership.lost() if node.current.generation else ()),
            )
            self._switched_early |= old.isdisjoint(member.name for member in known)
        return overlay(value, {path: canonical(number)})

    def acknowledged(self, host: Host, path: Path, number: int, state: State) -> None:
        """Expect this number or a later one at the path."""
        state = converted(state)
        self._acknowledged.setdefault(host, {})[path] = number, state
        if not context_of(state).is_deep:
            self._clusters.add(context_of(state).cluster)

    def wiped(self, host: Host) -> None:
        """Expect nothing of a host that lost its disk: no other node may have received its last change."""
        self._acknowledged.pop(host, None)

    def unsettled(self) -> str | None:
        """Return which acknowledged change is missing, as a sentence; None if none is."""
        for host, changes in self._acknowledged.items():
            for path, (number, state) in changes.items():
                if host.node is None or self._may_be_lost(state):  # a host that is down may have it only on its disk
                    continue
                for node in self._cluster.nodes:
                    held = value_at(node.current.value, path)
                    if not isinstance(held, int) or held < number:
                        found = held if isinstance(held, int) else "nothing"
                        return f"{host.name} acknowledged .{'.'.join(path)}={number}, and {node.name} holds {found}"
        return None

    def _may_be_lost(self, write: State) -> bool:
        # A node that knew of no old one has made the context deep, and old nodes cannot merge that.
        if self._switched_early and write.generation <= self._cluster.old_generation:
            return True
        context = context_of(write)
        if not self._cluster.has_upgrade or context.is_deep:
            return False
        # Two-level contexts with distant first writes count as different clusters, and one of them wins whole.
        return any(abs(cluster - context.cluster) > BEGINNING_S for cluster in self._clusters)
