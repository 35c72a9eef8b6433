"""The `get` subcommand. Scripts call it often, so it avoids importing code that only writes need."""

import argparse
import shlex
from typing import TextIO
from urllib.parse import urlencode

from onevalue.cli.connection_options import add_node_options, nodes_of
from onevalue.cli.output.terminal import write_json
from onevalue.cli.subcommand import CommandError, Exit, Subcommand, add_path, seconds, within
from onevalue.client.responses import reading
from onevalue.common.protocol.limits import STALE_MAX_S, WAIT_MAX_S
from onevalue.common.text.escaping import escape_controls
from onevalue.common.types import GENERATION_MAX
from onevalue.document.paths import Path, PathError, path_text, similar_path, value_at_path
from onevalue.document.values import Value


def add_get_options(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s [PATH] [options]"
    parser.description = """\
Print the document, or one key.

  onevalue get                       as JSON: 43, or "v1.2" with its quotes
  onevalue get .shop.checkout        one key; quote names that contain a dot: '.shop."a.b"'
  onevalue get '.hosts[0]'           one element of a list
  onevalue get --raw                 a string without quotes: v1.2
  onevalue get --json                with generation, tag, author and time
  onevalue get --max-stale 10        from a node that was in contact with another in the last 10 s
  onevalue get --consistent          the latest committed value of a strict cluster"""
    add_path(parser, "the key to print, such as .shop")
    parser.add_argument("--raw", action="store_true", help="print a string without quotes")
    parser.add_argument(
        "--consistent", action="store_true", help="read from a majority of the voters (strict clusters only)"
    )
    parser.add_argument(
        "--max-stale",
        type=within(seconds, 0, STALE_MAX_S),
        metavar="S",
        help="read only from a node that was in contact with another node in the last S seconds",
    )
    generation = within(int, 0, GENERATION_MAX)
    parser.add_argument(
        "--min-generation",
        type=generation,
        metavar="N",
        help="fail if the generation is below N, which other writes raise too; see --wait",
    )
    parser.add_argument(
        "--wait",
        type=within(seconds, 0, WAIT_MAX_S),
        metavar="S",
        help=f"wait up to S seconds for --min-generation, at most {WAIT_MAX_S:g} (default: do not wait)",
    )
    add_node_options(parser)


def get(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    nodes = nodes_of(options)
    response = nodes.read(_route(options), options.wait or 0.0, is_for_program=not out.isatty())
    found = nodes.place.read(reading(response))
    if found.generation == 0 and found.document.get("last_contact_s", 0) is None:
        err.write(
            "onevalue: this is only the value of --initial: the node has seen no write and has reached no other node\n"
        )
    selected = key_in(found.value, options.path)
    if options.json:
        write_json({**found.document, "value": selected}, out)
    elif options.raw and isinstance(selected, str):
        lines = selected.split("\n")  # escape control characters on a terminal
        out.write("\n".join(map(escape_controls, lines) if out.isatty() else lines) + "\n")
    else:
        write_json(selected, out)
    return Exit.DONE


def _route(options: argparse.Namespace) -> str:
    query = {}
    if options.max_stale is not None:
        query["max_stale"] = f"{options.max_stale:g}"
    if options.min_generation is not None:
        query["min_generation"] = str(options.min_generation)
    if options.wait is not None:
        query["wait"] = f"{options.wait:g}"
    if options.consistent:
        query["consistent"] = "yes"
    return f"/v1/value?{urlencode(query)}" if query else "/v1/value"


def key_in(value: Value, path: Path) -> Value:
    """Return the value at `path`. Raise CommandError, naming a similar key, if there is none."""
    try:
        return value_at_path(value, path)
    except PathError as error:
        similar = similar_path(value, path)
        hint = "" if similar is None else f". A similar key is {shlex.quote(path_text(similar))}"
        raise CommandError(escape_controls(f"{error}{hint}")) from None


GET = Subcommand(add_get_options, get)
