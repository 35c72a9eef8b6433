"""Two-level contexts must equal those of release acaf664, because its nodes compare digests with today's."""

from dataclasses import replace
from itertools import count
from random import Random
from typing import Any, NamedTuple

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.document.values import Value, canonical
from onevalue.store.crdt.local_writes import Intent, after_expiry, apply_write
from onevalue.store.crdt.merging import merge
from onevalue.store.crdt.registers import overlay
from onevalue.store.state import State, context_of, with_context
from tests.support.releases import TWO_LEVEL, module_of

SEEDS, STEPS, WRITERS = 50, 40, ("a~0000", "b~0000", "c~0000")

TEXTS = (b"", *map(canonical, (0, 1, False, "x", [1], {}, {"p": 1}, {"p": {"q": 2}, "q": 3})))
"""What a write puts at a path; b"" removes it."""


class Pair(NamedTuple):
    """One state, as each release has derived it."""

    new: State
    old: Any


class TwoLevelDigestTests(SynchronousTestCase):
    """Both releases play the same random schedules."""

    def setUp(self) -> None:
        """Import the old release."""
        self.merging, self.temporary = module_of(TWO_LEVEL, "store.merging"), module_of(TWO_LEVEL, "store.temporary")
        self.old_state = module_of(TWO_LEVEL, "store.state").State

    def test_writes_ttls_and_merges(self) -> None:
        """Every step gives the same digest. The schedules include conflicts, expiries and wrong clocks."""
        seen: set[str] = set()
        for seed in range(SEEDS):
            rng, clock = Random(seed), count(1.7e9, 0.25)
            first = Pair(with_context(State(Generation(0), {})), self.merging.rooted(self.old_state(0, {})))
            held = dict.fromkeys(WRITERS, first)
            for step in range(STEPS):
                writer, other = rng.sample(WRITERS, 2)
                base, time = held[writer], next(clock) + rng.choice((0, 0, 0, 0, -2, 20))
                if rng.random() < 0.45:
                    kind, pair = "merge", self.merged(base, held[other])
                elif context_of(base.new).temporary and rng.random() < 0.4:
                    kind, pair = "expiry", self.expired(base, writer, time)
                else:
                    path = tuple(rng.choices("pqr", k=rng.choice((1, 2, 2, 3))))
                    value = overlay(base.new.value, {path: rng.choice(TEXTS)})
                    kind, pair = "write", self.written(base, writer, time, value, rng.choice((0.0, 0.0, 60.0)))
                where = f"seed {seed}, step {step}: {kind}"
                assert pair.new.context_text == pair.old.past_text, where
                assert pair.new.digest == pair.old.digest, where
                held[writer] = pair
                seen.add(f"{kind} with conflicts" if context_of(pair.new).conflicts else kind)
        assert len(seen) == 6, seen

    def drafts(self, base: Pair, writer: str, time: float, new: Value, old: Value) -> Pair:
        """Return the next state with these values, without a context."""
        generation = Generation(base.new.generation + 1)
        return Pair(
            State(generation, new, writer[0], time, "ann"), self.old_state(generation, old, writer[0], time, "ann")
        )

    def written(self, base: Pair, writer: str, time: float, value: Value, for_s: float) -> Pair:
        """Write a value, with a TTL unless `for_s` is 0."""
        new, old = self.drafts(base, writer, time, value, value)
        return Pair(
            apply_write(base.new, new, writer, Intent(for_s=for_s)),
            self.merging.built(base.old, old, writer, for_s=for_s),
        )

    def expired(self, base: Pair, writer: str, time: float) -> Pair:
        """Expire the oldest TTL, as the writer of each release does."""
        timer, past = min(context_of(base.new).timers), base.old.past
        due = [each for each in past.temporary if (each.generation, each.writer) == timer[:2]]
        values = after_expiry(base.new, timer), self.temporary.without(base.old.value, due, past.lost)
        new, old = self.drafts(base, writer, time, *values)
        stamp = self.temporary.way_back(past, due, old.generation, writer, old.author)
        return Pair(
            apply_write(base.new, new, writer, Intent(expires=timer)),
            self.merging.built(base.old, old, writer, {each.path: stamp for each in due}, at=stamp.time),
        )

    def merged(self, one: Pair, other: Pair) -> Pair:
        """Merge two states, without what came after the old release: possible losses, and one more generation."""
        new, old = merge(one.new, other.new), self.merging.joined(one.old, other.old)
        big = max(one.new, other.new)
        is_ambiguous = big.generation in context_of(new).versions.values() and any(
            side == big and side.is_merged for side in (one.new, other.new)
        )
        if is_ambiguous and new.generation == old.generation + 1:
            new = new.changed(generation=old.generation, time=old.time)
        return Pair(new.changed(context=replace(context_of(new), possible_losses={})), old)
