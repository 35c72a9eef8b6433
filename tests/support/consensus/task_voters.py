"""Task voters in memory and in virtual time, which call each other directly."""

from collections.abc import Coroutine, Sequence
from random import Random
from typing import Any

from twisted.internet.defer import Deferred, fail
from twisted.internet.error import ConnectError
from twisted.python.failure import Failure

from onevalue.features.tasks.register import Run, TaskRequest
from onevalue.features.tasks.service import Tasks
from onevalue.simulation.clock import Clock, NodeClock
from onevalue.simulation.disk import Disk


class TaskCluster:
    """Nodes n1, n2 and so on, all of them voters at first. It is also the `Calls` of each."""

    def __init__(self, seed: int = 0, voters: int = 3) -> None:
        self.clock = Clock()
        self.rng = Random(seed)
        self.voters = [f"n{number + 1}" for number in range(voters)]
        self.disks = {name: Disk(self.rng) for name in self.voters}
        self.nodes: dict[str, Tasks] = {}
        self._clocks: dict[str, NodeClock] = {}
        for name in self.voters:
            self.start(name)
        self.wait(3)

    def start(self, name: str, voters: Sequence[str] = (), **options: Any) -> None:
        self.kill(name)
        clock = self._clocks[name] = NodeClock(self.clock)
        node = self.nodes[name] = Tasks(
            reactor=clock,
            wall_clock=clock.wall_clock,
            name=name,
            voters=voters or self.voters,
            journal=self.disks.setdefault(name, Disk(self.rng)).open(clock),
            calls=self,
            rng=self.rng,
            new_id=lambda: self.rng.randbytes(8).hex(),
            **options,
        )
        node.startService()

    def kill(self, name: str) -> None:
        if self.nodes.pop(name, None) is not None:
            self._clocks[name].is_dead = True

    def call(self, name: str, body: bytes, *, once: bool = False) -> Deferred[bytes]:  # noqa: ARG002  # no connections
        return Deferred.fromCoroutine(self.nodes[name].receive(body)) if name in self.nodes else fail(ConnectError())

    def is_present(self, name: str) -> bool:
        return name in self.nodes

    def wait(self, seconds: float) -> None:
        self.clock.run_until(self.clock.now + seconds)

    def result[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Advance time until a coroutine has finished, and return its result."""
        results: list[Any] = []
        Deferred.fromCoroutine(coroutine).addBoth(results.append)
        while not results:
            self.wait(0.1)
        if isinstance(results[0], Failure):
            results[0].raiseException()
        found: T = results[0]
        return found

    def begin(self, task: str, at: str = "n1", **fields: Any) -> Run | None:
        return self.result(self.nodes[at].ask(TaskRequest("begin", task, self.rng.randbytes(6).hex(), **fields)))

    def listed(self, at: str) -> list[str]:
        return sorted(self.result(self.nodes[at].all()))
