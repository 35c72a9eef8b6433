"""The `set` subcommand: write the value, or some of its keys."""

import argparse
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TextIO

from onevalue.cli.assignment_checks import mistakes_in, reject_mistakes
from onevalue.cli.assignments import Assignment, assignments_in, is_assignment, patch_of
from onevalue.cli.flag_warnings import plain_flags, warn_about_missed_flags
from onevalue.cli.history import find_in_history
from onevalue.cli.nodes import add_node_options, nodes_of
from onevalue.cli.sources import STANDARD_INPUT
from onevalue.cli.subcommand import (
    Exit,
    Subcommand,
    UsageError,
    acks,
    seconds,
    tag_or_any,
    tag_or_generation,
    within,
)
from onevalue.cli.ttl import add_for_option
from onevalue.cli.value_arguments import FILE_MARK, typed_value, whole_value
from onevalue.cli.writing import Write, add_message_option, confirm_rollout_end, replacement, send_and_report
from onevalue.client.nodes import Nodes
from onevalue.client.responses import Reading
from onevalue.common.errors import ClientError, RemoteProtocolError
from onevalue.common.limits import ACK_TIMEOUT_MAX_S, ACK_TIMEOUT_MIN_S, ACK_TIMEOUT_S
from onevalue.document.non_json_literals import as_written
from onevalue.document.paths import patched
from onevalue.document.values import Value


def add_set_options(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of `set`."""
    parser.usage = "%(prog)s VALUE | .PATH=VALUE... [options]"
    parser.description = """\
Write the value, or some of its keys, and print the new state's tag once the node has stored it on disk. On a
terminal, show what changed and how many hosts are in sync.

  onevalue set 43 -m "INC-412"       VALUE is JSON: a number; -m records a reason in `onevalue history`
  onevalue set '{"color": "blue"}'   an object, a list, true, false or null
  onevalue set --string v1.2         a string; the same as '"v1.2"'
  onevalue set @value.json           the contents of a file; - reads standard input
  onevalue set .percent=25 .a=true   change only these keys
  onevalue set .percent=null         remove this key
  onevalue set .debug=true --for 1h  for an hour, then it reverts; repeat to extend, or without --for to keep it
  onevalue set 44 --ack all          wait until all alive members have stored it on disk
  onevalue set 44 --if-match TAG     only if nobody has written since you read TAG

`onevalue edit` opens the value in your editor, and `onevalue undo` reverts a write."""
    what = parser.add_mutually_exclusive_group()
    what.add_argument(
        "value",
        nargs="*",
        default=(),
        metavar="VALUE",
        help="the value as JSON, @FILE to read a file, - for standard input; or keys as .PATH=VALUE",
    )
    what.add_argument("--string", metavar="TEXT", help="write this string")
    what.add_argument("--stdin", action="store_true", help="read JSON from standard input, as - does")
    what.add_argument(
        "--from-history", type=tag_or_generation, metavar="TAG", help="restore the value of an earlier state"
    )
    add_message_option(parser)
    add_for_option(parser)
    parser.add_argument(
        "--ack",
        type=acks,
        metavar="N|majority|all",
        help="wait until this many members, including the contacted node, have stored the value on disk."
        " majority needs nodes that run with --cluster-size",
    )
    parser.add_argument(
        "--ack-timeout",
        type=within(seconds, ACK_TIMEOUT_MIN_S, ACK_TIMEOUT_MAX_S),
        metavar="S",
        help=f"seconds to wait for --ack, at most {ACK_TIMEOUT_MAX_S:g} (default: {ACK_TIMEOUT_S:g})",
    )
    parser.add_argument(
        "--if-match", type=tag_or_any, metavar="TAG", help="write only if the current state has this tag"
    )
    parser.add_argument(
        "--if-none-match", type=tag_or_any, metavar="TAG", help="write only if the current state has a different tag"
    )
    parser.add_argument(
        "--force",
        action="store_true",
        help="write even if the node's schema rejects the value or, with --from-history, even if someone else"
        " writes concurrently",
    )
    add_node_options(parser)


def set_(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Write the value or some keys, and print the tag of the new state."""
    if options.ack_timeout is not None and options.ack is None:
        raise UsageError("--ack-timeout requires --ack")
    if not (options.value or options.stdin) and options.string is None and options.from_history is None:
        raise UsageError("the value is missing. Pass JSON, @FILE for a file, or - for standard input")
    nodes = nodes_of(options, writes=True)
    before: Reading | None = None
    assignments: list[Assignment] = []
    if any(map(is_assignment, options.value)):
        assignments = assignments_in(options.value, err)
        write, before = _patch_write(nodes, assignments)
    elif options.from_history is not None:
        write, before = _restoring_write(nodes, options.from_history, force=options.force)
    else:
        value = _value_of(options, err)
        write = Write(value, value)
        if as_written(number := "".join(options.value).strip()):
            assignments, before = [Assignment((), value, number)], nodes.whole()
            reject_mistakes(assignments, before.value)
        elif out.isatty() and not options.json:
            before = nodes.whole()  # only a terminal shows the previous value
        elif plain_flags(value):
            with suppress(ClientError, RemoteProtocolError):  # a warning must not block the write
                before = nodes.whole()
    write = replace(
        write,
        if_match=options.if_match or write.if_match,
        if_none_match=options.if_none_match,
        message=options.message,
        for_s=options.for_s,
        ack=options.ack,
        ack_s=options.ack_timeout or ACK_TIMEOUT_S,
        force=options.force or options.from_history is not None,  # like `undo`, bypass the schema
    )
    if before is not None:
        confirm_rollout_end(write, before, err)
    send_and_report(write, before, nodes, out, err, as_json=options.json)
    if before is not None:
        missed = warn_about_missed_flags(assignments, before.value, err)
        others = [each for each in assignments if each not in missed]
        new_keys = not out.isatty() or options.json  # a terminal already shows the diff
        err.writelines(
            f"onevalue: written, and {each}\n" for each in mistakes_in(others, before.value, new_keys=new_keys)
        )
    return Exit.DONE


def _patch_write(nodes: Nodes, assignments: Sequence[Assignment]) -> tuple[Write, Reading]:
    """Return the write for assignments such as `.percent=25`, and the current state."""
    before = nodes.whole()
    reject_mistakes(assignments, before.value)
    patch = patch_of(assignments, before.value)
    return Write(patch, patched(before.value, patch), method="PATCH"), before


def _restoring_write(nodes: Nodes, wanted: str, *, force: bool) -> tuple[Write, Reading]:
    """Return the write that restores an earlier value, and the current state."""
    before = nodes.whole()
    write = replacement(find_in_history(nodes, wanted).value, before)
    return replace(write, if_match=None) if force else write, before


def _value_of(options: argparse.Namespace, err: TextIO) -> Value:
    """Return the value to write. Warnings about numbers that lose digits go to `err`."""
    if options.string is not None:
        try:
            options.string.encode()
        except UnicodeEncodeError:  # Python turns invalid bytes of the command line into surrogates
            raise UsageError("the value is not valid UTF-8") from None
        return str(options.string)
    if options.stdin or options.value == [STANDARD_INPUT]:
        return typed_value(FILE_MARK + STANDARD_INPUT, err=err)
    return whole_value(options.value, err)


SET = Subcommand(add_set_options, set_)
