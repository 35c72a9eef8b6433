"""`browser_flags`: the keys of a group that anyone may evaluate at the port of `--ofrep-public`.

    shop: {checkout: true, margin: 12, browser_flags: [checkout]}      # or {checkout: true}, which merges

A key is *listed* if its group's list names it, even if it does not exist. It is *served* unless `why_not_served` has a
reason. To all other readers, the list is an ordinary key.
"""

from collections.abc import Collection
from typing import Any

from onevalue.common.errors import InputError
from onevalue.document.paths import ABSENT, Path, find, path_text
from onevalue.document.values import Value
from onevalue.flags.export.exported_document import Export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.review.affected_keys import changed_keys
from onevalue.flags.shapes import BROWSER_FLAGS, GROUP, is_flag, kind_of


def is_browser_list(item: Any, path: Path) -> bool:
    """Return whether a key is such a list. A switch, a string or a flag with that name is not."""
    return path[-1:] == (BROWSER_FLAGS,) and isinstance(item, dict | list) and not is_flag(item, path)


def browser_list_path(key: Path) -> Path:
    """Return the path of the list that can name a key."""
    return (*key[:-1], BROWSER_FLAGS)


def listed_in(group: Any, path: Path) -> set[Path]:
    """Return the keys that the group at a path lists."""
    if kind_of(group, path) is not GROUP:
        return set()
    given = group.get(BROWSER_FLAGS)
    if not is_browser_list(given, (*path, BROWSER_FLAGS)):
        return set()
    if isinstance(given, dict):
        return {(*path, name) for name, entry in given.items() if entry is True}
    return {(*path, name) for name in given if isinstance(name, str)}


def is_listed(document: Value, key: Path) -> bool:
    given = find(document, browser_list_path(key), None)
    if not (key and is_browser_list(given, browser_list_path(key))):
        return False
    if isinstance(given, dict):
        return given.get(key[-1]) is True
    return key[-1] in given


def listed_among(document: Value, keys: Collection[Path]) -> set[Path]:
    """Return the keys that are listed. This reads each list once, however many of its names are asked for."""
    listed: set[Path] = set()
    for group in dict.fromkeys(key[:-1] for key in keys):
        listed |= listed_in({BROWSER_FLAGS: find(document, (*group, BROWSER_FLAGS), None)}, group)
    return listed.intersection(keys)


def listed_keys(flags: Export) -> list[Path]:
    """Return all listed keys, by path. This visits only the groups that have a list."""
    keys = listed_in(flags.document, ())
    for _, group in (*flags.having(_has_list), *flags.shadowed):
        keys |= listed_in(group.source, group.path)
    return sorted(keys)


def _has_list(_name: str, flag: ExportedFlag) -> bool:
    return flag.kind is GROUP and BROWSER_FLAGS in flag.source


def changed_listings(old: Value, new: Value) -> tuple[list[Path], list[Path]]:
    """Return the keys that only the old document lists, and those that only the new one lists."""
    unlisted: list[Path] = []
    listed: list[Path] = []
    for path, before, after in changed_keys(old, new):
        if path[-1] == BROWSER_FLAGS:
            old_keys = listed_in({BROWSER_FLAGS: before}, path[:-1])
            new_keys = listed_in({BROWSER_FLAGS: after}, path[:-1])
            unlisted += old_keys - new_keys
            listed += new_keys - old_keys
    return sorted(unlisted), sorted(listed)


def left_listed(old: Value, new: Value) -> list[Path]:
    """Return the keys that a change removes, and whose names it leaves in their lists."""
    removed = [path for path, _, after in changed_keys(old, new) if after is ABSENT]
    listed = listed_among(new, removed)
    return [path for path in removed if path in listed]


def unlistings(old: Value, new: Value, kept: Collection[Path]) -> dict[Path, Value]:
    """Return the leaves of the merge patch that unlists the keys which a change removes, apart from those in `kept`.

    An array repeats the other names. So write it conditionally, and keep it if it has an override, or those names
    would become permanent.
    """
    changes: dict[Path, Any] = {}
    for key in left_listed(old, new):
        path = browser_list_path(key)
        given = changes.get(path, find(new, path))
        if isinstance(given, list):
            changes[path] = [name for name in given if name != key[-1]]
        else:
            changes[*path, key[-1]] = None
    return {path: value for path, value in changes.items() if path not in kept}


def is_removed_with_name(old: Value, new: Value, key: Path) -> bool:
    is_removed = find(old, key) is not ABSENT and find(new, key) is ABSENT
    return is_removed and is_listed(old, key) and not is_listed(new, key)


def relisting(old: Value, new: Value, key: Path, kept: Collection[Path]) -> dict[Path, Value]:
    """Return the leaves of the merge patch that lists a key again, as `old` did. `kept` is as in `unlistings`.

    Return {} if the list's key has become something else, or someone has set the name to false.
    """
    path = browser_list_path(key)
    name = key[-1]
    was = find(old, path)
    given = find(new, path, type(was)())
    if not is_browser_list(given, path) or name in given or path in kept:
        return {}
    if isinstance(given, dict):
        return {(*path, name): True}
    position = was.index(name) if isinstance(was, list) else len(given)  # so that it equals the file in git again
    return {path: [*given[:position], name, *given[position:]]}


def why_not_served(flags: Export, key: Path) -> str:
    """Return why browsers would not get a key even if it is listed, or ""."""
    flag = flags.at(key)
    if flag is None:
        return "it does not exist, or is not a valid flag"
    if flag.is_private or _is_part_of_audiences(flag):
        return "it may name users"
    if flag.kind is GROUP or key == ("flags",):
        return f"it is a group, which needs a {BROWSER_FLAGS} of its own"
    if is_browser_list(flag.source, key):
        return "it is the list itself"
    winner = flags.named[flag.name]
    if winner is not flag:
        return f"its name means {path_text(winner.path)}"
    return ""


def _is_part_of_audiences(flag: ExportedFlag) -> bool:
    """Any key in `segments` counts, because another team's flag can make it a segment by naming it."""
    if flag.path[0] == "$evaluators" or "segments" in flag.path[:-1]:
        return True
    return flag.path[-1] == "segments" and isinstance(flag.source, list)


def served_flags(flags: Export) -> dict[str, ExportedFlag]:
    """Return what browsers get, by name and in the order of paths. A flag with a split adds `NAME.variant`."""
    served = {}
    for key in listed_keys(flags):
        flag = flags.at(key)
        if flag is None or why_not_served(flags, key):
            continue
        served[flag.name] = flag
        variant = flag.variant_flag
        if variant is not None and flags.named[variant.name] is variant:
            served[variant.name] = variant
    return served


def listing_patch(document: Value, key: Path, *, listed: bool) -> dict[str, Value]:
    """Return the merge patch of a key's group that lists or unlists the key; {} if there is nothing to do.

    The patch of an array repeats the names that were read, so write it conditionally.

    Raises:
        InputError: the group's `browser_flags` is not a list.
    """
    if is_listed(document, key) == listed:
        return {}
    path = browser_list_path(key)
    given = find(document, path, None)
    if given is not None and not is_browser_list(given, path):
        raise InputError(f"{path_text(path)} is not a list of names. Rename or remove it first")
    name = key[-1]
    if not isinstance(given, list):
        return {BROWSER_FLAGS: {name: listed or None}}
    if listed:
        return {BROWSER_FLAGS: [*given, name]}
    return {BROWSER_FLAGS: [other for other in given if other != name]}
