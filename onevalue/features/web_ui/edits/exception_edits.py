"""Turn the web UI's form for a setting's exception into merge patches."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from onevalue.common.errors import InputError, RemoteProtocolError
from onevalue.document.paths import ABSENT, Path, find, patch_at, patched, path_text, with_keys
from onevalue.document.values import Value, parse_json
from onevalue.features.web_ui.edits.flag_edits import first_edit, require_unused_name
from onevalue.features.web_ui.edits.forms import parse_form, suffix_of
from onevalue.features.web_ui.edits.key_edits import setting
from onevalue.features.web_ui.edits.plans import Plan, combined
from onevalue.flags.browser_flags import is_listed
from onevalue.flags.edits import plan_edit
from onevalue.flags.export.exported_document import export
from onevalue.flags.flagd.rules import shown
from onevalue.flags.generated_names import exception_names
from onevalue.flags.review.affected_keys import changed_exceptions
from onevalue.flags.setting_exceptions import (
    ExceptionEntry,
    can_have_exceptions,
    exceptions_in,
    has_expired,
    is_generated_flag,
    is_in_table,
    why_ignored,
    written_exceptions,
)
from onevalue.flags.shapes import EXCEPTIONS, keys_in
from onevalue.store.crdt.registers import value_at
from onevalue.store.state import State

EXCEPTION_ACTIONS = ("exception", "remove_exception")


def plan_exception(state: State, path: Path, action: str, text: str) -> Plan:
    """Plan one of EXCEPTION_ACTIONS on a setting. The form names a `flag` of its group, or the users of a new one."""
    form = parse_form(text)
    usual = value_at(state.value, path)
    if not can_have_exceptions(usual):
        raise InputError(f"{path_text(path)} is not a string or a number, so it has no exceptions")
    entry = ExceptionEntry(path[:-1], path[-1], form.get("flag", ""), None)
    if action == "remove_exception":
        is_gone = find(state.value, entry.path, None) is None
        return Plan({} if is_gone else patch_at(entry.path, None))
    entry = entry._replace(value=_value_like(usual, form.get("value", "")))
    if not entry.flag:
        return _with_new_flag(state, entry, form)
    return Plan(_entry_patch(state.value, entry), read=(entry.flag_path,))


def _value_like(usual: Value, text: str) -> Value:
    if isinstance(usual, str):
        return text
    with suppress(RemoteProtocolError):
        return parse_json(text.encode())
    raise InputError(f"“{shown(text)}” is not a number")


def _with_new_flag(state: State, entry: ExceptionEntry, form: Mapping[str, Any]) -> Plan:
    """Only the flag's users are temporary, so a duration gives them a trial like any other."""
    edit = first_edit(form)
    name = form.get("name") or _new_flag_name(state, entry, suffix_of(form), is_rule=edit.rule is not None)
    entry = entry._replace(flag=name)
    path = entry.flag_path
    require_unused_name(state, path)
    plan = plan_edit(state.value, path, edit)
    creation = patch_at(path, plan.creation)
    base = combined(creation, _entry_patch(patched(state.value, creation), entry))
    expired = _expired_exceptions(state, entry.setting_path)
    removals = [(key, None) for old in expired for key in (old.path, old.flag_path)]
    read = (path, *(old.flag_path for old in expired))
    return Plan(patch_at(path, plan.temporary), with_keys(base, removals), read=read)


def _expired_exceptions(state: State, path: Path) -> list[ExceptionEntry]:
    """An expiry writes nothing. So the web UI hides a setting's expired exceptions, and its next one removes them."""
    documents = (state.value, state.newest, state.view.permanent)
    of_group = exceptions_in(value_at(state.value, path[:-1]), path[:-1])
    entries = [entry for entry in of_group if entry.setting_path == path]
    return [entry for entry in entries if all(has_expired(document, entry.flag_path) for document in documents)]


def _new_flag_name(state: State, entry: ExceptionEntry, suffix: str, *, is_rule: bool) -> str:
    """Return a name that says nothing about the flag's users, because browsers get the names of all flags.

    The first exception by name wins, so the name must sort before the others. Only a rule need not precede lists of
    users, who keep their own value when their plan gets one.
    """
    taken = _taken_names(state, entry.group)
    names = list(exception_names(entry.setting, suffix, taken, is_rule=is_rule))
    if not names:
        raise InputError("this setting has too many exceptions to number them. Enter a name for the new flag")
    exported = export(state.value).at(entry.setting_path)
    for rival in exported.exceptions if exported else ():
        if not (is_rule and rival.audience.included.has_only_users):
            return next((name for name in names if name < rival.flag.path[-1]), names[0])
    return names[0]


def _taken_names(state: State, path: Path) -> set[str]:
    """Return a group's keys, and the missing flags in its table, whose entries a new flag would revive."""
    taken: set[str] = set()
    for document in (state.value, state.newest, state.view.permanent):
        group = keys_in(value_at(document, path), path)
        taken.update(group)
        taken.update(entry.flag for entry in written_exceptions(group, path))
    return taken


def plan_removal(document: Value, path: Path) -> Plan:
    """Remove a key, and the exceptions of which it is the flag or the setting.

    A table in which no entry counts is an ordinary key, which browsers would get.
    """
    if value_at(document, path) is ABSENT:
        return Plan({})
    patch = setting(document, path, ABSENT)
    ended, _ = changed_exceptions(document, patched(document, patch))
    removals = [(entry.path, None) for entry in ended if path == entry.flag_path]
    of_setting = (*path[:-1], EXCEPTIONS, path[-1])
    if is_in_table(document, of_setting) and _has_only_exceptions(document, of_setting, ended):
        removals.append((of_setting, None))
    else:
        removals += [(entry.path, None) for entry in ended if path == entry.setting_path]
    return Plan(combined(patch, with_keys({}, removals)))


def _has_only_exceptions(document: Value, key: Path, entries: list[ExceptionEntry]) -> bool:
    """Its other keys may be anyone's data, in a group that happens to be called `exceptions`."""
    values = find(document, key)
    return isinstance(values, dict) and {(*key, name) for name in values} <= {entry.path for entry in entries}


def with_generated_flags(document: Value, removal: Plan) -> Plan:
    """Extend the removal of exceptions to the flags that were created only for them."""
    ended, _ = changed_exceptions(document, patched(document, removal.patch))
    flags = [entry.flag_path for entry in ended if is_generated_flag(document, entry.flag_path)]
    removals = [(flag, None) for flag in flags if not is_listed(document, flag)]  # browsers may check a public one
    return removal._replace(patch=with_keys(removal.patch, removals))


def _entry_patch(document: Value, entry: ExceptionEntry) -> Value:
    if reason := why_ignored(entry, value_at(document, entry.group)):
        raise InputError(f"this exception would not apply: {reason}")
    patch = setting(document, entry.path, entry.value)
    if entry not in exceptions_in(value_at(patched(document, patch), entry.group), entry.group):
        raise InputError(f"{path_text((*entry.group, EXCEPTIONS))} is a flag, so this group cannot have exceptions")
    return patch
