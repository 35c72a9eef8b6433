"""The `undo` subcommand: revert a write."""

import argparse
import shlex
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import TextIO
from urllib.parse import urlencode

from onevalue.cli.connection_options import add_node_options, nodes_for_change
from onevalue.cli.history.command import find_in_history, history_command, last_change, undo_command
from onevalue.cli.history.pages import WANTED_DEFAULT, History, entries_in
from onevalue.cli.inputs.prompts import confirm
from onevalue.cli.inputs.value_arguments import key_name
from onevalue.cli.output.changes import brief, credit, diff
from onevalue.cli.subcommand import (
    CELL_SHOWN_MAX,
    CommandError,
    Exit,
    Subcommand,
    json_text,
    key_path,
    printable,
    tag_or_generation,
    utc,
)
from onevalue.cli.writes.reviews import (
    print_effects,
    print_plan,
    review_of,
)
from onevalue.cli.writes.ttl import timer_lines
from onevalue.cli.writes.writing import Write, add_message_option, replacement, send_confirmed, warn_of_rollout
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.responses import Document, Reading, document_of, reading_of
from onevalue.common.errors import ClientError, ConditionFailedError, RefusedError, RemoteProtocolError
from onevalue.common.text.escaping import ellipsized
from onevalue.document.diffs import changed_paths, differing_names
from onevalue.document.paths import (
    ABSENT,
    Path,
    command_for,
    find,
    patched,
    path_of,
    path_text,
    text_at,
    with_key,
    with_key_from,
)
from onevalue.document.sharing import shared
from onevalue.document.values import Value, is_same
from onevalue.flags.kills import revived_flags
from onevalue.flags.shapes import rule_around
from onevalue.store.crdt.rebasing import overlaps
from onevalue.store.crdt.registers import is_within
from onevalue.store.transition import Transition
from onevalue.store.validation.rule_guards import partly_reverted_rule
from onevalue.store.writing.kinds import UNDO_PREFIX, is_ramp_rollback, is_undo

NEIGHBOURS_KEPT = 4  # one more than the lines of context in a diff, so that distant changes stay apart


