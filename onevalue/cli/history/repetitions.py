"""Name the later writes that an undo would end, although the value does not show them.

Ann sets .maintenance to true, and then Bob does too. Undoing Ann's change also ends Bob's maintenance.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TextIO

from onevalue.cli.audit.repeated_values import repeated_since
from onevalue.cli.history.proposals import Proposal
from onevalue.cli.subcommand import utc
from onevalue.cli.writes.ttl import pending_overrides
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.responses import Document, Reading, reading_of
from onevalue.common.errors import ClientError, RemoteProtocolError
from onevalue.common.monitoring.problems import NAMED_MAX
from onevalue.common.text.escaping import escape_controls
from onevalue.document.diffs import changed_paths
from onevalue.document.paths import Path, path_of
from onevalue.store.crdt.rebasing import overlaps


class Repetitions:
    """Reports each writer and reason once, even if the undo is proposed again after a concurrent write."""

    def __init__(self, nodes: Nodes, path: Path, err: TextIO) -> None:
        self._nodes = nodes
        self._path = path
        self._err = err
        self._reported: set[str] = set()

    def report(self, proposal: Proposal) -> None:
        undone = reading_of(proposal.document.get("undoes"))
        current = reading_of(proposal.document.get("current"))
        if undone.tag == current.tag:
            return
        keys = changed_paths(current.value, proposal.document["value"])
        # The audit trail has the reasons, but it may wait for a frozen node. So first ask only this node.
        hints = [*self._overrides_by_others(keys, undone)]
        if proposal.objection:
            hints.append(proposal.objection)
        if not hints:
            return
        repeated = repeated_since(self._nodes, undone, self._path)
        entries = [entry for entry in repeated.entries if overlaps(keys, [path_of(entry["key"])])]
        for entry in entries:
            credit = _credit(entry)
            self._write_once(credit, f"{entry['key']} was set to the same value again {utc(entry['time'])} by {credit}")
        if not entries and not repeated.is_complete:
            for hint in hints:
                self._write_once(hint, f"The audit trail is incomplete, but {hint}")

    def _overrides_by_others(self, keys: Sequence[Path], undone: Reading) -> Iterator[str]:
        with suppress(ClientError, RemoteProtocolError):  # a warning must not block the undo
            for override in pending_overrides(self._nodes):
                if overlaps(keys, [tuple(override["names"])]) and override["author"] != undone.state.author:
                    yield f"{override['author'] or override['origin']} has an override of {override['path']}"

    def _write_once(self, subject: str, line: str) -> None:
        if subject not in self._reported and len(self._reported) < NAMED_MAX:
            self._reported.add(subject)
            self._err.write(f"{escape_controls(line)}\n")


def _credit(entry: Document) -> str:
    author = str(entry["author"] or entry["host"])
    if entry["message"]:
        return f"{author}: {entry['message']}"
    return author
