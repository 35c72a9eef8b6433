"""The report of a drill: actions, what a user sees, what happened to the value, and failed checks."""

import textwrap
from collections.abc import Callable
from pathlib import Path

WIDTH = 118
INDENT = 11
EXCERPT_SIZE_MAX = 330
"""Characters of an excerpt that are shown."""


class Report:
    """Prints each line as it happens, and collects the failed checks.

    Args:
        emit: called with one line, or a few related ones.
        directory: stripped from paths, for brevity.
    """

    def __init__(self, emit: Callable[[str], None], directory: Path) -> None:
        self._emit = emit
        self._directory = f"{directory}/"
        self.faults: list[str] = []

    def done(self, what: str) -> None:
        """Report the next action on the cluster."""
        self._line("do", what)

    def seen(self, where: str, what: str) -> None:
        """Show an excerpt of a log."""
        excerpt = " ".join(what.replace(self._directory, "").split())
        self._line("see", f"{where}: {excerpt[:EXCERPT_SIZE_MAX]}{' ...' if len(excerpt) > EXCERPT_SIZE_MAX else ''}")

    def value(self, what: str) -> None:
        """Report what happened to the value or to reads."""
        self._line("value", what)

    def require(self, holds: object, otherwise: str) -> None:
        """Record the failure `otherwise` unless the condition holds."""
        if not holds:
            self.fault(otherwise)

    def fault(self, what: str) -> None:
        self.faults.append(what)
        self._line("FAULT", what)

    def _line(self, kind: str, text: str) -> None:
        self._emit(
            textwrap.fill(
                f"  {kind:7}{text}",
                WIDTH,
                subsequent_indent=" " * INDENT,
                break_long_words=False,
                break_on_hyphens=False,
            )
        )
