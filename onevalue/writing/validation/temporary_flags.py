"""Keep flag objects permanent, so that any kill switch of theirs can outlast an override.

If all of .nav expired, a permanent `{"enabled": false}` would remain alone. That is not a flag, so programs would use
their defaults. A write with a TTL therefore creates a missing flag permanently and off, and overrides only its switch.
A flag that exists only through overrides, as one may that has replaced a plain value, gets that form when it is killed.
For the same reason, an override cannot remove a flag, or change its format.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial

from onevalue.common.errors import InputError, SchemaError
from onevalue.document.diffs import differences
from onevalue.document.paths import ABSENT, Path, find, is_within, patched, path_text, with_keys
from onevalue.document.values import Value
from onevalue.flags.controls import flag_around, is_off_in
from onevalue.flags.edits import Edit, plan_edit
from onevalue.flags.export.partial_documents import around_changes
from onevalue.flags.flagd.rules import shown_name
from onevalue.flags.kills import only_takes_away
from onevalue.flags.review.effects import effects_by_name
from onevalue.flags.review.reach import has_switch, is_on_for_anyone
from onevalue.flags.shapes import is_audience_flag, is_flag
from onevalue.store.crdt.local_writes import Intent
from onevalue.store.crdt.overrides import Layers, written_leaves
from onevalue.store.state import State, context_of


def with_permanent_flags(base: State, draft: State, intent: Intent) -> Intent:
    """Return the intent of a write that first stores its temporary flags permanently, turned off."""
    if not (intent.for_s or context_of(base).overrides) or intent.sets_layers:
        return intent
    flags = dict(_flags_to_store(base, draft, intent))
    if not flags:
        return intent
    layers = Layers.of(base)
    switches = {(*path, "enabled") for path in flags}

    def stays(key: Path) -> bool:
        return key in switches or not is_within(key, flags)

    overrides = frozenset(override for override in layers.overrides if stays(override.path))
    first = Layers(with_keys(layers.permanent, flags.items()), overrides)
    return replace(intent, named=[*filter(stays, intent.named)], first=first)


def check_temporary_formats(base: State, state: State, intent: Intent) -> None:
    """Raise SchemaError if a write with a TTL removes a flag, or gives it another format, unless that turns it off."""
    found = differences(base.value, state.value) if intent.for_s else []
    if all(before is ABSENT or type(before) is type(after) for _, before, after in found):
        return  # a kill switch must not wait for the export
    for effect in effects_by_name(*around_changes(base.value, state.value)):
        if effect.old is None or not has_switch(effect.old):
            continue
        name = shown_name(path_text(effect.old.path))
        if effect.is_removal:
            raise SchemaError(f"a write with a TTL cannot remove the flag {name}. Turn it off instead", may_force=False)
        new = effect.new
        if new is None or not has_switch(new) or (new.kind is not effect.old.kind and is_on_for_anyone(new)):
            raise SchemaError(
                f"a write with a TTL cannot change the format of the flag {name}. Change that permanently first",
                may_force=False,
            )


def _flags_to_store(base: State, draft: State, intent: Intent) -> Iterator[tuple[Path, Value]]:
    permanent = {} if base.is_placeholder else base.view.permanent
    written = written_leaves(base.value, draft.value, intent.named)
    takes_away = cache(partial(only_takes_away, base.value, draft.value))
    for path in dict.fromkeys(flag_around(draft.value, key) for key in written):
        stored = find(permanent, path)
        if is_flag(stored, path) or not is_flag(find(draft.value, path), path):
            continue
        with suppress(InputError):  # the guards refuse an invalid flag
            if is_flag(find(base.value, path), path):
                if is_off_in(draft.value, path) or takes_away():
                    yield path, _turned_off(base.value, path)
            elif intent.for_s and stored is ABSENT and _has_only_objects_above(permanent, path):
                yield path, _turned_off(draft.value, path)


def _has_only_objects_above(document: Value, path: Path) -> bool:
    """A write with a TTL must not permanently replace a plain value with a group."""
    parents = (find(document, path[:end], {}) for end in range(len(path)))
    return all(isinstance(parent, dict) for parent in parents)


def _turned_off(document: Value, path: Path) -> Value:
    """A switch depends on no other key, apart from flagd's shared rules. One write may have thousands of flags."""
    flag = find(document, path)
    if is_audience_flag(flag):
        return {**flag, "enabled": False}
    alone = with_keys({}, [(path, flag), (("$evaluators",), find(document, ("$evaluators",)))])
    return patched(flag, plan_edit(alone, path, Edit(on=False)).patch)
