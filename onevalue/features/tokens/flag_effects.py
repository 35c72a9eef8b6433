"""Find what a write does to flags elsewhere in the document, through the names and the room that all teams share.

The results depend only on the document and the grants, never on the options of the node that takes the write.
"""

from collections.abc import Iterable, Iterator

from onevalue.document.paths import Path, find
from onevalue.document.sharing import Incremental
from onevalue.document.values import Value
from onevalue.flags.export import Export, export
from onevalue.flags.exported_flag import ascii_json
from onevalue.flags.key_tree import PATH_LENGTH_MAX
from onevalue.flags.room import largest_to_export
from onevalue.flags.shapes import is_entry, keys_in, name_of


def served_name(path: Path) -> str:
    """Return the name by which programs reach a key. Python's client and selectors ignore a leading dot."""
    return name_of(path).removeprefix(".")


def is_alias(path: Path) -> bool:
    """Return whether a key's flag name could also be that of another path, which this key would outrank."""
    return is_entry(path) or any("." in key for key in path) or path[:1] == ("",)


def is_named_within(path: Path, root: Path) -> bool:
    """Return whether a key's flag name is that of `root`, or of a key below it."""
    return f"{served_name(path)}.".startswith(f"{served_name(root)}.")


def outranked(document: Value, path: Path) -> Iterator[Path]:
    """Yield the keys that lose their flag name to the key at `path`."""
    name = name_of(path)
    if is_entry(path):
        yield from _named(document, name, ())
        yield from (rival for rival in _named(find(document, ("flags",)), name, ("flags",)) if rival < path)
    elif any("." in part for part in path):  # otherwise it has the lowest rank
        yield from (rival for rival in _named(document, name, ()) if rival < path)


def _named(item: Value, name: str, path: Path) -> Iterator[Path]:
    keys = keys_in(item, path)
    if name in keys:
        yield (*path, name)
    for end, character in enumerate(name[:PATH_LENGTH_MAX]):
        if character == "." and name[:end] in keys:
            yield from _named(keys[name[:end]], name[end + 1 :], (*path, name[:end]))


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


def lost_flags(old: Value, new: Value) -> tuple[list[Path], list[Path]]:
    """Return the flags that no longer fit in flagd's document, and the keys that become hidden as segments.

    This compares the exports before and after a write, each with all switches in their larger position.
    """
    before = _largest_export(old)
    after = _largest_export(new)
    hidden = sorted(after.segments_hidden_by_use - before.segments_hidden_by_use)
    # An overfull export must not block its own repair.
    if not _needs_more_room(before, after) or not _without_room(after):
        return [], hidden
    pushed_out = _without_room(after) - _without_room(before)
    pushed_out |= _oversized(after) - _oversized(before)
    return sorted(pushed_out), hidden


def _export_largest(document: Value, before: Export | None) -> Export:
    served = export(document)
    if before is None or 2 * len(before.named) < len(served.named):
        before = served  # to share its flags, rather than hold a copy of most
    largest = largest_to_export(document)
    if largest is before.document:  # a switch was flipped
        return before
    return export(largest, before)


_largest_export = Incremental(_export_largest)


def _needs_more_room(before: Export, after: Export) -> bool:
    growth = 0
    extra_growth = 0
    for name in after.changed_names(before):
        for sign, flags in ((-1, before.flags), (1, after.flags)):
            if name in flags:
                growth += sign * (len(ascii_json(name)) + flags[name].size)
                extra_growth += sign * flags[name].extra_size
    return growth > 0 or extra_growth > 0


def _without_room(flags: Export) -> set[Path]:
    return _oversized(flags) | {flags.flags[name].path for name in flags.shortened}


def _oversized(flags: Export) -> set[Path]:
    return {flags.flags[name].path for name in flags.oversized}
