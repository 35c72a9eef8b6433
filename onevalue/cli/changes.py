"""What a write changed, and who made it and why, in words for people: `.flags.checkout: true -> false`."""

import difflib
from collections.abc import Mapping, Sequence
from typing import TextIO

from onevalue.cli.subcommand import json_text, printable, shortened, utc
from onevalue.cli.terminal import Style, indented, styled
from onevalue.client.responses import Reading
from onevalue.document.paths import ABSENT, Path, changed_paths, find, path_of, path_text, text_at
from onevalue.document.values import Value, is_same
from onevalue.store.reports import step_between
from onevalue.store.state import State

PART_SHOWN_MAX = 40
"""Longest value in the line of a change, in characters."""

CHANGES_SHOWN_MAX = 5
"""Changes that are listed of one write. The others are only counted."""


def changes(old: Value, new: Value, others: Mapping[Path, str] | None = None) -> list[str]:
    """Return a line for each part that differs: `.percent: 10 -> 25`, and `10 -> 25` if the whole value does.

    `others` says who has changed some parts, if that was not the author of the state: `by ann on web-1`.
    """
    if is_same(old, new):
        return []

    def who(path: Path) -> str:
        named = [name for part, name in (others or {}).items() if path[: len(part)] == part]
        return f"  {named[-1]}" if named else ""

    paths = changed_paths(old, new)
    lines = [_change(path, _brief_at(path, old), _brief_at(path, new)) + who(path) for path in paths]
    more = len(lines) - CHANGES_SHOWN_MAX
    return lines if more <= 1 else [*lines[:CHANGES_SHOWN_MAX], f"and {more} more"]


def _change(path: Path, old: str | None, new: str | None) -> str:
    change = f"{new} (new)" if old is None else f"{old} (removed)" if new is None else f"{old} -> {new}"
    return f"{printable(path_text(path))}: {change}" if path else change


def _brief_at(path: Path, value: Value) -> str | None:
    return None if (found := find(value, path)) is ABSENT else brief(found)


def brief(value: Value) -> str:
    """Return the start of a value's JSON."""
    return shortened(json_text(value), PART_SHOWN_MAX)


def changes_by(state: State, before: State | None, others: Mapping[Path, str] | None = None) -> list[str]:
    """Return what a write changed, or its value if `before` is None. Of a stage of a rollout, say so in words.

    `before` is the newest state below it that is known. If writes are missing between the two, say so: any of them may
    have made these changes, unless `others` says who has (see `changes`).
    """
    step = step_between(before, state)
    lines = [f"rollout: {step}"] if step else []
    if before is None:
        return [*lines, shortened(json_text(state.newest))]
    missing = 0 if others else max(0, state.count - before.count - 1)
    gap = [f"(or {missing} earlier write{'s' if missing > 1 else ''} that this node has not seen)"] if missing else []
    return (lines + changes(before.newest, state.newest, others) or ["no change"]) + gap


def others_in(reading: Reading) -> dict[Path, str]:
    """Return who has changed which part of a state in the history, if that was not its author."""
    found = {}
    for each in reading.document.get("changes") or ():
        origin = printable(str(each.get("origin") or "an unknown host"))
        author = printable(str(each.get("author") or "somebody"))
        found[path_of(each["path"])] = f"by {author}" + ("" if author.endswith(f"@{origin}") else f" on {origin}")
    return found


def changed_at(path: Path, state: State, before: State | None) -> bool:
    """Return whether a write changed a part or, if it is the first that is known, whether the part was there."""
    if before is None:
        return text_at(path, state.value) is not None
    return not path or text_at(path, state.value) != text_at(path, before.value)


def credit(state: State) -> str:
    """Return who made a write, and why: `ann@web1: INC-412`. The node's name stands for an author that is not known."""
    author = printable(state.author or state.origin) or "unknown"
    return f"{author}: {printable(state.message)}" if state.message else author


def entry(reading: Reading, lines: Sequence[str]) -> str:
    """Return a write for a terminal: tag, time, author and message, and below them these lines."""
    head = f"{reading.tag}  {utc(reading.state.time)}  {credit(reading.state)}"
    return "".join(f"{line}\n" for line in (head, *(f"    {each}" for each in lines)))


def diff(old: Value, new: Value, out: TextIO) -> str:
    """Return the lines that differ between two values as indented JSON, with the lines around them."""
    looks: Mapping[str, Style] = {"-": Style.BAD, "+": Style.GOOD}
    lines = list(difflib.unified_diff(_lines(old), _lines(new), lineterm=""))[2:]  # the first two name files
    shown = ("  ..." if line.startswith("@@") else line for line in lines[1:])
    return "".join((styled(line, looks[line[0]], out) if line[0] in looks else line) + "\n" for line in shown)


def _lines(value: Value) -> Sequence[str]:
    return indented(value, sort=True).splitlines()
