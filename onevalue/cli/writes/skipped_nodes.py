"""After a write, name the nodes that a partition may keep it from, and say how to write there too."""

import shlex
from collections.abc import Sequence
from typing import TextIO

from onevalue.cli.nodes import ChoosingNodes
from onevalue.cli.subcommand import json_text, printable
from onevalue.client.nodes import Nodes
from onevalue.document.diffs import differences
from onevalue.document.paths import ABSENT, Path, command_for, find
from onevalue.document.values import Value

COMMAND_LENGTH_MAX = 2000  # nobody copies a longer command from a terminal


def warn_of_skipped_nodes(
    nodes: Nodes,
    old: Value,
    new: Value,
    err: TextIO,
    *,
    named: Sequence[Path] = (),
    for_s: float | None = None,
    is_alone: bool = False,
) -> None:
    """Suggest a `set` of the `named` keys, or else of the changed keys.

    The user's own command would not do. At a node with another history, `undo` would revert another write.

    Args:
        is_alone: whether no other node has confirmed the write. A node takes seconds to notice that it is partitioned,
            and until then the command chooses it.
    """
    if not isinstance(nodes, ChoosingNodes):
        return
    unconfirmed = nodes.untried if is_alone else []
    if not nodes.partitioned and not unconfirmed:
        return
    paths = named or [change.path for change in differences(old, new)]
    command = _set_command(paths, new, for_s)
    if unconfirmed:
        err.write(f"onevalue: if {nodes.urls[0]} is partitioned, programs at the other nodes lack this write.\n")
        _suggest(command, ",".join(unconfirmed), nodes, err)
    suggest_for_skipped_nodes(nodes, command, err)


def suggest_for_skipped_nodes(nodes: Nodes, command: str | None, err: TextIO) -> None:
    if not isinstance(nodes, ChoosingNodes):
        return
    for url in nodes.partitioned:
        err.write(f"onevalue: skipped {url}, which is partitioned. Programs there may lack this write.\n")
        _suggest(command, url, nodes, err)


def _suggest(command: str | None, urls: str, nodes: ChoosingNodes, err: TextIO) -> None:
    connection = shlex.join(["--url", urls, *nodes.repeated_options])
    if command is None:
        err.write(printable(f"  To write a key there too: onevalue set .KEY=VALUE {connection}") + "\n")
    else:
        err.write(printable(f"  To write there too: {command} {connection}") + "\n")


def _set_command(paths: Sequence[Path], new: Value, for_s: float | None) -> str | None:
    """Return None if no short command writes exactly these keys."""
    json_by_path = {}
    for path in paths:
        item = find(new, path)
        if not path or item is None:  # `set` removes a key that it assigns null
            return None
        json_by_path[path] = "" if item is ABSENT else json_text(item)
    command = command_for(json_by_path, for_s or 0.0)
    if not json_by_path or len(command) > COMMAND_LENGTH_MAX:
        return None
    return command
