"""Collect the rules of one audience, with their notes and their segments."""

from onevalue.document.values import Value
from onevalue.flags.audiences.rules import RULES_MAX
from onevalue.flags.imports.alternatives import Loss
from onevalue.flags.imports.notes import Kind, Note
from onevalue.flags.imports.rule_builder import BuiltRules, Entries, Place, copy_note, entries_of, has_room

TOO_MANY_RULES = Loss(f"more than {RULES_MAX} rules")


class AudienceBuilder:
    """An `enabled_for`, a `disabled_for` or a pin. Each part has its name in the source, such as "rule 2"."""

    def __init__(self, place: Place) -> None:
        self._effect = "keeps out more users" if place is Place.DISABLED_FOR else "admits fewer users"
        self._parts: list[tuple[str, BuiltRules]] = []

    def has_room(self, built: BuiltRules) -> bool:
        return has_room([*(part for _, part in self._parts), built])

    def add(self, name: str, built: BuiltRules) -> None:
        """Without room, the rules are left out. So an exclusion must check `has_room` first."""
        if built.is_everyone:  # the other parts no longer matter, and neither do their losses
            self._parts = [(name, built)]
        elif not any(part.is_everyone for _, part in self._parts):
            self._parts.append((name, built if self.has_room(built) else BuiltRules(losses=[TOO_MANY_RULES])))

    @property
    def is_empty(self) -> bool:
        return not any(built.rules for _, built in self._parts)

    @property
    def entries(self) -> Entries:
        return entries_of(self._parts)

    @property
    def segments(self) -> dict[str, Value]:
        return {name: entries for _, built in self._parts for name, entries in built.segments.items()}

    @property
    def notes(self) -> list[Note]:
        notes = []
        for name, built in self._parts:
            for loss in built.losses:
                missing_attribute = loss.subject if loss.is_missing_attribute else ""
                notes.append(Note(Kind.NARROWER, f"{name} {self._effect}: {loss}", missing_attribute))
            notes += [*built.notes, *map(copy_note, built.copied)]
        return notes
