"""Decide whether a change of the document concerns a file that only turns flags off.

Most writes to settings and descriptions do not. The comparison costs what has changed, and errs towards saving.
"""

from onevalue.document.diffs import differing_names
from onevalue.document.paths import Path
from onevalue.document.values import Value, is_same
from onevalue.flags.shapes import LABELS, SCHEDULE, is_entry, is_flag, is_switch, keys_in

_SHARED_RULES = {"segments", "$evaluators"}
_UNEVALUATED = {*LABELS, SCHEDULE}


def may_change_kills(old: Value, new: Value, path: Path = ()) -> bool:
    """Return False if each flag is false for the same users in both documents."""
    if old is new:
        return False
    if not _SHARED_RULES.isdisjoint(path):
        return not is_same(old, new)
    if not is_same(_what_turns_off(old, path), _what_turns_off(new, path)):
        return True
    old_keys = keys_in(old, path)
    new_keys = keys_in(new, path)
    for name in differing_names(old_keys, new_keys):
        key = (*path, name)
        if (name in old_keys) != (name in new_keys) and _may_hide_a_flag(key):
            return True
        if may_change_kills(old_keys.get(name), new_keys.get(name), key):
            return True
    return False


def _what_turns_off(item: Value, path: Path) -> Value:
    """Return the part of a key that can make a flag false, or None. The keys of a group count separately."""
    if is_switch(item):  # without a parent that was true, its children are false
        return item
    if isinstance(item, dict) and is_flag(item, path):
        return {name: field for name, field in item.items() if name not in _UNEVALUATED}
    return None


def _may_hide_a_flag(path: Path) -> bool:
    # The setting ."shop.sale" takes the name of the switch .shop.sale, and so does .flags.shop.sale.
    return is_entry(path) or any("." in name for name in path)
