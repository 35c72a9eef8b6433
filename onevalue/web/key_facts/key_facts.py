"""The facts about the keys of one state."""

from functools import cached_property
from typing import Any

from onevalue.common.errors import InputError
from onevalue.common.text.escaping import ellipsized
from onevalue.document.paths import Path, find, prefixes
from onevalue.document.values import Value, is_same
from onevalue.flags.browser_flags import is_browser_list
from onevalue.flags.controls import flag_to_turn_off
from onevalue.flags.export.exported_document import Export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.listing import FlagState, removable_from, state_of
from onevalue.flags.review.reach import is_on_itself
from onevalue.flags.schedules.steps import steps_of
from onevalue.flags.segments import flags_by_segment
from onevalue.flags.setting_exceptions import can_have_exceptions, table_of
from onevalue.flags.shapes import Kind, is_segment, kind_of
from onevalue.store.crdt.registers import value_at
from onevalue.store.state import State, context_of
from onevalue.web.key_facts.last_writes import LastWrite, LastWrites
from onevalue.web.key_facts.schema_annotations import Annotations

LABEL_LENGTH_MAX = 300  # characters of a description or an owner


class KeyFacts:
    def __init__(self, state: State, flags: Export, writes: LastWrites) -> None:
        self._state = state
        self._flags = flags
        self._writes = writes

    def last_write(self, path: Path, value: Any) -> LastWrite | None:
        """A write of a setting's exceptions counts as a write of the setting."""
        writes = [self._writes.of(self._state, path), self.last_write_of_exceptions(path, value)]
        return max(filter(None, writes), key=lambda write: write.time, default=None)

    def last_write_of_exceptions(self, path: Path, value: Any) -> LastWrite | None:
        table = table_of(path)
        if can_have_exceptions(value) and isinstance(value_at(self._state.value, table), dict):
            return self._writes.of(self._state, table)
        return None

    def removable_at(self, path: Path, value: Any, last: LastWrite | None) -> float | None:
        """Return when a flag is ready to remove. None if it is partly on, about to change, or needed by another key."""
        is_rolling_out = not is_same(value, value_at(self._state.newest, path))
        if last is None or is_rolling_out or path in self._overridden or steps_of(value):
            return None
        state = self._flag_state(path, value)
        if state is FlagState.ON and path in self._flags_of_exceptions:  # no code names it
            return None
        if path in self._parents or (state is FlagState.OFF and self._is_off_with_parent(path)):
            return None
        return removable_from(state, last.time)

    def is_segment(self, path: Path) -> bool:
        return "segments" in path and is_segment(self._state.value, path, self.flags_by_segment)

    @cached_property
    def flags_by_segment(self) -> dict[Path, list[Path]]:
        return flags_by_segment(self._state.value, self._flags)

    @cached_property
    def _overridden(self) -> set[Path]:
        """The keys with an override at or below them."""
        return {prefix for override in context_of(self._state).overrides for prefix in prefixes(override.path)}

    @cached_property
    def _flags_of_exceptions(self) -> set[Path]:
        return {flag.path for _, setting in self._flags.having(has_exceptions) for flag, _ in setting.exceptions}

    @cached_property
    def _parents(self) -> set[Path]:
        return {parent.path for _, child in self._flags.having(_has_parents) for parent in child.parent_flags}

    def _is_off_with_parent(self, path: Path) -> bool:
        """Its parent's kill may be minutes old."""
        flag = self._flags.at(path)
        return flag is not None and bool(flag.parents) and is_on_itself(flag)

    def _flag_state(self, path: Path, value: Any) -> FlagState:
        if isinstance(value, bool):
            return FlagState.ON if value else FlagState.OFF
        if not is_flag_or_segment(path, value) or self.is_segment(path):
            return FlagState.INVALID
        try:
            return state_of(flag_to_turn_off(self._flags, path))
        except InputError:
            return FlagState.INVALID


def has_exceptions(name: str, flag: ExportedFlag) -> bool:
    """A test for `Export.having`, which a setting passes only under its own name."""
    return bool(flag.exceptions) and name == flag.name


def is_flag_or_segment(path: Path, value: Any) -> bool:
    return isinstance(value, dict) and bool(value) and not is_browser_list(value, path)


def labels_of_key(path: Path, value: Any, schema: Annotations, inherited_owner: str) -> dict[str, str]:
    """Return the `description` and the `owner`, if there are any. Those in a flag take precedence over the schema's."""
    metadata = value if kind_of(value, path) is Kind.AUDIENCE else find(value, ("metadata",))
    return _labels(schema, metadata if isinstance(metadata, dict) else {}, inherited_owner)


def labels_of_group(schema: Annotations, inherited_owner: str) -> dict[str, str]:
    return _labels(schema, {}, inherited_owner)


def _labels(schema: Annotations, metadata: dict[str, Value], inherited_owner: str) -> dict[str, str]:
    labels = {
        "description": metadata.get("description") or schema.get("description", str),
        "owner": metadata.get("owner") or schema.get("x-owner", str) or inherited_owner,
    }
    return {name: ellipsized(str(text), LABEL_LENGTH_MAX) for name, text in labels.items() if text}


def _has_parents(_name: str, flag: ExportedFlag) -> bool:
    return bool(flag.parents)
