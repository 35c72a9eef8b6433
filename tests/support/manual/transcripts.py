"""Transcripts: `console` blocks, which show commands after `$ ` and their output at a terminal.

Each line that is shown must be printed, in that order. Other lines may come between, since the node also has the keys
of other teams. In a line, `...` stands for any text. Spacing, dates, times, durations and hashes may differ.
"""

import re
from collections.abc import Collection
from dataclasses import dataclass, field

_VARYING = (
    r"\d{4}-\d\d-\d\d",
    r"\d\d:\d\d(?::\d\d)?",
    r"\b[\d.]+ m?s\b",
    r"\b(?:\d+-)?[0-9a-f]{16,}\b",
)
_TERMINAL_CONTROL = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")


@dataclass
class Exchange:
    command: str
    shown: list[str] = field(default_factory=list)


def exchanges_of(transcript: str) -> list[Exchange]:
    exchanges: list[Exchange] = []
    for line in transcript.splitlines():
        if line.startswith("$ "):
            exchanges.append(Exchange(line.removeprefix("$ ")))
        elif exchanges[-1].command.endswith(("\\", "|")):
            exchanges[-1].command += f"\n{line}"
        elif line.strip() not in {"", "..."}:
            exchanges[-1].shown.append(line)
    return exchanges


def first_missing(shown: list[str], output: str, varying_words: Collection[str] = ()) -> str | None:
    """Return the first line that is shown but was not printed."""
    printed = iter(_TERMINAL_CONTROL.sub("", output).splitlines())
    for line in shown:
        pattern = _pattern_of(_squeezed(line), varying_words)
        if not any(re.fullmatch(pattern, _squeezed(candidate)) for candidate in printed):
            return line
    return None


def _squeezed(line: str) -> str:
    return " ".join(line.split())


def _pattern_of(line: str, varying_words: Collection[str]) -> str:
    wildcards = {r"\.\.\.": ".*"}
    wildcards |= {pattern: pattern for pattern in _VARYING}
    wildcards |= {rf"(?<!\w){re.escape(word)}(?!\w)": r"\S+" for word in varying_words}
    replacements = list(wildcards.values())
    pattern = ""
    end = 0
    for found in re.finditer("|".join(f"({wildcard})" for wildcard in wildcards), line):
        pattern += re.escape(line[end : found.start()]) + replacements[found.lastindex - 1]
        end = found.end()
    return pattern + re.escape(line[end:])
