"""Take the keys that `set` removes out of `browser_flags`, so that a new key of the same name is not public.

The undo of one such key puts its name back.
"""

from dataclasses import replace

from onevalue.cli.writes.ttl import pending_overrides
from onevalue.cli.writes.writing import Write
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.responses import Reading
from onevalue.common.errors import RefusedError
from onevalue.document.paths import Path, patched, with_keys
from onevalue.document.values import Value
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
    kept = [*write.named, *_overridden(nodes)]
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


def with_relisting(restored: Value, key: Path, before: Value, current: Reading, nodes: Nodes) -> Value:
    """Add a restored key's name to the current list, unless the token, the schema or a later write forbids that.

    `before` is the document before the key's removal.
    """
    from onevalue.flags.browser_flags import relisting  # noqa: PLC0415

    changes = relisting(before, restored, key, _overridden(nodes))
    patch = with_keys({}, changes.items())
    listing = Write(patch, patched(current.value, patch), "PATCH")  # unlike an undo, it is not forced
    no_change = Write({}, current.value, "PATCH")
    if not changes or not _is_harmless(listing, no_change, current, nodes):
        return restored
    return patched(restored, patch)


def _overridden(nodes: Nodes) -> list[Path]:
    return [tuple(override.get("names", ())) for override in pending_overrides(nodes)]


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
