"""Schedules of merging nodes: random ones, and those that have broken earlier designs."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from random import Random
from typing import Any
from unittest.mock import patch

from onevalue.common.types import Generation
from onevalue.store import causal, overrides
from onevalue.store.stage import ROLLOUT
from onevalue.store.stamps import Temporary
from onevalue.store.state import State, context_of
from onevalue.store.temporary import without
from tests.simulation.merging.nodes import Event, Held, Node
from tests.simulation.merging.referee import BrokenError, Referee, plain, rollout_in

INITIAL: Mapping[str, Any] = {"a": 0, "b": 0, "c": {"x": 0, "y": 0}, "d": [1, 2]}

PATHS = (
    *(("a",), ("b",), ("d",), ("e",), ("c",), ("c", "x"), ("c", "y"), ("c", "z"), ("f", "p"), ("f", "q")),
    ("f", "q", "r"),
)

SKEWS_S = {"A": 0.0, "B": -0.040, "C": 0.030, "D": 0.0, "E": 0.500}

KINDS = ("exact", "exact", "exact", "exact", "mixed", "tiny", "closed", "large")
"""Half of the schedules are judged at each step. The others have an old node, tiny bounds, a port that is closed so
that fetching fails, or merged values that are too large.
"""

STEPS = 60


class Cluster:
    """Nodes, the events between them, and the referee.

    Args:
        rng: all chance.
        names: of the nodes, one letter each.
        kind: one of KINDS.
        clocks: all clocks are right.
        first: the value before the first write.
    """

    def __init__(
        self, rng: Random, names: str, kind: str = "exact", *, clocks: bool = True, first: Any = INITIAL
    ) -> None:
        self.rng, self.kind, self.clock, self.log = rng, kind, 1000.0, []
        state = State(Generation(0), first)
        if kind == "exact" and rng.random() < 0.3:
            state = State(Generation(7), first, time=900.0)  # all nodes were upgraded
        old = names[:1] if kind == "mixed" else ""
        whole = kind in {"mixed", "closed"}
        self.nodes = [Node(name, Held(state), name in old, whole, 0.0 if clocks else SKEWS_S[name]) for name in names]
        self.referee = Referee(first, exact=kind == "exact")
        self.referee.whole = kind == "large"
        self.events: list[tuple[Node, Node, Event]] = []
        self._for_s = 60.0 if rng.random() < 0.3 else 0.0
        self._sides = dict.fromkeys(names, 0)
        self._last: dict[str, tuple[Any, Any]] = {}
        self._counter = 0

    def do(self, node: Node, action: Callable[..., Any], *arguments: Any) -> Any:
        """Call a method of a node, and have the referee judge what the node shows then."""
        old = node.current
        result = action(*arguments)
        self.log.append((node.name, action.__name__, node.current.state.tag, node.current.state.text.decode()))
        self.referee.step(node, old)
        return result

    def exchange(self, one: Node, other: Node, *, answered: bool = True) -> None:
        """Give both the state of the other; without an answer, only `other` gets one."""
        if not agreed([one, other]):
            self.do(other, other.take, one.current)
            if answered:
                self.do(one, one.take, other.current)

    def write(self, node: Node, value: Any, for_s: float = 0.0, takes_back: Sequence[Temporary] = ()) -> None:
        """Begin a write."""
        author = self.rng.choice(["ann", "bob", "eve"]) + node.name
        self._last[node.name] = node.current.state.whole, value
        truth = self.referee.write(node, author, value, is_temporary=for_s > 0, is_way_back=bool(takes_back))
        self.do(node, node.begin, value, author, truth, self.clock, for_s, takes_back)

    def take_back(self, node: Node) -> None:
        """Begin the write that takes a temporary write back, as onevalue/temporary does."""
        state = node.current.state
        context = context_of(state)
        stamp = context.stamp(min(context.temporary).path)
        together = [each for each in context.temporary if each.is_of(stamp)]
        self.write(node, without(state.value, together, context.conflicts), takes_back=together)

    def send(self, node: Node) -> None:
        """Send the event of the newest own write to all."""
        event = self.do(node, node.send)
        self.events += [(node, each, event) for each in self.nodes if each is not node]

    def deliver(self, at: int, *, again: bool = False) -> None:
        """Deliver an event, unless something is between the two nodes."""
        sender, receiver, event = self.events[at] if again else self.events.pop(at)
        if self._reaches(sender, receiver) and self.do(receiver, receiver.hear, event):
            if self.kind != "closed" or self.rng.random() < 0.5:
                self.exchange(receiver, sender)
            else:  # the past has not come in time
                self.do(receiver, receiver.take, event.held)

    def step(self) -> None:
        """Do something at random."""
        rng, kind = self.rng, self.rng.random()
        node, other = rng.sample(self.nodes, 2)
        self.clock += rng.choice([0, 1, 1, 5]) / 1000
        if node.under_way is not None and kind < 0.5:
            self.do(node, node.end)
        elif kind < 0.25 and node.up and node.under_way is None:
            self._write_something(node)
        elif kind < 0.45 and node.up and node.unsent is not None:
            self.send(node)
        elif kind < 0.75 and self.events:  # some are lost, and some come again
            at = rng.randrange(len(self.events))
            if rng.random() < 0.8:
                self.deliver(at, again=rng.random() < 0.1)
            else:
                self.events.pop(at)
        elif kind < 0.87 and self._reaches(node, other):
            self.exchange(node, other, answered=rng.random() < 0.8)
        elif kind < 0.91:
            self._sides = {name: rng.choice([0, 0, 1]) for name in self._sides}
        elif node.up and kind < 0.94:
            node.save()
        elif kind < 0.97:
            self._turn(node)

    def _write_something(self, node: Node) -> None:
        state = node.current.state
        if context_of(state).temporary and not state.stage and self.rng.random() < 0.3:
            self.take_back(node)
        else:
            self.write(node, self._new_value(node), for_s=self._for_s if self.rng.random() < 0.3 else 0.0)

    def settle(self, rounds: int = 40) -> None:
        """Heal everything, and have all nodes agree."""
        self._sides = dict.fromkeys(self._sides, 0)
        for node in self.nodes:
            if not node.up:
                self._turn(node)
            if node.under_way is not None:
                self.do(node, node.end)
        for _ in range(rounds):
            if agreed(self.nodes):
                return
            for node in self.nodes:
                self.exchange(node, self.rng.choice([each for each in self.nodes if each is not node]))
        raise BrokenError(
            f"no agreement: {[(node.current.state.tag, node.current.state.context) for node in self.nodes]}"
        )

    def finish(self) -> None:
        """Heal the cluster, and check that it agrees, and that a last write stands as it was written."""
        self.settle()
        if not self.referee.exact:
            self.referee.end(self.nodes)
        elif not rollout_in(self.nodes[0].current.state.whole):
            node = self.nodes[0]
            while context_of(node.current.state).temporary:
                self.take_back(node)
                self.do(node, node.end)
                self.settle()
            self.referee.after_all(node.current.state.whole)
        for _ in range(2):
            node, before = self.rng.choice(self.nodes), sum(each.merged for each in self.nodes)
            self.clock += 0.001
            value = self._new_value(node)
            self.write(node, value)
            self.do(node, node.end)
            self.send(node)
            for at in reversed(range(len(self.events))):  # also what was on its way all the time
                if self.rng.random() < 0.7:
                    self.deliver(at)
            self.settle()
            if {each.current.state.text for each in self.nodes} != {State(Generation(0), value).text}:
                raise BrokenError(f"the last write {value} does not stand: {self.nodes[0].current.state.whole}")
            if sum(each.merged for each in self.nodes) != before:
                raise BrokenError("a write without any other beside it has led to a merge")

    def _reaches(self, one: Node, other: Node) -> bool:
        return one.up and other.up and self._sides[one.name] == self._sides[other.name]

    def _new_value(self, node: Node) -> Any:
        """Return what somebody writes upon the value that a node shows."""
        value, rng, kind = node.current.state.whole, self.rng, self.rng.random()
        self._counter += 1
        if not isinstance(value, dict):
            return {**INITIAL, "a": self._counter}
        if kind < 0.05:
            return self._counter
        old = copied(plain(value))
        if kind < 0.15:
            return {**old, ROLLOUT: {"on": self._counter, "next": {**old, "a": self._counter}}}
        if kind < 0.25 and rollout_in(value):
            return rng.choice([old, value[ROLLOUT]["next"]])
        if kind < 0.32 and node.name in self._last and self._last[node.name][1] == value:
            return plain(self._last[node.name][0])  # an undo
        for _ in range(rng.choice([1, 1, 1, 2, 3])):
            *above, name = rng.choice(PATHS)
            place = old
            for each in above:
                place[each] = place = place[each] if isinstance(place.get(each), dict) else {}
            place[name] = rng.choice([self._counter, self._counter, False, {}, {"x": self._counter}, [self._counter]])
            if rng.random() < 0.25:
                del place[name]
        return old

    def _turn(self, node: Node) -> None:
        """Crash a node, or start it again. An upgrade is a start with the data folder of the old version."""
        if node.up:
            if node.under_way is not None and self.rng.random() < 0.5 and node.disk.state < node.under_way.state:
                node.disk = node.under_way  # its outcome was open, and now it is there
            node.up, node.under_way, node.unsent = False, None, None
            return
        if node.old and self.rng.random() < 0.5:
            node.old = False
        elif not node.old and self.rng.random() < 0.3:
            self._lose_disk(node)
        node.start()
        if self.referee.exact and (gone := node.promised - node.current.truth):
            raise BrokenError(f"{node.name} has lost write {min(gone)} in a crash, though the disk had it")

    def _lose_disk(self, node: Node) -> None:
        """Start a node with what another one tells, which may lack own writes that the rest of the cluster has."""
        others = [each for each in self.nodes if each is not node and not each.old]
        near = [each for each in others if each.up and self._sides[each.name] == self._sides[node.name]]
        if near and any(node.disk.truth <= each.disk.truth for each in others):
            node.disk, node.promised = near[0].current, frozenset()


def copied(value: Any) -> Any:
    """Return a copy whose objects may be changed."""
    return {name: copied(each) for name, each in value.items()} if isinstance(value, dict) else value


def agreed(nodes: list[Node]) -> bool:
    """Return whether all nodes show the same. Nodes that merge also compare the past."""
    digests = {node.current.state.digest for node in nodes if not node.old}
    return len({node.current.state.tag for node in nodes}) == 1 >= len(digests)


@contextmanager
def bounds(kind: str) -> Iterator[None]:
    """Have the bounds that a kind of schedules needs."""
    tiny, size = kind == "tiny", 80 if kind == "large" else overrides.VALUE_SIZE_MAX
    with (
        patch.object(causal, "STAMPS_MAX", 4 if tiny else causal.STAMPS_MAX),
        patch.object(causal, "WRITERS_MAX", 2 if tiny else causal.WRITERS_MAX),
        patch.object(overrides, "VALUE_SIZE_MAX", size),
    ):
        yield


def play(seed: int) -> BrokenError | None:
    """Run a random schedule. Return the promise that it breaks."""
    rng = Random(seed)
    kind, names = rng.choice(KINDS), "ABCDE"[: rng.choice([2, 3, 3, 4, 5])]
    with bounds(kind):
        cluster = Cluster(rng, names, kind, clocks=rng.random() < 0.5)
        try:
            for _ in range(rng.choice([STEPS // 4, STEPS, 2 * STEPS])):
                cluster.step()
            cluster.finish()
        except BrokenError as error:
            error.log = [*cluster.log, kind]
            return error
    return None
