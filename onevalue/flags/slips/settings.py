"""Slips in the exceptions of settings, and a setting that should have got an exception instead of flagd's rules."""

from collections.abc import Iterator, Mapping, Sequence

from onevalue.common.problems import NAMED_MAX
from onevalue.common.wording import first_few
from onevalue.document.paths import Path, find, path_text
from onevalue.document.values import Value
from onevalue.flags.exceptions import can_have_exceptions, why_ignored, written_exceptions
from onevalue.flags.export import Export
from onevalue.flags.exported_flag import ExportedFlag
from onevalue.flags.findings import Finding, note
from onevalue.flags.flagd.rules import shown_name
from onevalue.flags.shapes import EXCEPTIONS, FLAGD, GROUP, is_audience_flag


def new_slips_in_settings(before: Export, after: Export, changed: Sequence[ExportedFlag]) -> Iterator[Finding]:
    yield from _newly_ignored(before.document, after.document, ())
    for flag in changed:
        old = before.at(flag.path)
        if flag.kind is GROUP:
            yield from _newly_ignored(find(before.document, flag.path), flag.source, flag.path)
        elif len(flag.exceptions) > 1 and (old is None or _flag_names(old) != _flag_names(flag)):
            order = first_few(_flag_names(flag), NAMED_MAX)
            yield note(f"a user with several exceptions of {shown_name(flag.name)} gets the first of: {order}")
        elif flag.kind is FLAGD and flag.source.get("targeting") and old and can_have_exceptions(old.source):
            entry = path_text((*flag.path[:-1], EXCEPTIONS, flag.path[-1], "FLAG"))
            yield Finding(
                f"the setting {shown_name(flag.name)} gets rules in flagd's format, so `flags.get` returns the default"
                f" in its code to everyone. Keep it plain, and put the value for a flag's users in {shown_name(entry)}"
            )


def _flag_names(setting: ExportedFlag) -> list[str]:
    return [shown_name(exception.flag.name) for exception in setting.exceptions]


def _newly_ignored(old: Value, new: Mapping[str, Value], path: Path) -> list[Finding]:
    found = [*_ignored(new, path)]
    known = {*_ignored(old, path)} if found and isinstance(old, dict) else set()
    return [finding for finding in found if finding not in known]


def _ignored(group: Mapping[str, Value], path: Path) -> Iterator[Finding]:
    """Report the entries that do not count. One that names neither a key nor a flag of its group is an ordinary key."""
    for entry in written_exceptions(group, path):
        why = why_ignored(entry, group)
        if why and (entry.setting in group or is_audience_flag(group.get(entry.flag))):
            yield Finding(f"the exception {shown_name(path_text(entry.path))} has no effect: {why}")
