"""`onevalue flag` with a change: plan the merge patch, write it as `set` does, and report the result."""

import argparse
import json
import shlex
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import TextIO

from onevalue.cli.document.set import with_options
from onevalue.cli.flags.rules import refuse_bare_percentage, rule_edit, rule_path
from onevalue.cli.inputs.assignments import patch_of, sets_list_element
from onevalue.cli.inputs.prompts import confirm
from onevalue.cli.inputs.value_arguments import key_name
from onevalue.cli.subcommand import CommandError, json_text, printable, utc
from onevalue.cli.writes.flag_effects import read_expiries
from onevalue.cli.writes.write_warnings import confirm_write, key_warnings
from onevalue.cli.writes.writing import ATTEMPTS_MAX, Write, confirm_rollout_end, send_and_report
from onevalue.client.nodes import Nodes
from onevalue.client.responses import Document, Reading, document_of
from onevalue.common.errors import ClientError, ConditionFailedError, RemoteProtocolError
from onevalue.document.paths import ABSENT, Path, find, patch_at, patched, similar_path
from onevalue.document.values import Value, type_name
from onevalue.flags import controls
from onevalue.flags.controls import Entry
from onevalue.flags.edits import Edit, EditPlan, plan_edit
from onevalue.flags.expiries import turning_on
from onevalue.flags.export import export
from onevalue.flags.findings import first_warnings
from onevalue.flags.flagd.rules import PERCENT
from onevalue.flags.listing import FlagState, state_of
from onevalue.flags.shapes import DISABLED_FOR, ENABLED_FOR
from onevalue.flags.slips.fields import slips_in_flag
from onevalue.flags.surroundings import around_key


def overrides_of(nodes: Nodes, path: Path) -> list[Document]:
    pending = document_of(nodes.read("/v1/status")).get("temporary") or ()
    return [override for override in pending if tuple(override.get("names", ())[: len(path)]) == path]


def change(given: argparse.Namespace, nodes: Nodes, out: TextIO, err: TextIO) -> None:
    """Write the change. One that depends on what was read is conditional, and planned again after another write."""
    path = given.path
    asked: set[str] = set()
    had_rule = False
    for attempts_left in reversed(range(ATTEMPTS_MAX)):
        before = nodes.whole()
        old = find(before.value, path, None)
        has_rule = given.rule is not None and find(before.value, rule_path(given)) is not ABSENT
        if had_rule and not has_rule:  # planning again would create it with only the new conditions
            raise CommandError(f"someone has just removed the rule {printable(given.rule)}, so nothing was written")
        had_rule = has_rule
        options = _with_default_audience(given, old)
        plan = _plan(options, before)
        write = with_options(_planned_write(before, path, plan), options)
        prompt_key = json.dumps([old, before.state.stage is None])
        if prompt_key not in asked:
            _confirm(options, before, plan, write, nodes, out, err)
            asked.add(prompt_key)
        if options.to is False and not (attempts_left or plan.creation):  # a busy cluster must not block a kill switch
            write = replace(write, if_match=options.if_match, if_keys=())
        try:
            if options.for_s and (plan.creation or plan.conversion):
                replace(write, for_s=None if options.rule else write.for_s).dry_run(nodes)  # a new rule is permanent
                before, write = _prepare_override(options, before, plan, nodes)
            written = send_and_report(write, before, nodes, out, err, as_json=options.json)
            _report(options, before.value, written.value, nodes, out, err)
            break
        except ConditionFailedError:
            if options.if_match or options.if_none_match or not attempts_left:
                raise


def _with_default_audience(options: argparse.Namespace, old: Value) -> argparse.Namespace:
    """Let a split create a missing flag for everyone, unless the command names other users."""
    if old is None and options.split and options.to is None and not (options.add or options.rule):
        return argparse.Namespace(**{**vars(options), "to": PERCENT})
    return options


def _prepare_override(
    options: argparse.Namespace, before: Reading, plan: EditPlan, nodes: Nodes
) -> tuple[Reading, Write]:
    """Write what must outlast the override. Return the new state, and the write that remains."""
    path = options.path
    permanent = _write(before, path, plan.creation or plan.conversion, is_new=bool(plan.creation))
    permanent = with_options(permanent.depending_on([path], before), options)
    prepared = replace(permanent, for_s=None, ack=None).send(nodes)
    remaining = with_options(_write(prepared, path, plan.temporary), options)
    remaining = replace(remaining, if_match=None, if_none_match=None, if_keys=())
    return prepared, remaining.depending_on([path], prepared) if plan.is_conditional else remaining


