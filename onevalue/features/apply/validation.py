"""Validate a plan against the node's schema without writing, for `--dry-run`.

The node's preview route validates the document with one key replaced, so each top-level key is previewed separately.
"""

from collections.abc import Sequence
from typing import TextIO

from onevalue.cli.subcommand import printable
from onevalue.client.nodes import Nodes
from onevalue.client.responses import document_of
from onevalue.common.errors import ClientError, RemoteProtocolError
from onevalue.document.paths import ABSENT, Path, path_text, take_path
from onevalue.document.values import Value, canonical
from onevalue.features.apply.plan import Step
from onevalue.store.crdt.registers import value_at

PREVIEWS_MAX = 100
"""The most top-level keys to preview. For each, the node validates the whole document."""


def schema_refusal(nodes: Nodes, steps: Sequence[Step], new: Value, err: TextIO) -> str | None:
    """Return why the schema rejects `new`, the result of the steps, or None. Warn if the node cannot decide that."""
    keys = sorted({step.path[:1] for step in steps if step.writes})
    is_complete = len(keys) <= PREVIEWS_MAX
    for key in keys[:PREVIEWS_MAX]:
        try:
            refusal = _preview(nodes, key, new)
        except (ClientError, RemoteProtocolError):  # an older node, a value that is not an object, or a new null
            is_complete = False
            continue
        if refusal and (len(keys) == 1 or take_path(refusal)[0][:1] == key):
            return refusal
        is_complete &= not refusal  # it concerns another key, which the rest of the plan may correct
    if not is_complete:
        err.write(
            "onevalue: the node could not check the whole plan against its schema. Use `onevalue check --schema`\n"
        )
    return None


def _preview(nodes: Nodes, key: Path, new: Value) -> str:
    item = value_at(new, key)
    change = {"action": "remove"} if item is ABSENT else {"action": "set", "text": canonical(item).decode()}
    preview = document_of(nodes.ask("/v1/page/preview", {"path": path_text(key), **change}))
    return printable(str(preview.get("refusal") or ""))
