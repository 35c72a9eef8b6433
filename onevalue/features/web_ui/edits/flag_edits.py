"""Turn the web UI's forms for flags and segments into merge patches, which mean what `onevalue flag` would write."""

import json
import re
from collections.abc import Mapping
from itertools import islice
from typing import Any

from onevalue.common.errors import InputError
from onevalue.common.text.wording import first_few
from onevalue.document.paths import ABSENT, Path, find, is_within, leaves, patch_at, patched, path_text
from onevalue.document.values import Value
from onevalue.features.web_ui.edits.forms import parse_form
from onevalue.features.web_ui.edits.key_edits import setting
from onevalue.features.web_ui.edits.parent_edits import parent_name
from onevalue.features.web_ui.edits.plans import Plan
from onevalue.features.web_ui.edits.rule_forms import rule_edit, rule_removal
from onevalue.features.web_ui.edits.split_forms import pin_edit, variants_edit
from onevalue.features.web_ui.rows.exception_rows import describe_setting
from onevalue.features.web_ui.rows.flag_rows import describe_state
from onevalue.flags import controls
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.conditions import NAMES_SHOWN_MAX
from onevalue.flags.controls import Entry, flag_around
from onevalue.flags.edits import Edit, EditPlan, plan_edit, plan_segment_edit
from onevalue.flags.export.exported_document import export
from onevalue.flags.flagd.rules import shown
from onevalue.flags.review.change_review import included_at
from onevalue.flags.review.unintended_users import likely_edit, negated_entries
from onevalue.flags.rule_edits import RuleEdit
from onevalue.flags.segments import audience_of, flags_by_segment
from onevalue.flags.shapes import ENABLED_FOR, PINNED, SPLIT, WITHOUT, Kind, is_segment, is_switch
from onevalue.store.crdt.registers import value_at
from onevalue.store.state import State, context_of

FLAG_ACTIONS = (
    "create",
    "create_segment",
    "label",
    "percent",
    "split",
    "pin",
    "unpin",
    "add_parent",
    "remove_parent",
    "include",
    "exclude",
    "keep_out",
    "let_in",
    "rule",
    "remove_rule",
)
"""`include` and `exclude` add and remove a name in `enabled_for`; `keep_out` and `let_in` do so in `disabled_for`."""

_NAME = re.compile(r"[\w-]+")


def plan_for(state: State, path: Path, action: str, text: str) -> Plan:
    """Plan one of FLAG_ACTIONS. Raise InputError if the input is invalid, or the key cannot take it."""
    if action in {"create", "create_segment"}:
        return _creation(state, path, parse_form(text), is_flag=action == "create")
    flags = export(state.value)
    old = value_at(state.value, path)
    if action != "label" and is_segment(state.value, path, flags_by_segment(state.value, flags)):
        edit = _edit_of({ENABLED_FOR: old}, included_at(state.value, path), action, text)
        plan = plan_segment_edit(old, edit)
    else:
        controls.flag_at(flags, path)  # raises if someone has removed the flag, which an edit must not create again
        if action == "add_parent":
            text = parent_name(flags, path, text)
        edit = _edit_of(old, included_at(state.value, path), action, text)
        if is_switch(old) and not edit.needs_object:
            return Plan({})
        plan = plan_edit(state.value, path, edit)
    return _plan_of(state, path, edit, plan, text)


def _plan_of(state: State, path: Path, edit: Edit, plan: EditPlan, text: str) -> Plan:
    old = value_at(state.value, path)
    if not plan.patch or (edit.rule is not None and edit.rule.patch == {}):
        return Plan({})
    if edit.split is not None and not plan.creation:
        return _split_plan(state, path, edit, patched(old, plan.patch))
    if edit.rule is not None and _copies_stored_values(edit.rule, text):
        require_no_override(state, [key for key, _ in leaves(plan.patch, path)])
    if not (plan.creation or plan.conversion):
        return Plan(patch_at(path, plan.patch), read=(path,) if plan.is_conditional else (), edit=edit)
    base = patch_at(path, plan.creation or plan.conversion)
    whole = Plan(patch_at(path, plan.temporary), base, read=(path,), edit=edit)
    if not isinstance(old, bool):
        require_no_override(state, [key[:-1] for key, _ in leaves(base)])
    elif any(override.path == path for override in context_of(state).overrides):
        return whole._replace(unnamed=(*path, "enabled"))
    return whole


def _split_plan(state: State, path: Path, edit: Edit, flag: Value) -> Plan:
    """Name only the entries that change, so that the others keep their overrides and their authors."""
    if edit.split and PINNED in edit.split:  # converting a list would make its temporary names permanent
        require_no_override(state, [(*path, SPLIT, PINNED)])
    return Plan(setting(state.value, path, flag), read=(path,), edit=edit)


def _copies_stored_values(edit: RuleEdit, text: str) -> bool:
    """Return whether an edit may write values that the user has not entered, and that may be temporary."""
    return edit.takes_percent or bool(parse_form(text)["rule"].get("takes_alternative"))


def require_no_override(state: State, converted: list[Path]) -> None:
    roots = set(converted)
    for override in context_of(state).overrides:
        if is_within(override.path, roots):
            key = flag_around(state.value, override.path)
            raise InputError(
                f"{path_text(key)[1:]} has a temporary change that this would affect."
                " Wait until it expires, or make it permanent first"
            )