def _plan(options: argparse.Namespace, before: Reading) -> EditPlan:
    path = options.path
    old = find(before.value, path, None)
    pending = find(before.state.newest, path, None)
    if old is None and pending is not None:
        raise CommandError(f"only a rollout has {key_name(path)}. To remove it everywhere: onevalue rollout --back")
    edit = _edit_of(options, old)
    if find(before.value, path) is ABSENT and not edit.selects_users:
        similar = similar_path(before.value, path)
        hint = f"A similar key is {key_name(similar)}" if similar else "A percentage, such as 0%, creates it"
        raise CommandError(f"there is no flag {key_name(path)}, so nothing was written. {hint}")
    return plan_edit(around_key(before.value, path), path, edit, pending)


def _edit_of(options: argparse.Namespace, flag: Value) -> Edit:
    entries = dict.fromkeys(options.add, True)
    exclusions = dict.fromkeys(options.exclude, True)
    for entry in options.remove:
        fields = _fields_with(flag, entry)
        if not fields and "," in entry[1]:
            raise CommandError(f"{printable(_not_listed(entry))}. For several names, repeat --remove")
        if DISABLED_FOR in fields:
            exclusions[entry] = False
        if fields != [DISABLED_FOR]:  # also if it is not listed, which makes a temporary removal permanent
            entries[entry] = False
    edit = Edit(entries=entries, exclusions=exclusions, description=options.description, owner=options.owner)
    edit = replace(edit, split=options.split)
    if isinstance(options.to, bool):
        return replace(edit, on=options.to)
    if options.rule is not None:
        return replace(edit, rule=rule_edit(options, flag))
    if options.to and not options.force:
        refuse_bare_percentage(options.path, flag, (options.to,))
    return replace(edit, percent=options.to)


def _fields_with(flag: Value, entry: Entry) -> list[str]:
    """Return which of `enabled_for` and `disabled_for` list an entry."""
    kind, name = entry
    audiences = {part: controls.written_audience(flag, part) for part in (ENABLED_FOR, DISABLED_FOR)}
    return [part for part, audience in audiences.items() if name in audience.written_names().get(kind, ())]


def _not_listed(entry: Entry) -> str:
    kind, name = entry
    return f"{kind} has no {json_text(name)}, so nothing was removed"


def _planned_write(before: Reading, path: Path, plan: EditPlan) -> Write:
    if plan.creation:
        return _write(before, path, patched(plan.creation, plan.patch), is_new=True)
    write = _write(before, path, plan.patch)
    return write.depending_on([path], before) if plan.conversion or plan.is_conditional else write


def _write(before: Reading, path: Path, patch: Value, *, is_new: bool = False) -> Write:
    if before.state.is_placeholder:
        return Write(patch_at(path, patch), patch_at(path, patch), if_match=before.tag)
    if not isinstance(before.value, dict):
        raise CommandError(
            f"the document is {type_name(before.value)}, not an object. To replace it: onevalue set '{{}}'"
        )
    if sets_list_element({path: patch}, before.value):
        raise CommandError(f"{key_name(path)} is inside a list. `onevalue edit` changes it")
    sent = patch_of({path: patch}, before.value) if is_new else patch_at(path, patch)
    is_conditional = is_new or find(patch, ("targeting",)) is not ABSENT
    write = Write(sent, patched(before.value, sent), method="PATCH")
    return write.depending_on([path], before) if is_conditional else write


def _confirm(
    options: argparse.Namespace, before: Reading, plan: EditPlan, write: Write, nodes: Nodes, out: TextIO, err: TextIO
) -> None:
    """Ask about the side effects of a write, or raise CommandError if it would disturb an override."""
    path = options.path
    if plan.creation:
        _confirm_creation(options, before, write, nodes, out, err)
    elif plan.conversion:
        _protect_overridden_lists(nodes, path, plan)
    elif isinstance(find(before.value, path), bool) and not (options.for_s or options.force):
        _protect_hidden_flag(nodes, path)
    confirm_rollout_end(write, before, err)


