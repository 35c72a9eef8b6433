"""Turn a flag that was copied in another cluster into a merge patch.

A paste must not undo a kill. So the patch of an existing flag never names its switch, and cannot win a merge against a
kill that this node has yet to receive. It takes nobody out of `disabled_for`, removes no parent, ends no override, and
changes no existing segment. But it replaces `enabled_for`, even a rule's `country != FR`, and `split`. The write is
conditional on the flag, its segments and the copy's parents.
"""

from collections.abc import Iterator
from typing import Any

from onevalue.common.errors import InputError
from onevalue.common.text.wording import abridged, first_few
from onevalue.document.paths import ABSENT, Path, find, is_within, leaves, patched, path_text, prefixes, with_key
from onevalue.document.values import Value, is_same
from onevalue.features.web_ui.edits.copying import FlagCopy
from onevalue.features.web_ui.edits.flag_edits import require_no_override
from onevalue.features.web_ui.edits.key_edits import setting, setting_keys
from onevalue.features.web_ui.edits.plans import Plan, combined
from onevalue.flags.audiences.conditions import NAMES_SHOWN_MAX, NameList
from onevalue.flags.audiences.containment import audience_is_within
from onevalue.flags.browser_flags import is_listed
from onevalue.flags.controls import describe, flag_at, is_off_in, written_audience
from onevalue.flags.edits import audience_patch
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.flagd.rules import shown_name
from onevalue.flags.related_keys import exceptions_of, parents_of, segments_of
from onevalue.flags.revivals import gives_feature
from onevalue.flags.schedules.steps import PERCENT_FIELD, own_percent
from onevalue.flags.segments import audience_of
from onevalue.flags.shapes import (
    DISABLED_FOR,
    ENABLED_FOR,
    LABELS,
    RULES,
    SCHEDULE,
    is_audience_flag,
    is_switch,
    name_of,
    rule_around,
    rules_in,
    segment_path,
)
from onevalue.flags.switching import keys_named
from onevalue.store.crdt.registers import value_at
from onevalue.store.state import State, context_of

SEGMENTS_SHOWN_MAX = 10

NOTHING_TO_PASTE = "there is nothing to paste: this flag already has all that a paste would copy"


def plan_paste(state: State, copy: FlagCopy) -> tuple[Plan, list[str]]:
    """Return the plan, and what the user should know beyond its effect on the flag."""
    path = copy.path
    document = state.value if isinstance(state.value, dict) else {}
    is_new = value_at(document, path) is ABSENT
    patch = _creation(document, copy) if is_new else _update(state, copy)
    read = [path, *parents_of(copy.document, path)]
    missing = {}
    for segment in segments_of(copy.document, path):
        existing = segment_path(document, path, segment[-1])
        read.append(existing or segment)
        if existing is None:
            missing[segment] = value_at(copy.document, segment)
    patch = combined(patch, setting_keys(document, missing))
    if patch:
        require_no_override(state, [*_overrides_in_the_way(state, path, patch)])
    new = patched(document, patch)
    flag = flag_at(export(new), path)  # raises if programs would not get the flag
    _require_parents(new, flag, copy)
    notes = [*_parent_notes(flag, copy), *_segment_notes(document, copy), *_omissions(new, copy)]
    return Plan(patch, read=tuple(read)), notes


def paste_label(state: State, patch: Value, path: Path) -> str:
    """Return the text of the confirmation's button."""
    new = patched(state.value, patch)
    if gives_feature(state.value, new):
        return "Paste and launch"
    if not is_off_in(new, path):
        return "Paste"
    return "Paste and keep off" if is_off_in(patched(state.view.permanent, patch), path) else "Paste, off for now"


def _creation(document: Value, copy: FlagCopy) -> Value:
    name = name_of(copy.path)
    if rivals := keys_named(document, name):  # the new key might hide one that is off
        raise InputError(f"{name} exists here as {path_text(rivals[0])}. Change that key instead")
    return setting(document, copy.path, value_at(copy.document, copy.path))


def _update(state: State, copy: FlagCopy) -> Value:
    path = copy.path
    current = value_at(state.value, path)
    permanent = value_at(state.view.permanent, path)
    copied = value_at(copy.document, path)
    if is_same(permanent, copied) or (is_switch(current) and is_switch(copied)):
        return {}
    if not (is_audience_flag(current) and is_audience_flag(copied)):
        remedy = "Edit it as JSON instead"
        if is_switch(current) and is_audience_flag(copied):
            remedy = "It is a plain switch, so first open it, and give it a description or users"
        raise InputError(f"pasting over {name_of(path)} could turn it on or off. {remedy}")
    if not is_audience_flag(permanent):
        raise InputError(f"{name_of(path)} exists only temporarily. Make it permanent first")
    wanted: Any = with_key(copied, ("enabled",), find(permanent, ("enabled",)))
    wanted = with_key(wanted, (SCHEDULE,), find(permanent, (SCHEDULE,)))
    if own_percent(wanted) == own_percent(permanent):  # removing `percent: 0` would cancel the flag's raises
        wanted = with_key(wanted, PERCENT_FIELD, find(permanent, PERCENT_FIELD))
    for label in LABELS:
        if find(permanent, (label,), None) or not find(copied, (label,), None):
            wanted = with_key(wanted, (label,), find(permanent, (label,)))
    wanted = with_key(wanted, (DISABLED_FOR,), _joined_exclusions(permanent, copied))
    return setting(state.view.permanent, path, _keeping_object_form(current, permanent, wanted))


