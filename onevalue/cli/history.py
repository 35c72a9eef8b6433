"""The verb `history`: who wrote what, when and why."""

import argparse
from collections.abc import Sequence
from itertools import pairwise
from typing import TextIO

from onevalue.cli.changes import changed_at, changes_by, credit, entry, others_in
from onevalue.cli.nodes import add_node_options, nodes_of
from onevalue.cli.subcommand import (
    CommandError,
    Exit,
    Subcommand,
    add_path,
    cell,
    json_text,
    printable,
    shortened,
    table,
    utc,
    within,
)
from onevalue.cli.terminal import write_json
from onevalue.client.nodes import Nodes
from onevalue.client.responses import Document, Reading, document_of, reading_of
from onevalue.common.errors import RemoteProtocolError
from onevalue.document.paths import path_text
from onevalue.store.state import State

LIMIT_MAX = 10_000
"""Entries that a node sends at most."""


def add_history_options(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of `history`."""
    parser.usage = "%(prog)s [PATH] [options]"
    parser.description = """\
List the writes that the node knows, the newest first: who wrote, when and why, and what each write changed.

  onevalue history                   the last hundred
  onevalue history .flags.checkout   only those that changed this part: who turned it off, and why?
  onevalue undo TAG                  take one of them back
  onevalue set --from-history TAG    write the whole value of one of them again"""
    add_path(parser, "list only writes that changed this part")
    parser.add_argument("--limit", type=within(int, 1, LIMIT_MAX), metavar="N", help="list at most N writes")
    add_node_options(parser)


def history(options: argparse.Namespace, out: TextIO, _err: TextIO) -> int:
    """List the states that the node has held."""
    nodes, path, limit = nodes_of(options), options.path, options.limit
    if options.json and not path:
        write_json(_newest(nodes, limit), out)
        return Exit.DONE
    enough = limit and min(limit + 1, LIMIT_MAX)  # one state more shows what the last one of the list changed
    document = _newest(nodes, LIMIT_MAX if path else enough)
    listed = [(each, before) for each, before in _with_states_before(document) if changed_at(path, each.state, before)]
    if path and not listed:
        raise CommandError(f"the node knows no write that changed {path_text(path)}")
    listed = listed[:limit]
    if options.json:
        write_json({**document, "history": [each.document for each, _ in listed]}, out)
    elif out.isatty():
        out.writelines(entry(each, changes_by(each.state, before, others_in(each))) for each, before in listed)
    else:
        out.write(_table(listed))
    return Exit.DONE


def _with_states_before(document: Document) -> list[tuple[Reading, State | None]]:
    """Return each state of a history with the newest known state of a lower generation; None if there is none."""
    # The states of a copied data folder come last, and have generations of their own.
    entries = [((each.document.get("source") == "copy", each.generation), each) for each in entries_in(document)]
    largest: dict[tuple[bool, int], State] = {}  # of those of one generation, the largest won, and stands first
    for place, each in entries:
        largest.setdefault(place, each.state)
    before = {newer: largest[older] for newer, older in pairwise(largest)}
    return [(each, before.get(place)) for place, each in entries]


def _newest(nodes: Nodes, limit: int | None) -> Document:
    return document_of(nodes.read("/v1/history" + ("" if limit is None else f"?limit={limit}")))


def _table(listed: Sequence[tuple[Reading, State | None]]) -> str:
    rows = [
        (
            each.tag,
            utc(each.state.time),
            cell(each.state.origin),
            cell(each.document.get("source")),
            shortened(json_text(each.state.whole)),
            cell(each.state.author or None),
            cell(each.state.message or None),
            ", ".join(changes_by(each.state, before, others_in(each))),
        )
        for each, before in listed
    ]
    return table(("TAG", "WRITTEN", "BY", "CAME BY", "VALUE", "AUTHOR", "MESSAGE", "CHANGED"), rows)


def past(nodes: Nodes, wanted: str) -> Reading:
    """Return the state with this tag or generation from a node's history.

    A node lists its newest states unless it is asked for more.

    Raises:
        CommandError: there is none, or the number may mean another write. Then the message lists them.
    """
    newest = _newest(nodes, None)
    entries, kept = entries_in(newest), newest.get("history_max")
    found = _named(entries, wanted)
    is_cut = not found or found[-1] is entries[-1]  # another one may follow
    if is_cut and type(kept) is int and kept > len(entries):
        entries = entries_in(_newest(nodes, kept))
        found = _named(entries, wanted)
    if not found:
        raise CommandError(f"the node's history has no state {wanted}; see `onevalue history --limit N`")
    elsewhere = _written_elsewhere(entries, found[0]) if wanted.isdigit() else {}
    if len(found) > 1 or elsewhere:
        ways = [f"{each.tag}  {utc(each.state.time)}  {credit(each.state)}" for each in found]
        ways += [f"the one of {host}: see `onevalue history` there" for host in sorted(elsewhere)]
        lines = "".join(f"\n  {each}" for each in ways)
        what = f"several writes have the number {wanted}. Nothing was written. Name one by its tag"
        raise CommandError(f"{what}:{lines}")
    return found[0]


def _named(entries: Sequence[Reading], wanted: str) -> list[Reading]:
    return [each for each in entries if wanted in {each.tag, str(each.generation)}]


def _written_elsewhere(entries: Sequence[Reading], found: Reading) -> set[str]:
    """Return the hosts that have made a write with the same number while they did not hear of this one.

    The node has never held their state, but the history tells who has changed which part of one that was made of two.
    """
    hosts: set[str] = set()
    for each in entries:
        changes = each.document.get("changes") or ()
        numbers = [change.get("generation", 0) for change in changes]  # 0 in answers of earlier releases
        if each.generation > found.generation and numbers and min(numbers) <= found.generation <= max(numbers):
            hosts |= {printable(str(change.get("origin"))) for change in changes}
    return hosts - {found.state.origin}


def entries_in(document: Document, name: str = "history") -> list[Reading]:
    """Return the states in a list of a node's answer."""
    entries = document.get(name)
    if not isinstance(entries, list):
        raise RemoteProtocolError("the answer is no history")
    return [reading_of(each) for each in entries]


HISTORY = Subcommand(add_history_options, history)
