"""Find a new key whose name has an invisible character. It would look like another key, and take that one's kills."""

from collections.abc import Iterator, Sequence

from onevalue.common.text.invisible import invisible_in, without_invisible
from onevalue.document.diffs import differences
from onevalue.document.paths import ABSENT, Path, find, path_text
from onevalue.document.values import Value
from onevalue.flags.shapes import DISABLED_FOR, ENABLED_FOR, is_inside_segment


def invisible_key(old: Value, new: Value, others: Sequence[Value] = ()) -> str | None:
    """Describe the first such key. One that `old` or any of the `others` has is not new."""
    for change in differences(old, new):
        for path in _keys_at(change.path, change.new):
            character = invisible_in(path[-1])
            if character and not is_listed_name(path) and all(find(each, path) is ABSENT for each in (old, *others)):
                meant = path_text(tuple(map(without_invisible, path)))
                return f"the new key {path_text(path)} has the invisible character {character}. Type it again: {meant}"
    return None


def _keys_at(path: Path, value: Value) -> Iterator[Path]:
    if path and value is not ABSENT:
        yield path
    if isinstance(value, dict):
        for name, child in value.items():
            if isinstance(child, dict) or not name.isascii():  # this is only faster
                yield from _keys_at((*path, name), child)


def is_listed_name(path: Path) -> bool:
    """A user's id may have any character, and an exclusion is never refused. The review warns of those."""
    return is_inside_segment(path) or not {ENABLED_FOR, DISABLED_FOR}.isdisjoint(path[:-1])
