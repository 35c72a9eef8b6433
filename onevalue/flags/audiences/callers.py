"""What a condition needs from the code that checks a flag."""

from collections.abc import Mapping

Attributes = Mapping[str, object]


class Caller:
    """One whose attributes are JSON, and who needs no reports. The Python client has a subclass."""

    def convert(self, attribute: object) -> object:
        """Turn an attribute of a program's own type, such as an enum, into one of JSON's."""
        return attribute

    def note_unusable(self, attribute: str, found: object) -> None:
        """Learn that a condition needed an attribute that is missing, or that it cannot compare."""


class RecordingCaller(Caller):
    def __init__(self) -> None:
        self.unusable: dict[str, object] = {}

    def note_unusable(self, attribute: str, found: object) -> None:
        self.unusable[attribute] = found


PLAIN_CALLER = Caller()


def is_missing(found: object) -> bool:
    """Return whether an attribute has no value. Forms, headers and Go's structs spell that as an empty string."""
    return found is None or found == ""
