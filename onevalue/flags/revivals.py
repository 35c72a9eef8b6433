"""What counts as bringing a killed feature back.

`undo` and `apply` repeat a decision from the past, so both look here for the flags that they would give to anyone. For
those flags an equal value proves nothing, and they must ask who wrote it (writing/undo/later_writes.py and
cli/apply/late_jobs.py). Likewise, a program leaves out the revivals among a lagging node's older writes.
"""

from collections.abc import Iterable, Sequence

from onevalue.document.paths import Path, find, prefixes, with_keys
from onevalue.document.values import Value
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.export.partial_documents import around_changes, flag_alone
from onevalue.flags.review.effects import Effect, effects_by_name
from onevalue.flags.review.findings import Code
from onevalue.flags.review.reach import has_switch, is_on_for_anyone
from onevalue.flags.shapes import is_audience_flag


def revived_flags(old: Value, new: Value) -> list[ExportedFlag]:
    """Return the flags of `old` that `new` may give to users who do not have them."""
    return revived_by(effects_by_name(*around_changes(old, new)))


def revived_by(effects: Iterable[Effect]) -> list[ExportedFlag]:
    return [effect.old for effect in filter(_gives, effects) if effect.old is not None and has_switch(effect.old)]


def gives_feature(old: Value, new: Value) -> bool:
    """Like `revived_flags`, but a new flag counts, and a removed flag does not."""
    effects = effects_by_name(*around_changes(old, new))
    return any(effect.new is not None and _gives(effect) for effect in effects)


def _gives(effect: Effect) -> bool:
    if effect.code is Code.WIDENS:
        return True
    if effect.old is None or not has_switch(effect.old) or is_on_for_anyone(effect.old):
        return False
    return effect.new is None or is_on_for_anyone(effect.new)  # without the flag, a program's default may be on


def without_revivals(old: Value, new: Value, keys: Sequence[Path]) -> Value:
    """Return `new`, but with the old values of those `keys` that may give a flag to more users.

    A flag that was raised and also got an exclusion keeps the exclusion. No key may lie within another.
    """
    if not keys:
        return new
    # While its parent is off, a child's switch affects nobody. But it decides what the parent's next `on` does.
    switches = [key for key in keys if _is_switch_of_audience(old, key) and _is_switch_of_audience(new, key)]
    off = [key for key in switches if find(old, key) is False or find(new, key) is False]
    merged = _without_gains(old, new, keys)
    return with_keys(merged, [(key, False) for key in off]) if off else merged


def _is_switch_of_audience(document: Value, key: Path) -> bool:
    return key[-1:] == ("enabled",) and is_audience_flag(find(document, key[:-1]))


def _without_gains(old: Value, new: Value, keys: Sequence[Path]) -> Value:
    result = _with_keys_from(new, keys, old)
    revived: dict[Path, list[Path]] = {flag.path: [] for flag in revived_flags(result, new)}
    if not revived:
        return new
    others = []
    for key in keys:
        flag = next((path for path in prefixes(key) if path in revived), None)
        if flag is None:
            others.append(key)
        elif flag != key:
            revived[flag].append(key)
    narrowing = [key for flag, own in revived.items() for key in _narrowing(result, new, flag, own)]
    return _with_harmless(_with_keys_from(result, narrowing, new), new, others)


def _narrowing(document: Value, new: Value, flag: Path, keys: Sequence[Path]) -> list[Path]:
    """Return those keys of a flag whose new values at most take it from users."""
    alone = flag_alone(document, flag)
    found = []
    for key in keys:
        changed = _with_keys_from(alone, [key], new)
        if all(effect.code is Code.NARROWS for effect in effects_by_name(alone, changed)):
            found.append(key)
            alone = changed
    return found


def _with_harmless(document: Value, new: Value, keys: Sequence[Path]) -> Value:
    """Take the new values of all keys that revive no flag. A bisection finds the few that do, such as a segment's."""
    changed = _with_keys_from(document, keys, new)
    if not keys or not revived_flags(document, changed):
        return changed
    if len(keys) == 1:
        return document
    half = len(keys) // 2
    return _with_harmless(_with_harmless(document, new, keys[:half]), new, keys[half:])


def _with_keys_from(document: Value, keys: Sequence[Path], other: Value) -> Value:
    return with_keys(document, [(key, find(other, key)) for key in keys])
