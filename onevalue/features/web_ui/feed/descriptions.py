"""Say what a write did to flags and segments in their readers' words: "25% → 50%", "acme's trial ended".

The audit trail has one entry per changed key, and never the whole flag. The entries of one flag are therefore put
together into two partial flags, before and after, and those are compared. A change that has no words is left over, and
the web UI shows its JSON.
"""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache, partial
from typing import Any, NamedTuple

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.protocol.limits import FOR_MAX_S
from onevalue.common.text.durations import duration_in_words
from onevalue.common.text.escaping import ellipsized
from onevalue.document.paths import (
    ABSENT,
    Path,
    PathError,
    find,
    leaves,
    patch_at,
    patched,
    path_of,
    path_text,
    prefixes,
)
from onevalue.document.values import VALUE_DEPTH_MAX, VALUE_SIZE_MAX, Value, parse_value
from onevalue.features.web_ui.feed.name_descriptions import (
    NAMES_SHOWN_MAX,
    is_readable,
    names_phrase,
    only_in,
    parent_phrases,
)
from onevalue.features.web_ui.feed.rule_descriptions import rule_phrases, rule_title
from onevalue.features.web_ui.feed.split_descriptions import split_has_words, split_phrases
from onevalue.features.web_ui.feed.step_descriptions import has_only_steps, step_phrases
from onevalue.features.web_ui.rows.exception_rows import exception_subject
from onevalue.flags.browser_flags import changed_listings
from onevalue.flags.controls import written_audience
from onevalue.flags.edits import as_object
from onevalue.flags.export.exported_document import export
from onevalue.flags.flagd.limits import unwrapped_rules
from onevalue.flags.flagd.rules import shown
from onevalue.flags.setting_exceptions import can_have_exceptions
from onevalue.flags.shapes import (
    BROWSER_FLAGS,
    DISABLED_FOR,
    ENABLED_FOR,
    EXCEPTIONS,
    LABELS,
    SCHEDULE,
    SPLIT,
    WITHOUT,
    has_segment_form,
    is_audience_flag,
    is_browser_entry,
    is_flag,
    is_switch,
)
from onevalue.writing.kinds import is_cancellation

CHANGES_MAX = 2000  # in one request
LABEL_LENGTH_MAX = 120

_AUDIENCES = (ENABLED_FOR, DISABLED_FOR)
_FLAGD_SWITCH = ("state", "defaultVariant", "targeting")
_TIMER_EVENTS = {"extend": "{} renewed for {}", "permanent": "{} made permanent", "expire": "{} ended"}
_FIELD_SUBJECTS = {
    (DISABLED_FOR, WITHOUT): "the temporary change of the parents",
    (SPLIT,): "the temporary change of the variants",
}

_SubjectOf = Callable[[Path], str]  # names the exception at a path


class Change(NamedTuple):
    """What a write did to one key. `old` and `new` are ABSENT for a missing key, and `event` is the audit trail's.

    Attributes:
        write: the generation of the write, and the node that accepted it.
        message: that of the write. Its marks tell a node's own writes from a person's.
    """

    path: Path
    old: Any
    new: Any
    event: str = "set"
    for_s: float = 0
    write: tuple[int, str] | None = None
    message: str = ""
    author: str = ""


def narrate(document: Value, text: str) -> list[dict[str, object]]:
    """Describe each write in `text`, which is as for `parse_writes`."""
    writes = parse_writes(text)
    subject_of = cache(partial(exception_subject, export(document)))
    return [_narrate_write(document, write, subject_of) for write in writes]


def parse_writes(text: str) -> list[list[Change | None]]:
    """Parse a JSON list that has a list of audit entries for each write."""
    writes: Any = parse_value(text.encode(), VALUE_SIZE_MAX)
    if not isinstance(writes, list) or not all(isinstance(write, list) for write in writes):
        raise RemoteProtocolError("text must be a JSON list with a list of changes for each write")
    if sum(map(len, writes)) > CHANGES_MAX:
        raise RemoteProtocolError(f"text has more than {CHANGES_MAX} changes")
    return [[*map(_change_of, write)] for write in writes]


