"""Plants bugs into the merging of states, to see that the referee finds them."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Any
from unittest.mock import patch

from onevalue.replication.bases import Bases, Basis
from onevalue.store import merging
from onevalue.store.causal import CausalContext
from onevalue.store.stamps import Stamp
from onevalue.store.state import State, context_of
from tests.simulation.merging import nodes
from tests.simulation.merging.nodes import Node
from tests.simulation.merging.referee import BrokenError
from tests.simulation.merging.schedules import play

_joined, _newer, _take, _start = merging.merge, merging._newer, Node.take, Node.start


@dataclass(frozen=True)
class Bug:
    """What is replaced, and by what. Not all bugs are found quickly."""

    target: Any
    name: str
    instead: Any
    is_quick: bool = True


def _without_generation(one: State, other: State) -> State:
    made = _joined(one, other)
    return made if made in {one, other} else made.changed(generation=max(one, other).generation)


def _newer_by_number(small: State, big: State, path: Any) -> State:
    """Compare who wrote more often."""

    def timeless(side: State) -> State:
        stamps = {each: stamp._replace(time=0.0) for each, stamp in context_of(side).stamps.items()}
        return side.changed(context=replace(context_of(side), stamps=stamps))

    return small if _newer(timeless(small), timeless(big), path).text == small.text else big


def _save_at_once(self: Node) -> None:
    self.disk = self.current


def _same_name(self: Node) -> None:
    self.starts = 0
    _start(self)


def _way_back_of_now(context: CausalContext, _: object, generation: int, writer: str, author: str) -> Stamp:
    return Stamp(context.time_after(0.0) + 1.0, generation, writer, author)


BUGS: dict[str, Bug] = {
    "the larger state wins whole": Bug(merging, "merge", max),
    "a lost change is not named": Bug(merging, "_newly_lost", lambda *_: frozenset()),
    "a lost change is forgotten at the next merge": Bug(merging, "_still_lost", lambda *_: frozenset()),
    "a lost change is named for ever": Bug(merging, "_overlaps", lambda *_: False),
    "a merged state has no generation of its own": Bug(merging, "merge", _without_generation),
    "an event leaves out what else has changed": Bug(
        Bases, "basis_of", lambda self, _: Basis(self._shared.digest, self._start)
    ),
    "the disk takes a learnt state too soon": Bug(Node, "save", _save_at_once),
    "a forgotten writer was never seen": Bug(
        CausalContext, "_has", lambda self, writer, generation: generation <= self.seen.get(writer, 0), is_quick=False
    ),
    "a write takes the time of its clock": Bug(CausalContext, "time_after", lambda _, clock: clock, is_quick=False),
    "a host has the same name after it lost its disk": Bug(Node, "start", _same_name, is_quick=False),
    "who wrote more often wins": Bug(merging, "_newer", _newer_by_number),
    "an ended rollout goes on": Bug(merging, "_has_ended_stage", lambda *_: False, is_quick=False),
    "an event names the tag of its base, and not its past": Bug(CausalContext, "digest", lambda _, tag: tag),
    "parts at any depth are mixed": Bug(merging, "DEPTH_MAX", 99, is_quick=False),
    "a way back counts as a change of now": Bug(nodes, "way_back", _way_back_of_now, is_quick=False),
    "what should go back is forgotten": Bug(merging, "still_there", lambda *_: frozenset()),
    "two clusters are mixed": Bug(merging, "BEGINNING_S", 1e9, is_quick=False),
}
"""Two of the others are found by the stories of test_merging.py alone."""


def find(name: str, seeds: Iterable[int], run: Callable[[int], BrokenError | None] = play) -> int | None:
    """Return the first seed that finds a bug; None if none does."""
    bug = BUGS[name]
    with patch.object(bug.target, bug.name, bug.instead):
        return next((seed for seed in seeds if run(seed) is not None), None)
