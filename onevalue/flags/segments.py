"""Find a document's segments, and the flags that use each."""

from collections.abc import Collection
from functools import cache, partial

from onevalue.document.paths import Path
from onevalue.document.values import Value
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.export.exported_document import Export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.shapes import name_of, segment_path


def flags_by_segment(document: Value, flags: Export) -> dict[Path, list[Path]]:
    """Return the paths of the flags that use each segment."""
    users: dict[Path, list[Path]] = {}
    find_segment = cache(partial(segment_path, document))
    for name, flag in flags.having(_segments_of):
        any_sibling = (*flag.path[:-1], "")  # all flags of a group find the same segments
        for segment in _segments_of(name, flag):
            if place := find_segment(any_sibling, segment):
                users.setdefault(place, []).append(flag.path)
    return users


def _segments_of(name: str, flag: ExportedFlag) -> Collection[str]:
    return flag.segments if name == flag.name else ()


def audience_of(segment: Value, path: Path) -> Audience:
    return Audience(segment, name_of(path))