def _joined_exclusions(flag: Value, copied: Value) -> Any:
    """Return a `disabled_for` that keeps out the users of both flags, or ABSENT."""
    own = find(flag, (DISABLED_FOR,))
    if own is ABSENT:
        return find(copied, (DISABLED_FOR,))
    excluded = written_audience(copied, DISABLED_FOR)
    known = written_audience(flag, DISABLED_FOR).written_names()
    added = {}
    for key, names in excluded.written_names().items():
        for name in set(names).difference(known.get(key, ())):
            added[key, name] = True
    flag = patched(flag, audience_patch(flag, None, {}, added))
    own_rules = rules_in(own)
    for name, rule in rules_in(excluded.entries).items():
        if not is_same(own_rules.get(name, rule), rule):
            raise InputError(f"the rule {name} keeps other users out here than in the copy. Edit or remove it first")
        flag = with_key(flag, (DISABLED_FOR, RULES, name), rule)
    return find(flag, (DISABLED_FOR,))


def _keeping_object_form(current: Value, permanent: Value, wanted: Value) -> Value:
    """Spell lists so that the patch changes single names. Replacing a whole list would end the trials in it."""
    copied = written_audience(wanted, ENABLED_FOR).written_names()
    for key, condition in written_audience(current, ENABLED_FOR).written.items():
        if isinstance(condition, NameList) and isinstance(condition.given, dict):
            names: Any = dict.fromkeys(copied.get(key, ()), True)
            if not names and find(permanent, (ENABLED_FOR, key)) is ABSENT:
                names = ABSENT
            wanted = with_key(wanted, (ENABLED_FOR, key), names)
    return wanted


def _overrides_in_the_way(state: State, flag: Path, patch: Value) -> Iterator[Path]:
    """Yield the overrides that a patch would end, and those that it could bypass, such as 0% for an hour."""
    written = {key for key, _ in leaves(patch)}
    parents = {parent for key in written for parent in prefixes(key)}
    for override in context_of(state).overrides:
        is_trial = override.text == b"true" and rule_around(override.path) is None
        may_narrow = is_within(override.path, [(*flag, ENABLED_FOR)]) and not is_trial
        if may_narrow or override.path in parents or is_within(override.path, written):
            yield override.path


def _require_parents(new: Value, flag: ExportedFlag, copy: FlagCopy) -> None:
    for parent in parents_of(copy.document, copy.path):
        if value_at(new, parent) is ABSENT:
            name = shown_name(name_of(parent))
            raise InputError(f"{flag.name} needs its parent {name}, which does not exist here. Paste {name} first")


def _parent_notes(flag: ExportedFlag, copy: FlagCopy) -> Iterator[str]:
    copied = {*parents_of(copy.document, copy.path)}
    for parent in flag.parent_flags:
        name = shown_name(parent.name)
        if parent.path in copied:
            yield f"its parent {name} is not copied. Here, {name} is {describe(parent, 'on for', is_brief=True)}"
        else:
            yield f"the flag keeps its parent {name}, although the copied flag does not have it"


def _segment_notes(document: Value, copy: FlagCopy) -> list[str]:
    created = []
    differing = []
    for segment in segments_of(copy.document, copy.path):
        name = segment[-1]
        copied = audience_of(value_at(copy.document, segment), segment)
        existing = segment_path(document, copy.path, name)
        if existing is None:
            created.append(f"this also creates the segment {name}: {copied.describe()}")
            continue
        own = audience_of(value_at(document, existing), existing)
        if not (audience_is_within(own, copied) and audience_is_within(copied, own)):
            members = f"Here: {own.describe()}. Copied: {copied.describe()}"
            differing.append(f"the segment {name} differs, and stays as it is. {members}")
    return [
        *abridged(differing, SEGMENTS_SHOWN_MAX, "{} more segments differ, and stay as they are"),
        *abridged(created, SEGMENTS_SHOWN_MAX, "this also creates {} more segments"),
    ]


def _omissions(new: Value, copy: FlagCopy) -> Iterator[str]:
    path = copy.path
    is_off = is_off_in(new, path)
    if is_off != is_off_in(copy.document, path):
        here, there = ("off", "on") if is_off else ("on", "off")
        yield f"the flag stays {here} here, although the copied flag is {there}"
    if copy.has_overrides:
        yield "the copied flag's trials and other temporary changes are left out"
    if copy.has_steps:
        yield "the copied flag's schedule is left out. Schedule its steps here afterwards"
    if copy.is_public and not is_listed(new, path):
        yield "the copied flag is public. If browsers need it here, tick Public for browsers afterwards"
    known = {entry.setting for entry in exceptions_of(new, path)}
    if missing := [name for name in copy.settings if name not in known]:
        yield f"the copied flag also changes {first_few(missing, NAMES_SHOWN_MAX)}. Add each exception afterwards"
