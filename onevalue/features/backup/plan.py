"""Decide what a restore writes.

A backup is a replica that was offline, so it is merged like one: its keys keep their stamps, and lose against every
later write, whenever the host that has that write returns. One write on top of the merge ends the expired overrides.
That write stamps no key, unless it overwrites later changes.
"""

from collections.abc import Iterator, Mapping
from math import ceil
from typing import NamedTuple

from onevalue.common.errors import SchemaError
from onevalue.common.types import Generation
from onevalue.document.paths import path_text
from onevalue.document.values import Value, is_same
from onevalue.store.countdown import timer_id
from onevalue.store.crdt.local_writes import Intent
from onevalue.store.crdt.merging import merge
from onevalue.store.crdt.overrides import Layers, ttl_note
from onevalue.store.crdt.stamps import TICK_S, Override
from onevalue.store.crdt.undo_layers import UNWRITTEN
from onevalue.store.state import State, context_of


class Plan(NamedTuple):
    """The write that restores a backup. `saved` is the backup's value, without the overrides that have expired."""

    draft: State
    intent: Intent
    saved: Value
    writes: bool


def plan_restore(base: State, saved: State, left_s: Mapping[str, float], now: float, *, overwrite: bool) -> Plan:
    """Plan a restore onto `base`. `left_s` has the seconds until the deadline of each saved timer, by `timer_id`."""
    live = frozenset(each for each in context_of(saved).overrides if left_s[timer_id(each.timer)] > 0)
    if live and base.is_strict:
        raise SchemaError("the backup has overrides, which a strict cluster cannot expire. Restore it without --voters")
    wanted, start = Layers(saved.view.permanent, live), base
    can_merge = not (base.is_strict or saved.is_strict or saved.epoch < base.epoch)
    if can_merge:
        is_running = base.stage and saved.stage and base.stage.key == saved.stage.key
        start = merge(base, saved if is_running else saved.without_stage)
    old, held = context_of(base).overrides, context_of(start).overrides
    if overwrite or not (can_merge or base.count):
        layers = wanted._replace(overrides=frozenset(each if each in held else _renewed(each, left_s) for each in live))
    else:
        timers = {*context_of(base).timers, *(each.timer for each in live)}
        layers = Layers(start.view.permanent, frozenset(each for each in held if each.timer in timers))
    is_unchanged = is_same(layers.visible, start.value)  # rewriting the value would end a running rollout
    founded = 0.0 if base.count else max(now, context_of(saved).founded + TICK_S)
    return Plan(
        State(Generation(0), start.whole if is_unchanged else layers.visible),
        Intent(restores=layers, sets_stage=is_unchanged, onto=start, founded=founded),
        wanted.visible,
        not (base.count and is_same(layers.permanent, base.view.permanent) and layers.overrides == old),
    )


def _renewed(override: Override, left_s: Mapping[str, float]) -> Override:
    for_s = float(ceil(left_s[timer_id(override.timer)]))
    return override._replace(stamp=UNWRITTEN, until=for_s, for_s=for_s)


def notes_on(base: State, saved: State, result: State, left_s: Mapping[str, float]) -> Iterator[str]:
    """Yield the effects of a restore that the value does not show."""
    old, backed_up, new = (context_of(each).overrides for each in (base, saved, result))
    for each in sorted((old ^ new) | (backed_up - old - new)):
        remaining_s, subject = left_s.get(timer_id(each.timer), each.for_s), f"the override of {path_text(each.path)}"
        if each in new:
            step_s = next((each for each in (86400, 3600, 60) if remaining_s >= 10 * each), 1)
            yield f"{subject} returns {ttl_note(max(1, round(remaining_s / step_s)) * step_s)}"
        elif each in old or remaining_s <= 0:
            yield f"{subject} {'ends' if each in old else 'has expired since the backup'}"
    if result.stage is None and (base.stage or saved.stage):
        yield "the running rollout ends" if base.stage else "the backup's pending rollout is dropped; start it again"
