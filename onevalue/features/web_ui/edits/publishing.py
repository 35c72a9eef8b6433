"""Turn the web UI's checkbox for a public key into a merge patch of its group's `browser_flags`."""

from onevalue.common.errors import InputError
from onevalue.document.paths import Path, find, patch_at, patched, path_text, with_keys
from onevalue.features.web_ui.edits.flag_edits import require_no_override
from onevalue.features.web_ui.edits.plans import Plan
from onevalue.flags.browser_flags import browser_list_path, is_listed, listing_patch, unlistings, why_not_served
from onevalue.flags.export.exported_document import export
from onevalue.flags.shapes import BROWSER_FLAGS
from onevalue.store.state import State, context_of

PUBLISHING_ACTIONS = ("publish", "unpublish")


def with_unlisting(state: State, removal: Plan) -> Plan:
    """Extend the removal of a public key to its name in the list."""
    overridden = [override.path for override in context_of(state).overrides]
    changes = unlistings(state.value, patched(state.value, removal.patch), overridden)
    return Plan(with_keys(removal.patch, changes.items()), read=tuple(changes))


def without_empty_list(state: State, key: Path, plan: Plan) -> Plan:
    """Extend a plan that takes the last name out of a key's list to the list itself."""
    path = browser_list_path(key)
    documents = (state.value, state.newest, state.view.permanent)  # an expiry or a rollout may add a name
    is_emptied = all(find(patched(document, plan.patch), path) in ({}, []) for document in documents)
    if not (is_emptied and is_listed(state.value, key)):
        return plan
    return plan._replace(patch=with_keys(plan.patch, [(path, None)]), read=(path,))


def plan_publishing(state: State, path: Path, *, is_public: bool) -> Plan:
    if is_public and (why := why_not_served(export(state.value), path)):
        raise InputError(f"{path_text(path)[1:]} cannot be public: {why}")
    patch = listing_patch(state.value, path, listed=is_public)
    if not patch:
        return Plan({})
    if isinstance(patch[BROWSER_FLAGS], list):  # it repeats the other names, which must not become permanent
        require_no_override(state, [browser_list_path(path)])
    return Plan(patch_at(path[:-1], patch), read=(browser_list_path(path),))
