"""Turn the document into the web UI's rows: one per key, with the control that edits it.

Values are JSON-encoded strings, because a browser would round large integers.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any, NamedTuple

from onevalue.document.diffs import changed_paths
from onevalue.document.paths import ABSENT, Path, find, path_text, prefixes
from onevalue.document.values import canonical, is_same
from onevalue.features.schedules.described_forecasts import DescribedForecasts, RowForecast
from onevalue.features.schedules.forecast import has_future
from onevalue.features.schedules.timetable import overrides_of
from onevalue.features.web_ui.edits.plans import is_temporary, rule_at
from onevalue.features.web_ui.feed.descriptions import override_subject
from onevalue.features.web_ui.feed.rule_descriptions import rule_title
from onevalue.features.web_ui.rows.exception_rows import ExceptionTables, exception_subject, settings_of
from onevalue.features.web_ui.rows.flag_rows import Row, flag_fields, invalid_fields, segment_fields, serialize_step
from onevalue.features.web_ui.rows.switch_overrides import switch_words
from onevalue.flags.audiences.parents import parent_paths
from onevalue.flags.audiences.spellings import percent_of
from onevalue.flags.browser_flags import is_browser_list, served_flags
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.flagd.rules import PERCENT
from onevalue.flags.lint.near_misses import near_misses
from onevalue.flags.listing import FlagState
from onevalue.flags.schedules.steps import ScheduledStep, steps_of
from onevalue.flags.shapes import DISABLED_FOR, ENABLED_FOR, SWITCH_FIELDS, WITHOUT, Kind, kind_of
from onevalue.store.crdt.registers import value_at
from onevalue.store.state import State, context_of
from onevalue.web.key_facts.key_facts import KeyFacts, is_flag_or_segment, labels_of_group, labels_of_key
from onevalue.web.key_facts.last_writes import LastWrite, LastWrites
from onevalue.web.key_facts.schema_annotations import Annotations

LABEL_VALUE_LENGTH_MAX = 12  # a longer value does not fit on a phone's button
INLINE_LENGTH_MAX = 200  # a longer string is edited as JSON
OPTIONS_MAX = 100  # a key with more allowed values gets a text field instead of a list

_NO_FUTURE = RowForecast({}, ())

type Scope = dict[str, Scope] | None
"""Some rows of a group, as a tree of names. None stands for all rows at and below a key."""


class Group(NamedTuple):
    """What the rows of one object share. `mistake` says why it is not the flag that it seems to be."""

    schema: Annotations
    about: dict[str, str]
    mistake: str


class Source(NamedTuple):
    """What a row is made from. Listing these is far cheaper than making the rows.

    Attributes:
        parts: the key's current, pending and permanent value, and its exported flag. Versions of the document share
            those that have not changed.
        fingerprint: differs if the row may differ. It has the ids of `parts`, since `==` takes 0 for false.
            `Rows.changes_since` must notice a change of anything in it.
    """

    path: Path
    group: Group
    parts: tuple[Any, Any, Any, ExportedFlag | None]
    fingerprint: tuple[object, ...]


class Rows:
    """The rows of one state. A key that an expiry or a rollout will create has one too."""

    def __init__(self, state: State, schema: Annotations, writes: LastWrites, forecasts: DescribedForecasts) -> None:
        self._forecasts = forecasts
        self._state = state
        self._schema = schema
        self._writes = writes
        self._rewritten = writes.changed
        self._documents: list[Any] = [{}, {}, {}]  # the current, the pending and the permanent one
        if isinstance(state.value, dict):
            self._documents = _contents((), (state.value, state.newest, state.view.permanent))
        self._flags = export(state.value)
        self._public = {flag.path for flag in served_flags(self._flags).values()}
        self._facts = KeyFacts(state, self._flags, writes)
        self._flags_by_segment = self._facts.flags_by_segment
        self._exceptions = ExceptionTables(state.value, self._flags)
        self._deadlines = forecasts.deadlines_of(state)
        self._overridden: dict[Path, set[Path]] = {}  # the overridden keys at or below each key
        for override in context_of(state).overrides:
            for prefix in prefixes(override.path):
                self._overridden.setdefault(prefix, set()).add(override.path)
            if entry := self._exceptions.entries.get(override.path):
                self._overridden.setdefault(entry.setting_path, set()).add(override.path)

    def sources(self, scope: Scope = None) -> Iterator[Source]:
        """Yield the source of each row: first those of an object, and then those of the objects in it."""
        return self._below((), self._documents, self._schema, "", scope)

    def count_changed_flags(self, previous: Rows) -> int:
        """Settings and groups count too. This is much faster than `changes_since`."""
        return len(self._flags.changed_names(previous._flags))

    def changes_since(self, previous: Rows) -> Scope:
        """Return a scope with all rows that are new or gone, or whose fingerprint may differ."""
        paths = [*self._rewritten]
        for old, new in zip(previous._documents, self._documents, strict=True):
            paths += changed_paths(old, new)
        paths += [*self._exceptions.empty_tables_of(paths)]
        paths += _differing_keys(previous._exceptions.entries, self._exceptions.entries)
        paths += _differing_keys(previous._exceptions.settings_by_flag, self._exceptions.settings_by_flag)
        paths += context_of(self._state).stamps.differences(context_of(previous._state).stamps)
        paths += _differing_keys(previous._overridden, self._overridden)
        paths += [override.path for override, _ in previous._deadlines.items() ^ self._deadlines.items()]
        paths += _differing_keys(previous._flags_by_segment, self._flags_by_segment)
        paths += previous._public ^ self._public
        paths += self._flags.flags_requiring({prefix for path in paths for prefix in prefixes(path)})
        paths += [path for path in self._overridden if DISABLED_FOR in path]  # an expiry may bring a parent back
        paths += [*settings_of(paths)]
        names = self._flags.changed_names(previous._flags)
        for flags in (previous._flags, self._flags):
            paths += [flags.named[name].path for name in names if name in flags.named]
            paths += [flag.path for _, flag in flags.shadowed]
        return self._scope_of(paths, (), previous)

    def _scope_of(self, paths: list[Path], group: Path, previous: Rows) -> Scope:
        """Return the scope that has the rows of these keys of a group."""
        by_name: dict[str, list[Path]] = {}
        for path in paths:
            if path != group:
                by_name.setdefault(path[len(group)], []).append(path)
        scope: dict[str, Scope] = dict.fromkeys(by_name)
        for name, inner_paths in by_name.items():
            key = (*group, name)
            shape = self._group_shape(key)
            if shape is not None and shape == previous._group_shape(key):
                scope[name] = self._scope_of(inner_paths, key, previous)
        return scope

    def _group_shape(self, path: Path) -> object:
        """Return all about a group that affects the rows of its unchanged keys. None if the key is not a group."""
        objects = self._documents
        for prefix in prefixes(path):
            values = _values_of(prefix[-1], objects)
            objects = _contents(prefix, values)
        if not self._is_group(path, values):
            return None
        return [kind_of(value, path) for value in values], near_misses(objects[0], path)

    def _below(self, path: Path, objects: list[Any], schema: Annotations, owner: str, scope: Scope) -> Iterator[Source]:
        """Yield the sources in a group. `objects` has its current, its pending and its permanent content."""
        about = labels_of_group(schema, owner)
        # Programs may read the keys of a group that is almost a flag, so each keeps its control.
        group = Group(schema, about, next(iter(near_misses(objects[0], path)), ""))
        if scope is None:
            scope = dict.fromkeys(chain(*objects))
        subgroups = []
        for name in sorted(scope):
            key = (*path, name)
            values = _values_of(name, objects)
            if self._is_group(key, values):
                subgroups.append((name, _contents(key, values)))
            elif values != (ABSENT, ABSENT, ABSENT) and not self._exceptions.hides(key, values[0]):
                yield self._source(key, group, values)
        for name, contents in subgroups:
            yield from self._below((*path, name), contents, schema.of(name), about.get("owner", ""), scope[name])

    def _is_group(self, path: Path, values: tuple[Any, ...]) -> bool:
        for value in values:
            if value is not ABSENT:
                is_one_row = self._facts.is_segment(path) or is_browser_list(value, path)
                return kind_of(value, path) is Kind.GROUP and bool(value) and not is_one_row
        return False

    def _source(self, path: Path, group: Group, values: tuple[Any, Any, Any]) -> Source:
        parts = (*values, self._flags.at(path))
        parents = [*parent_paths(values[0], path), *parent_paths(values[2], path)]
        stamps = context_of(self._state).stamps
        fingerprint = (
            *map(id, parts),
            group.about,
            group.mistake,
            path in self._public,
            self._writes.recorded(path),
            self._facts.last_write_of_exceptions(path, values[0]),
            stamps.get(path),
            stamps.get((*path, "enabled")),
            self._overridden.get(path),
            self._timed_overrides(path),
            [(self._timed_overrides(parent), value_at(self._state.view.permanent, parent)) for parent in parents],
            self._flags_by_segment.get(path),
            self._exceptions.settings_by_flag.get(path),
            self._flags.named.get(".".join(path)) is parts[-1],  # another key may take its name
        )
        return Source(path, group, parts, fingerprint)

    def _timed_overrides(self, path: Path) -> list[object]:
        return [(override, self._deadlines[override]) for override in overrides_of(self._state, path)]

    def is_overridden(self, path: Path) -> bool:
        return path in self._overridden

    def row(self, source: Source) -> Row:
        path, group = source.path, source.group
        value, pending, permanent, flag = source.parts
        owner = group.about.get("owner", "")
        last = self._facts.last_write(path, value)
        row = _row(path, value, pending, group.schema.of(path[-1]), owner, last)
        future = self._forecasts.of_row(self._state, path, flag) if has_future(self._state, path) else _NO_FUTURE
        row |= self._flag_fields(path, value, future.dropped_steps)
        row |= self._exception_fields(path)
        row |= future.fields
        if path in self._overridden.get(path, ()):
            row["override_words"] = _whole_key_words(value, permanent)
            if isinstance(value, bool) and (isinstance(permanent, bool) or permanent is ABSENT):
                row["override_words"] = {"by_timer": switch_words(self._state, path)}
        if path in self._public:
            row["is_public"] = True
        if group.mistake:
            row |= invalid_fields([f"{path_text(path[:-1])[1:]} is not a flag: {group.mistake}"]) | {"near_miss": True}
        elif removable_at := self._facts.removable_at(path, value, last):
            row["removable_at"] = removable_at
        return row

    def _exception_fields(self, path: Path) -> Row:
        fields = self._exceptions.fields(path)
        expiring = []
        for key in sorted(self._exceptions.entries.keys() & self._overridden.get(path, ())):
            subject = f"the temporary value of {exception_subject(self._flags, key)}"
            expiring.append({"path": path_text(key), "names": key, "subject": subject, "outcome": f"{subject} ends"})
        return fields | {"expiring": expiring} if expiring else fields

    def _flag_fields(self, path: Path, value: Any, dropped: Sequence[ScheduledStep]) -> Row:
        """Return what a row says about a flag or a segment. Empty for other keys."""
        if isinstance(value, bool):
            return {"status": FlagState.ON.value} if value else {"status": FlagState.OFF.value, **self._off_by(path)}
        if not is_flag_or_segment(path, value):
            return {}
        if self._facts.is_segment(path):
            fields = segment_fields(path, value, self._flags_by_segment.get(path, []))
        else:
            fields = flag_fields(path, self._flags)
            if "audience" in fields and (steps := steps_of(value)):
                fields["steps"] = [serialize_step(step, will_be_dropped=step in dropped) for step in steps]
        if fields.get("on") is False:
            fields |= self._off_by(path)
        if path in self._overridden:
            field = (ENABLED_FOR,) if fields.get("control") == "segment" else ()
            keys = sorted(self._overridden[path])
            fields["expiring"] = [self._expiry(path, key, (*field, *key[len(path) :])) for key in keys]
        return fields

    def _off_by(self, flag: Path) -> Row:
        write = self._writes.turned_off(self._state, flag)
        return {} if write is None else {"off_by": write._asdict()}

    def _expiry(self, flag: Path, key: Path, inner: Path) -> Row:
        """Say what an override in a flag is, and what happens when it expires. `inner` is its path in the flag.

        One write's overrides of the same `part`, a rule or the flag's switch, are ended and extended together.
        """
        rule = rule_at(key)
        if rule is not None and not isinstance(value_at(self._state.value, rule), bool):
            title = rule_title(inner[0], rule[-1], find(self._state.value, rule, None))
            return self._expiry_in_rule(key, rule, title)
        current = value_at(self._state.value, key)
        subject = override_subject(inner, current)
        words = _expiry_words(inner, current, value_at(self._state.view.permanent, key))
        if inner and inner[0] in SWITCH_FIELDS:
            words = {"by_timer": switch_words(self._state, flag), "part": path_text(flag)}
        return {"path": path_text(key), "names": key, "subject": subject, "outcome": f"{subject} ends", **words}

    def _expiry_in_rule(self, key: Path, rule: Path, title: str) -> Row:
        subject = title if is_temporary(self._state, rule) else f"the change of {title}"
        outcome = f"{subject} ends"
        percent = percent_of(find(self._state.view.permanent, key, None))
        if key == (*rule, "percent") and percent == 0:  # a new rule with a duration
            subject = title
            outcome = f"{title} returns to 0%"
        about = {"path": path_text(rule), "name": rule[-1], "title": title}
        words: Row = {"subject": subject, "outcome": outcome, "rule": about, "part": path_text(rule)}
        if key == (*rule, "percent") and self._overridden[rule] == {key}:
            now = percent_of(find(self._state.value, key, PERCENT)) or 0
            words |= _labels(f"Keep {now:g}%", f"Back to {PERCENT if percent is None else percent:g}% now")
        return {"path": path_text(key), "names": key, **words}


def _expiry_words(inner: Path, current: Any, permanent: Any) -> Row:
    """Return the outcome and the buttons of an override in an audience, if there are better words than the usual."""
    if inner == (ENABLED_FOR, "percent"):
        now = f"{percent_of(current) or 0:g}%"
        later = f"{percent_of(permanent) or 0:g}%"
        return {"outcome": f"returns to {later}", **_labels(f"Keep {now}", f"Back to {later} now")}
    match inner, current is True, permanent is True:
        case ("enabled_for", _, _), True, False:
            return _labels("Keep included", "End trial now")
        case ("enabled_for", _, _), False, True:
            return _labels("Keep removed", "Include again now")
        case ("disabled_for", kind, _), True, False if kind != WITHOUT:
            return _labels("Always keep out", "Stop keeping out")
        case ("disabled_for", kind, _), False, True if kind != WITHOUT:
            return _labels("Never keep out", "Keep out again now")
    return {}


def _whole_key_words(current: Any, permanent: Any) -> Row:
    """Return the buttons of an override that has replaced a whole key. Each says what users will get."""
    labels = {}
    for action, label, value in (("keep", "Keep {}", current), ("end", "Back to {} now", permanent)):
        if value is not ABSENT and len(text := canonical(value).decode()) <= LABEL_VALUE_LENGTH_MAX:
            labels[action] = label.format(text)
    return {"labels": labels}


def _labels(keep: str, end: str) -> Row:
    return {"labels": {"keep": keep, "end": end}}


def _values_of(name: str, objects: list[Any]) -> tuple[Any, Any, Any]:
    current, pending, permanent = objects
    return current.get(name, ABSENT), pending.get(name, ABSENT), permanent.get(name, ABSENT)


def _contents(path: Path, values: Iterable[Any]) -> list[Any]:
    return [value if kind_of(value, path) is Kind.GROUP else {} for value in values]


def _differing_keys(old: Mapping[Path, object], new: Mapping[Path, object]) -> list[Path]:
    return [path for path in old.keys() | new.keys() if old.get(path) != new.get(path)]


def _row(path: Path, value: Any, pending: Any, schema: Annotations, owner: str, last: LastWrite | None) -> Row:
    row: Row = {
        "path": path_text(path),
        "names": path,
        **_control(value, schema),
        **labels_of_key(path, value, schema, owner),
    }
    if value is not ABSENT:
        row["text"] = canonical(value).decode()
    if not is_same(value, pending):
        row["pending"] = None if pending is ABSENT else canonical(pending).decode()
    return row if last is None else {**row, "by": last._asdict()}


def _control(value: Any, schema: Annotations) -> Row:
    if isinstance(value, bool):
        return {"control": "switch", "on": value}
    if _fits_a_line(value) or isinstance(value, int | float):
        options = schema.get("enum", list) or ()
        if 0 < len(options) <= OPTIONS_MAX:
            return {"control": "select", "options": [canonical(option).decode() for option in options]}
        return {"control": "string" if isinstance(value, str) else "number"}
    return {"control": "json"}


def _fits_a_line(value: object) -> bool:
    return isinstance(value, str) and len(value) <= INLINE_LENGTH_MAX and value.isprintable()
