"""Validate a plan against the schema of a node older than 0.4.0, which has no dry runs.

The page's preview route validates the document with one key replaced, so each top-level key is previewed separately.
"""

from collections.abc import Sequence
from contextlib import suppress

from onevalue.cli.subcommand import printable
from onevalue.client.nodes import Nodes
from onevalue.client.responses import document_of
from onevalue.common.errors import ClientError, RemoteProtocolError
from onevalue.document.paths import ABSENT, path_text, take_path
from onevalue.document.values import Value, canonical
from onevalue.features.apply.plan import Step
from onevalue.store.crdt.registers import value_at

PREVIEWS_MAX = 100  # The most top-level keys to preview. For each, the node validates the whole document.


def schema_refusal(nodes: Nodes, steps: Sequence[Step], new: Value) -> str | None:
    """Return why the schema rejects `new`, the result of the steps, or None if the node finds no reason."""
    keys = sorted({step.path[:1] for step in steps if step.writes})
    for key in keys[:PREVIEWS_MAX]:
        item = value_at(new, key)
        change = {"action": "remove"} if item is ABSENT else {"action": "set", "text": canonical(item).decode()}
        with suppress(ClientError, RemoteProtocolError):  # the preview cannot add a null
            refusal = document_of(nodes.ask("/v1/page/preview", {"path": path_text(key), **change})).get("refusal")
            # The rest of the plan may correct a violation in another key.
            if refusal and (len(keys) == 1 or take_path(str(refusal))[0][:1] == key):
                return printable(str(refusal))
    return None
