"""A plain `onevalue flag KEY off`. The node plans it, so the write leaves before the code for flags is imported.

That import takes a third of the command's time. Whatever may need a question or a refusal is left to change.py.
"""

import argparse
from typing import TextIO

from onevalue.cli.connection_options import add_node_options, nodes_for_change
from onevalue.cli.subcommand import Exit, Subcommand, add_path
from onevalue.cli.writes.credit import add_message_option, author
from onevalue.client.responses import Reading, reading
from onevalue.client.writes.request import write_request
from onevalue.common.protocol.hand_offs import Reach
from onevalue.document.paths import Path, find, patch_at
from onevalue.document.values import canonical
from onevalue.flags.shapes import AUDIENCE, GROUP, is_inside_segment, kind_of


def add_kill_options(parser: argparse.ArgumentParser) -> None:
    add_path(parser, "the flag")
    parser.add_argument("to")
    add_message_option(parser)
    add_node_options(parser)


def kill(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    nodes = nodes_for_change(options, is_kill=True)
    before = nodes.whole()
    written = None
    if before.state.stage is None and _is_plain_flag(before, options.path):
        patch = canonical(patch_at(options.path, False))
        request = write_request("PATCH", patch, author=author(), message=options.message, reach=Reach.ALL)
        written = reading(nodes.write(request))

    from onevalue.cli.flags.change import change, report_kill  # noqa: PLC0415  # see above
    from onevalue.cli.flags.command import parse_kill  # noqa: PLC0415  # likewise

    flag_request, all_options = parse_kill(options)
    if written is None:
        change(flag_request, all_options, nodes, out, err)
    else:
        report_kill(flag_request, before, written, nodes, out, err)
    return Exit.DONE


def _is_plain_flag(state: Reading, path: Path) -> bool:
    """Return whether a key is a switch or a flag with an audience, and only groups lie above it."""
    parents = [path[:end] for end in range(1, len(path))]
    if not path or is_inside_segment(path) or any(kind_of(find(state.value, key), key) is not GROUP for key in parents):
        return False
    flag = find(state.value, path)
    return flag is True or kind_of(flag, path) is AUDIENCE


KILL = Subcommand(add_kill_options, kill)