def _change_of(entry: Value) -> Change | None:
    """Parse an entry. Return None if it has no key, or only an excerpt of a value."""
    if not isinstance(entry, dict):
        return None
    key = entry.get("key")
    for_s = entry.get("ttl")
    if not isinstance(for_s, int | float) or not 0 < for_s <= FOR_MAX_S:
        for_s = 0
    try:
        path = path_of(key) if isinstance(key, str) else ()
        old = _side(entry.get("old"))
        new = _side(entry.get("new"))
    except PathError, RemoteProtocolError:
        return None
    if not 0 < len(path) <= VALUE_DEPTH_MAX:
        return None
    generation = entry.get("generation")
    write = (generation, str(entry.get("host"))) if isinstance(generation, int) else None
    return Change(
        path,
        old,
        new,
        event=str(entry.get("event", "set")),
        for_s=for_s,
        write=write,
        message=str(entry.get("message", "")),
        author=str(entry.get("author", "")),
    )


def _side(text: Value) -> Any:
    return parse_value(text.encode(), VALUE_SIZE_MAX) if isinstance(text, str) else ABSENT


def _narrate_write(document: Value, changes: Sequence[Change | None], subject_of: _SubjectOf) -> dict[str, object]:
    """Return a line for each flag, and the positions of the changes that no line covers."""
    named = {flag for change in changes if change and (flag := _flag_named_in(change.path))}
    named |= {change.path[:-1] for change in changes if change and _removes_default_variant(change)}
    by_flag: dict[Path, dict[int, Change]] = {}
    for position, change in enumerate(changes):
        if change and (flag := _flag_of(document, change, named)):
            by_flag.setdefault(flag, {})[position] = change
    lines: list[Mapping[str, object]] = []
    covered: set[int] = set()
    for flag, own in sorted(by_flag.items()):
        current = find(document, flag, None)
        is_segment = flag not in named and has_segment_form(current, flag)
        inner = {position: _within(flag, change, is_segment=is_segment) for position, change in own.items()}
        of_flag, positions = _flag_lines(flag, inner, current)
        lines += of_flag
        covered |= positions
    for position, change in enumerate(changes):
        if change and (found := _exception_lines(document, change, subject_of) or _publishing_lines(change)):
            lines += found
            covered.add(position)
    story: dict[str, object] = {"lines": lines}
    if any(change and is_cancellation(change.message) for change in changes):
        story["is_cancellation"] = True
    return story | {"others": [position for position in range(len(changes)) if position not in covered]}


def _flag_lines(flag: Path, inner: Mapping[int, Change], current: Value) -> tuple[list[dict[str, object]], set[int]]:
    """Return the lines about one flag, and the positions of the changes that they cover."""
    if _is_removal([*inner.values()]):
        return [{"path": path_text(flag), "text": "removed the flag"}], set(inner)
    lines: list[dict[str, object]] = []
    covered: set[int] = set()
    before, after = _partial_flags([change for change in inner.values() if change.path[:1] == ("targeting",)])
    is_switched = _is_wrapped(before, current) != _is_wrapped(after, current)
    known = {position: change for position, change in inner.items() if _has_words(change, is_switched=is_switched)}
    if phrases := list(_phrases([*known.values()], current)):
        lines.append({"path": path_text(flag), "text": ", ".join(phrases)})
        covered.update(known)
    of_schedule = {position: change for position, change in inner.items() if _may_change_steps(change)}
    if step_lines := _step_lines(flag, [*of_schedule.values()]):
        lines += step_lines
        covered.update(position for position, change in of_schedule.items() if change.path)
    return lines, covered


def _may_change_steps(change: Change) -> bool:
    is_of_schedule = change.path[:1] in {(), (SCHEDULE,)}
    return is_of_schedule and change.event == "set" and all(map(has_only_steps, _partial_flags([change])))


def _step_lines(flag: Path, changes: list[Change]) -> list[dict[str, object]]:
    """The browser appends the time `due` to each line."""
    if not changes:
        return []
    before, after = _partial_flags(changes)
    phrases = step_phrases(before, after, changes[0].message)
    return [{"path": path_text(flag), "text": text, "due": due} for text, due in phrases]


def _removes_default_variant(change: Change) -> bool:
    return change.path[-1] == "defaultVariant" and change.new is ABSENT


def _is_removal(changes: list[Change]) -> bool:
    """Return whether these changes remove a flag permanently. That also covers its fields that have no words."""
    if any(change.new is not ABSENT or change.event != "set" for change in changes):
        return False
    before, _ = _partial_flags(changes)
    return isinstance(before, dict) and _is_whole(before)


