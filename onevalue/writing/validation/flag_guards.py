"""Refuse writes that would break a flag or its audience, or use up what all teams share.

The checks visit only the keys that a write changes. None objects to flipping a switch that exists permanently.
A flag that already has a problem is not protected, so that it can be corrected step by step.
"""

from collections.abc import Iterator
from functools import cache
from itertools import starmap
from typing import Any

from onevalue.common.errors import ConflictError
from onevalue.common.text.wording import first_few
from onevalue.document.diffs import differences, within_objects
from onevalue.document.paths import Path, find, path_text
from onevalue.document.switches import switched_off
from onevalue.document.values import Value, is_same
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.flag_audience import FlagAudience, segments_named_by
from onevalue.flags.audiences.rules import Rule
from onevalue.flags.audiences.splits import fields_of, split_of, split_problem
from onevalue.flags.export.key_tree import rules_of
from onevalue.flags.flagd.definitions import faults_of, missing_variant
from onevalue.flags.flagd.limits import constant_when_off, exceeded_limit, unwrapped_rules
from onevalue.flags.flagd.rules import Rules, shown_name
from onevalue.flags.invisible_keys import invisible_key
from onevalue.flags.lint.names import swallowed_exclusion
from onevalue.flags.lint.near_misses import has_only_flag_fields, is_almost_flag, not_a_flag
from onevalue.flags.long_paths import long_path, too_many_deep_keys
from onevalue.flags.review.affected_keys import affected_objects, changed_keys
from onevalue.flags.shapes import (
    AUDIENCE,
    DISABLED_FOR,
    ENABLED_FOR,
    FLAGD,
    GROUP,
    SPLIT,
    is_flag,
    keys_in,
    kind_of,
    segment_path,
)
from onevalue.store.crdt.overridden_keys import overridden_keys
from onevalue.store.crdt.overrides import Layers
from onevalue.store.crdt.registers import is_broken_flag, json_at, merges_as_flag, value_at
from onevalue.store.state import State, context_of

KEYS_SHOWN_MAX = 10
_ATTEMPTS_AT_OFF = {"off", "false", "no", "0"}  # as `enabled`, these turn a flag off, which is what their author wants


def served_values(base: State, state: State) -> list[tuple[Value, Value]]:
    """Return the value before and after a write, and the same for the hosts in a rollout's stage."""
    if state.stage is None:
        return [(base.value, state.value)]
    is_running = base.stage is not None and base.stage.id == state.stage.id
    return [(base.value, state.value), (base.newest if is_running else base.value, state.newest)]


def present_and_later_values(base: State, state: State) -> list[tuple[Value, Value]]:
    """Return `served_values`, and the same for the time when all overrides have expired."""
    values = served_values(base, state)
    if context_of(state).overrides:
        values.append((Layers.of(base).permanent, Layers.of(state).permanent))
    return values


def new_invisible_key(base: State, state: State) -> str | None:
    """Return a refusal for a new key with an invisible character. A key beneath an override is not new."""
    for old, new in served_values(base, state):
        if refusal := invisible_key(old, new, [base.value, base.newest, base.view.permanent]):
            return refusal
    return None


def new_long_path(base: State, state: State) -> str | None:
    """Return a refusal for new keys whose paths are too long. A key beneath an override is not new."""
    documents = [base.value, base.newest, base.view.permanent]
    for old, new in served_values(base, state):
        if refusal := long_path(old, new, documents) or too_many_deep_keys(old, new):
            return refusal
    return None


# Flags that programs would lose ---------------------------------------------------------------------------------------


def broken_flag(base: State, state: State) -> str | None:
    """Return a refusal if a write breaks a valid flag, at once or when an override expires."""
    for old, new in served_values(base, state):
        rules = rules_of(old), rules_of(new)
        for path, before, after, _ in affected_objects(old, new):
            if not isinstance(before, dict):
                continue
            if why := _damage(path, before, after, *rules):
                return f"this write would break the flag {_shown(path)}: {why}"
    if state.context is None or not state.context.overrides:
        return None
    changed = [override.path for override in Layers.of(base).overrides ^ Layers.of(state).overrides]
    paths = _with_ancestors(changed)
    for path in sorted(paths | {path for path, _, _ in changed_keys(base.value, state.value)}):
        why = _damage_by_expiry(state, path)
        if why and not _damage_by_expiry(base, path) and not _was_broken(base, path):
            return f"the flag {_shown(path)} would break when an override expires: {why}"
    return None


