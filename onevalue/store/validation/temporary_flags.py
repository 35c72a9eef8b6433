"""Let a kill switch outlast a flag that exists only through overrides.

Ann creates .nav at 10% for an hour, and Bob turns it off. After that hour only his `{"enabled": false}` would remain,
which is not a flag, so programs would use their defaults. The guards refuse such a write. So his kill also counts as a
write of the flag's other fields, and they last as long as it does.
"""

from dataclasses import replace
from math import inf

from onevalue.document.paths import Path, find
from onevalue.document.values import Value
from onevalue.flags.controls import flag_around
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.partial_documents import around_key
from onevalue.flags.kills import off_keys
from onevalue.flags.review.effects import has_switch
from onevalue.flags.shapes import is_flag
from onevalue.store.crdt.local_writes import Intent
from onevalue.store.crdt.registers import is_within
from onevalue.store.state import State, context_of


def with_fields_of_killed_flags(base: State, draft: State, intent: Intent) -> Intent:
    """Return the intent of a write that also names the fields that would expire before its kills do."""
    overrides = context_of(base).overrides
    if not overrides:
        return intent
    named = set(intent.named)
    killed = set()
    for path in dict.fromkeys(flag_around(base.value, key) for key in intent.named):
        if _is_temporary_flag(base, path) and _turns_off(draft.value, path, named):
            killed.add(path)
    if not killed:
        return intent
    end = draft.time + intent.for_s if intent.for_s else inf
    fields = {override.path for override in overrides if is_within(override.path, killed)}
    lasting = {override.path for override in overrides if override.until >= end}
    return replace(intent, named=[*intent.named, *sorted(fields - lasting - named)])


def _is_temporary_flag(state: State, path: Path) -> bool:
    return is_flag(find(state.value, path), path) and not is_flag(find(state.view.permanent, path), path)


def _turns_off(document: Value, path: Path, named: set[Path]) -> bool:
    flag = export(around_key(document, path)).at(path)
    return flag is not None and has_switch(flag) and not named.isdisjoint(off_keys(flag))
