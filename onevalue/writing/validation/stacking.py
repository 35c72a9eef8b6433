"""Decide which overrides stay beneath a write with a TTL.

Bob turns a flag off for four hours, and Ann turns it on for ten seconds. Her override covers his, which then holds
until its own deadline. His stays even if hers lasts longer, because she may end hers early.

Authors play no part. Only the node that accepts the write decides, since the others count down differently. They get
the result in `Intent.keeps`.
"""

from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import replace

from onevalue.common.errors import ConflictError, TooLargeError
from onevalue.common.text.durations import time_left
from onevalue.document.paths import Path, is_within, path_text
from onevalue.document.switches import is_off
from onevalue.document.values import Value
from onevalue.flags.kills import only_takes_away
from onevalue.store.crdt.causal import OVERRIDES_SIZE_MAX
from onevalue.store.crdt.local_writes import Intent, apply_write, positions_of
from onevalue.store.crdt.overrides import Layers, grows_excess, size_of
from onevalue.store.crdt.registers import EMPTY_OBJECT, json_at
from onevalue.store.crdt.stamps import Override, Timer
from onevalue.store.state import State, context_of
from onevalue.writing.ramp_steps import steps_in

COVERED_MAX = 7
"""Maximum number of overrides of one key beneath its newest. Those that would not show again are dropped first."""

COVERED_SIZE_MAX = OVERRIDES_SIZE_MAX // 2
"""Maximum bytes of all covered overrides, so that they leave room for a kill. Switches and kills may exceed it."""

RemainingTime = Callable[[Timer], float]


def full_ttl(timer: Timer) -> float:
    """The remaining time of a timer that nothing counts down."""
    return timer.for_s


def stacked_write(
    base: State, draft: State, writer: str, intent: Intent, remaining_s: RemainingTime, *, force: bool
) -> State:
    """Like `apply_write`, but a write with a TTL covers the overrides of its keys instead of ending them.

    Raises:
        TooLargeError: there is no room for the covered overrides.
        ConflictError: the write cannot cover an override that would have outlasted it.
    """
    replacing = apply_write(base, draft, writer, intent)
    if not intent.for_s or intent.backdated_s:  # a ramp's step replaces the previous step
        return replacing
    stack = _Stack(base, replacing, intent.for_s, remaining_s)
    if not stack.earlier:
        return replacing

    def keeping(overrides: Collection[Override]) -> State:
        return apply_write(base, draft, writer, replace(intent, keeps=positions_of(overrides, base)))

    kept = stack.kept()
    made = keeping(kept)
    lost = stack.uncoverable()
    if not lost and _has_room(base, made):
        return made
    if force or _is_kill(base.value, draft.value, intent.named):
        if grows_excess(Layers.of(base), Layers.of(made)):
            return keeping([*filter(Layers.of(base).is_switch, kept)])
        return made
    if lost:
        raise ConflictError(
            f"this write would end the override of {stack.describe(lost[0])}, because it makes that key an object."
            " End that override first, or use --force"
        )
    showing = [override for override in kept if override in stack.showing]
    made = keeping(showing)
    if showing and not _has_room(base, made):
        raise TooLargeError(
            f"there is no room to keep the override of {stack.describe(showing[0])} beneath this write: covered"
            f" overrides are limited to {COVERED_SIZE_MAX} bytes. End that override first, or use --force"
        )
    return made


class _Stack:
    """The overrides of the keys that a write with a TTL sets. `replacing` is the state in which it has ended them.

    Attributes:
        earlier: those overrides, the newest first. A ramp's step is not among them, since any write ends a ramp.
        showing: those that outlast the write, and all newer overrides of their key.
    """

    def __init__(self, base: State, replacing: State, for_s: float, remaining_s: RemainingTime) -> None:
        before, after = context_of(base).overrides, context_of(replacing).overrides
        self._for_s = for_s
        self._written = {override.path: override.text for override in after - before}
        self._set_keys = {path for path, text in self._written.items() if text != EMPTY_OBJECT}
        ended = (before - after).difference(step.override for step in steps_in(base))
        self.earlier = sorted(ended, key=lambda override: (override.stamp.key, override), reverse=True)
        self._left_s = {override: remaining_s(override.timer) for override in ended}
        self.showing: set[Override] = set()
        covered_for_s: dict[Path, float] = {}
        for override in self.earlier:
            left_s = self._left_s[override]
            if left_s > covered_for_s.get(override.path, for_s):
                covered_for_s[override.path] = left_s
                self.showing.add(override)

    def kept(self) -> list[Override]:
        """Return the overrides that stay beneath the write."""
        kept = []
        depths = Counter[Path]()
        for override in sorted(self.earlier, key=self._importance, reverse=True):
            if self._can_cover(override) and not self._is_replaced(override) and depths[override.path] < COVERED_MAX:
                depths[override.path] += 1
                kept.append(override)
        return kept

    def uncoverable(self) -> list[Override]:
        """Return the overrides that would show again, but must end."""
        return sorted(override for override in self.showing if not self._can_cover(override))

    def describe(self, override: Override) -> str:
        author = override.stamp.author or f"someone on {override.stamp.host}"
        return f"{path_text(override.path)} ({time_left(self._left_s[override])} left, set by {author})"

    def _importance(self, override: Override) -> tuple[bool, bool, float]:
        return override in self.showing, is_off(override.text), self._left_s[override]

    def _can_cover(self, override: Override) -> bool:
        # Bob overrides .a with false, and Ann sets .a.b. In `Layers.visible`, his value would hide her key.
        path = override.path
        if override.text == EMPTY_OBJECT == self._written.get(path):
            return True
        return is_within(path, self._set_keys)

    def _is_replaced(self, override: Override) -> bool:
        """Return whether the write renews an override: it has the same value, and lasts at least as long."""
        return self._written.get(override.path) == override.text and self._left_s[override] <= self._for_s


def _is_kill(old: Value, new: Value, named: Collection[Path]) -> bool:
    return only_takes_away(old, new, [path for path in named if json_at(old, path) == json_at(new, path)])


def _has_room(base: State, state: State) -> bool:
    before, after = Layers.of(base), Layers.of(state)
    size = _covered_size(after)
    return not grows_excess(before, after) and (size <= COVERED_SIZE_MAX or size <= _covered_size(before))


def _covered_size(layers: Layers) -> int:
    return size_of(override for override in layers.covered if not layers.is_switch(override))
