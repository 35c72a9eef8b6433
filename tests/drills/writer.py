"""Write through one node continuously, and record which writes were acknowledged, rejected or indeterminate."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from http.client import HTTPException
from threading import Event, Lock, Thread

from tests.drills.records import Written
from tests.lab.nodes import NodeProcess

PAUSE_S = 0.05
PAUSE_AFTER_ERROR_S = 0.2
WRITES_MAX = 5000
"""A writer stops after this many writes, because the checks rely on the history, which holds 10,000 states."""


@dataclass
class Writes:
    """The outcomes of writes.

    Attributes:
        acknowledged: in the order of the responses.
        refused: the number of rejections, by status.
        refusal: the node's message for the latest rejection.
        indeterminate: writes whose outcome is unknown, or that reached no node.
    """

    acknowledged: list[Written] = field(default_factory=list)
    refused: dict[int, int] = field(default_factory=dict)
    refusal: str = ""
    indeterminate: int = 0

    def write(self, node: NodeProcess, value: int) -> bool:
        """Attempt and record one write. Return whether it was acknowledged."""
        try:
            response = node.request("PUT", "/v1/value", value)
            document = response.json()
        except OSError, HTTPException, ValueError:
            self.indeterminate += 1
            return False
        if response.status != 200:
            self.refused[response.status] = self.refused.get(response.status, 0) + 1
            self.refusal = f"{response.status} {document.get('detail')}"
            return False
        self.acknowledged.append(Written(document["generation"], document["value"], document["tag"], node.name))
        return True


class Writer(Thread):
    """Writes through one node until `end`, each value once.

    Args:
        node: the node to write to.
        values: numbers that no other writer uses.
    """

    def __init__(self, node: NodeProcess, values: Iterator[int]) -> None:
        super().__init__(name=f"writer at {node.name}", daemon=True)
        self.writes = Writes()
        self.node = node
        self._values = values
        self._ended = Event()
        self.in_request = Lock()

    def end(self) -> Writes:
        self._ended.set()
        self.join()
        return self.writes

    def run(self) -> None:
        pause_s = PAUSE_S
        for _ in range(WRITES_MAX):
            if self._ended.wait(pause_s):
                return
            with self.in_request:
                pause_s = PAUSE_S if self.writes.write(self.node, next(self._values)) else PAUSE_AFTER_ERROR_S
