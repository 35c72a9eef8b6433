"""The `flag` subcommand: show, evaluate or change one feature flag. It writes as `set` does."""

import argparse
import json
import shlex
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any, TextIO

from onevalue.cli.assignments import patch_of, sets_list_element
from onevalue.cli.get import key_in
from onevalue.cli.nodes import add_node_options, nodes_of
from onevalue.cli.prompts import confirm
from onevalue.cli.set import add_write_options, with_options
from onevalue.cli.subcommand import CommandError, Exit, Subcommand, UsageError, json_text, key_path, printable
from onevalue.cli.terminal import write_json
from onevalue.cli.ttl import override_lines
from onevalue.cli.value_arguments import key_name, type_name
from onevalue.cli.write_warnings import confirm_write, key_warnings
from onevalue.cli.writing import ATTEMPTS_MAX, Write, confirm_rollout_end, send_and_report
from onevalue.client.nodes import Nodes
from onevalue.client.responses import Document, Reading, document_of
from onevalue.common.errors import ClientError, ConditionFailedError, RemoteProtocolError
from onevalue.document import flag_switch
from onevalue.document.flag_export import ExportedFlag, Kind, export
from onevalue.document.paths import ABSENT, Path, find, patch_at, patched, similar_path
from onevalue.document.values import Value, is_same


