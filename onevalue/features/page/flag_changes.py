"""Turn the page's forms for flags and segments into merge patches, which mean what `onevalue flag` would write."""

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from onevalue.common.errors import InputError
from onevalue.document.paths import ABSENT, Path, patch_at, patched, path_text
from onevalue.document.values import VALUE_SIZE_MAX, Value, parse_value
from onevalue.features.page.key_changes import setting
from onevalue.features.page.segments import audience_of, flags_by_segment
from onevalue.flags import controls
from onevalue.flags.controls import Entry
from onevalue.flags.edits import Edit, plan_edit, plan_segment_edit
from onevalue.flags.export import export
from onevalue.flags.shapes import Kind, is_segment, is_switch
from onevalue.store.crdt.registers import is_within, leaves, value_at
from onevalue.store.state import State, context_of

FLAG_ACTIONS = ("create", "create_segment", "label", "percent", "split", "include", "exclude", "keep_out", "let_in")
"""`include` and `exclude` add and remove a name in `enabled_for`; `keep_out` and `let_in` do so in `disabled_for`."""

BECOMES_OBJECT = (
    "this plain switch becomes an object, which programs that read raw JSON always take for true. "
    "Continue only if all programs evaluate it as a flag"
)
_NAME = re.compile(r"[\w-]+")


class Plan(NamedTuple):
    """The merge patches of one change.

    Attributes:
        base: creates the flag, or converts it or one of its lists to the form that `patch` edits. It depends on what
            was read, so it must be written conditionally. It is permanent, even if `patch` has a duration.
    """

    patch: Value
    base: Value = None

    @property
    def whole(self) -> Value:
        """Both patches in one."""
        return _combined(self.base, self.patch) if self.base else self.patch


def _combined(first: Value, second: Value) -> Value:
    """Merge two patches. Unlike `patched`, this keeps the nulls."""
    if not (isinstance(first, dict) and isinstance(second, dict)):
        return second
    return first | {name: _combined(first.get(name), change) for name, change in second.items()}


def plan_for(state: State, path: Path, action: str, text: str) -> Plan:
    """Plan one of FLAG_ACTIONS. Raise InputError if the input is invalid, or the key cannot take it."""
    if action in {"create", "create_segment"}:
        return _creation(state, path, _form(text), is_flag=action == "create")
    flags = export(state.value)
    old = value_at(state.value, path)
    edit = _edit_of(action, text)
    if action != "label" and is_segment(state.value, path, flags_by_segment(state.value, flags)):
        plan = plan_segment_edit(old, edit)
    else:
        controls.flag_at(flags, path)  # raises if someone has removed the flag, which an edit must not create again
        if is_switch(old) and not edit.needs_object:
            return Plan({})
        plan = plan_edit(state.value, path, edit)
    if not plan.patch:
        return Plan({})
    if not (plan.creation or plan.conversion):
        patch = patch_at(path, plan.patch)
        return Plan({}, patch) if action == "split" else Plan(patch)  # a split removes the variants that were read
    base = patch_at(path, plan.creation or plan.conversion)
    _require_no_override(state, [path] if isinstance(old, bool) else [key[:-1] for key, _ in leaves(base)])
    return Plan(patch_at(path, plan.patch), base)


def _require_no_override(state: State, converted: list[Path]) -> None:
    for override in context_of(state).overrides:
        if is_within(override.path, converted):
            raise InputError(f"{path_text(override.path)} has an override. End it or make it permanent first")


def _edit_of(action: str, text: str) -> Edit:
    if action == "label":
        form = _form(text)
        return Edit(description=form.get("description"), owner=form.get("owner"))
    if action == "percent":
        return Edit(percent=controls.percentage(text))
    if action == "split":
        return Edit(split=controls.weights(_form(text).get("weights", "")))
    if action in {"include", "exclude"}:
        return Edit(entries=_entry_change(text, is_added=action == "include"))
    return Edit(exclusions=_entry_change(text, is_added=action == "keep_out"))


def _entry_change(text: str, *, is_added: bool) -> dict[Entry, bool]:
    """Add the entry of each line, or remove one entry. A stored name may contain a line break."""
    if not is_added:
        return {controls.entry(text): False}
    entries = [controls.entry(line) for line in text.split("\n")]
    for entry in entries:
        controls.require_literal(entry)
    return dict.fromkeys(entries, True)


def _creation(state: State, path: Path, form: Mapping[str, Any], *, is_flag: bool) -> Plan:
    if not _NAME.fullmatch(path[-1]):
        raise InputError("a name has only letters, digits, _ and -, such as new_menu")
    if any(value_at(value, path) is not ABSENT for value in (state.value, state.newest, state.view.permanent)):
        raise InputError(f"{path_text(path)[1:]} exists already. Choose another name")
    entries: dict[Entry, bool] = {}
    for text in form.get("entries", []):
        entries |= _entry_change(text, is_added=True)
    percent: Value = None if entries else 0
    if "percent" in form:
        percent = controls.percentage(form["percent"])
    edit = Edit(percent=percent, entries=entries, description=form.get("description"), owner=form.get("owner"))
    document = state.value if isinstance(state.value, dict) else {}
    if not is_flag:
        return Plan({}, setting(document, path, plan_segment_edit({}, edit).patch))
    plan = plan_edit({}, path, edit)
    base = setting(document, path, patched(plan.creation, plan.patch))
    controls.flag_at(export(patched(state.value, base)), path)  # raises if programs would not get the flag
    return Plan({}, base)


def _form(text: str) -> dict[str, Any]:
    """Parse the fields of a form. `entries` is a list of strings, and the others are strings."""
    form: Any = parse_value(text.encode(), VALUE_SIZE_MAX)
    if isinstance(form, dict) and isinstance(form.get("entries", []), list):
        strings = [*form.get("entries", []), *(field for name, field in form.items() if name != "entries")]
        if all(isinstance(field, str) for field in strings):
            return form
    raise InputError("text must be a JSON object with the fields of the form")


def comparison(old: Value, new: Value, path: Path) -> list[dict[str, str]]:
    """Return what a change of the document does to a flag or segment, in words. Empty for other keys."""
    before = _facts(old, path)
    after = _facts(new, path)
    if not after:
        return []
    changed = [name for name, text in after.items() if text != before.get(name, "")]
    return [{"name": name, "old": before.get(name, ""), "new": after[name]} for name in changed]


def _facts(document: Value, path: Path) -> dict[str, str]:
    flags = export(document)
    used = flags_by_segment(document, flags)
    if is_segment(document, path, used):
        return {"Members": audience_of(value_at(document, path), path).describe()}
    flag = flags.at(path)
    if flag is None or flag.kind is Kind.GROUP:
        return {}
    description, owner = controls.labels_of(flag)
    return {"Who gets it": controls.describe(flag), "Description": description, "Owner": owner}
