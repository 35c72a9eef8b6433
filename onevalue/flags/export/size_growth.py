"""Find the flags that take more room in flagd's document after a write.

Giving a flag to fewer users can take room too: at 100% it is a constant, but at 10% it is a rule with all its segments.
That is how a team limits an incident, so such growth is never a reason to refuse a write.
"""

from onevalue.document.values import is_same
from onevalue.flags.audiences.containment import audience_is_within
from onevalue.flags.export.exported_document import Export
from onevalue.flags.export.exported_flag import ExportedFlag, ascii_json
from onevalue.flags.shapes import SPLIT, VARIANT, is_switch


def growth_size(before: Export, after: Export) -> int:
    """Return how many more bytes of EXPORT_SIZE_MAX the document without a selector needs."""
    return sum(_size(after, name) - _size(before, name) for name in after.changed_names(before))


def grown_flags(before: Export, after: Export) -> set[str]:
    """Return the names that need more room, except those that a write only takes away from some users."""
    narrowing = _Narrowing(before, after)
    grown = set()
    for name in after.changed_names(before):
        has_grown = _size(after, name) > _size(before, name) or _extra_size(after, name) > _extra_size(before, name)
        if has_grown and not narrowing.explains(after.flags[name]):
            grown.add(name)
    return grown


def _size(exported: Export, name: str) -> int:
    flag = exported.flags.get(name)
    if flag is None or flag.is_private:  # such keys get only the room that is left
        return 0
    return len(ascii_json(name)) + flag.size + len(":,")


def _extra_size(exported: Export, name: str) -> int:
    flag = exported.flags.get(name)
    return 0 if flag is None else flag.extra_size


class _Narrowing:
    """Recognizes narrower audiences and further exclusions."""

    def __init__(self, before: Export, after: Export) -> None:
        self._before = before
        self._after = after
        self._segments = after.listed_segments

    def explains(self, flag: ExportedFlag) -> bool:
        if any(flag.path[: end + 1] in self._segments for end in range(len(flag.path))):
            return True  # the flags that list the segment are judged instead
        path = flag.path[:-1] if flag.kind is VARIANT else flag.path
        old = self._before.at(path)
        new = self._after.at(path)
        if old is None or new is None:
            return False
        if new.exceptions:  # it repeats the rules of its flags, which are judged instead
            return old.values == new.values
        return self._explains_audience(old, new)

    def _explains_audience(self, old: ExportedFlag, new: ExportedFlag) -> bool:
        if new.audience is None:
            return False
        included = new.audience.included
        if is_switch(old.source):
            return new.split is None and included.written.keys() <= {"percent"}
        if old.audience is None or not is_same(old.source.get(SPLIT), new.source.get(SPLIT)):
            return False
        return audience_is_within(included, old.audience.included)
