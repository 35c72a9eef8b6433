"""Refuse writes that would use up what all teams share: the time of their programs, or the room to turn a flag off."""

from typing import Any

from onevalue.common.errors import TooLargeError
from onevalue.document.paths import Path, find, path_text
from onevalue.document.values import VALUE_SIZE_MAX, canonical, is_same
from onevalue.flags.export import rules_of
from onevalue.flags.flagd.definitions import faults_of
from onevalue.flags.flagd.limits import constant_when_off, exceeded_limit, unwrapped_rules
from onevalue.flags.flagd.rules import Rules, shown
from onevalue.flags.room import largest_to_store
from onevalue.flags.shapes import FLAGD, kind_of
from onevalue.store.crdt.overrides import Layers
from onevalue.store.flag_guards import changed_keys, served_values
from onevalue.store.state import State, context_of


def flag_over_limit(base: State, state: State) -> str | None:
    """Return a refusal if a write adds a flag beyond the limits (limits.py), changes its rules or turns it on.

    That includes a flag that is turned off, since a member of release 0.4 would pass its rules on to programs.
    """
    for old, new in served_values(base, state):
        old_rules = rules_of(old)
        new_rules = rules_of(new)
        changes = [*changed_keys(old, new)]
        if not is_same(old_rules.shared, new_rules.shared):  # any flag may use them
            changes += [(path, item, item) for path, _, item in changed_keys({}, new) if find(old, path) == item]
        for path, before, after in changes:
            why = _exceeded_limit(path, after, new_rules)
            if why and not (_exceeded_limit(path, before, old_rules) and _is_no_worse(before, after)):
                return f"the flag {shown(path_text(path))} would harm programs that load it: {why}"
    return None


def _exceeded_limit(path: Path, item: Any, rules: Rules) -> str:
    if kind_of(item, path) is not FLAGD or any(faults_of(item, rules)):
        return ""
    return exceeded_limit(item, rules)


def _is_no_worse(before: Any, after: Any) -> bool:
    is_turned_on = constant_when_off(before) is not None and constant_when_off(after) is None
    return not is_turned_on and is_same(unwrapped_rules(before)[0], unwrapped_rules(after)[0])


def require_room_to_turn_off(base: State, state: State) -> None:
    """Raise TooLargeError if a write takes the room in VALUE_SIZE_MAX that flags in flagd's format need to be off."""
    # Turning a flag off never doubles its size.
    if len(state.text) <= VALUE_SIZE_MAX // 2 and not context_of(state).overrides:
        return
    excess = _excess_when_off(state)
    if excess and excess > _excess_when_off(base):
        raise TooLargeError(
            f"with every flag turned off, the value and its overrides would exceed their limits by {excess} bytes"
        )


def _excess_when_off(state: State) -> int:
    layers = Layers.of(state)
    if b'"variants"' not in canonical(layers.permanent):
        return 0
    return layers._replace(permanent=largest_to_store(layers.permanent)).excess
