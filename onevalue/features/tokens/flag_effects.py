"""Find what a write does to flags elsewhere in the document, through the names that all teams share.

The results never depend on the options of the node that takes the write.
"""

from collections.abc import Iterable

from onevalue.document.paths import Path, find
from onevalue.document.values import Value
from onevalue.flags.export.worst_case_size import largest_export
from onevalue.flags.shapes import is_entry, name_of


def served_name(path: Path) -> str:
    """Return the name by which programs reach a key. Python's client and selectors ignore a leading dot."""
    return name_of(path).removeprefix(".")


def is_alias(path: Path) -> bool:
    """Return whether a key's flag name could also be that of another path, which this key would outrank."""
    return is_entry(path) or any("." in key for key in path) or path[:1] == ("",)


def is_named_within(path: Path, root: Path) -> bool:
    """Return whether a key's flag name is that of `root`, or of a key below it."""
    return f"{served_name(path)}.".startswith(f"{served_name(root)}.")


def claimed_roots(document: Value, path: Path, scopes: Iterable[Path]) -> list[Path]:
    """Return the scopes and the top-level group among whose names an alias falls, as `.flags.shop.kill` in `.shop`."""
    first = served_name(path).partition(".")[0]
    roots = [scope for scope in scopes if scope]
    if isinstance(find(document, (first,)), dict):
        roots.append((first,))
    return [root for root in roots if root != path[: len(root)] and is_named_within(path, root)]


def keys_beside_flags(old: Value, new: Value) -> list[Path]:
    """Return the keys that OFREP stops or starts serving, because a write creates or removes `flags`."""
    if not isinstance(old, dict) or not isinstance(new, dict) or ("flags" in old) == ("flags" in new):
        return []
    return [(key,) for key in sorted(old.keys() & new.keys() - {"$evaluators", "metadata"})]


def newly_hidden_segments(old: Value, new: Value) -> list[Path]:
    before = largest_export(old)
    return sorted(largest_export(new).segments_hidden_by_use - before.segments_hidden_by_use)
