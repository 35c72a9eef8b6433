"""Probable mistakes in settings: in their exceptions, and in rules that belong in an exception or a flag."""

from collections.abc import Iterator, Mapping, Sequence

from onevalue.common.monitoring.problems import NAMED_MAX
from onevalue.common.text.wording import first_few
from onevalue.document.paths import Path, find, path_text
from onevalue.document.values import Value
from onevalue.flags.export.exported_document import Export
from onevalue.flags.export.exported_flag import ExportedFlag, SettingException
from onevalue.flags.export.private_keys import has_public_rules
from onevalue.flags.flagd.rules import shown, shown_name
from onevalue.flags.review.findings import Code, Finding, note
from onevalue.flags.setting_exceptions import can_have_exceptions, why_ignored, written_exceptions
from onevalue.flags.shapes import ENABLED_FOR, EXCEPTIONS, FLAGD, GROUP, RULES, is_audience_flag


def new_mistakes_in_settings(before: Export, after: Export, changed: Sequence[ExportedFlag]) -> Iterator[Finding]:
    yield from _newly_ignored(before.document, after.document, ())
    for flag in changed:
        old = before.at(flag.path)
        if flag.kind is GROUP:
            yield from _newly_ignored(find(before.document, flag.path), flag.source, flag.path)
            if after.is_public(flag.name):
                yield from _newly_public_rules(old, flag)
        elif len(flag.exceptions) > 1:
            yield from _of_order(old, flag)
        elif flag.kind is FLAGD and flag.source.get("targeting") and old and can_have_exceptions(old.source):
            entry = path_text((*flag.path[:-1], EXCEPTIONS, flag.path[-1], "FLAG"))
            yield Finding(
                f"the setting {shown_name(flag.name)} gets rules in flagd's format, so `flags.get` returns the default"
                f" in its code to everyone. Keep it plain, and put the value for a flag's users in {shown_name(entry)}",
                path=flag.path,
            )


def _newly_public_rules(old: ExportedFlag | None, group: ExportedFlag) -> Iterator[Finding]:
    if has_public_rules(group.source, group.path) and not (old and has_public_rules(old.source, old.path)):
        yield note(
            f"{shown_name(group.name)} is not a flag, so a node with --ofrep sends its {RULES} to every browser."
            f" If they select users, move them into {ENABLED_FOR}",
            path=group.path,
        )


def _of_order(old: ExportedFlag | None, setting: ExportedFlag) -> Iterator[Finding]:
    name = shown_name(setting.name)
    if old is None or _flag_names(old) != _flag_names(setting):
        order = first_few(_flag_names(setting), NAMED_MAX)
        offers = first_few([*map(_offer_in_words, setting.exceptions)], NAMED_MAX, "; ")
        text = f"a user with several exceptions of {name} gets the first of:"
        yield note(f"{text} {order}", path=setting.path).worded(f"{text} {offers}")
    if old is None:
        return
    for position in _edited_positions(old, setting)[:NAMED_MAX]:
        edited = setting.exceptions[position]
        rivals = [earlier for earlier in setting.exceptions[:position] if earlier.may_take_users_of(edited)]
        if rivals:
            text = f"the value {shown(edited.value)} of {name} does not reach users who have an earlier exception:"
            flags = first_few([*map(_describe, rivals)], NAMED_MAX)
            offers = first_few([*map(_offer_in_words, rivals)], NAMED_MAX, "; ")
            remedy = "To reach them, keep them out of that"
            finding = note(f"{text} {flags}. {remedy} flag", Code.EXCEPTIONS_APPLY, setting.path)
            yield finding.worded(f"{text} {offers}. {remedy} exception")


def _edited_positions(old: ExportedFlag, setting: ExportedFlag) -> list[int]:
    known = {exception.flag.name: _offer_of(exception) for exception in old.exceptions}
    positions = []
    for position, exception in enumerate(setting.exceptions):
        if known.get(exception.flag.name) != _offer_of(exception):
            positions.append(position)
    return positions


def _offer_of(exception: SettingException) -> object:
    """Return all that says which value an exception is meant to give to whom."""
    flag = exception.flag
    segments = {name: segment.entries for name, segment in flag.segments.items()}
    return exception.value, flag.enabled, flag.source[ENABLED_FOR], segments


def _describe(exception: SettingException) -> str:
    return f"{_offer_in_words(exception)} ({shown_name(exception.flag.name)})"


def _offer_in_words(exception: SettingException) -> str:
    return f"{shown(exception.value)} for {exception.audience.describe()}"


def _flag_names(setting: ExportedFlag) -> list[str]:
    return [shown_name(exception.flag.name) for exception in setting.exceptions]


def _newly_ignored(old: Value, new: Mapping[str, Value], path: Path) -> list[Finding]:
    texts = [*_ignored(new, path)]
    if not texts:
        return []
    old_group = old if isinstance(old, dict) else {}
    known = {*_ignored(old_group, path)}
    added = [text for text in texts if text not in known]
    if _table_names_flag(new, path) or _table_names_flag(old_group, path):
        return [Finding(text, path=(*path, EXCEPTIONS)) for text in added]
    return [note(text, path=(*path, EXCEPTIONS)) for text in added]


def _table_names_flag(group: Mapping[str, Value], path: Path) -> bool:
    """A table that names none, like `exceptions: {limit: {acme: 50}}`, may be one that a program reads itself."""
    return any(is_audience_flag(group.get(entry.flag)) for entry in written_exceptions(group, path))


def _ignored(group: Mapping[str, Value], path: Path) -> Iterator[str]:
    """Report the entries that do not count. One that names neither a key nor a flag of its group is an ordinary key."""
    for entry in written_exceptions(group, path):
        why = why_ignored(entry, group)
        if why and (entry.setting in group or is_audience_flag(group.get(entry.flag))):
            yield f"the exception {shown_name(path_text(entry.path))} has no effect: {why}"