def add_undo_options(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s [TAG | .PATH] [options]"
    parser.description = """\
Revert the last write that changed the document, or the write TAG. Shows a diff and asks for confirmation.

  onevalue undo                      revert the last change, whoever made it
  onevalue undo 12                   revert write 12 (see `onevalue history`)
  onevalue undo .search.cache        revert the last change of this key, and no other key
  onevalue undo --yes                skip the confirmation, for scripts

Later changes to other keys are kept. An undo can itself be undone. An override
(`set --for`) that the write ended is restored with its remaining time."""
    parser.add_argument(
        "tag",
        nargs="?",
        type=_target,
        metavar="TAG|.PATH",
        help="tag or generation of the write to revert, or a key (default: the last write)",
    )
    parser.add_argument("-y", "--yes", action="store_true", help="do not ask for confirmation")
    add_message_option(parser)
    add_node_options(parser)


def _target(text: str) -> str | Path:
    return key_path(text) if text.startswith(".") else tag_or_generation(text)


def undo(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    nodes = nodes_for_change(options)
    path: Path = ()
    wanted = options.tag
    if isinstance(wanted, tuple):
        path = wanted
        wanted = None
    elif wanted is not None and wanted.isdigit():
        wanted = find_in_history(nodes, wanted).tag
    change = None
    history = History(nodes)
    if path:
        change, transition = last_change(history, path, err)
        with _explaining_creation(transition, path):
            proposal = _key_proposal(nodes, change, path)
        wanted = reading_of(proposal.get("undoes")).tag
    else:
        proposal = _proposal(nodes, wanted)
    current = reading_of(proposal.get("current"))
    undone = reading_of(proposal.get("undoes"))
    # The newest change in a merged state has no tag: the state's tag means everything that the other side brought.
    has_tag = wanted is not None or undone.state.count - reading_of(proposal.get("before")).state.count <= 1
    what = undone.tag if has_tag else "the newest merged change"
    if path:
        what = f"{ellipsized(key_name(path), CELL_SHOWN_MAX)} in {what}"
    err.write(f"This reverts {what}, written {utc(undone.state.time)} by {credit(undone.state)}\n")
    if not isinstance(options.tag, str):
        _warn_of_reapplying(undone, changed_paths(current.value, proposal["value"]), history, err)
    reason = options.message or f"{UNDO_PREFIX}{what}"
    write = replacement(proposal["value"], current, reason, force=True)  # the schema must not block an undo
    _print_changes(write, current, proposal, nodes, err)
    print_plan(review_of(current.value, write.makes, nodes), err)
    if not isinstance(options.tag, str) and is_ramp_rollback(undone.state.message):
        raise CommandError(
            "nothing was written: the ramp is already rolled back, and this would restore the percentage shown above."
            f" To do that: onevalue undo {undone.tag}"
        )
    if "timers" in proposal:  # a value alone cannot recreate a TTL
        write = replace(write, method="POST /v1/undo", sent={} if wanted is None else {"tag": wanted})
    elif current.state.is_large:  # spare the node the whole document, but depend on all of it
        write = replace(write.narrowed(current), if_keys=())
    again = _command_for(path, undone.tag if has_tag else None)
    if not options.yes:
        _ask_to_confirm(again, err)
    propose = partial(_proposal, nodes, undone.tag) if change is None else partial(_key_proposal, nodes, change, path)
    with _suggesting_next_step(again, path):
        rebase = partial(_rebased, propose, proposal)
        send_confirmed(write, current, rebase, nodes, out, err, as_json=options.json)
    return Exit.DONE


def _warn_of_reapplying(undone: Reading, keys: Sequence[Path], history: History, err: TextIO) -> None:
    advice = "For older writes, see `onevalue history`."
    if is_undo(undone.state.message):
        err.write(f"That write was an undo, so this reapplies the change. {advice}\n")
    elif undone.state.message and (reverted := _reverted_by(undone, keys, history)):  # `undo -m` leaves no mark
        err.write(f"That write reverted {reverted.tag}, so this reapplies the change. {advice}\n")


def _reverted_by(write: Reading, keys: Sequence[Path], history: History) -> Reading | None:
    """Return the previous change of these keys, if it is recent and a write has restored the values from before it."""
    with suppress(ClientError, RemoteProtocolError):  # only a warning needs the history
        for entry, change in islice(history.transitions(), max(0, WANTED_DEFAULT - history.length)):
            old = change.old
            if old is not None and entry.generation < write.generation and not _agree(old.value, entry.value, keys):
                return entry if _agree(old.value, write.value, keys) else None
    return None


def _agree(one: Value, other: Value, keys: Sequence[Path]) -> bool:
    return all(is_same(find(one, key), find(other, key)) for key in keys)


def _print_changes(write: Write, current: Reading, proposal: Document, nodes: Nodes, err: TextIO) -> None:
    """Show what an undo would do to the value, to a running rollout and to TTLs."""
    if not is_same(current.value, write.makes):
        err.write(diff(*_near_changes(current.value, write.makes), err))
        warn_of_rollout(write, current, err)
    elif current.state.stage is not None and "timers" not in proposal:
        err.write("This rolls back the whole rollout. On its nodes:\n" + diff(current.state.newest, write.makes, err))
        print_effects(review_of(current.state.newest, write.makes, nodes), err)
    if "timers" in proposal:
        err.writelines(f"Then: {line}\n" for line in timer_lines(proposal["timers"]))


def _near_changes(old: Value, new: Value) -> tuple[Value, Value]:
    """Drop the keys that are too far from any change to appear in a diff, which would format them all."""
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return old, new
    names = sorted(old.keys() | new.keys())
    changed = differing_names(old, new)
    near = set()
    for index, name in enumerate(names):
        if name in changed:
            near.update(names[max(0, index - NEIGHBOURS_KEPT) : index + NEIGHBOURS_KEPT + 1])
    before = {name: old[name] for name in near if name in old}
    after = {name: new[name] for name in near if name in new}
    for name in changed:
        if name in old and name in new and not is_same(old[name], new[name]):
            before[name], after[name] = _near_changes(old[name], new[name])
    for name in near.difference(changed):
        before[name] = after[name] = _ends(old[name])
    return before, after


def _ends(unchanged: Value) -> Value:
    """Keep only the first and last keys of an object, which a diff may show beside a change."""
    if not isinstance(unchanged, dict):
        return unchanged
    names = sorted(unchanged)
    return {name: _ends(unchanged[name]) for name in names[:NEIGHBOURS_KEPT] + names[-NEIGHBOURS_KEPT:]}


def _ask_to_confirm(command: str, err: TextIO) -> None:
    if not sys.stdin.isatty():
        raise CommandError(f"nothing was written: confirmation needs a terminal. To skip it: {command} --yes")
    confirm("Write this?", err)


@contextmanager
def _suggesting_next_step(command: str, path: Path) -> Iterator[None]:
    """Add what to try next to the error of a rejected undo. `command` repeats the undo."""
    try:
        yield
    except ConditionFailedError as error:
        why = f"someone else has just written, so nothing was undone. Try again: {command}"
        raise ConditionFailedError(why, error.status, error.document) from None
    except RefusedError as error:
        why = str(error)
        if error.status == 403 and not path:
            why += "\nTo revert the last change of one key: onevalue undo .PATH"
        raise RefusedError(why, error.status, error.document) from None


@contextmanager
def _explaining_creation(change: Transition, path: Path) -> Iterator[None]:
    """Give the reason if a key cannot be undone because its only change is its creation.

    The first `apply` creates all keys at once. The node refuses to revert it as soon as any other key has changed.
    """
    try:
        yield
    except RefusedError as error:
        is_killed = overlaps([path], map(path_of, error.document.get("killed", ())))
        if error.status != 409 or is_killed or not _is_creation(change, path):
            raise
        name = printable(path_text(path))
        why = (
            f"nothing was written: {name} has no earlier value. It has been the same since {change.new.tag} created it"
        )
        if path_text(path).isprintable():
            why += f"\nTo remove it:\n  {command_for({path: ''})}"
        raise RefusedError(why, error.status, error.document) from None


def _is_creation(change: Transition, path: Path) -> bool:
    """Return whether a single write has created this key, which is not inside a list."""
    new = change.new
    if any(isinstance(find(new.value, path[:end]), list) for end in range(len(path))):
        return False
    if change.old is None:
        return new.count <= 1
    return new.count - change.old.count == 1 and find(change.old.value, path) is ABSENT


def _rebased(
    propose: Callable[[], Document], confirmed: Document, write: Write, *_: object
) -> tuple[Write, Reading] | None:
    """Reapply an undo to the newest state. Return the write and that state, or None if the TTLs would differ."""
    tag = reading_of(confirmed.get("undoes")).tag
    try:
        proposal = propose()
    except (RefusedError, CommandError):
        return None
    new = reading_of(proposal.get("current"))
    value = proposal["value"]
    if _timers(proposal) != _timers(confirmed):
        return None
    retry = replace(write, method="PUT", sent=value, makes=value, if_match=new.tag)
    # A patch cannot restore a TTL or a null, or end a rollout. The node can, but only for a whole write.
    # Nor do a patch's conditions notice a second kill, which leaves the value as it is.
    is_whole_write = "before" in proposal
    needs_node = not retry.narrowed(new).if_keys or revived_flags(new.value, value)
    if "timers" in proposal or (is_whole_write and needs_node):
        condition = new.tag if tag == new.tag else None  # the current tag may stand for another write later
        retry = replace(retry, method="POST /v1/undo", sent={"tag": tag}, if_match=condition)
    return retry, new


def _timers(proposal: Document) -> list[object]:
    return [(timer.get("path"), timer.get("change")) for timer in proposal.get("timers", ())]


def _command_for(path: Path, tag: str | None) -> str:
    if path:
        return undo_command(path)
    return "onevalue undo" if tag is None else f"onevalue undo {tag}"


def _proposal(nodes: Nodes, wanted: str | None, path: Path = ()) -> Document:
    query = {} if wanted is None else {"tag": wanted}
    if path:
        query["changed"] = path_text(path)
    try:
        document = document_of(nodes.read(f"/v1/undo?{urlencode(query)}".removesuffix("?")))
    except RefusedError as error:
        why = printable(str(error)) + _alternatives(error.document, path)
        raise RefusedError(why, error.status, error.document) from None
    if "value" not in document:
        raise RemoteProtocolError("invalid response: the value to write is missing")
    return _sharing_values(document)


def _sharing_values(proposal: Document) -> Document:
    """Let the four documents of a proposal share their unchanged parts, so that comparisons skip those."""
    result = dict(proposal)
    for name in ("current", "undoes", "before"):
        state = proposal.get(name)
        if isinstance(state, dict) and "value" in state:
            result[name] = {**state, "value": shared(state["value"], proposal["value"])}
    return result


def _key_proposal(nodes: Nodes, change: Reading, path: Path) -> Document:
    """Return the proposal for undoing a write, restricted to one key. A list counts as one key."""
    path = next((path[:end] for end in range(len(path)) if isinstance(find(change.value, path[:end]), list)), path)
    try:
        proposal = _proposal(nodes, change.tag, path)
    except RefusedError as error:  # another of the write's keys may have changed since
        untouched = _untouched(error.document)
        if not overlaps(untouched, [path]):
            raise
        current = nodes.whole()
        if text_at(path, current.value) != text_at(path, change.value):
            raise
        reverted = current.value
        for key, old in untouched.items():
            reverted = with_key(reverted, key, old)
        undoes = error.document.get("undoes", change.document)
        proposal = {"current": current.document, "undoes": undoes, "value": reverted}
    tag = reading_of(proposal.get("undoes")).tag
    now = reading_of(proposal.get("current")).value
    timers = proposal.get("timers", ())
    value = with_key_from(now, path, proposal["value"])
    if rule := partly_reverted_rule(proposal["value"], now, value):
        raise CommandError(
            f"nothing was written: that would leave only a part of the rule {key_name(rule)}, which matches more users."
            f"\nTo revert the whole rule:\n  {undo_command(rule)}"
        )
    own = [timer for timer in timers if overlaps([tuple(timer["names"])], [path])]
    if text_at(path, value) == text_at(path, now) and not own:
        why = f"nothing was written: undoing {tag} would not change {key_name(path)}"
        raise CommandError(f"{why}. Run undo on the node that accepted the key's last write")
    if is_same(value, proposal["value"]) and len(own) == len(timers):
        return proposal
    if any(timer["change"] != "ended" for timer in own):
        why = f"only the undo of the whole write can restore the override of {key_name(path)}"
        raise CommandError(f"{why}:\n  onevalue undo {tag}")
    return {"current": proposal["current"], "undoes": proposal["undoes"], "value": value}


def _untouched(problem: Document) -> dict[Path, Value]:
    """Return the old value, or ABSENT, of each key that a refused undo could still revert."""
    if "before" not in problem:
        return {}
    before = reading_of(problem["before"]).value
    untouched = {}
    for path in map(path_of, problem.get("parts") or ()):
        rule = rule_around(path)
        if rule is None or find(before, rule) is not ABSENT:  # the rest of a new rule would match more users
            untouched[path] = find(before, path)
    return untouched


def _partial_reverts(untouched: dict[Path, Value]) -> list[str]:
    """Return the commands that give these keys their old values."""
    assignments = {}
    commands = []
    for path, old in untouched.items():
        has_null = old is None or (isinstance(old, dict) and patched({}, old) != old)  # to `set`, null means removal
        if has_null or not path_text(path).isprintable():
            commands.append(undo_command(path))
        else:
            assignments[path] = "" if old is ABSENT else json_text(old)
    if assignments:
        commands.insert(0, command_for(assignments))
    return commands


def _alternatives(problem: Document, path: Path) -> str:
    """Suggest alternatives to a failed undo: revert only the keys still unchanged, or restore an older value.

    If the user has named a key, no suggestion changes anything outside it.
    """
    rest = ""
    untouched = {key: old for key, old in _untouched(problem).items() if is_within(key, [path])}
    if commands := _partial_reverts(untouched):
        rest = "\n  ".join(["\nTo revert only the keys that have not changed since:", *commands])
    if not problem.get("candidates"):
        return rest
    if path:
        return f"{rest}\nTo see its earlier values:\n  {history_command(path)}"
    lines = []
    for candidate in entries_in(problem, "candidates"):
        # Not a comment after the command: interactive zsh has no comments, and would run a message's backticks.
        about = f"{brief(candidate.value)}, {credit(candidate.state)}"
        lines.append(f"  {utc(candidate.state.time)} {shlex.quote(about)}")
        lines.append(f"    onevalue set --from-history {candidate.tag}")
    return "\n".join([f"{rest}\nTo restore a whole earlier value:", *lines])


UNDO = Subcommand(add_undo_options, undo)
