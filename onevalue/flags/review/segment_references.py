"""Warn if a segment that a flag names becomes another one or disappears, at once or when an override expires.

For `.shop.nav`, a new `.shop.segments.blocked` takes the place of `.segments.blocked`, although neither the flag nor
its segment was written.
"""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from onevalue.common.text.wording import first_few
from onevalue.document.diffs import differences
from onevalue.document.paths import Path, find, path_text
from onevalue.document.values import Value, canonical
from onevalue.flags.audiences.spellings import segment_names
from onevalue.flags.controls import flag_around
from onevalue.flags.flagd.rules import shown_name
from onevalue.flags.review.affected_keys import flags_below
from onevalue.flags.review.expiries import Expiry, by_deadline, expired
from onevalue.flags.review.findings import Code, Finding
from onevalue.flags.shapes import AUDIENCE, DISABLED_FOR, ENABLED_FOR, SPLIT, name_of, pins_in, segment_path

REFERENCE_WARNINGS_MAX = 10
DEADLINES_CHECKED_MAX = 50  # later expiries that concern segments are checked together, as if they had one deadline


class _Reference(NamedTuple):
    flag: Path
    field: str
    segment: str


_Targets = dict[_Reference, Path | None]


def may_move_references(old: Value, new: Value) -> bool:
    """Return whether a write needs `reference_warnings`. A kill switch, or a change of a segment's users, does not."""
    return any(_concerns_references(*difference) for difference in differences(old, new))


def _concerns_references(path: Path, old: Any, new: Any) -> bool:
    if "segments" in path[-2:]:
        return True
    return any(isinstance(side, dict | list) and b'"segments":' in canonical(side) for side in (old, new))


def reference_warnings(old: Value, new: Value, expiries: Sequence[Expiry]) -> list[Finding]:
    """Return a warning for each reference that a write moves or breaks. `expiries` are those that follow the write."""
    if not may_move_references(old, new):
        return []
    texts: dict[_Reference, str] = {}
    for reference, text in _moves(old, new, expiries):
        texts.setdefault(reference, text)
    flags = {text: reference.flag for reference, text in texts.items()}
    warnings = [Finding(text, code=Code.MOVED_SEGMENT, path=path) for text, path in flags.items()]
    if len(warnings) > REFERENCE_WARNINGS_MAX:
        further = Finding("further flags lose a segment, or use another one", code=Code.MOVED_SEGMENT)
        warnings[REFERENCE_WARNINGS_MAX:] = [further]
    return warnings


def _moves(old: Value, new: Value, expiries: Sequence[Expiry]) -> Iterator[tuple[_Reference, str]]:
    before = _targets(old)
    after = _targets(new)
    for reference, target in after.items():
        was = before.get(reference)
        if was and was != target:
            yield reference, _describe(reference, was, target)
    for due in _deadlines(new, expiries):
        old = expired(old, due)
        new = expired(new, due)
        without_write = _targets(old)
        keys = first_few([path_text(flag_around(new, expiry.path)) for expiry in due], 1)
        for reference, target in _targets(new).items():
            # What would happen anyway is not this write's doing. A reference that it adds starts at today's target.
            was = without_write.get(reference, after.get(reference))
            if was and was != target:
                yield reference, f"when the override of {keys} expires, {_describe(reference, was, target)}"


def _deadlines(document: Value, expiries: Sequence[Expiry]) -> list[list[Expiry]]:
    deadlines = by_deadline(
        expiry for expiry in expiries if _concerns_references(expiry.path, find(document, expiry.path), expiry.back)
    )
    for due in deadlines[DEADLINES_CHECKED_MAX:]:
        deadlines[DEADLINES_CHECKED_MAX - 1] += due
    return deadlines[:DEADLINES_CHECKED_MAX]


def _targets(document: Value) -> _Targets:
    targets: _Targets = {}
    for path, flag in flags_below(document, (), AUDIENCE).items():
        audiences = {field: [flag.get(field)] for field in (DISABLED_FOR, ENABLED_FOR)}
        audiences[SPLIT] = [*pins_in(flag.get(SPLIT)).values()]
        for field, given in audiences.items():
            for name, is_listed in segment_names(*given).items():
                if is_listed:
                    targets[_Reference(path, field, name)] = segment_path(document, path, name)
    return targets


def _describe(reference: _Reference, was: Path, target: Path | None) -> str:
    flag = f"flag {shown_name(name_of(reference.flag))}"
    if target is not None:
        return f"{flag} uses the segment {path_text(target)} instead of {path_text(was)}"
    if reference.field == DISABLED_FOR:
        return f"{flag} loses the segment {path_text(was)} that it keeps out, and is then false for everyone"
    verb = "pins" if reference.field == SPLIT else "includes"
    return f"{flag} loses the segment {path_text(was)}, and no longer {verb} its members"
