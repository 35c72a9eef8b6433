"""The `dismiss` subcommand: accept the outcome of conflicts, or clear the alarms about a program, fleet-wide."""

import argparse
import time
from typing import TextIO
from urllib.parse import urlencode

from onevalue.cli.connection_options import add_node_options, nodes_for_change, nodes_of
from onevalue.cli.output.terminal import write_json
from onevalue.cli.status.document_lines import conflict_lines, dropped_raise_lines
from onevalue.cli.status.fleet import OTHER_HOSTS, shortfall
from onevalue.cli.subcommand import CommandError, Exit, Subcommand, UsageError, add_path, cell
from onevalue.cli.writes.credit import add_message_option, author
from onevalue.client.responses import document_of
from onevalue.common.text.escaping import escape_controls
from onevalue.document.paths import path_text


def add_dismiss_options(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s [PATH | --program NAME] [options]"
    parser.description = """\
Accept the current value of keys where a concurrent write has overwritten a change. All nodes stop reporting these
conflicts, and any dropped raises. The document does not change, and the history records who dismissed them.

  onevalue dismiss .shop.checkout    the conflicts of this key, and of keys below it
  onevalue dismiss                   all conflicts, and warnings about unlisted ones
  onevalue dismiss --program api     instead, the alarms about a program that is gone or harmless

`onevalue status` lists the conflicts, each with the command that restores the overwritten change."""
    add_path(parser, "dismiss only the conflicts of this key (default: all)")
    parser.add_argument(
        "--program",
        metavar="NAME",
        help="clear the current alarms about the programs with this name: missing, frozen, refused, stuck or crashing",
    )
    add_message_option(parser)
    add_node_options(parser)


def dismiss(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Dismiss conflicts, and print each one, including any that appeared since the user last looked."""
    query = urlencode({"author": author(), "message": options.message or ""})
    if options.program is not None:
        return _dismiss_program(options, f"/v1/dismiss?{query}", out)
    nodes = nodes_for_change(options)
    response = nodes.post(f"/v1/dismiss?{query}", {"names": [*options.path]}, "the conflicts were dismissed")
    document = document_of(response)
    lines = conflict_lines(document.get("lost") or [], time.time())
    lines += [f"the warning about the merge with {cell(tag)}" for tag in document.get("possibly_lost") or ()]
    lines += dropped_raise_lines(document.get("dropped_raises") or [])
    if options.path and not lines:
        raise CommandError(f"{escape_controls(path_text(options.path))} has no conflict; `onevalue status` lists them")
    if options.json:
        write_json(document, out)
    elif lines:
        out.write("dismissed:\n" + "".join(f"    {line}\n" for line in lines))
    else:
        out.write("no conflicts\n")
    count = shortfall(nodes) if lines else None
    if count:
        err.write(f"onevalue: dismissed on {count}. {OTHER_HOSTS}\n")
    return Exit.DONE


def _dismiss_program(options: argparse.Namespace, route: str, out: TextIO) -> int:
    if options.path or not options.program:
        raise UsageError("--program takes the name of a program, and no PATH")
    name = escape_controls(options.program)
    nodes = nodes_of(options, writes=True)
    document = document_of(nodes.post(route, {"program": options.program}, "the alarms were dismissed"))
    if options.json:
        write_json(document, out)
    elif document.get("cleared"):
        out.write(f"dismissed the alarms about {name}\n")
    if silent := document.get("unconfirmed"):
        raise CommandError(f"no response from {cell(', '.join(silent))}, where an alarm may remain. Try again")
    if document.get("refused"):
        raise CommandError(f"other programs named {name} are outside this token's scope, so their alarms remain")
    if not document.get("cleared"):
        raise CommandError(f"there is no alarm about {name}; `onevalue status` lists the alarms")
    return Exit.DONE


DISMISS = Subcommand(add_dismiss_options, dismiss)
