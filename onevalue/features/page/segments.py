"""Find a document's segments, which the page shows as lists of members instead of as switches."""

from collections.abc import Iterator

from onevalue.document.paths import Path, find
from onevalue.document.values import Value
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.flag_audience import segment_path
from onevalue.flags.audiences.spellings import ENABLED_FOR
from onevalue.flags.export import Export, Kind, kind_of, name_of


def flags_by_segment(document: Value, flags: Export) -> dict[Path, list[Path]]:
    """Return the paths of the flags that use each segment."""
    users: dict[Path, list[Path]] = {}
    for name, flag in flags.named.items():
        if flag.audience is None or name != flag.name:
            continue
        for segment in flag.audience.segments:
            if place := segment_path(document, flag.path, segment):
                users.setdefault(place, []).append(flag.path)
    return users


def has_segment_form(item: Value, path: Path) -> bool:
    """Return whether a key is in `segments` and lists names, unlike the setting `.video.segments.hls.length_s`."""
    if path[-2:-1] != ("segments",) or not isinstance(item, dict) or kind_of(item, path) is not Kind.GROUP:
        return False
    return all(key in {"users", "percent"} or isinstance(given, list | dict) for key, given in item.items())


def is_segment(document: Value, path: Path, used: dict[Path, list[Path]]) -> bool:
    item = find(document, path, None)
    return has_segment_form(item, path) or (path in used and isinstance(item, dict))


def as_flag(segment: Value) -> dict[str, Value]:
    """Wrap a segment, so that the functions that read and edit a flag's audience apply to it."""
    return {ENABLED_FOR: segment}


def audience_of(segment: Value, path: Path) -> Audience:
    return Audience(segment, name_of(path))


def prefixes(path: Path) -> Iterator[Path]:
    """Yield the path of each key that encloses a key, from the top, and then the path itself."""
    return (path[:end] for end in range(1, len(path) + 1))
