"""What a check has found in a flag, and how sure it is."""

from collections.abc import Iterable
from enum import Enum
from itertools import islice
from typing import NamedTuple, Self

WARNINGS_MAX = 10


class Level(Enum):
    WARNING = "warning"  # there is evidence that programs get another value than was meant
    NOTE = "note"  # a guess, which never fails anything


class Finding(NamedTuple):
    """One result of a check. Only a warning fails `--warnings-as-errors`.

    Attributes:
        is_invalid: whether programs cannot use what was written. `--yes` accepts only the other warnings.
    """

    text: str
    level: Level = Level.WARNING
    is_invalid: bool = False
    has_page_version: bool = False  # the page's dialog says the same in its own terms

    @property
    def is_warning(self) -> bool:
        return self.level is Level.WARNING

    def within(self, place: str) -> Self:
        """Return the finding with a prefix that says where it is, such as "flag nav:"."""
        return self._replace(text=f"{place} {self.text}")


def note(text: str) -> Finding:
    return Finding(text, Level.NOTE)


def first_warnings(findings: Iterable[Finding]) -> list[str]:
    """Return the text of up to WARNINGS_MAX warnings, and of no note."""
    return list(islice((finding.text for finding in findings if finding.is_warning), WARNINGS_MAX))
