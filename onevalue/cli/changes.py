"""Describe a write for display: its author, message and changes, such as `.flags.checkout: true -> false`."""

import difflib
from collections.abc import Mapping, Sequence
from typing import TextIO

from onevalue.cli.subcommand import json_text, printable, shortened, utc
from onevalue.cli.terminal import Style, indented, styled
from onevalue.client.responses import Reading
from onevalue.document.diffs import writer_at
from onevalue.document.paths import ABSENT, Path, changed_paths, find, path_of, path_text, text_at
from onevalue.document.values import Value, is_same
from onevalue.store.reports import step_between
from onevalue.store.state import State

VALUE_SHOWN_MAX = 40

CHANGES_SHOWN_MAX = 5  # Changes listed per write. The rest are counted.


def changes(old: Value, new: Value, others: Mapping[Path, str] | None = None) -> list[str]:
    """Return a line per changed key, such as `.percent: 10 -> 25`, or just `10 -> 25` for the whole value.

    `others` names the author of each key that a different write changed, as in `by ann on web-1`.
    """
    if is_same(old, new):
        return []
    lines = []
    for path in changed_paths(old, new):
        who = writer_at(path, others or {})
        lines.append(_change(path, _brief_at(path, old), _brief_at(path, new)) + (f"  {who}" if who else ""))
    more = len(lines) - CHANGES_SHOWN_MAX
    return lines if more <= 1 else [*lines[:CHANGES_SHOWN_MAX], f"and {more} more"]


def _change(path: Path, old: str | None, new: str | None) -> str:
    change = f"{new} (new)" if old is None else f"{old} (removed)" if new is None else f"{old} -> {new}"
    return f"{printable(path_text(path))}: {change}" if path else change


def _brief_at(path: Path, value: Value) -> str | None:
    return None if (found := find(value, path)) is ABSENT else brief(found)


def brief(value: Value) -> str:
    return shortened(json_text(value), VALUE_SHOWN_MAX)


def changes_by(state: State, before: State | None, others: Mapping[Path, str] | None = None) -> list[str]:
    """Describe a write's changes and its rollout step, if any. If `before` is None, show its value instead.

    `before` is the newest known earlier state. If this node missed writes since then, the output says so, because those
    writes may have made the changes. That note is omitted if `others` says who changed which key.
    """
    step = step_between(before, state)
    lines = [f"rollout: {step}"] if step else []
    if before is None:
        return [*lines, shortened(json_text(state.newest))]
    missing = 0 if others else max(0, state.count - before.count - 1)
    gap = [f"(or {missing} earlier write{'s' if missing > 1 else ''} that this node has not seen)"] if missing else []
    return (lines + changes(before.newest, state.newest, others) or ["no change"]) + gap


def others_in(reading: Reading) -> dict[Path, str]:
    """Return who changed each key of a history entry, for the keys that the entry's own author did not change."""
    found = {}
    for each in reading.document.get("changes") or ():
        origin = printable(str(each.get("origin") or "an unknown host"))
        author = printable(str(each.get("author") or "someone"))
        found[path_of(each["path"])] = f"by {author}" + ("" if author.endswith(f"@{origin}") else f" on {origin}")
    return found


def changed_at(path: Path, state: State, before: State | None) -> bool:
    """Return whether a write changed a key. If the state before it is unknown, only the first write counts."""
    if before is None:
        return not path or (state.count <= 1 and text_at(path, state.value) is not None)
    return not path or text_at(path, state.value) != text_at(path, before.value)


def credit(state: State) -> str:
    """Format a write's author and message: `ann@web1: INC-412`. The node's name stands in for an unknown author."""
    author = printable(state.author or state.origin) or "unknown"
    return f"{author}: {printable(state.message)}" if state.message else author


def entry(reading: Reading, lines: Sequence[str]) -> str:
    head = f"{reading.tag}  {utc(reading.state.time)}  {credit(reading.state)}"
    return "".join(f"{line}\n" for line in (head, *(f"    {each}" for each in lines)))


def diff(old: Value, new: Value, out: TextIO) -> str:
    styles: Mapping[str, Style] = {"-": Style.BAD, "+": Style.GOOD}
    lines = list(difflib.unified_diff(_lines(old), _lines(new), lineterm=""))[2:]  # skip the file names
    shown = ("  ..." if line.startswith("@@") else line for line in lines[1:])
    return "".join((styled(line, styles[line[0]], out) if line[0] in styles else line) + "\n" for line in shown)


def _lines(value: Value) -> Sequence[str]:
    return indented(value, sort=True).splitlines()
