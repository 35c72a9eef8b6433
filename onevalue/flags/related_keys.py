"""Find the keys outside a flag that belong to it, for those who take the flag to another cluster."""

from collections.abc import Iterator

from onevalue.document.paths import Path, find
from onevalue.document.values import Value
from onevalue.flags.audiences.flag_audience import segments_named_by
from onevalue.flags.audiences.parents import parent_paths
from onevalue.flags.review.affected_keys import flags_below
from onevalue.flags.setting_exceptions import ExceptionEntry, exceptions_in
from onevalue.flags.shapes import AUDIENCE, is_audience_flag, segment_path


def exceptions_of(document: Value, key: Path) -> list[ExceptionEntry]:
    """Return the exceptions of which a key is the flag or the setting."""
    group = find(document, key[:-1])
    return [entry for entry in exceptions_in(group, key[:-1]) if key in {entry.flag_path, entry.setting_path}]


def parents_of(document: Value, key: Path) -> Iterator[Path]:
    """Yield the parents of a flag, or of all flags in a group."""
    for path, flag in _flags_at(document, key).items():
        yield from parent_paths(flag, path)


def segments_of(document: Value, key: Path) -> Iterator[Path]:
    """Yield the segments of a flag, or of all flags in a group."""
    for path, flag in _flags_at(document, key).items():
        for name, is_used in segments_named_by(flag).items():
            if is_used and (segment := segment_path(document, path, name)):
                yield segment


def _flags_at(document: Value, key: Path) -> dict[Path, dict[str, Value]]:
    item = find(document, key)
    return {key: item} if is_audience_flag(item) else flags_below(document, key, AUDIENCE)