def _confirm_creation(
    options: argparse.Namespace, before: Reading, write: Write, nodes: Nodes, out: TextIO, err: TextIO
) -> None:
    path = options.path
    controls.flag_at(export(around_key(write.makes, path)), path)  # raises if programs would not get the flag
    if overrides_of(nodes, path):
        raise CommandError(f"{key_name(path)} has an override, which this would make permanent. End it first")
    if options.yes or options.force:
        return
    if not isinstance(find(before.value, path), bool):
        confirm_write({path: True}, before.value, write.makes, out, err)
        return
    risk = f"{key_name(path)} would become an object, which programs that read raw JSON always take for true"
    if not sys.stdin.isatty():
        raise CommandError(f"{risk}. If all of them evaluate it as a flag, pass --yes")
    confirm(f"{risk}.\nWrite?", err)


def _protect_hidden_flag(nodes: Nodes, path: Path) -> None:
    with suppress(ClientError, RemoteProtocolError):  # a kill switch must not depend on this check
        if any(isinstance(override.get("back"), dict) for override in overrides_of(nodes, path)):
            raise CommandError(f"this would drop the object that an override of {key_name(path)} hides. End it first")


def _protect_overridden_lists(nodes: Nodes, path: Path, plan: EditPlan) -> None:
    for override in overrides_of(nodes, path):
        overridden = tuple(override["names"])
        if find(plan.conversion, overridden[len(path) :]) is not ABSENT:
            raise CommandError(f"{key_name(overridden)} has an override, which this would make permanent. End it first")


def _report(options: argparse.Namespace, old: Value, new: Value, nodes: Nodes, out: TextIO, err: TextIO) -> None:
    """Say what programs get after the write, and where that may not be what the user meant."""
    path = options.path
    flags = export(around_key(new, path))
    found = flags.at(path)
    if found is None:
        return
    is_shown = out.isatty() and not options.json
    state = controls.describe(found, on="on for" if found.audience else "on:")
    if is_shown:
        out.write(f"{key_name(path)} is {printable(state)}\n")
    notes = [*key_warnings({path: True}, old, new_keys=not is_shown)]
    reported = first_warnings(slips_in_flag(flags, found))  # `send_and_report` has warned about the new ones
    notes += [problem for problem in controls.problems_of(flags, found) if problem not in reported]
    if _selects_users(options) and not controls.is_on(found):
        notes.append(_while_off(new, path, nodes))
    elif found.audience is None and found.definition["state"] != "ENABLED" and not is_shown:
        notes.append(f"{key_name(path)} is {state}")
    elif options.to == 0 and not (is_shown or options.where) and state_of(found) is not FlagState.OFF:
        notes.append(f"{key_name(path)} is still {state}")
    notes += _entry_notes(options, find(old, path, None), found.source)
    err.writelines(f"onevalue: written, and {printable(note)}\n" for note in notes)


def _selects_users(options: argparse.Namespace) -> bool:
    if options.to is None:
        return bool(options.add or options.remove or options.rule)
    return options.to is not False


def _while_off(document: Value, path: Path, nodes: Nodes) -> str:
    """Say what turns on a flag that is off: a command, or the expiry of an override."""
    command = f"onevalue flag {shlex.quote(key_name(path))}"
    found = turning_on(document, path, read_expiries(nodes))
    if found is None:
        return f"the flag stays off until: {command} on"
    until, flag = found
    return (
        f"the flag is off only until its override expires at {utc(until)}. Then it is {controls.describe(flag)}."
        f" To keep it off: {command} off"
    )


def _entry_notes(options: argparse.Namespace, old_flag: Value, new_flag: Value) -> Iterator[str]:
    for entry in options.remove:
        fields = _fields_with(old_flag, entry)
        if not fields:
            yield _not_listed(entry)
        elif fields == [ENABLED_FOR, DISABLED_FOR]:
            yield f"{'='.join(entry)} was both added and excluded, and is now neither"
    for entry in options.add:
        if DISABLED_FOR in _fields_with(new_flag, entry):
            yield f"{'='.join(entry)} stays excluded. To change that, --remove it and then --add it again"
