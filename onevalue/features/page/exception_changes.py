"""Turn the page's form for a setting's exception into merge patches."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from onevalue.common.errors import InputError, RemoteProtocolError
from onevalue.document.paths import Path, find, patch_at, patched, path_text
from onevalue.document.values import Value, parse_json
from onevalue.features.page.flag_changes import first_edit, require_unused_name
from onevalue.features.page.forms import parse_form, unused_name
from onevalue.features.page.key_changes import setting
from onevalue.features.page.plans import Plan, combined
from onevalue.flags.edits import Edit, plan_edit
from onevalue.flags.exceptions import ExceptionEntry, can_have_exceptions, exceptions_in, why_ignored
from onevalue.flags.flagd.rules import shown
from onevalue.flags.shapes import EXCEPTIONS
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
    group = value_at(state.value, entry.group)
    entry = entry._replace(flag=form.get("name") or unused_name(f"{entry.setting} for {_gist(edit)}", group))
    path = entry.flag_path
    require_unused_name(state, path)
    plan = plan_edit(state.value, path, edit)
    creation = patch_at(path, plan.creation)
    base = combined(creation, _entry_patch(patched(state.value, creation), entry))
    return Plan(patch_at(path, plan.temporary), base, read=(path,))


def _gist(edit: Edit) -> str:
    if edit.rule is not None:
        return edit.rule.name
    names = [name for _, name in edit.entries]
    return names[0] if len(names) == 1 else "some"


def _entry_patch(document: Value, entry: ExceptionEntry) -> Value:
    if reason := why_ignored(entry, value_at(document, entry.group)):
        raise InputError(f"this exception would not apply: {reason}")
    patch = setting(document, entry.path, entry.value)
    if entry not in exceptions_in(value_at(patched(document, patch), entry.group), entry.group):
        raise InputError(f"{path_text((*entry.group, EXCEPTIONS))} is a flag, so this group cannot have exceptions")
    return patch
