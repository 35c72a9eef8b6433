"""Take the keys that `set` removes out of `browser_flags`, so that a new key of the same name is not public."""

from dataclasses import replace

from onevalue.cli.writes.writing import Write
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.responses import Reading, document_of
from onevalue.common.errors import RefusedError
from onevalue.document.paths import patched, with_keys
from onevalue.store.crdt.rebasing import ends_rollout


def with_unlisting(write: Write, before: Reading, nodes: Nodes) -> Write:
    """Extend a patch that removes public keys.

    The removal itself must succeed, even if the token or the schema forbids a change of the list. The review then says
    that the name stays.
    """
    if write.for_s or None not in write.assigned.values():  # after a TTL, the key must be public again
        return write
    from onevalue.flags.browser_flags import left_listed, unlistings  # noqa: PLC0415  # writes must start quickly

    if write.method != "PATCH" or not left_listed(before.value, write.makes):
        return write
    overrides = document_of(nodes.read("/v1/status")).get("temporary") or ()
    kept = [*write.named, *(tuple(override.get("names", ())) for override in overrides)]
    changes = unlistings(before.value, write.makes, kept)
    patch = with_keys(write.sent, changes.items())
    extended = replace(write, sent=patch, makes=patched(before.value, patch))
    if not _is_harmless(extended, write, before, nodes):
        return write
    arrays = [path for path, value in changes.items() if isinstance(value, list)]
    if write.if_keys:
        return extended.depending_on(extended.named, before)
    if arrays and write.if_match is None:
        return extended.depending_on(arrays, before)
    return extended


def _is_harmless(extended: Write, write: Write, before: Reading, nodes: Nodes) -> bool:
    """Return whether the node accepts the additional changes, and they end no rollout."""
    stage = before.state.stage
    if stage is not None and ends_rollout(stage, write.makes, extended.makes):
        return False
    try:
        extended.dry_run(nodes)
    except RefusedError:
        return False
    return True