def alternative_to(document: Value, path: Path, edit: RuleEdit, text: str) -> dict[str, str] | None:
    """Return the label and the form of what was probably meant instead of a rule's form with a surprise."""
    included = included_at(document, path)
    likely = likely_edit(included, edit)
    if likely is None:
        return None
    if edit.name in included.rules:
        names = [shown(name) for _, name in negated_entries(edit)]
        label = f"Only take out {first_few(names, NAMES_SHOWN_MAX)}"
    elif likely.name != edit.name:
        label = f"Change the rule {shown(likely.name)} instead"
    elif likely.takes_percent:
        label = f"Restrict the {included.percent:g}% to these users instead"
    else:
        label = "Start at 0% instead"
    return {"label": label, "text": json.dumps({"rule": {**parse_form(text)["rule"], "takes_alternative": True}})}


def _rule_edit_of(flag: Value, included: Audience, form: Mapping[str, Any]) -> RuleEdit:
    edit = rule_edit(flag, form)
    if not form.get("takes_alternative"):
        return edit
    likely = likely_edit(included, edit)
    if likely is None:
        raise InputError("the rules were changed in the meantime. Cancel, and look at them again")
    return likely


def _edit_of(flag: Value, included: Audience, action: str, text: str) -> Edit:
    if action in {"rule", "remove_rule"}:
        form = parse_form(text).get("rule", {})
        return Edit(rule=_rule_edit_of(flag, included, form) if action == "rule" else rule_removal(flag, form))
    if action == "label":
        form = parse_form(text)
        return Edit(description=form.get("description"), owner=form.get("owner"))
    if action == "percent":
        return Edit(percent=controls.percentage(text))
    if action in {"split", "pin", "unpin"}:
        return Edit(split=_split_edit(find(flag, (SPLIT,), None), action, parse_form(text)))
    return _list_edit(action, text)


def _split_edit(stored: Value, action: str, form: Mapping[str, Any]) -> dict[str, Value]:
    if action == "split":
        return variants_edit(stored, form)
    entries = _entry_change(form.get("value", ""), is_added=action == "pin")
    return pin_edit(stored, form.get("name", ""), entries)


def _list_edit(action: str, text: str) -> Edit:
    if action in {"add_parent", "remove_parent"}:
        return Edit(exclusions={(WITHOUT, text): action == "add_parent"})
    if action in {"include", "exclude"}:
        return Edit(entries=_entry_change(text, is_added=action == "include"))
    return Edit(exclusions=_entry_change(text, is_added=action == "keep_out"))


def _entry_change(text: str, *, is_added: bool) -> dict[Entry, bool]:
    """Add the entry of each line, or remove one entry. A stored name may contain a line break."""
    if not is_added:
        return {controls.entry(text): False}
    entries = [controls.entry(line) for line in text.splitlines() if line.strip()]
    if not entries:
        raise InputError("the list has no names")
    for entry in entries:
        controls.require_literal(entry)
    return dict.fromkeys(entries, True)


def require_unused_name(state: State, path: Path) -> None:
    if not _NAME.fullmatch(path[-1]):
        raise InputError("a name has only letters, digits, _ and -, such as new_menu")
    if any(value_at(value, path) is not ABSENT for value in (state.value, state.newest, state.view.permanent)):
        raise InputError(f"{path_text(path)[1:]} exists already. Choose another name")


def first_edit(form: Mapping[str, Any]) -> Edit:
    """Return the edit that gives a new flag or segment its users and labels."""
    entries: dict[Entry, bool] = {}
    for text in form.get("entries", []):
        entries |= _entry_change(text, is_added=True)
    rule = rule_edit({}, form["rule"]) if "rule" in form else None
    percent: Value = None if entries or rule else 0
    if "percent" in form:
        percent = controls.percentage(form["percent"])
    return Edit(
        percent=percent, entries=entries, rule=rule, description=form.get("description"), owner=form.get("owner")
    )


def _creation(state: State, path: Path, form: Mapping[str, Any], *, is_flag: bool) -> Plan:
    require_unused_name(state, path)
    edit = first_edit(form)
    document = state.value if isinstance(state.value, dict) else {}
    if not is_flag:
        # With `users`, a segment is private even before a flag uses it. Its other entries may be email addresses.
        segment = patched({"users": {}}, plan_segment_edit({}, edit).patch)
        return Plan({}, setting(document, path, segment), read=(path,))
    plan = plan_edit(document, path, edit)
    base = setting(document, path, patched(plan.creation, plan.patch))
    controls.flag_at(export(patched(state.value, base)), path)  # raises if programs would not get the flag
    return Plan({}, base, read=(path,))


def comparison(old: Value, new: Value, path: Path) -> list[dict[str, str]]:
    """Return what a change of the document does to a flag or segment, in words. Empty for other keys."""
    before = _facts(old, path, is_brief=True)
    after = _facts(new, path, is_brief=True)
    if before == after:  # "everyone" hides a change of the entries beside 100%
        before = _facts(old, path, is_brief=False)
        after = _facts(new, path, is_brief=False)
    if value_at(new, path) is ABSENT:
        after = dict.fromkeys(islice(before, 1), "removed")
    changed = [name for name, text in after.items() if text != before.get(name, "")]
    return [{"name": name, "old": before.get(name, ""), "new": after[name]} for name in changed]


def _facts(document: Value, path: Path, *, is_brief: bool) -> dict[str, str]:
    flags = export(document)
    used = flags_by_segment(document, flags)
    if is_segment(document, path, used):
        return {"Members": audience_of(value_at(document, path), path).describe()}
    flag = flags.at(path)
    if flag is None or flag.kind is Kind.GROUP:
        return {}
    if flag.exceptions:
        return {"Who gets it": describe_setting(flags, flag)}
    description, owner = controls.labels_of(flag)
    who = describe_state(flag, is_brief=is_brief)
    if flag.split is not None and flag.split.has_values:
        values = [f"{shown(value)} for {name}" for name, value in flag.split.values.items()]
        who += f"; values: {first_few(values, NAMES_SHOWN_MAX)}"
    return {"Who gets it": who, "Description": description, "Owner": owner}
