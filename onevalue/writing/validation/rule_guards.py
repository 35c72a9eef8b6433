"""Keep an expiry or an undo from leaving a part of a rule, which would match more users than the whole.

A merge cannot do that to a permanent rule, whose removal discards all concurrent changes of it. But overrides merge key
by key, so a rule that lets users in must not consist of overrides alone.
"""

from collections.abc import Iterable, Iterator

from onevalue.document.diffs import differences
from onevalue.document.paths import Path, is_within, leaves, path_text
from onevalue.document.values import Value
from onevalue.flags.audiences.comparisons import COMPARISONS
from onevalue.flags.generated_names import describe_rule_at
from onevalue.flags.shapes import DISABLED_FOR, rule_around
from onevalue.store.crdt.overrides import Layers
from onevalue.store.crdt.rebasing import overlaps
from onevalue.store.crdt.registers import value_at
from onevalue.store.state import State, context_of


def partly_expiring_rule(base: State, state: State) -> str | None:
    """Return a refusal if the conditions of a rule might not all expire together after a write."""
    if not context_of(state).overrides:
        return None
    if rule := _made_of_overrides(Layers.of(base), Layers.of(state)):
        return (
            f"the rule {path_text(rule)} cannot be temporary, because a concurrent write could end a part of it."
            ' Write it permanently with "percent": 0, and override that. `onevalue flag --rule NAME --for` does both'
        )
    rule = _partly_expiring(Layers.of(base), Layers.of(state))
    if rule is None:
        return None
    return (
        f"{describe_rule_at(rule)} is temporary, and only a part of it would expire. The rest would match more users."
        " Write the whole rule, or remove it"
    )


def _changed_rules_with_overrides(old: Layers, new: Layers) -> Iterator[Path]:
    """Examining a rule takes a pass over all overrides, so a kill switch must not pay for the unchanged ones."""
    keys = {override.path for override in old.overrides ^ new.overrides}
    changed = keys.union(_rules_around(keys))
    for rule in _rules_around(override.path for override in new.overrides):
        if is_within(rule, changed) or value_at(old.permanent, rule) != value_at(new.permanent, rule):
            yield rule


def _made_of_overrides(old: Layers, new: Layers) -> Path | None:
    # A removes a rule, and creates it again for an hour. B concurrently sets its percentage. The merge discards B's
    # write with the old rule, but that write still ends A's override of the percentage.
    for rule in _changed_rules_with_overrides(old, new):
        lets_in = rule[-3] != DISABLED_FOR
        if lets_in and _is_made_of_overrides(new, rule) and not _is_made_of_overrides(old, rule):
            return rule
    return None


def _is_made_of_overrides(layers: Layers, rule: Path) -> bool:
    return not _conditions(layers.permanent, rule) and bool(_conditions(layers.visible, rule))


def _partly_expiring(old: Layers, new: Layers) -> Path | None:
    for rule in _changed_rules_with_overrides(old, new):
        is_temporary = not _conditions(old.permanent, rule)
        if is_temporary and _expires_partly(new, rule) and not _expires_partly(old, rule):
            return rule
    return None


def _expires_partly(layers: Layers, rule: Path) -> bool:
    own = frozenset(override for override in layers.overrides if overlaps([rule], [override.path]))
    layers = Layers(layers.permanent, own)
    whole = _conditions(layers.visible, rule)
    for override in sorted(own, key=lambda override: (override.until, override.timer)):
        layers = layers.without(override.timer)
        left = _conditions(layers.visible, rule)
        if left and not left >= whole:
            return True
    return False


def partly_undone_rule(before: Layers, now: Layers, undone: Layers) -> Path | None:
    """Return a rule of which an undo would leave or restore only a part. `before` preceded the undone write."""
    rule = partly_reverted_rule(before.visible, now.visible, undone.visible)
    if rule or not (before.overrides or now.overrides or undone.overrides):
        return rule
    return (
        partly_reverted_rule(before.permanent, now.permanent, undone.permanent)
        or _made_of_overrides(now, undone)
        or _partly_expiring(now, undone)
    )


def partly_reverted_rule(before: Value, now: Value, undone: Value) -> Path | None:
    """Like `partly_undone_rule`, for documents without their overrides."""
    keys = (leaf for path, _, item in differences(now, undone) for leaf, _ in leaves(item, path))
    for rule in _rules_around(keys):
        earlier, current, result = (_conditions(side, rule) for side in (before, now, undone))
        # Undoing the addition of a condition removes it. But no undo removes what the rule has had all along.
        kept = earlier & current if earlier and current else earlier | current
        if result and not result >= kept:
            return rule
    return None


def _rules_around(keys: Iterable[Path]) -> list[Path]:
    return sorted({rule for rule in map(rule_around, keys) if rule is not None})


def _conditions(document: Value, rule: Path) -> set[Path]:
    """Return the keys of a rule that narrow it, such as ("plan",) and ("seats", "below"). A missing rule has none."""
    entries = value_at(document, rule)
    found: set[Path] = set()
    if isinstance(entries, dict):
        for key, given in entries.items():
            found.add((key,))
            if isinstance(given, dict):
                found.update((key, operator) for operator in given if operator in COMPARISONS)
    return found
