"""Refuse writes after which programs would lose a flag, and use the default in their code.

The checks visit only the keys that a write changes. None objects to flipping a switch that exists permanently.
"""

from collections.abc import Iterator
from typing import Any

from onevalue.common.escaping import first_few
from onevalue.document.diffs import differing_names
from onevalue.document.paths import ABSENT, Path, find, path_text
from onevalue.document.values import Value, is_same
from onevalue.flags.export import rules_of
from onevalue.flags.flagd.definitions import faults_of, missing_variant
from onevalue.flags.flagd.rules import Rules, shown
from onevalue.flags.shapes import AUDIENCE, FLAGD, GROUP, keys_in, kind_of
from onevalue.store.crdt.overrides import Layers
from onevalue.store.state import State

KEYS_SHOWN_MAX = 10


def served_values(base: State, state: State) -> list[tuple[Value, Value]]:
    """Return the value before and after a write, and the same for the hosts in a rollout's stage."""
    if state.stage is None:
        return [(base.value, state.value)]
    is_running = base.stage is not None and base.stage.key == state.stage.key
    return [(base.value, state.value), (base.newest if is_running else base.value, state.newest)]


def changed_keys(old: Any, new: Any, path: Path = ()) -> Iterator[tuple[Path, Any, Any]]:
    """Yield the path, old value and new value of each changed key that is served as a flag before or after.

    This cannot refine `differences`: a group that becomes a flag stops serving even its unchanged keys.
    """
    before, after = keys_in(old, path), keys_in(new, path)
    for name in differing_names(after, before):
        key = (*path, name)
        was = before.get(name, ABSENT)
        now = after.get(name, ABSENT)
        yield key, was, now
        if isinstance(was, (dict, list)) or isinstance(now, (dict, list)):
            yield from changed_keys(was, now, key)


def broken_flag(base: State, state: State) -> str | None:
    """Return a refusal if a write breaks a valid flag, at once or when an override expires."""
    for old, new in served_values(base, state):
        rules = rules_of(old), rules_of(new)
        changes = [*changed_keys(old, new)]
        if not is_same(rules[0].shared, rules[1].shared):  # any flag may use them
            changes += [(key, item, item) for key, _, item in changed_keys({}, old) if find(new, key) == item]
        for path, before, after in changes:
            if not isinstance(before, dict):
                continue
            if why := _damage(path, before, after, *rules):
                return f"this write would break the flag {_shown(path)}: {why}"
    if state.context is None or not state.context.overrides:
        return None
    changed = [override.path for override in Layers.of(base).overrides ^ Layers.of(state).overrides]
    paths = {path[: end + 1] for path in changed for end in range(len(path))}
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
    if kind_of(flag, path) not in {AUDIENCE, FLAGD}:
        return ""
    permanent, overrides = Layers.of(state)
    is_stable = kind_of(find(permanent, path), path) is AUDIENCE  # then its many trials for customers do not matter
    own = [
        override
        for override in overrides
        if override.path[: len(path)] == path and not (is_stable and override.path[len(path) + 1 :])
    ]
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
    return shown(path_text(path))
