"""Writes of single keys in a campaign: each host has its own switch, three levels deep, so no two writes conflict.

Every acknowledged change must therefore be in the final value, whatever the partitions and crashes were.
"""

from onevalue.document.paths import Path
from onevalue.document.values import Value, canonical
from onevalue.replication.anti_entropy.patch_responses import PATCHED_SIZE_MIN
from onevalue.replication.events.payloads import EVENT_SIZE_MAX
from onevalue.simulation.cluster import Host, SimNode
from onevalue.store.crdt.registers import overlay, value_at
from tests.simulation.upgrade import UpgradingCluster


class Parts:
    """The switch of each host, and its expected value."""

    def __init__(self, cluster: UpgradingCluster) -> None:
        self._cluster = cluster
        self._number = 0
        self._acknowledged: dict[Host, dict[Path, int]] = {}  # the last change of each switch

    def next_change(self, node: SimNode) -> tuple[Path, int]:
        """Return the path of this node's switch, and a number that no switch had before."""
        self._number += 1
        return ("fleet", "switches", node.name), self._number

    def changed(self, value: Value, path: Path, number: int, *, is_large: bool) -> Value:
        """Set a switch. A large change fits in no event, and makes the document so large that nodes fetch patches."""
        changes = {path: canonical(number)}
        if is_large:
            changes["fleet", "notes", path[-1]] = canonical(str(number).ljust(EVENT_SIZE_MAX))
            changes["fleet", "padding"] = canonical("x" * PATCHED_SIZE_MIN)
        return overlay(value, changes)

    def acknowledged(self, host: Host, path: Path, number: int) -> None:
        self._acknowledged.setdefault(host, {})[path] = number

    def wiped(self, host: Host) -> None:
        """Expect nothing of a host that lost its disk: no other node may have received its last change."""
        self._acknowledged.pop(host, None)

    def unsettled(self) -> str | None:
        """Describe a missing acknowledged change, or return None."""
        for host, changes in self._acknowledged.items():
            for path, number in changes.items():
                if host.node is None:  # the only copy may be on the disk of a stopped host
                    continue
                for node in self._cluster.nodes:
                    held = value_at(node.current.value, path)
                    if not isinstance(held, int) or held < number:
                        found = held if isinstance(held, int) else "nothing"
                        return f"{host.name} acknowledged .{'.'.join(path)}={number}, and {node.name} holds {found}"
        return None