def _publishing_lines(change: Change) -> list[dict[str, str]]:
    """Return a line for each key that a permanent change of `browser_flags` lists or unlists."""
    if BROWSER_FLAGS not in change.path[-2:] or change.event != "set":
        return []
    unlisted, listed = changed_listings(*_partial_flags([change]))
    texts = dict.fromkeys(unlisted, "no longer public") | dict.fromkeys(listed, "made public")
    if len(texts) > NAMES_SHOWN_MAX:
        return []
    return [{"path": path_text(key), "text": text} for key, text in texts.items()]


def _exception_lines(document: Value, change: Change, subject_of: _SubjectOf) -> list[dict[str, str]]:
    """Return a line for each exception that a change names. Empty if it names anything else."""
    if EXCEPTIONS not in change.path or change.event == "unchanged":
        return []
    old, new = ({} if side is ABSENT else dict(leaves(side, change.path)) for side in (change.old, change.new))
    lines = []
    for key in old | new:
        setting = (*key[:-3], *key[-2:-1])
        if key[-3:-2] != (EXCEPTIONS,) or not can_have_exceptions(find(document, setting)):
            return []
        text = _of_exception(subject_of(key), new.get(key), change)
        lines.append({"path": path_text(setting), "text": text})
    return lines


def _of_exception(subject: str, value: Value, change: Change) -> str:
    duration = duration_in_words(change.for_s)
    if change.event in _TIMER_EVENTS:
        return _TIMER_EVENTS[change.event].format(f"the temporary value of {subject}", duration)
    text = f"removed {subject}" if value is None else f"set {subject} to {shown(value)}"
    return f"{text} for {duration}" if change.for_s else text


def _flag_named_in(path: Path) -> Path:
    """Return `.nav` for `.nav.enabled_for.percent`. That also recognizes a flag that no longer exists."""
    return next((prefix[:-1] for prefix in prefixes(path) if prefix[-1] in _AUDIENCES), ())


def _flag_of(document: Value, change: Change, named: set[Path]) -> Path:
    """Return the path of the flag or segment that a change belongs to, or ()."""
    for prefix in prefixes(change.path):
        item = find(document, prefix, None)
        if prefix in named or is_flag(item, prefix) or has_segment_form(item, prefix):
            return prefix
    is_flipped = is_switch(change.old) and is_switch(change.new) and not is_browser_entry(change.path)
    return change.path if is_flipped else ()


def _within(flag: Path, change: Change, *, is_segment: bool) -> Change:
    """Make a change's path relative to its flag. A segment counts as the `enabled_for` of a flag."""
    inner = change.path[len(flag) :]
    return change._replace(path=(ENABLED_FOR, *inner) if is_segment else inner)


def _has_words(change: Change, *, is_switched: bool) -> bool:
    if not change.path:
        return all(_is_flag_or_absent(side) for side in (change.old, change.new))
    if change.path[0] == "targeting":  # only the rule that turns a flag off has words
        return is_switched
    if change.path[0] == "metadata":
        return change.path[-1] in LABELS
    if change.path[0] == SPLIT:
        return all(split_has_words(change.path, flag.get(SPLIT, {})) for flag in _partial_flags([change]))
    if change.path[0] in _AUDIENCES:
        return all(is_readable(change.path, flag) for flag in _partial_flags([change]))
    return change.path[0] in {"enabled", *LABELS, *_FLAGD_SWITCH}


def _is_flag_or_absent(item: Any) -> bool:
    return item is ABSENT or is_switch(item) or is_audience_flag(item)


def _phrases(changes: list[Change], current: Value) -> Iterator[str]:
    by_event: dict[tuple[str, float], list[Change]] = {}
    for change in changes:
        by_event.setdefault((change.event, change.for_s), []).append(change)
    for (event, for_s), group in by_event.items():
        if event in _TIMER_EVENTS:
            subjects = dict.fromkeys(override_subject(change.path, _temporary_value(change)) for change in group)
            yield from (_TIMER_EVENTS[event].format(subject, duration_in_words(for_s)) for subject in subjects)
        elif event != "unchanged":
            suffix = f" for {duration_in_words(for_s)}" if for_s else ""
            before, after = _partial_flags(group)
            if _is_whole(before) and not after:
                yield f"removed the flag{suffix}"
                continue
            phrases = list(_differences(before, after, current))
            changed = {change.path for change in group}
            phrases += rule_phrases(before, after, changed, current)
            phrases += parent_phrases(before, after)
            phrases += split_phrases(before, after, changed, current)
            if not phrases and any(map(_is_conversion, group)):
                phrases = ["kept the same users, stored so that each can have a trial"]
            yield from (phrase + suffix for phrase in phrases)


