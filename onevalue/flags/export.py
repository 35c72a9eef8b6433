"""Turn a document into feature flags. OFREP, the sync stream, the file, the client, the command and the page use this.

Every key is a flag, named by its path. Entries of a top-level `flags` are also named without that prefix. If names
collide, those entries win, and otherwise the key that has the dots in its own name. Nothing in the document can make
`export` fail, or make a provider reject `flagd_json`.
"""

from bisect import bisect_left
from collections.abc import Mapping
from typing import Any

from onevalue.common.caching import cached_property
from onevalue.document.paths import Path, find
from onevalue.document.values import Value, is_same
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.flag_audience import FlagAudience, segments_named_by
from onevalue.flags.exported_flag import ExportedFlag, ascii_json
from onevalue.flags.flagd.definitions import faults_of, labels
from onevalue.flags.flagd.limits import constant_when_off, exceeded_limit
from onevalue.flags.flagd.parser_limits import LONG_KEY, is_long_key
from onevalue.flags.flagd.rules import Rules
from onevalue.flags.shapes import (
    AUDIENCE,
    FLAGD,
    GROUP,
    PLAIN,
    Kind,
    entries_of_flags,
    is_entry,
    is_segment_with_users,
    kind_of,
    name_of,
    segment_path,
)
from onevalue.flags.shares import Need, divide

PATH_DEPTH_MAX = 8  # Maximum number of keys in a flag's name. Each level of groups repeats its content.
PATH_LENGTH_MAX = 200  # maximum number of characters in the name of a nested flag

EXPORT_SIZE_MAX = 3 * 1024 * 1024
"""Maximum bytes of flags in `flagd_json`, if each audience has its short rules. gRPC clients reject over 4 MiB.

A flag counts at least one byte for each step of loading it, so this also bounds the work of all rules together.
"""

EXTRA_SIZE_MAX = 512 * 1024
"""Further bytes for replacing short rules with full ones, which can also use what is left of EXPORT_SIZE_MAX."""

FLAG_SET_PREFIX = "flagSetId="

_WRAPPER_SIZE_MAX = 72  # bytes that an entry of `flagd_json` adds to the name and value of a plain flag


class _Entries:
    """The entries of `flagd_json`, within its size limits.

    Attributes:
        texts: each entry's JSON, by name. A flag that does not fit is missing, unless it is in `off`.
        off: the flags that are exported as their `off_text`, because their rules do not fit.
        shortened: the flags with an audience that have room only for its short rules.
    """

    def __init__(self, flags: Mapping[str, ExportedFlag]) -> None:
        self.texts: dict[str, str] = {}
        self.off: set[str] = set()
        self.shortened: set[str] = set()
        self._flags = flags
        self._quoted = {name: ascii_json(name) for name in flags}
        self._extra_needs: list[Need] = []
        needs = [Need(flag.path, name, len(self._quoted[name]) + flag.size + 2) for name, flag in flags.items()]
        used_size = divide(needs, EXPORT_SIZE_MAX, self._take)
        divide(self._extra_needs, EXPORT_SIZE_MAX - used_size + EXTRA_SIZE_MAX, self._take_extra)

    def _take(self, need: Need, share_size: int) -> int:
        flag = self._flags[need.name]
        if need.size <= share_size:
            if flag.extra_size:
                self._extra_needs.append(Need(need.path, need.name, flag.extra_size))
            else:
                self.texts[need.name] = self._entry(need.name, flag.text)
            return need.size
        off = self._entry(need.name, flag.off_text)
        if flag.off_text and len(off) < share_size:
            self.texts[need.name] = off
            self.off.add(need.name)
            return len(off) + 1
        return 0

    def _take_extra(self, need: Need, share_size: int) -> int:
        flag = self._flags[need.name]
        if need.size <= share_size:
            self.texts[need.name] = self._entry(need.name, flag.text)
            return need.size
        self.texts[need.name] = self._entry(need.name, flag.short_text)
        self.shortened.add(need.name)
        return 0

    def _entry(self, name: str, definition: str) -> str:
        return f"{self._quoted[name]}:{definition}"


