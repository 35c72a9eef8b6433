"""Say on what the web UI's write of a plan must be conditional, and which requests it takes."""

from onevalue.document.key_tags import key_tags
from onevalue.document.paths import Path, patched
from onevalue.document.values import Value, canonical
from onevalue.features.web_ui.edits.plans import Plan
from onevalue.flags.blind_writes import group_refusal, unnamed_launch
from onevalue.flags.switching import with_switches
from onevalue.store.state import State


def is_stored_as_shown(state: State, patch: Value, new: Value, named: list[Path]) -> bool:
    """Return False if the node would change or refuse a blind patch. Its user has seen the flag, so it needs a tag."""
    if with_switches(patch, state.value, state.newest) != patch:
        return False
    return not (group_refusal(state.value, new) or unnamed_launch(state.value, new, named))


def conditions_of(state: State, plan: Plan) -> dict[str, object]:
    """Return what makes the web UI's write conditional.

    `rules` has the tags of the rules that its last step changes.
    """
    fields: dict[str, object] = {"if_match": state.tag, "if_key": key_tags(state.value, plan.read)}
    if plan.rules:
        fields["rules"] = key_tags(patched(state.value, plan.base or {}), plan.rules)
    if plan.base and plan.patch:
        fields["steps"] = [canonical(step).decode() for step in (plan.sent.base, plan.patch)]
    return fields
