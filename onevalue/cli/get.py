"""The verb `get`. Scripts call it often, so it imports nothing that only writes need."""

import argparse
from typing import TextIO
from urllib.parse import urlencode

from onevalue.cli.nodes import add_node_options, nodes_of
from onevalue.cli.subcommand import (
    CommandError,
    Exit,
    Subcommand,
    add_path,
    printable,
    seconds,
    within,
)
from onevalue.cli.terminal import write_json
from onevalue.client.responses import reading
from onevalue.common.limits import STALE_MAX_S, WAIT_MAX_S
from onevalue.document.paths import PartError, Path, part_of, path_text
from onevalue.document.values import Value
from onevalue.store.state import GENERATION_MAX


def add_get_options(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of `get`."""
    parser.usage = "%(prog)s [PATH] [options]"
    parser.description = """\
Print the value, or a part of it.

  onevalue get                       as JSON: 43, or "v1.2" with its quotes
  onevalue get .flags.checkout       one part; a name with a dot in quotes: '.flags."a.b"'
  onevalue get --raw                 a text without quotes: v1.2
  onevalue get --json                with generation, tag, author and time
  onevalue get --max-stale 10        from a node that is in touch with the others
  onevalue get --consistent          what the voters of a strict cluster have decided last"""
    add_path(parser, "the part to print, such as .flags")
    parser.add_argument("--raw", action="store_true", help="print a text without quotes")
    parser.add_argument(
        "--consistent", action="store_true", help="ask a majority of the voters; only in a strict cluster"
    )
    parser.add_argument(
        "--max-stale",
        type=within(seconds, 0, STALE_MAX_S),
        metavar="S",
        help="take the value only from a node that has heard another member within the last S seconds",
    )
    generation = within(int, 0, GENERATION_MAX)
    parser.add_argument(
        "--min-generation", type=generation, metavar="N", help="fail if the value has a generation below N; see --wait"
    )
    parser.add_argument(
        "--wait",
        type=within(seconds, 0, WAIT_MAX_S),
        metavar="S",
        help=f"wait up to S seconds for --min-generation, at most {WAIT_MAX_S:g} (default: do not wait)",
    )
    add_node_options(parser)


def get(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Print the value, or a part of it."""
    numbers = {"max_stale": options.max_stale, "min_generation": options.min_generation, "wait": options.wait}
    wanted = {
        name: f"{number:g}" if name != "min_generation" else number
        for name, number in numbers.items()
        if number is not None
    }
    query = urlencode({**wanted, "consistent": "yes"} if options.consistent else wanted)
    nodes = nodes_of(options)
    found = nodes.place.read(reading(nodes.read("/v1/value" + (f"?{query}" if query else ""), options.wait or 0.0)))
    if found.generation == 0 and found.document.get("last_contact_s", 0) is None:
        err.write("onevalue: this is only the value of --initial: the node has none yet, and has heard no other node\n")
    part = part_in(found.value, options.path)
    if options.json:
        write_json({**found.document, "value": part}, out)
    elif options.raw and isinstance(part, str):
        lines = part.split("\n")  # on a terminal, no text may steer it
        out.write("\n".join(map(printable, lines) if out.isatty() else lines) + "\n")
    else:
        write_json(part, out)
    return Exit.DONE


def part_in(value: Value, path: Path) -> Value:
    """Return a part of the value. Raise CommandError if the value has no such part."""
    try:
        return part_of(value, path)
    except PartError as error:
        from onevalue.cli.assignment_checks import part_meant  # noqa: PLC0415  # only for the error message

        meant = part_meant(value, path)
        hint = "" if meant is None else f". Do you mean {path_text(meant)}?"
        raise CommandError(printable(f"{error}{hint}")) from None


GET = Subcommand(add_get_options, get)
