"""Clients that hand their stranded writes to a few other nodes, across any partition, and sometimes replay them."""

from collections.abc import Callable
from random import Random

from onevalue.common.errors import NotReadyError
from onevalue.common.protocol.hand_offs import SPREAD_TIME_S, Reach
from onevalue.replication.hand_offs import HandOffError
from onevalue.simulation.cluster import Cluster, SimNode
from onevalue.store.state import State
from tests.simulation.upgrade import is_old

RECEIVERS = 2  # the other URLs of a client
DELAY_MAX_S = 3.0
REPLAYS = 0.3  # the share of hand-offs that a node gets twice
REPLAY_DELAY_MAX_S = 30.0


class HandingClients:
    """Check that a node has what it has accepted, and that a replay changes nothing.

    The other checkers then verify that hand-offs break no guarantee.

    Attributes:
        news: how many hand-offs have changed their receiver's state.
    """

    def __init__(self, cluster: Cluster, report_violation: Callable[[str], None]) -> None:
        self.news = 0
        self._cluster = cluster
        self._report_violation = report_violation
        self._rng = Random(f"{cluster.seed} hand-offs")

    def written(self, node: SimNode, state: State) -> None:
        if is_old(node):
            return

        def hand_off(is_stranded: bool) -> None:
            if is_stranded:
                node.clock.callLater(0, self._send, node, state)

        until = node.clock.seconds() + SPREAD_TIME_S
        node.parts.hand_offs.await_spread(state, self._rng.choice([*Reach]), until, hand_off)

    def _send(self, origin: SimNode, state: State) -> None:
        signed_state = origin.parts.hand_offs.sign(state)
        others = [node for node in self._cluster.nodes if node is not origin and not is_old(node)]
        for node in self._rng.sample(others, min(RECEIVERS, len(others))):
            delay_s = DELAY_MAX_S * self._rng.random() ** 4  # mostly short
            self._cluster.clock.call(delay_s, node.clock, self._arrive, node, state, signed_state)

    def _arrive(self, node: SimNode, state: State, signed_state: str) -> None:
        before = node.current
        if not _accepts(node, signed_state):
            return
        self.news += node.current != before
        if node.current < state:
            self._report_violation(f"{node.name} accepted the hand-off of {state.tag}, but has {node.current.tag}")
        if self._rng.random() < REPLAYS:
            delay_s = self._rng.uniform(0, REPLAY_DELAY_MAX_S)
            self._cluster.clock.call(delay_s, node.clock, self._replay, node, state, signed_state)

    def _replay(self, node: SimNode, state: State, signed_state: str) -> None:
        before = node.current
        if _accepts(node, signed_state) and node.current != before:
            self._report_violation(f"a replay of {state.tag} took {node.name} from {before.tag} to {node.current.tag}")


def _accepts(node: SimNode, signed_state: str) -> bool:
    if not node.service.running:
        return False
    try:
        node.parts.hand_offs.receive(signed_state, node.clock.seconds())
    except HandOffError, NotReadyError:
        return False
    return True
