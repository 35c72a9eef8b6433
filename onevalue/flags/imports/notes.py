"""What an import says about a flag, on standard error and as a comment above the flag."""

from enum import Enum
from typing import NamedTuple

from onevalue.flags.flagd.rules import shown


class Kind(Enum):
    """The value starts the note's line."""

    NARROWER = "narrower"  # some users lose the flag
    LEFT_OUT = "left out"  # programs get their default
    DANGER = "danger"  # narrower, although false is not the flag's safe value
    PARTIAL = "partial"  # the share stays, but our hash selects other users
    HINT = "note"


class Note(NamedTuple):
    """With a `missing_attribute`, the note concerns only the checks that lack it."""

    kind: Kind
    text: str
    missing_attribute: str = ""

    @property
    def is_inexact(self) -> bool:
        return self.kind not in {Kind.PARTIAL, Kind.HINT}

    def __str__(self) -> str:
        return f"{self.kind.value}: {self.text}"


def launch_note(subject: str, percent: float, by: str) -> Note:
    selected = "other users. A check needs a user ID to pass" if by == "users" else f"other values of {shown(by)}"
    return Note(Kind.PARTIAL, f"{subject} is at {percent:g}%, and OneValue's hash selects {selected}")


def nobody_note(reason: str) -> Note:
    return Note(Kind.NARROWER, f"on for nobody: {reason}")


def left_out_note(reason: str) -> Note:
    return Note(Kind.LEFT_OUT, f"programs use their default, because {reason}")