def _damage(path: Path, old: Any, new: Any, old_rules: Rules, new_rules: Rules) -> str:
    was, kind = kind_of(old, path), kind_of(new, path)
    if was is AUDIENCE and kind is GROUP and "enabled" in new:
        return "`enabled` needs `enabled_for`. Keep an empty one permanently, or remove the whole flag"
    is_remnant = kind is GROUP and not new.keys().isdisjoint(("state", "variants", "defaultVariant"))
    if was is not FLAGD or not (kind is FLAGD or is_remnant) or any(faults_of(old, old_rules)):
        return ""
    if fault := next(faults_of(new, new_rules), ""):
        return fault
    return "" if old is new or missing_variant(old, old_rules) else missing_variant(new, new_rules)


def _damage_by_expiry(state: State, path: Path) -> str:
    flag = find(state.value, path)
    if not is_flag(flag, path):
        return ""
    permanent, overrides = Layers.of(state)
    is_stable = kind_of(find(permanent, path), path) is AUDIENCE  # then its many trials for customers do not matter
    keys = overridden_keys(overrides)
    if is_stable and keys.paths.isdisjoint((path, (*path, ENABLED_FOR))):  # it keeps its audience throughout
        return ""
    own = [override for override in keys.within(path) if not (is_stable and override.path[len(path) + 1 :])]
    rules = rules_of(state.value)
    for until in sorted({override.until for override in own}):
        later = Layers(permanent, frozenset(override for override in own if override.until > until)).visible
        if why := _damage(path, flag, find(later, path), rules, rules):
            return why
    return ""


def _was_broken(base: State, path: Path) -> bool:
    """Return whether a flag in flagd's format is permanently invalid already, so that an override only repairs it."""
    flag = find(Layers.of(base).permanent, path)
    rules = rules_of(base.value)
    return kind_of(flag, path) is FLAGD and bool(any(faults_of(flag, rules)) or missing_variant(flag, rules))


def hidden_by_flags(base: State, state: State) -> str | None:
    """Return a refusal if a write adds `flags` beside keys that OFREP serves, and would then stop serving."""
    for old, new in served_values(base, state):
        if isinstance(old, dict) and isinstance(new, dict) and "flags" in new and "flags" not in old:
            kept = {"$evaluators", "metadata", *keys_in(new["flags"], ("flags",))}
            if hidden := sorted(old.keys() & new.keys() - kept):
                names = first_few([_shown((name,)) for name in hidden], KEYS_SHOWN_MAX)
                return f"once .flags exists, OFREP serves nothing else, so programs would lose {names}"
    return None


def _shown(path: Path) -> str:
    return shown_name(path_text(path))


def check_flags(base: State, state: State) -> None:
    """Raise ConflictError if a write leaves a feature flag that would become invalid when an override expires."""
    if not context_of(state).overrides:
        return
    before, after = Layers.of(base).permanent, Layers.of(state).permanent
    keys = overridden_keys(context_of(state).overrides)
    changed = [difference.path for difference in within_objects(differences(before, after))]
    for path in sorted(_with_ancestors(changed)):
        if path not in keys.paths and path not in keys.ancestors:
            continue
        is_invalid = _is_valid_flag(state.value, path) and not _is_valid_flag(after, path)
        if is_invalid and switched_off(json_at(before, path)) != switched_off(json_at(after, path)):
            raise ConflictError(
                f"the flag {path_text(path)} would be invalid once its override expires. Set the overridden fields in"
                " the same write, or wait for the expiry"
            )


def _is_valid_flag(document: Value, path: Path) -> bool:
    return merges_as_flag(value_at(document, path), path) and not is_broken_flag(value_at(document, path), path)


def _with_ancestors(paths: list[Path]) -> set[Path]:
    return {path[: end + 1] for path in paths for end in range(len(path))}


# Audiences ------------------------------------------------------------------------------------------------------------


class _Audiences:
    """Reads the audiences of one document. Each segment is read once, however many flags list it."""

    def __init__(self, document: Value) -> None:
        self._document = document
        self._segments: dict[Path, Audience] = {}

    def of(self, path: Path, flag: dict[str, Value]) -> FlagAudience:
        return FlagAudience(flag, "", self._segments_of(path, flag), {})  # parent_guards.py checks its parents

    def split_problems(self, path: Path, flag: dict[str, Value]) -> list[str]:
        if problem := split_problem(flag.get(SPLIT)):
            return [f"programs would get no variant: {problem}"]
        split = split_of(flag, "", self._segments_of(path, flag))
        return [] if split is None else split.problems

    def _segments_of(self, path: Path, flag: dict[str, Value]) -> dict[str, Audience]:
        segments = {}
        for name in segments_named_by(flag):
            place = segment_path(self._document, path, name)
            if place is None:
                continue
            if place not in self._segments:
                self._segments[place] = Audience(find(self._document, place), name)
            segments[name] = self._segments[place]
        return segments


