"""Changes of parts in a campaign: each host has a switch of its own, so that no two people change the same one.

So all acknowledged changes must stand in the end, whatever the cuts and crashes were.
"""

from collections.abc import Mapping

from onevalue.simulation.cluster import Cluster, Host
from onevalue.store.json_values import Value
from onevalue.store.merging import BEGINNING_S
from onevalue.store.state import State


class Parts:
    """The switches of all hosts, and what each must be."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._number = 0
        self._told: dict[str, tuple[int, State]] = {}  # by host: the last change that was acknowledged

    def next_change(self, host: Host) -> tuple[int, Mapping[str, Value]]:
        """Return a number that no switch had before, and the members that a change of this host's switch sets."""
        self._number += 1
        return self._number, {host.name: self._number}

    def acknowledged(self, host: Host, number: int, state: State) -> None:
        """Expect this number or a later one of the host."""
        self._told[host.name] = number, state

    def wiped(self, host: Host) -> None:
        """Expect nothing of a host that lost its disk: nobody else may have heard of its last change."""
        self._told.pop(host.name, None)

    def unsettled(self) -> str | None:
        """Return which acknowledged change is not there, as a sentence; None if all are."""
        running = [host.name for host in self._cluster.hosts if host.node is not None]  # others may have it on disk
        for node in self._cluster.nodes:
            value, context = node.current.value, node.current.context
            for name in (name for name in running if name in self._told):
                number, state = self._told[name]
                assert context is not None
                assert state.context is not None
                if abs(context.cluster - state.context.cluster) > BEGINNING_S:
                    continue  # two clusters have met, and one of them stands whole
                held = value.get(name) if isinstance(value, dict) else None
                if not isinstance(held, int) or held < number:
                    return f"{name} acknowledged {number}, and {node.name} holds {held}"
        return None
