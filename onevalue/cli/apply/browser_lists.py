"""Resolve a conflict in a list `browser_flags` name by name. The list keeps the form that it has in the cluster."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from onevalue.cli.apply.plan import Action, Policy, Step
from onevalue.document.paths import ABSENT
from onevalue.flags.browser_flags import is_browser_list, listed_in
from onevalue.flags.shapes import BROWSER_FLAGS
from onevalue.store.crdt.rebasing import overlaps


def with_merged_lists(steps: Sequence[Step], policy: Policy) -> list[Step]:
    """Call this only for a plan that has a base."""
    return [_merged(step) if _can_merge(step, policy) else step for step in steps]


def _can_merge(step: Step, policy: Policy) -> bool:
    # A name that an override or a cancelled job has added must not pass for a permanent change by hand.
    if step.action is not Action.CONFLICT or overlaps([*policy.held, *policy.stale], [step.path]):
        return False
    return all(side is ABSENT or is_browser_list(side, step.path) for side in (step.live, step.file, step.base))


def _merged(step: Step) -> Step:
    live = _names(step.live)
    file = _names(step.file)
    base = _names(step.base)
    added = sorted(file - base - live)
    removed = sorted((base - file) & live)
    if not added and not removed:
        return replace(step, action=Action.KEEP)
    if step.live is ABSENT:
        return replace(step, action=Action.ADD, file=added)
    kept = [name for name in step.live if name not in removed]
    if isinstance(step.live, list):
        return replace(step, action=Action.CHANGE, file=kept + added)
    entries = {name: step.live[name] for name in kept}
    return replace(step, action=Action.CHANGE, file=entries | dict.fromkeys(added, True))


def _names(given: Any) -> set[str]:
    return {name for (name,) in listed_in({BROWSER_FLAGS: given}, ())}
