"""The verb `edit`: change the value in an editor."""

import argparse
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path as FilePath
from typing import TextIO

from onevalue.cli.changes import changes, credit, diff
from onevalue.cli.flag_warnings import tell_cautions
from onevalue.cli.get import part_in
from onevalue.cli.nodes import add_node_options, nodes_of
from onevalue.cli.prompts import ask
from onevalue.cli.sources import value_from
from onevalue.cli.subcommand import CommandError, Exit, Subcommand, UsageError, add_path
from onevalue.cli.terminal import indented
from onevalue.cli.writing import (
    Write,
    add_message_option,
    carry_out_confirmed,
    replacement,
    warn_of_rollout,
)
from onevalue.client.responses import Reading, reading_of
from onevalue.common.errors import ConditionFailedError, RefusedError, RemoteProtocolError
from onevalue.document.paths import (
    MergeConflictError,
    Path,
    find,
    merged,
    part_of,
    path_text,
    with_part,
)
from onevalue.document.values import Value, is_same
from onevalue.store.crdt.registers import diff as diff_of
from onevalue.store.crdt.registers import overlay

WAITS = {
    **dict.fromkeys(("code", "codium", "cursor", "zed", "subl", "atom", "mate", "gedit"), "--wait"),
    "gvim": "--nofork",
    "kate": "--block",
}
"""What tells editors with a window of their own to wait. Else they end at once, and what is typed then is lost."""

SCHEMA_REFUSES = 422
"""Status of the answer if the schema of the node does not allow the value."""


def add_edit_options(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of `edit`."""
    parser.usage = "%(prog)s [PATH] [options]"
    parser.description = """\
Open the value in your editor, show what you changed, ask, and write it.

  onevalue edit                      all of the value
  onevalue edit .flags -m "INC-412"  one part; -m says why, for `onevalue history`
  EDITOR=nano onevalue edit          in another editor than usual ($VISUAL, $EDITOR, or vi)

Changes that others make meanwhile are kept. You are asked again if they wrote the same keys. An editor with a
window of its own must wait until you close the text; `code`, `subl`, `gedit` and others are told so."""
    add_path(parser, "the part to edit, such as .flags")
    add_message_option(parser)
    parser.add_argument("--force", action="store_true", help="write even if the schema of the node refuses the value")
    add_node_options(parser)


def edit(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Change the value in an editor."""
    path: Path = options.path
    if not sys.stdin.isatty():
        raise UsageError("edit asks questions, so it needs a terminal. Scripts write: onevalue set .percent=25")
    nodes = nodes_of(options, writes=True)
    base = nodes.whole()
    part_in(base.value, path)
    with _file(err) as file:
        value = _edited(file, base.value, path, err)
        while not is_same(value, base.value):
            err.write(diff(base.value, value, err))
            tell_cautions(value, "nodes take this", err, before=base.value)
            write = replacement(value, base, options.message, force=options.force)
            warn_of_rollout(write, base, err)
            answer = ask("Write this? [y]es, [n]o, [e]dit again:", err)
            if answer == "n":
                raise CommandError("nothing was written")
            if answer == "e":
                value = _edited(file, value, path, err)
            if answer == "y":
                try:
                    carry_out_confirmed(write, base, _rebased, nodes, out, err, as_json=options.json)
                except ConditionFailedError as error:
                    newer = reading_of(error.document.get("current"))
                    value, base = _merged(base.value, value, newer, err), newer
                except RefusedError as error:
                    if error.status != SCHEMA_REFUSES:
                        raise
                    err.write(f"Nothing was written: {error}\n")
                else:
                    return Exit.DONE
        err.write("The value is like this already. Nothing was written.\n")
    return Exit.DONE


def _rebased(write: Write, base: Reading, error: ConditionFailedError) -> tuple[Write, Reading]:
    """Return the same change on top of the state that made the write fail, and that state."""
    newer = reading_of(error.document.get("current"))
    value = overlay(newer.value, diff_of(base.value, write.makes))
    return replacement(value, newer, write.message, force=write.force), newer


@contextmanager
def _file(err: TextIO) -> Iterator[FilePath]:
    """Yield a new file for the text. Remove the file at the end but, after an error, say where it is."""
    handle, name = tempfile.mkstemp(prefix="onevalue-", suffix=".json")
    os.close(handle)
    try:
        yield FilePath(name)
    except BaseException:
        err.write(f"Your text is in {name}\n")
        raise
    FilePath(name).unlink()


def _edited(file: FilePath, value: Value, path: Path, err: TextIO) -> Value:
    """Let the user edit a part of the value until the text is JSON. Return the value with the new part."""
    file.write_text(indented(part_of(value, path)) + "\n", "utf-8")
    while True:
        _open_editor(file)
        try:
            return with_part(value, path, value_from(str(file), name="your text", err=err))
        except RemoteProtocolError as error:
            err.write(f"This cannot be written. In {error}\n")
            if ask("Edit again? [Y/n]", err) == "n":
                raise CommandError("nothing was written") from None


def _open_editor(file: FilePath) -> None:
    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR") or "vi"
    try:
        program, *arguments = shlex.split(editor)
        flag = WAITS.get(FilePath(program).name, "")
        waits = [flag] if flag and not {flag, flag[1:3]} & {*arguments} else []  # -w is short for --wait
        status = subprocess.run([program, *arguments, *waits, str(file)], check=False).returncode  # noqa: S603  # the user's
    except (OSError, ValueError) as error:
        raise CommandError(f"the editor {editor!r} cannot be run: {error}. Name another: EDITOR=nano") from None
    if status != 0:
        raise CommandError(f"the editor ended with status {status}. Nothing was written")


def _merged(base: Value, ours: Value, newer: Reading, err: TextIO) -> Value:
    """Return `ours` with what others have changed since `base`, and tell the user. What both changed stays ours."""
    err.write(f"Somebody was faster. The last write is by {credit(newer.state)}\n")
    err.writelines(f"    {each}\n" for each in changes(base, newer.value))
    theirs = newer.value
    while True:
        try:
            return merged(base, ours, theirs)
        except MergeConflictError as conflict:
            err.write(f"Both of you changed {path_text(conflict.path)}. Below stands yours; edit again to change it.\n")
            # If we removed the key, pretend that they left it alone.
            theirs = with_part(theirs, conflict.path, find(ours, conflict.path, find(base, conflict.path, None)))


EDIT = Subcommand(add_edit_options, edit)
