"""Audit entries from one node's history, for the writes of nodes whose own logs are out of reach."""

from collections.abc import Collection, Iterator

from onevalue.cli.history.pages import History
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.responses import Document, Reading
from onevalue.document.diffs import Difference, changed_leaves
from onevalue.document.paths import ABSENT, Path, path_of, path_text
from onevalue.document.values import canonical
from onevalue.features.audit.records import Query
from onevalue.store.transition import Transition

FROM_HISTORY = "history"  # the `event` of these entries


def entries_from_history(nodes: Nodes, hosts: Collection[str] | None, query: Query) -> Iterator[Document]:
    """Yield the changes that these hosts made, newest first. None means all hosts."""
    for reading, transition in History(nodes).transitions():
        yield from entries_of_transition(reading, transition, hosts, query)


def entries_of_transition(
    reading: Reading, transition: Transition, hosts: Collection[str] | None, query: Query
) -> Iterator[Document]:
    writers = {path_of(change["path"]): change for change in reading.document.get("changes") or ()}
    is_wanted = hosts is None or reading.state.origin in hosts or writers
    if transition.old is None or not is_wanted:
        return
    for difference in reversed(changed_leaves(transition.differences)):
        entry = _entry(reading, difference, _writer_of(difference.path, writers) or reading.document)
        if (hosts is None or entry["host"] in hosts) and query.selects(entry):
            yield entry


def _writer_of(path: Path, writers: dict[Path, Document]) -> Document | None:
    """Return who changed a key, if the node received that write together with a later one."""
    for end in range(len(path), -1, -1):
        if path[:end] in writers:
            return writers[path[:end]]
    return None


def _entry(reading: Reading, difference: Difference, writer: Document) -> Document:
    path, old, new = difference
    entry = {
        "event": FROM_HISTORY,
        "tag": reading.tag,
        "key": path_text(path),
        "time": writer.get("time") or reading.state.time,
        "host": writer.get("origin") or "",
        "author": writer.get("author") or "",
        "message": writer.get("message") or "",
    }
    for side, value in (("old", old), ("new", new)):
        if value is not ABSENT:
            entry[side] = value
            entry[f"{side}_text"] = canonical(value).decode()
    return entry
