"""Find new keys whose paths are absurdly long, or many that are deeply nested.

Each key repeats its path in messages, rows and logs, and each step of a write walks that path.
"""

from collections.abc import Iterator, Sequence

from onevalue.common.scheduling.work_budget import check_budget
from onevalue.common.text.escaping import ellipsized
from onevalue.document.diffs import differences
from onevalue.document.paths import ABSENT, Path, find, path_text
from onevalue.document.values import Value
from onevalue.flags.invisible_keys import is_listed_name
from onevalue.flags.kills import only_takes_away
from onevalue.flags.review.effects import flag_effects
from onevalue.flags.review.findings import Code

KEY_PATH_LENGTH_MAX = 4096
"""The most characters in the path of a new key, with a dot before each name."""

SHALLOW_DEPTH_MAX = 12
DEEP_KEYS_MAX = 5000
"""How many keys of a document may have more than SHALLOW_DEPTH_MAX names in their path."""

PATH_SHOWN_MAX = 60


def long_path(old: Value, new: Value, others: Sequence[Value] = ()) -> str | None:
    """Describe the first such key. One that `old` or any of the `others` has is not new."""
    for change in differences(old, new):
        for path in _long_paths(change.path, _length(change.path), change.new):
            if all(find(each, path) is ABSENT for each in (old, *others)):
                return None if _narrows_flag(old, new) else _describe(path)
    return None


def too_many_deep_keys(old: Value, new: Value) -> str | None:
    """Describe the excess, if a write adds to it."""
    changes = (change for change in differences(old, new) if change.old is ABSENT or isinstance(change.new, dict))
    if not any(_deep_key_count(change.new, len(change.path)) for change in changes):
        return None
    count = _deep_key_count(new, 0)
    if count <= max(DEEP_KEYS_MAX, _deep_key_count(old, 0)) or _narrows_flag(old, new):
        return None
    return (
        f"the document would have {count} keys that are nested more than {SHALLOW_DEPTH_MAX} levels deep, over the"
        f" limit of {DEEP_KEYS_MAX}. Use fewer levels, or store such data as a string"
    )


def _deep_key_count(item: Value, depth: int) -> int:
    """Count a key and those below it. A list is one key, since writes replace it whole."""
    count = int(depth > SHALLOW_DEPTH_MAX)
    if isinstance(item, dict):
        check_budget()
        count += sum(_deep_key_count(child, depth + 1) for child in item.values())
    return count


def _long_paths(path: Path, length: int, value: Value) -> Iterator[Path]:
    if length > KEY_PATH_LENGTH_MAX and value is not ABSENT and not _is_long_id(path, value):
        yield path
    if isinstance(value, dict):
        check_budget()
        for name, child in value.items():
            child_length = length + len(".") + len(name)
            if isinstance(child, dict) or child_length > KEY_PATH_LENGTH_MAX:
                yield from _long_paths((*path, name), child_length, child)


def _length(path: Path) -> int:
    return len(path) + sum(map(len, path))


def _is_long_id(path: Path, value: Value) -> bool:
    """The id in `users: {ID: true}` is data, like that in `users: [ID]`, and no key lies below it."""
    return isinstance(value, bool) and is_listed_name(path) and _length(path[:-1]) <= KEY_PATH_LENGTH_MAX


def _narrows_flag(old: Value, new: Value) -> bool:
    """An exclusion adds a key to its flag, however long the name of that flag is."""
    return only_takes_away(old, new) and any(effect.code is Code.NARROWS for effect in flag_effects(old, new))


def _describe(path: Path) -> str:
    return (
        f"the path of the new key {ellipsized(path_text(path), PATH_SHOWN_MAX)} has {_length(path)} characters, over"
        f" the limit of {KEY_PATH_LENGTH_MAX}. Use shorter names, and put long strings into values"
    )
