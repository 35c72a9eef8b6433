"""The result of an import: each flag with its notes and its segments."""

from dataclasses import dataclass, field
from shlex import quote
from typing import Final

from onevalue.document.paths import Path, path_text
from onevalue.document.values import Value
from onevalue.flags.audiences.parents import PARENTS_MAX, parent_path
from onevalue.flags.export.key_tree import PATH_LENGTH_MAX
from onevalue.flags.flagd.rules import shown
from onevalue.flags.imports.audience_builder import AudienceBuilder
from onevalue.flags.imports.notes import Kind, Note, left_out_note
from onevalue.flags.shapes import (
    BROWSER_FLAGS,
    DISABLED_FOR,
    ENABLED_FOR,
    EXCEPTIONS,
    SPLIT,
    VARIANT_SUFFIX,
    WITHOUT,
    name_of,
)

RESERVED_KEYS: Final = frozenset(
    ("", "segments", EXCEPTIONS, BROWSER_FLAGS, ENABLED_FOR, "variants", "defaultVariant", "flags", "$evaluators")
)
"""A flag with such a name would change what its group means."""


class InexpressibleError(Exception):
    """The flag can be given to nobody. The message says why."""


@dataclass(slots=True)
class ImportedFlag:
    """A flag, which starts as one that nobody gets. That is still written, because a program's default may be true.

    Attributes:
        fields: None if the flag is left out.
        segments: the entries of those that it names.
    """

    path: Path
    fields: dict[str, Value] | None
    notes: list[Note] = field(default_factory=list)
    segments: dict[str, Value] = field(default_factory=dict)

    @classmethod
    def for_nobody(cls, path: Path, *, enabled: bool, description: str = "") -> ImportedFlag:
        labels: dict[str, Value] = {"description": description} if description else {}
        flag = cls(path, {"enabled": enabled, **labels, ENABLED_FOR: {"percent": 0}})
        if len(flag.name) + len(VARIANT_SUFFIX) > PATH_LENGTH_MAX:
            flag.leave_out("its name is too long")
        elif path[-1] in RESERVED_KEYS:
            flag.leave_out(f"the name {shown(path[-1])} is reserved")
        elif "." in path[-1]:
            flag.notes.append(Note(Kind.HINT, f"its key has a dot, so commands call it {quote(path_text(path))}"))
        return flag

    @property
    def name(self) -> str:
        return name_of(self.path)

    @property
    def is_exact(self) -> bool:
        return not any(note.is_inexact for note in self.notes)

    @property
    def is_partial(self) -> bool:
        return any(note.kind is Kind.PARTIAL for note in self.notes)

    def leave_out(self, reason: str) -> None:
        self.fields = None
        self.notes = [left_out_note(reason)]
        self.segments = {}

    def set(self, name: str, value: Value) -> None:
        if self.fields is not None:
            self.fields[name] = value

    def use(self, audience: AudienceBuilder) -> None:
        """Take over the notes and the segments of an audience that is written into the flag."""
        self.notes += audience.notes
        self.segments |= audience.segments

    def set_audiences(
        self, included: AudienceBuilder, excluded: AudienceBuilder | None, parents: list[ImportedFlag]
    ) -> None:
        exclusions: dict[str, Value] = {}
        self.set(ENABLED_FOR, included.entries)
        self.use(included)
        if excluded is not None and not excluded.is_empty:
            exclusions = excluded.entries
            self.use(excluded)
        if parents:
            exclusions[WITHOUT] = list(dict.fromkeys(parent.name for parent in parents))
        if exclusions:
            self.set(DISABLED_FOR, exclusions)
        for parent in parents:
            if not parent.is_exact:
                self.notes.append(Note(Kind.NARROWER, f"it requires {shown(parent.name)}, which is inexact"))
            if parent.is_partial:
                self.notes.append(Note(Kind.PARTIAL, f"it requires {shown(parent.name)}, which selects other users"))

    def check_parents(self, parents: list[ImportedFlag]) -> None:
        """Raise InexpressibleError unless the flag can name these as its parents."""
        if len(parents) > PARENTS_MAX:
            raise InexpressibleError(f"it requires more than {PARENTS_MAX} flags")
        for parent in parents:
            if parent.fields is None:
                raise InexpressibleError(f"it requires {shown(parent.name)}, which is left out")
            if parent_path(self.path, parent.name) != parent.path:
                raise InexpressibleError(f"it requires {shown(parent.name)}, which is in another group")


@dataclass(frozen=True, slots=True)
class ImportedFlags:
    """`group` has the segments, and all flags are in or below it."""

    flags: list[ImportedFlag]
    group: Path

    @property
    def segments(self) -> dict[str, Value]:
        written = [flag for flag in self.flags if flag.fields is not None]
        segments = {name: entries for flag in written for name, entries in flag.segments.items()}
        return dict(sorted(segments.items()))


def leave_out_namesakes(flags: list[ImportedFlag]) -> None:
    """Leave out the variants of `nav` if another flag is called `nav.variant`, since that is their name too."""
    names = {flag.name for flag in flags if flag.fields is not None}
    for flag in flags:
        if flag.fields is not None and SPLIT in flag.fields and flag.name + VARIANT_SUFFIX in names:
            del flag.fields[SPLIT]
            flag.notes.append(Note(Kind.LEFT_OUT, f"its variants, because {flag.name}{VARIANT_SUFFIX} is another flag"))