class Export:
    """The flags of one document.

    Attributes:
        invalid: why each other flag is left out, by name.
        shadowed: the flags whose name resolves to another key, each with that name.
        metadata: the metadata of the flag set, which only a document with `flags` has.
    """

    def __init__(self, value: Value, before: "Export | None") -> None:
        self._document = document = value if isinstance(value, dict) else {}
        self._rules: Rules = rules_of(document)
        if before is not None and is_same(before._rules.shared, self._rules.shared):  # noqa: SLF001  # the same class
            self._rules = before._rules  # noqa: SLF001  # as above
        self._by_path: dict[Path, ExportedFlag] = {}
        self._segments: dict[Path, Audience] = {}
        self._old_flags: Mapping[Path, ExportedFlag] = {}
        self._old_segments: Mapping[Path, Audience] = {}
        if before is not None:
            self._old_flags = before._by_path  # noqa: SLF001  # as above
            self._old_segments = before._segments  # noqa: SLF001  # as above
        self._private: set[Path] = set()  # flags with an audience, and segments
        self._user_lists: set[Path] = set()  # the segments that have `users`, which are private even if unused
        self._groups: list[tuple[str, Path, Value]] = []
        for key, item in document.items():
            self._add(key, (key,), item, 1)
        self._private |= self._user_lists
        self._add_groups()
        self._old_flags = {}
        self._old_segments = {}
        self.metadata = labels(document.get("metadata")) if "flags" in document else {}
        self.named: dict[str, ExportedFlag] = {}
        self.shadowed: list[tuple[str, ExportedFlag]] = []
        self._assign_names()
        self.invalid = {name: flag.fault for name, flag in self.named.items() if flag.fault}
        self.flags = {name: flag for name, flag in self.named.items() if not flag.fault}

    def _add(self, name: str, path: Path, item: Any, depth: int) -> None:
        kind = kind_of(item, path)
        is_named = depth == 1 or (depth <= PATH_DEPTH_MAX and len(name) <= PATH_LENGTH_MAX)
        if path == ("flags",):
            for step, key, child in entries_of_flags(item):
                self._add(key, (*path, step), child, 1)
        elif kind is GROUP:
            for key, child in item.items():
                self._add(f"{name}.{key}", (*path, key), child, depth + 1)
        if kind is GROUP and is_segment_with_users(item, path):
            self._user_lists.add(path)
        segments = self._segments_of(path, item) if kind is AUDIENCE else {}
        if is_named and kind is GROUP:
            self._groups.append((name, path, item))
        elif is_named:
            self._by_path[path] = self._leaf(name, path, kind, item, segments)

    def _leaf(self, name: str, path: Path, kind: Kind, item: Any, segments: dict[str, Audience]) -> ExportedFlag:
        old = self._old_flags.get(path)
        is_current = old is not None and is_same(old.source, item) and (kind is not FLAGD or old.rules is self._rules)
        if old and is_current and (old.audience is None or old.audience.segments == segments):
            return old
        flag = ExportedFlag(name, path, kind, item)
        if kind is AUDIENCE:
            flag.enabled = item.get("enabled") is True
            flag.audience = FlagAudience(item, name, segments)
        elif kind is FLAGD:
            flag.rules = self._rules
            flag.fault = next(faults_of(item, self._rules), "")
            if not flag.fault:
                flag.exceeded_limit = exceeded_limit(item, self._rules)
            if flag.exceeded_limit and constant_when_off(item) is None:
                flag.fault = flag.exceeded_limit
        return flag

    def _segments_of(self, path: Path, flag: Mapping[str, Value]) -> dict[str, Audience]:
        """Return the segments that a flag uses. Each is in the nearest enclosing `segments` that has its name."""
        self._private.add(path)
        found = {}
        for name, is_listed in segments_named_by(flag).items():
            place = segment_path(self._document, path, name)
            if place is None:
                continue
            if place not in self._segments:
                old = self._old_segments.get(place)
                source = find(self._document, place)
                is_current = old is not None and is_same(old.entries, source)
                self._segments[place] = old if old and is_current else Audience(source, name_of(place))
                self._private.update([place] if isinstance(source, dict | list) else ())
            if is_listed:
                found[name] = self._segments[place]
        return found

    def _add_groups(self) -> None:
        parents = {path[:end] for path in self._private for end in range(len(path))}

        def public(item: Value, path: Path) -> Value:
            if path not in parents or not isinstance(item, dict):
                return item
            children = {key: child for key, child in item.items() if (*path, key) not in self._private}
            return {key: public(child, (*path, key)) for key, child in children.items()}

        for name, path, item in self._groups:
            old = self._old_flags.get(path)
            new = ExportedFlag(name, path, GROUP, item)
            new.value = public(item, path)
            is_current = old is not None and is_same(old.source, item) and is_same(old.value, new.value)
            self._by_path[path] = old if old and is_current else new

    def _assign_names(self) -> None:
        flags = [self._by_path[path] for path in sorted(self._by_path)]
        names = [(f"flags.{flag.name}" if is_entry(flag.path) else flag.name, flag) for flag in flags]
        short_names = [(flag.name, flag) for flag in flags if is_entry(flag.path)]
        for name, flag in names + short_names:
            if name in self.named:
                self.shadowed.append((name, self.named[name]))
            self.named[name] = flag

    def at(self, path: Path) -> ExportedFlag | None:
        """Return the valid flag at a path, even if its name resolves to another key."""
        flag = self._by_path.get(path)
        return None if flag is None or flag.fault else flag

    def has_segment(self, flag_path: Path, name: str) -> bool:
        """Return whether the flag at a path could use a segment of this name."""
        return segment_path(self._document, flag_path, name) is not None

    @cached_property
    def public(self) -> dict[str, ExportedFlag]:
        """What browsers may request, valid or not: only `flags` if that key exists, and no segment."""
        is_limited = "flags" in self._document
        segments = self.segments_hidden_by_use | self._user_lists
        return {
            name: flag
            for name, flag in self.named.items()
            if (not is_limited or (name == flag.name and is_entry(flag.path)))
            and not (segments and any(flag.path[: end + 1] in segments for end in range(len(flag.path))))
        }

    @cached_property
    def segments_hidden_by_use(self) -> set[Path]:
        """The keys that count as segments only because a flag names them."""
        return (self._private & self._segments.keys()) - self._user_lists

    @cached_property
    def unused_user_lists(self) -> set[Path]:
        """The segments that no flag names, but that are private because they have `users`."""
        return self._user_lists - self._segments.keys()

    @cached_property
    def unreadable(self) -> dict[str, str]:
        """Why `flagd_json` leaves out each flag that would make a provider's parser reject it, by name."""
        found = {name: flag.why_unreadable for name, flag in self.flags.items() if flag.why_unreadable}
        if max(map(len, self.flags), default=0) > PATH_LENGTH_MAX:
            found |= dict.fromkeys(filter(is_long_key, self.flags), LONG_KEY)
        return found

    @cached_property
    def oversized(self) -> frozenset[str]:
        """The names that exceed their share of EXPORT_SIZE_MAX.

        `flagd_json` has their `off_text` if there is room for that, and otherwise leaves them out.
        """
        if self._surely_fits:
            return frozenset()
        return frozenset(self.flags.keys() - self.unreadable.keys() - self._entries.texts.keys() | self._entries.off)

    @cached_property
    def shortened(self) -> frozenset[str]:
        """The names that have room only for `Condition.short_tests`."""
        return frozenset(() if self._surely_fits else self._entries.shortened)

    @cached_property
    def _surely_fits(self) -> bool:
        # Measure all plain values in one call. `_entries` would stall `status` if thousands of keys are new.
        plain = [flag.value for flag in self.flags.values() if flag.kind is PLAIN or flag.kind is GROUP]
        with_rules = [flag for flag in self.flags.values() if flag.kind is AUDIENCE or flag.kind is FLAGD]
        plain_size = len(ascii_json([[*self.flags], plain])) + _WRAPPER_SIZE_MAX * len(self.flags)
        return plain_size + sum(flag.size + flag.extra_size for flag in with_rules) <= EXPORT_SIZE_MAX

    @cached_property
    def _entries(self) -> _Entries:
        return _Entries({name: flag for name, flag in self.flags.items() if name not in self.unreadable})

    @cached_property
    def _sorted_names(self) -> list[str]:
        return sorted(name for name in self._entries.texts if name)

    @cached_property
    def _flag_sets(self) -> dict[str, list[str]]:
        """The names by `flagSetId`. As in flagd, a flag's own metadata overrides the document's."""
        flag_sets: dict[str, list[str]] = {}
        for name in self._sorted_names:
            flag_set = self._flag_set_of(name)
            if isinstance(flag_set, str):
                flag_sets.setdefault(flag_set, []).append(name)
        return flag_sets

    def _flag_set_of(self, name: str) -> object:
        flag = self.flags[name]
        own = labels(flag.source.get("metadata")) if flag.kind is FLAGD else {}
        return own.get("flagSetId", self.metadata.get("flagSetId"))

    def is_selected(self, name: str, selector: str) -> bool:
        """Return whether a selector matches one of `flags`. Unlike `selected`, this serializes no flag."""
        flag_set = selector.removeprefix(FLAG_SET_PREFIX)
        root = flag_set.removeprefix(".")
        if not root or name == root or name.startswith(f"{root}."):
            return True
        return selector.startswith(FLAG_SET_PREFIX) and self._flag_set_of(name) == flag_set

    def selected(self, selector: str) -> list[str]:
        """Return the sorted names in `flagd_json`.

        The selector `shop` matches that name and those below it. `flagSetId=shop` also matches that metadata.
        """
        if not selector.startswith(FLAG_SET_PREFIX):
            return self._subtree(selector)
        flag_set = selector.removeprefix(FLAG_SET_PREFIX)
        return sorted({*self._subtree(flag_set), *self._flag_sets.get(flag_set, ())})

    def _subtree(self, selector: str) -> list[str]:
        root = selector.removeprefix(".")
        names = self._sorted_names
        if not root:
            return names
        below = names[bisect_left(names, f"{root}.") : bisect_left(names, f"{root}/")]  # "/" follows "." in ASCII
        return [root, *below] if root in self._entries.texts else below

    def flagd_json(self, selector: str = "") -> bytes:
        """Return the document for flagd's providers, with the flags that a selector matches."""
        texts = self._entries.texts
        flags = ",".join([texts[name] for name in self.selected(selector)])
        return f'{{"flags":{{{flags}}},"metadata":{ascii_json(self.metadata)}}}'.encode()


def export(value: Value, before: Export | None = None) -> Export:
    """Return the flags of a document. Unchanged flags of `before` are reused, which is several times faster."""
    return Export(value, before)


def rules_of(document: Value) -> Rules:
    shared = find(document, ("$evaluators",))
    return Rules(shared if isinstance(shared, dict) else {})