def _is_conversion(change: Change) -> bool:
    return isinstance(change.new, dict) and change.old is not ABSENT and not isinstance(change.old, dict)


def _temporary_value(change: Change) -> Any:
    return change.old if change.event == "expire" else change.new


def _partial_flags(changes: list[Change]) -> tuple[Any, Any]:
    """Return the fields that the changes name, before and after."""
    before: Value = {}
    after: Value = {}
    for change in changes:
        before = _with_field(before, change.path, change.old)
        after = _with_field(after, change.path, change.new)
    return before, after


def _with_field(flag: Value, path: Path, value: Any) -> Value:
    if value is ABSENT:
        return flag
    if not path and isinstance(value, bool):
        value = as_object(on=value)
    return patched(flag, patch_at(path, value))


def _is_whole(fields: dict[str, Any]) -> bool:
    return ("enabled" in fields or "state" in fields) and len(fields) > 1


def _differences(before: dict[str, Any], after: dict[str, Any], current: Value) -> Iterator[str]:
    is_created = _is_whole(after) and not before
    if is_created:
        yield "created the flag, turned off" if after.get("enabled") is False else "created the flag"
    else:
        yield from _switching(before, after, current)
    old_percent = written_audience(before, ENABLED_FOR).percent
    new_percent = written_audience(after, ENABLED_FOR).percent
    if old_percent != new_percent:
        yield f"{old_percent:g}% → {new_percent:g}%"
    yield from (f"added {names}" for names in only_in(after, before, ENABLED_FOR))
    yield from (f"removed {names}" for names in only_in(before, after, ENABLED_FOR))
    yield from (f"kept out {names}" for names in only_in(after, before, DISABLED_FOR))
    yield from (f"stopped keeping out {names}" for names in only_in(before, after, DISABLED_FOR))
    if not is_created:
        yield from _labelling(before, after)


def _labelling(before: dict[str, Any], after: dict[str, Any]) -> Iterator[str]:
    for label in LABELS:
        text = _label(after, label)
        if text != _label(before, label):
            yield f"set the {label} to “{ellipsized(text, LABEL_LENGTH_MAX)}”" if text else f"removed the {label}"


def _switching(before: dict[str, Any], after: dict[str, Any], current: Value) -> Iterator[str]:
    if (before.get("enabled") is True) != (after.get("enabled") is True):
        yield "turned on" if after.get("enabled") is True else "turned off"
    if before.get("state") != after.get("state"):
        yield "enabled" if after.get("state") == "ENABLED" else "disabled"
    if _is_wrapped(before, current) != _is_wrapped(after, current):
        yield "turned off" if _is_wrapped(after, current) else "turned on"
    if before.get("defaultVariant") != after.get("defaultVariant"):
        yield f"default variant {_variant(before)} → {_variant(after)}"


def _variant(flag: dict[str, Any]) -> str:
    name = flag.get("defaultVariant")
    if name is None:
        return "none"
    return name if isinstance(name, str) else json.dumps(name)


def _is_wrapped(fields: dict[str, Any], current: Value) -> bool:
    """Return whether the rules of a partial flag in flagd's format turn it off."""
    return unwrapped_rules({"variants": find(current, ("variants",), None), "targeting": fields.get("targeting")})[1]


def _label(flag: dict[str, Any], label: str) -> str:
    return str(flag.get(label) or find(flag, ("metadata", label), None) or "")


def _trial(kind: str, name: str) -> str:
    return f"{name}'s trial" if kind == "users" else f"the trial of {names_phrase(kind, [name])}"


def override_subject(inner: Path, temporary_value: Any) -> str:
    """Name the override of a flag's field, such as "acme's trial". `inner` is the field's path within the flag."""
    match inner:
        case (field, "rules", name, *entry) if entry or temporary_value is not True:
            return f"the temporary change of {rule_title(field, name)}"
        case ("enabled_for", "percent"):
            return "the temporary percentage"
        case ("enabled_for", kind, name):
            return _trial(kind, name) if temporary_value is True else f"the removal of {names_phrase(kind, [name])}"
        case ("disabled_for", kind, name) if temporary_value is True and kind != WITHOUT:
            return f"the exclusion of {names_phrase(kind, [name])}"
        case () | ("enabled",) if isinstance(temporary_value, bool):
            return "the temporary switch-on" if temporary_value else "the temporary switch-off"
    subjects = (subject for field, subject in _FIELD_SUBJECTS.items() if inner[: len(field)] == field)
    return next(subjects, "the temporary change")
