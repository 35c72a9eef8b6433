"""Decide what `true` or `false` in a client's patch means. In place of a flag, it sets the switch."""

from onevalue.common.errors import PatchError
from onevalue.document.paths import find, patched, path_text, with_key
from onevalue.document.values import Value
from onevalue.flags.shapes import is_flag
from onevalue.flags.switching import boolean_patch, with_switches
from onevalue.store.state import State, context_of
from onevalue.store.writing.options import WriteOptions


def meant_patch(patch: Value, document: Value, current: State, options: WriteOptions) -> Value:
    """Return the merge patch to apply to `document`, which may include writes that are not in `current` yet.

    Raises:
        PatchError: a boolean would drop a group that an override hides.
    """
    if options.is_literal:
        return with_switches(patch, document, current.newest, but=options.seen) if options.is_blind else patch
    if not options.for_s:
        patch = _with_hidden_flags(patch, current, force=options.force)
    return with_switches(patch, document, current.newest)


def _with_hidden_flags(patch: Value, state: State, *, force: bool) -> Value:
    # .nav is at 10%, and a plain `true` overrides it for an hour. A permanent "off" must keep the 10%.
    for override in context_of(state).overrides:
        path = override.path
        position = find(patch, path)
        if not (isinstance(position, bool) and isinstance(find(state.value, path), bool)):
            continue
        permanent = state.view.permanent
        hidden = find(permanent, path)
        if is_flag(hidden, path):
            patch = with_key(patch, path, patched(hidden, boolean_patch(permanent, permanent, path, on=position)))
        elif isinstance(hidden, dict) and hidden and not force:
            raise PatchError(f"this would drop the group that an override of {path_text(path)} hides. End it first")
    return patch