def broken_audience(base: State, state: State) -> str | None:
    """Return a refusal if programs would get another value than a write seems to give them."""
    for old, new in served_values(base, state):
        for path, why in _audience_damages(old, new):
            return f"this write would break the flag {_shown(path)}: {why}"
    return None


def _audience_damages(old: Value, new: Value) -> Iterator[tuple[Path, str]]:
    old_audiences = _Audiences(old)
    new_audiences = _Audiences(new)
    swallowed = cache(swallowed_exclusion)  # many flags may keep out one large segment
    for path, before, after, is_dependent in affected_objects(old, new):
        problems: list[str] = []
        if isinstance(before, bool):
            problems = _of_conversion(path, after, new_audiences)
        elif kind_of(before, path) is AUDIENCE and kind_of(after, path) is AUDIENCE:
            if before.get("enabled") is True:
                problems = _of_switch(after)
            if is_dependent or not _have_same_audiences(before, after):
                was = old_audiences.of(path, before)
                now = new_audiences.of(path, after)
                problems += _added_problems(was, now)
                problems += filter(None, starmap(swallowed, _exclusion_pairs(was, now)))
            if _may_break_split(before, after, is_dependent=is_dependent):
                problems += _added_split_problems(path, before, after, old_audiences, new_audiences)
        yield from ((path, problem) for problem in problems)


def _may_break_split(before: dict[str, Value], after: dict[str, Value], *, is_dependent: bool) -> bool:
    """Weights alone get a warning. With options, one valid edit can break another, as a new variant without a value."""
    split = after.get(SPLIT)
    if not (isinstance(split, dict) and fields_of(split).options):
        return False
    return is_dependent or not is_same(before.get(SPLIT), split)


def _added_split_problems(
    path: Path, before: dict[str, Value], after: dict[str, Value], old: _Audiences, new: _Audiences
) -> list[str]:
    return [] if old.split_problems(path, before) else new.split_problems(path, after)


def _of_conversion(path: Path, after: Any, audiences: _Audiences) -> list[str]:
    """Return what is wrong with the value that replaces a plain switch."""
    kind = kind_of(after, path)
    if kind is AUDIENCE:
        return [*_of_switch(after), *audiences.of(path, after).problems]
    if kind is GROUP and (has_only_flag_fields(after) or is_almost_flag(after)):
        return [not_a_flag(after)]
    return []


def _of_switch(flag: dict[str, Value]) -> list[str]:
    enabled = flag.get("enabled")
    if isinstance(enabled, bool) or str(enabled).lower() in _ATTEMPTS_AT_OFF:
        return []
    return ["`enabled` must be true or false; with anything else, the flag is off"]


def _have_same_audiences(before: dict[str, Value], after: dict[str, Value]) -> bool:
    return all(is_same(before.get(field), after.get(field)) for field in (ENABLED_FOR, DISABLED_FOR))


def _exclusion_pairs(before: FlagAudience, after: FlagAudience) -> Iterator[tuple[Audience | Rule, Audience | Rule]]:
    """Yield the old and new form of `disabled_for`, of each segment that it keeps out, and of the rules of those."""
    pairs = [(before.excluded, after.excluded)]
    for name, segment in before.excluded.segments.items():
        if name in after.excluded.segments:
            pairs.append((segment, after.excluded.segments[name]))
    for old, new in pairs:
        yield old, new
        yield from ((rule, new.rules[name]) for name, rule in old.rules.items() if name in new.rules)


def _added_problems(before: FlagAudience, after: FlagAudience) -> list[str]:
    is_newly_blocked = after.is_blocked and not before.is_blocked
    if is_newly_blocked or not before.problems:
        return after.problems
    return []


# What all teams share: the time of their programs ---------------------------------------------------------------------


def flag_over_limit(base: State, state: State) -> str | None:
    """Return a refusal if a write adds a flag beyond the limits (limits.py), changes its rules or turns it on.

    That includes a flag that is turned off, because its rules could never be turned on.
    """
    for old, new in served_values(base, state):
        old_rules = rules_of(old)
        new_rules = rules_of(new)
        for path, before, after, _ in affected_objects(old, new):
            why = _exceeded_limit(path, after, new_rules)
            if why and not (_exceeded_limit(path, before, old_rules) and _is_no_worse(before, after)):
                return f"the flag {_shown(path)} would harm programs that load it: {why}"
    return None


def _exceeded_limit(path: Path, item: Any, rules: Rules) -> str:
    if kind_of(item, path) is not FLAGD or any(faults_of(item, rules)):
        return ""
    return exceeded_limit(item, rules)


def _is_no_worse(before: Any, after: Any) -> bool:
    is_turned_on = constant_when_off(before) is not None and constant_when_off(after) is None
    return not is_turned_on and is_same(unwrapped_rules(before)[0], unwrapped_rules(after)[0])
