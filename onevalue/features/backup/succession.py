"""Decide whether a new backup may replace an earlier one.

After a loss of all data, one write by a pipeline gives the cluster a value again. The next scheduled backup must not
replace the last good one with that.
"""

from onevalue.client.responses import Document
from onevalue.common.errors import RemoteProtocolError
from onevalue.document.values import is_same
from onevalue.store.state import State, state_from_json


def why_not_successor(earlier: Document, export: Document) -> str | None:
    """Return what replacing the earlier export would lose; None if the new one has all of its writes."""
    if earlier["cluster_name"] != export["cluster_name"]:
        return "it is the backup of another cluster"
    try:
        saved = state_from_json(earlier["state"])
    except RemoteProtocolError:
        return None  # it could not be restored
    current = state_from_json(export["state"])
    # A restore into a strict cluster begins a new count, so only the document shows that it has the backup.
    is_restored = current.is_strict and is_same(current.view.permanent, saved.view.permanent)
    if is_restored or _includes(current, saved):
        return None
    return f"it has writes that this node lacks (generation {saved.count} there, {current.count} here)"


def _includes(current: State, saved: State) -> bool:
    if current.context is None or saved.context is None or current.epoch != saved.epoch:
        return current.count >= saved.count  # a strict cluster has no version vector
    return current.count >= saved.count and current.context.contains(saved.context)
