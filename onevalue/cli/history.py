"""The `history` subcommand: who wrote what, when and why."""

import argparse
from collections.abc import Sequence
from itertools import pairwise
from typing import TextIO

from onevalue.cli.changes import changes_by, credit, entry, others_in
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
from onevalue.document.paths import Path, path_text
from onevalue.store.state import State
from onevalue.store.transition import Transition

LIMIT_MAX = 10_000  # maximum number of entries that a node returns


def add_history_options(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s [PATH] [options]"
    parser.description = """\
List the writes in the node's history, newest first: who wrote, when and why, and what each write changed.

  onevalue history                   the last hundred
  onevalue history .flags.checkout   only those that changed this key: who turned it off, and why?
  onevalue undo TAG                  revert one of them
  onevalue set --from-history TAG    restore the whole value of one of them"""
    add_path(parser, "list only writes that changed this key")
    parser.add_argument("--limit", type=within(int, 1, LIMIT_MAX), metavar="N", help="list at most N writes")
    add_node_options(parser)


def history(options: argparse.Namespace, out: TextIO, _err: TextIO) -> int:
    nodes = nodes_of(options)
    path = options.path
    limit = options.limit
    if options.json and not path:
        write_json(_newest(nodes, limit), out)
        return Exit.DONE
    enough = limit and min(limit + 1, LIMIT_MAX)  # one extra state, to diff the last entry against
    document = _newest(nodes, LIMIT_MAX if path else enough)
    listed = _changes_of(path, document)[:limit]
    if options.json:
        write_json({**document, "history": [reading.document for reading, _ in listed]}, out)
    elif out.isatty():
        out.writelines(entry(reading, changes_by(change, others_in(reading))) for reading, change in listed)
    else:
        out.write(_table(listed))
    return Exit.DONE


def last_change(nodes: Nodes, path: Path) -> Reading:
    """Return the last write that changed a key. Raise CommandError if the node's history has none."""
    return _changes_of(path, _newest(nodes, LIMIT_MAX))[0][0]


def _changes_of(path: Path, document: Document) -> list[tuple[Reading, Transition]]:
    entries = with_transitions(document)
    listed = [(reading, change) for reading, change in entries if change.changes_key(path)]
    if path and not listed:
        name = printable(path_text(path))
        is_partial = entries and entries[-1][0].state.count > 1
        older = ""
        if is_partial:
            older = f" in its last {len(entries)} states. For older changes: onevalue audit {name}"
        raise CommandError(f"no write in the node's history changed {name}{older}")
    return listed


def with_transitions(document: Document) -> list[tuple[Reading, Transition]]:
    """Pair each history entry with the change since the newest known state of a lower generation."""
    # States from a copied data directory come last, and have their own generations.
    entries = [
        ((reading.document.get("source") == "copy", reading.generation), reading) for reading in entries_in(document)
    ]
    largest: dict[tuple[bool, int], State] = {}  # within a generation, the winner is listed first
    for place, reading in entries:
        largest.setdefault(place, reading.state)
    before = {newer: largest[older] for newer, older in pairwise(largest)}
    return [(reading, Transition(before.get(place), reading.state)) for place, reading in entries]


def _newest(nodes: Nodes, limit: int | None) -> Document:
    return document_of(nodes.read("/v1/history" + ("" if limit is None else f"?limit={limit}")))


def _table(listed: Sequence[tuple[Reading, Transition]]) -> str:
    rows = [
        (
            reading.tag,
            utc(reading.state.time),
            cell(reading.state.origin),
            cell(reading.document.get("source")),
            shortened(json_text(reading.state.whole)),
            cell(reading.state.author or None),
            cell(reading.state.message or None),
            ", ".join(changes_by(change, others_in(reading))),
        )
        for reading, change in listed
    ]
    return table(("TAG", "WRITTEN", "BY", "CAME BY", "VALUE", "AUTHOR", "MESSAGE", "CHANGED"), rows)


def find_in_history(nodes: Nodes, wanted: str) -> Reading:
    """Return the history entry with this tag or generation. Raise CommandError if it is missing or ambiguous."""
    newest = _newest(nodes, None)
    entries = entries_in(newest)
    kept = newest.get("history_max")
    found = _matching(entries, wanted)
    may_be_truncated = not found or found[-1] is entries[-1]  # another match may follow
    if may_be_truncated and type(kept) is int and kept > len(entries):
        entries = entries_in(_newest(nodes, kept))
        found = _matching(entries, wanted)
    if not found:
        raise CommandError(f"the node's history has no state {wanted}; see `onevalue history --limit N`")
    elsewhere = _written_elsewhere(entries, found[0]) if wanted.isdigit() else {}
    if len(found) > 1 or elsewhere:
        candidates = [f"{reading.tag}  {utc(reading.state.time)}  {credit(reading.state)}" for reading in found]
        candidates += [f"a write on {host}: see `onevalue history` there" for host in sorted(elsewhere)]
        lines = "".join(f"\n  {candidate}" for candidate in candidates)
        what = f"several writes have generation {wanted}. Nothing was written. Specify one by its tag"
        raise CommandError(f"{what}:{lines}")
    return found[0]


def _matching(entries: Sequence[Reading], wanted: str) -> list[Reading]:
    return [reading for reading in entries if wanted in {reading.tag, str(reading.generation)}]


def _written_elsewhere(entries: Sequence[Reading], found: Reading) -> set[str]:
    """Return the hosts that made a concurrent write with the same generation as the history entries found.

    This node never held the states of those writes, but the merges in its history record who changed each key.
    """
    hosts: set[str] = set()
    for reading in entries:
        changes = reading.document.get("changes") or ()
        numbers = [change.get("generation", 0) for change in changes]  # missing in older releases
        if reading.generation > found.generation and numbers and min(numbers) <= found.generation <= max(numbers):
            hosts |= {printable(str(change.get("origin"))) for change in changes}
    return hosts - {found.state.origin}


def entries_in(document: Document, name: str = "history") -> list[Reading]:
    entries = document.get(name)
    if not isinstance(entries, list):
        raise RemoteProtocolError("invalid response: the history is missing")
    return [reading_of(item) for item in entries]


HISTORY = Subcommand(add_history_options, history)