def add_flag_options(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s PATH [on | off | PERCENT%%] [options]"
    parser.description = """\
Show, evaluate or change a feature flag. Only `on` turns a flag on again that is off.

  onevalue flag .shop.nav 25%                         create it, or change its percentage of users
  onevalue flag .shop.nav --add users=acme --for 14d  also for this user, for two weeks
  onevalue flag .shop.nav --add segments=staff        or for a segment; plan=pro matches an attribute
  onevalue flag .shop.nav off -m INC-412              false for everyone; keeps the audience or the rules
  onevalue flag .shop.nav                             whether it is on, and for whom
  onevalue flag .shop.nav --user 7 --with plan=pro    true or false for this user, and why"""
    parser.add_argument("path", type=key_path, metavar="PATH", help="the flag, such as .shop.nav")
    parser.add_argument("to", nargs="?", type=_typed(_setting), metavar="on|off|PERCENT", help="the new setting")
    entries: dict[str, Any] = {"action": "append", "default": [], "type": _typed(flag_switch.entry)}
    parser.add_argument("--add", metavar="LIST=NAME", help="add one name to the audience; repeatable", **entries)
    parser.add_argument("--remove", metavar="LIST=NAME", help="remove one name from it; repeatable", **entries)
    parser.add_argument("--user", metavar="ID", help="evaluate the flag for this user")
    parser.add_argument("--with", dest="context", metavar="NAME=VALUE", help="an attribute of that user", **entries)
    add_write_options(parser)
    parser.add_argument("-y", "--yes", action="store_true", help="do not ask before a plain boolean becomes an object")
    add_node_options(parser)


def _typed(parse: Callable[[str], object]) -> Callable[[str], object]:
    def parsed(text: str) -> object:
        try:
            return parse(text)
        except RemoteProtocolError as error:
            raise argparse.ArgumentTypeError(str(error)) from None

    return parsed


def _setting(text: str) -> Value:
    if text.lower() in {"on", "off"}:
        return text.lower() == "on"
    return flag_switch.percentage(text)


def flag(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    writes = options.to is not None or bool(options.add or options.remove)
    if not options.path:
        raise UsageError("name one flag, such as .shop.nav")
    if writes and (options.user is not None or options.context):
        raise UsageError("--user and --with only evaluate a flag. To add a user, use --add users=ID")
    if not writes and (options.for_s or options.message or options.ack or options.if_match):
        raise UsageError("nothing to change: pass on, off, a percentage, --add or --remove")
    if options.ack_timeout and not options.ack:
        raise UsageError("--ack-timeout requires --ack")
    if both := {*options.add} & {*options.remove}:
        raise UsageError(f"cannot both add and remove {printable('='.join(min(both)))}")
    nodes = nodes_of(options, writes=writes)
    if writes:
        _change(options, nodes, out, err)
    else:
        _show(options, nodes, out, err)
    return Exit.DONE


def _overrides(nodes: Nodes, path: Path) -> list[Document]:
    pending = document_of(nodes.read("/v1/status")).get("temporary") or ()
    return [override for override in pending if tuple(override.get("names", ())[: len(path)]) == path]


def _show(options: argparse.Namespace, nodes: Nodes, out: TextIO, err: TextIO) -> None:
    whole = nodes.whole()
    path = options.path
    here = nodes.place.read(whole).value
    key_in(here, path)
    flags = export(here)
    found = flag_switch.flag_at(flags, path)
    notes = flag_switch.problems_of(flags, found)
    if options.user is not None or options.context:
        value, reason = _evaluate(found, options.user, flag_switch.attributes(options.context))
        fields = {"value": value, "reason": reason}
        line = f"{json_text(value)}: {reason}"
    else:
        line = flag_switch.describe(found)
        fields = {"on": flag_switch.is_on(found), "description": line, "value": found.source}
        if out.isatty():
            notes += override_lines(_overrides(nodes, path), time.time())
    if not is_same(find(whole.value, path), find(whole.state.newest, path)):
        notes.append("a rollout is changing this flag, so other hosts may differ")
    if options.json:
        write_json({"name": found.name, **fields}, out)
    else:
        out.write(printable(line) + "\n")
    err.writelines(f"onevalue: {printable(note)}\n" for note in notes)


def _evaluate(found: ExportedFlag, user: str | None, attributes: dict[str, Any]) -> tuple[Value, str]:
    if found.kind is Kind.AUDIENCE:
        return flag_switch.explain(found, user, attributes)
    if found.kind is Kind.PLAIN and found.source is not None:
        return found.source, "it is the same for everyone"
    from openfeature.evaluation_context import EvaluationContext  # noqa: PLC0415  # slow to import

    from onevalue.features.flags.evaluation import Flag  # noqa: PLC0415  # as above

    result = json.loads(Flag(found, {}).evaluate(EvaluationContext(user, attributes))[1])
    if "value" not in result:
        why = result.get("errorDetails") or result["reason"].lower()
        return None, f"programs use the default in their code ({why})"
    if flag_switch.is_boolean(found) and not flag_switch.is_on(found):
        return result["value"], "the flag is off"
    how = "the rules select" if result["reason"] == "TARGETING_MATCH" else "the default is"
    return result["value"], f"{how} the variant {result['variant']}"


def _change(options: argparse.Namespace, nodes: Nodes, out: TextIO, err: TextIO) -> None:
    """Write the change. One that depends on what was read is conditional, and planned again after another write."""
    path = options.path
    asked: set[str] = set()
    for attempts_left in reversed(range(ATTEMPTS_MAX)):
        before = nodes.whole()
        old = find(before.value, path, None)
        base, patch = _plan(options, before)
        change = patched(base, patch) if base else patch
        write = with_options(_write(before, path, change, is_new=bool(base)), options)
        prompt_key = json.dumps([old, before.state.stage is None])
        if prompt_key not in asked:
            if base:
                _confirm_creation(options, before, write, nodes, out, err)
            elif isinstance(old, bool) and not (options.for_s or options.force):
                _protect_hidden_flag(nodes, path)
            confirm_rollout_end(write, before, err)
            asked.add(prompt_key)
        if options.to is False and not (attempts_left or base):  # a busy cluster must not block a kill switch
            write = replace(write, if_match=options.if_match)
        try:
            if base and options.for_s:  # an expiry must leave a whole flag
                write.dry_run(nodes)
                first = with_options(_write(before, path, base, is_new=True), options)
                before = replace(first, for_s=None, ack=None).send(nodes)
                write = replace(with_options(_write(before, path, patch), options), if_match=None, if_none_match=None)
            written = send_and_report(write, before, nodes, out, err, as_json=options.json)
            _report(options, before.value, written.value, out, err)
            break
        except ConditionFailedError:
            if options.if_match or options.if_none_match or not attempts_left:
                raise


def _plan(options: argparse.Namespace, before: Reading) -> tuple[Value, Value]:
    """Return the flag to create permanently first, if any, and the merge patch of the flag."""
    path = options.path
    is_switched = isinstance(options.to, bool)
    percent = None if is_switched else options.to
    old = find(before.value, path, None)
    entries = dict.fromkeys(options.add, True) | dict.fromkeys(options.remove, False)
    pending = find(before.state.newest, path, None)
    if old is None and pending is not None:
        raise CommandError(f"only a rollout has {key_name(path)}. To remove it everywhere: onevalue rollout --back")
    base: Value = None
    if (percent is not None or options.add) and (old is None or isinstance(old, bool)):
        # A boolean keeps its meaning, for the users whom the change does not name and after an expiry.
        base = {"enabled": old is not False, "enabled_for": {"percent": 100} if old else {}}
    elif find(before.value, path) is ABSENT:
        similar = similar_path(before.value, path)
        hint = f"A similar key is {key_name(similar)}" if similar else "A percentage, such as 0%, creates it"
        raise CommandError(f"there is no flag {key_name(path)}, so nothing was written. {hint}")
    elif (found := flag_switch.flag_at(export(before.value), path)).kind is not Kind.AUDIENCE:
        if percent is not None or entries:
            what = "a flag in flagd's format" if found.kind is Kind.FLAGD else type_name(old)
            raise CommandError(f"{key_name(path)} is {what}, and has no audience. `onevalue edit` changes it")
        return None, flag_switch.switch(found, on=options.to, pending=pending)
    patch = flag_switch.audience_patch(old, percent, entries)
    if is_switched:
        patch |= {"enabled": options.to}
    return base, patch


def _write(before: Reading, path: Path, patch: Value, *, is_new: bool = False) -> Write:
    if before.state.count == 0 and not isinstance(before.value, dict):  # nobody has written the initial value
        return Write(patch_at(path, patch), patch_at(path, patch), if_match=before.tag)
    if not isinstance(before.value, dict):
        raise CommandError(f"the value is {type_name(before.value)}, not an object. To replace it: onevalue set '{{}}'")
    if sets_list_element({path: patch}, before.value):
        raise CommandError(f"{key_name(path)} is inside a list. `onevalue edit` changes it")
    sent = patch_of({path: patch}, before.value) if is_new else patch_at(path, patch)
    is_conditional = is_new or find(patch, ("targeting",)) is not ABSENT
    return Write(sent, patched(before.value, sent), method="PATCH", if_match=before.tag if is_conditional else None)


def _confirm_creation(
    options: argparse.Namespace, before: Reading, write: Write, nodes: Nodes, out: TextIO, err: TextIO
) -> None:
    path = options.path
    flag_switch.flag_at(export(write.makes), path)  # raises if programs would not get the flag
    if _overrides(nodes, path):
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
        if any(isinstance(override.get("back"), dict) for override in _overrides(nodes, path)):
            raise CommandError(f"this would drop the object that an override of {key_name(path)} hides. End it first")


def _report(options: argparse.Namespace, old: Value, new: Value, out: TextIO, err: TextIO) -> None:
    """Say what programs get after the write, and where that may not be what the user meant."""
    path = options.path
    flags = export(new)
    found = flags.at(path)
    if found is None:
        return
    is_shown = out.isatty() and not options.json
    state = flag_switch.describe(found)
    if is_shown:
        out.write(f"{key_name(path)} is {printable(state)}\n")
    notes = [*key_warnings({path: True}, old, new_keys=not is_shown), *flag_switch.problems_of(flags, found)]
    if options.to is not False and not flag_switch.is_on(found):
        notes.append(f"the flag stays off until: onevalue flag {shlex.quote(key_name(path))} on")
    elif state.startswith("disabled") and not is_shown:
        notes.append(f"{key_name(path)} is {state}")
    for kind, name in options.remove:
        if find(old, (*path, "enabled_for", kind, name)) is ABSENT:
            notes.append(f"{kind} has no {json_text(name)}, so nothing was removed")
    for _, name in options.add:
        if "," in name:
            notes.append(f"{json_text(name)} is one name. For several, repeat --add")
    err.writelines(f"onevalue: written, and {printable(note)}\n" for note in notes)


FLAG = Subcommand(add_flag_options, flag)
